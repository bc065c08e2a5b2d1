// SPDX-License-Identifier: Apache-2.0

import type { Operation } from "../async/operation/operation.ts";
import type { ActiveSpan, Tracing } from "../async/operation/tracing.ts";
import { TikvError } from "../errors.ts";
import { serverAttributes } from "../observe/tracer.ts";
import { isTiFlash, type PdStore } from "../pd/metadata/region.ts";
import type { ApiCodecSelector } from "../rpc/commands/keyspace_codec.ts";
import { encodeRegionContext } from "../rpc/commands/context.ts";
import type { StoreClient } from "../rpc/store/client.ts";
import type { PlanStore, PlanStoreRequest, StoreTargets } from "./plan.ts";

export interface StoreTargetsOptions {
  readonly client: Pick<StoreClient, "call">;
  /** Selects the key codec for a command's data mode. */
  readonly apiOf: ApiCodecSelector;
  readonly clusterId: bigint;
  /** Timeout of one request, which may have to scan the whole store. */
  readonly attemptTimeoutMs: number;
  /** Lists the stores, excluding tombstones. */
  readonly stores: (operation: Operation) => Promise<readonly PdStore[]>;
}

/** Sends store-level requests, without region routing or retries. */
export function createStoreTargets(options: StoreTargetsOptions): StoreTargets {
  const { client, apiOf, clusterId } = options;
  return {
    async list(operation: Operation): Promise<readonly PlanStore[]> {
      // Include offline stores, which still hold data and replicate it, as client-go's GC does
      // (`tikv/gc.go`).
      const stores = (await options.stores(operation)).filter((store) => !isTiFlash(store));
      const storeWithoutAddress = stores.find(({ address }) => address === "");
      if (storeWithoutAddress === undefined) return stores;
      throw new TikvError(
        "region-unavailable",
        `Cannot reach every store: PD has no address for store ${storeWithoutAddress.id}`,
        { context: { storeId: storeWithoutAddress.id } },
      );
    },
    async send<I, O>(
      store: PlanStore,
      { command, body, attemptTimeoutMs = options.attemptTimeoutMs }: PlanStoreRequest<I, O>,
      operation: Operation,
    ): Promise<O> {
      const api = apiOf(command);
      const plain = api.encodeRequest(command, body);
      const context = encodeRegionContext({
        regionId: 0n,
        confVer: 0n,
        version: 0n,
        peer: { id: 0n, storeId: store.id, role: "voter" },
        clusterId,
        ...api.context,
      });
      operation.attempts++;
      const request = { context, body: command.encode(plain), plain };
      const call = (span?: ActiveSpan): Promise<O> =>
        client.call(store, command, request, {
          deadline: operation.deadline.within(attemptTimeoutMs),
          operation: operation.name,
          attempt: operation.attempts,
          onSent: span === undefined ? undefined : () => span.addEvent("sent"),
        });
      const { tracing } = operation;
      const callWithSpan = (tracer: Tracing): Promise<O> => {
        const attributes = {
          "rpc.method": command.name,
          ...serverAttributes(store.address),
          "tikv.store.id": `${store.id}`,
        };
        return tracer.run(command.name, { isClient: true, attributes, work: call });
      };
      try {
        const response = await (tracing === undefined ? call() : callWithSpan(tracing));
        return api.decodeResponse(command, response);
      } catch (error) {
        const isUndetermined = operation.deadline.isAbortReason(error) || mayHaveExecuted(error);
        if (command.isWrite && isUndetermined) operation.markUndetermined("in-flight");
        throw error;
      }
    },
  };
}

/** True unless the error proves that the request was not executed. */
function mayHaveExecuted(error: unknown): boolean {
  return !(typeof error === "object" && error !== null && "isMaybeExecuted" in error &&
    error.isMaybeExecuted === false);
}
