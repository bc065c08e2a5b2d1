// SPDX-License-Identifier: Apache-2.0
// `RequestSender` wrappers for resource groups. They are installed only if `resourceGroup` or
// `resourceControl` is set.

import { create, toBinary } from "@bufbuild/protobuf";
import type { ExecDetailsV2 } from "../../gen/kvrpcpb_pb.ts";
import * as compact from "../../gen/compact.ts";
import {
  computeRequestCost,
  computeResponseCost,
  type Consumption,
  consumptionToProto,
  type RequestCostInput,
  type ResponseCostInput,
  ruV2Of,
  sumCosts,
} from "../pd/resource_control/request_units.ts";
import type { ResourceGroupsController } from "../pd/resource_control/resource_groups_controller.ts";
import type { Version2Weights } from "../config/client_options.ts";
import { noopObserver, type Observer } from "../observe/events.ts";
import type { Region } from "../region/cache/region.ts";
import { refreshBody } from "../region/request.ts";
import { type RegionRequest, STALE } from "../region/send.ts";
import { sumTraffic, ZONE_LABEL } from "../region/traffic.ts";
import { findAttemptRecord } from "../rpc/attempt_record.ts";
import { execDetailsOf, type MeasuredResponse } from "../rpc/commands/exec_details.ts";
import type { RequestSender } from "./dispatch.ts";

export function withDefaultResourceGroup(sender: RequestSender, resourceGroup: string): RequestSender {
  return {
    request: (command, body, options) =>
      sender.request(command, body, {
        ...options,
        context: { ...options?.context, resourceGroup: options?.context?.resourceGroup ?? resourceGroup },
      }),
    send: (region, request, operation) => sender.send(region, request, operation),
  };
}

export interface ControlledSenderOptions {
  readonly observe?: Observer | undefined;
  /** The client's availability zone. */
  readonly zone?: string | undefined;
  readonly ruV2Weights: Version2Weights;
}

/** Throttles requests whose resource group is out of request units, and charges their cost. */
export function withResourceControl(
  sender: RequestSender,
  groupControllers: ResourceGroupsController,
  { observe = noopObserver, zone, ruV2Weights }: ControlledSenderOptions,
): RequestSender {
  return {
    request: (command, body, options) => {
      const { resourceGroup } = options?.context ?? {};
      const priority = resourceGroup === undefined
        ? undefined
        : groupControllers.find(resourceGroup)?.group.priority;
      if (priority === undefined) return sender.request(command, body, options);
      const context = { ...options?.context, resourceGroupPriority: priority };
      return sender.request(command, body, { ...options, context });
    },
    send: async (region, request, operation) => {
      const { resourceGroup: name, requestSource } = request.options.context ?? {};
      if (name === undefined || name === "") return await sender.send(region, request, operation);
      const groupController = groupControllers.find(name) ?? await groupControllers.load(name, operation);
      if (groupController === undefined || groupControllers.isExempt(groupController, requestSource)) {
        return await sender.send(region, request, operation);
      }
      const { weights } = groupControllers;
      const size = sizeOfRequest(region, request, zone);
      const cost = computeRequestCost(weights, size);
      const { clock } = operation.environment;
      const startedAt = clock.now();
      const waitForTokens = async (acquisition: Promise<void> | undefined): Promise<void> => {
        if (acquisition === undefined) return;
        try {
          await operation.during("units", () => acquisition);
        } catch (error) {
          const waitMs = clock.now() - startedAt;
          const zeroUnits = { read: 0, write: 0, version2: 0, waitMs };
          observe({ type: "units", group: name, source: requestSource, ...zeroUnits, isRefused: true });
          throw error;
        }
        refreshBody(request);
      };
      if (request.command.cost.endsLocks) groupController.charge(cost);
      else await waitForTokens(groupController.acquire(cost, operation));
      const units = { read: cost.rRU, write: cost.wRU, version2: 0, waitMs: clock.now() - startedAt };
      request.units = units;
      const { storeId } = region.leader;
      const penalty = groupController.penalty(storeId);
      request.penalty = penalty === undefined ? undefined : toBinary(
        compact.resource_manager_Consumption,
        create(compact.resource_manager_Consumption, consumptionToProto(penalty)),
      );
      const records = request.records ??= [];
      const firstRecordIndex = records.length;
      const response = await sender.send(region, request, operation);
      if (response === STALE) {
        groupController.refund(cost);
        request.units = undefined;
        return response;
      }
      const traffic = sumTraffic(records.slice(firstRecordIndex));
      const details = execDetailsOf(findAttemptRecord(response as MeasuredResponse, records));
      const responseCost: Consumption = computeResponseCost(weights, size, {
        ...sizeOfResponse(response as ResponseData, { details, weights: ruV2Weights, isWrite: size.isWrite }),
        otherZoneBytes: traffic.otherZoneSentBytes + traffic.otherZoneReceivedBytes,
      });
      groupController.charge(responseCost);
      groupController.onResponse(storeId, sumCosts(cost, responseCost));
      request.units = { ...units, read: units.read + responseCost.rRU, version2: responseCost.tikvRUV2 };
      observe({ type: "units", group: name, source: requestSource, ...request.units });
      return response;
    },
  };
}

function sizeOfRequest<I, O>(
  { peers, leader }: Region,
  { command, body }: RegionRequest<I, O>,
  zone: string | undefined,
): RequestCostInput {
  const hasZone = zone !== undefined && leader.store.labels.has(ZONE_LABEL);
  if (!command.isWrite) return { isWrite: false, writtenBytes: 0, replicas: 1, hasZone };
  const replicas = peers.filter(({ role }) => role === "voter" || role === "learner").length;
  const writtenBytes = command.cost.writesData ? sizeOfBody(body as WriteRequestBody) : 0;
  return { isWrite: true, writtenBytes, replicas, hasZone };
}

interface SizedPair {
  readonly key: Uint8Array;
  readonly value?: Uint8Array | undefined;
}

/** The fields that carry data in any write request. */
interface WriteRequestBody extends Partial<SizedPair> {
  readonly mutations?: readonly SizedPair[];
  readonly pairs?: readonly SizedPair[];
  readonly keys?: readonly Uint8Array[];
  readonly primaryLock?: Uint8Array;
  readonly secondaries?: readonly Uint8Array[];
}

function sizeOfBody(
  { key, value, mutations, pairs, keys, primaryLock, secondaries }: WriteRequestBody,
): number {
  return sizeOf(key) + sizeOf(value) + sizeOfPairs(mutations) + sizeOfPairs(pairs) + sizeOf(primaryLock) +
    sumBy(keys, sizeOf) + sumBy(secondaries, sizeOf);
}

/** The fields that carry data in any response. */
interface ResponseData {
  readonly value?: Uint8Array;
  readonly previousValue?: Uint8Array;
  readonly data?: Uint8Array;
  readonly pairs?: readonly SizedPair[];
  readonly kvs?: readonly SizedPair[];
}

function sizeOfResponse(
  response: ResponseData,
  { details, weights, isWrite }: {
    readonly details: ExecDetailsV2 | undefined;
    readonly weights: Version2Weights;
    readonly isWrite: boolean;
  },
): Omit<ResponseCostInput, "otherZoneBytes"> {
  const { scanDetailV2, timeDetailV2, timeDetail } = details ?? {};
  const data = sizeOf(response.value) + sizeOf(response.previousValue) + sizeOf(response.data) +
    sizeOfPairs(response.pairs) + sizeOfPairs(response.kvs);
  return {
    readBytes: scanDetailV2 === undefined ? data : Number(scanDetailV2.processedVersionsSize),
    processMs: timeDetailV2 === undefined
      ? Number(timeDetail?.processWallTimeMs ?? 0n)
      : Number(timeDetailV2.processWallTimeNs) / 1_000_000,
    ruV2: details === undefined ? 0 : ruV2Of(details, weights, { isWrite }),
  };
}

function sizeOfPairs(pairs: readonly SizedPair[] | undefined): number {
  return sumBy(pairs, ({ key, value }) => sizeOf(key) + sizeOf(value));
}

function sumBy<T>(items: readonly T[] | undefined, size: (item: T) => number): number {
  let sum = 0;
  for (const item of items ?? []) sum += size(item);
  return sum;
}

function sizeOf(bytes: Uint8Array | undefined): number {
  return bytes?.length ?? 0;
}
