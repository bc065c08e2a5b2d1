// SPDX-License-Identifier: Apache-2.0

import { type Message, toBinary } from "@bufbuild/protobuf";
import { Tikv } from "../../../gen/tikvpb_pb.ts";
import { isPromise } from "../../async/runtime.ts";
import { GRPC } from "../../rpc/grpc_status.ts";
import type { Service } from "../../rpc/server.ts";
import { Hang, Panic, type StoreCrash } from "../errors.ts";
import type { FaultTarget } from "../faults.ts";
import { addCdcService } from "../feed/endpoint.ts";
import { CONNECTION_LOST, deliver, unarySink } from "../service/deliver.ts";
import { errorResponse, stringErrorResponse } from "../service/error_response.ts";
import { addHealth } from "../service/health.ts";
import { GrpcStatusError, ServiceTable } from "../service/table.ts";
import type { Cluster, StoreState } from "../state/cluster.ts";
import { ADMIN_COMMANDS } from "./admin.ts";
import { type BatchHost, serveBatch } from "./batch.ts";
import {
  checkBusy,
  contextOf,
  isClusterIdMismatch,
  keysOf,
  type StoreCommand,
  type StoreScope,
} from "./command.ts";
import { runQueued } from "./command_queue.ts";
import { COPROCESSOR } from "./coprocessor.ts";
import { RAW_READ_COMMANDS } from "./raw_read.ts";
import { RAW_WRITE_COMMANDS } from "./raw_write.ts";
import { dropUnsupportedFields, isUndecodable, isUnsupportedCommand } from "./release.ts";
import { createTiFlashService, isTiFlash } from "./tiflash.ts";
import { TXN_LOCK_COMMANDS } from "./txn_lock.ts";
import { TXN_RANGE_COMMANDS } from "./txn_range.ts";
import { TXN_READ_COMMANDS } from "./txn_read.ts";
import { TXN_WRITE_COMMANDS } from "./txn_write.ts";

const COMMANDS: readonly StoreCommand[] = [
  ...RAW_READ_COMMANDS,
  ...RAW_WRITE_COMMANDS,
  ...TXN_READ_COMMANDS,
  ...TXN_WRITE_COMMANDS,
  ...TXN_LOCK_COMMANDS,
  ...TXN_RANGE_COMMANDS,
  ...COPROCESSOR,
  ...ADMIN_COMMANDS,
];

const BATCH_COMMANDS: ReadonlyMap<string, StoreCommand> = new Map(
  COMMANDS.flatMap((command) =>
    command.batchCase === undefined ? [] : [[command.batchCase, command] as const]
  ),
);

/** TiKV does not check the cluster ID of these RPCs (`src/server/service/kv.rs`). */
const SKIPS_CLUSTER_ID_CHECK: ReadonlySet<string> = new Set([
  "SplitRegion",
  "UnsafeDestroyRange",
  "GetLockWaitInfo",
  "GetStoreSafeTS",
]);

/** The metadata key that requests forwarding of the call to another store. */
const FORWARDED_HOST_HEADER = "tikv-forwarded-host";

export interface StoreProcesses {
  /** Drops a store's connections. */
  disconnect(storeId: bigint): void;
  stop(storeId: bigint): void;
}

export function createStoreService(cluster: Cluster, storeId: bigint, processes: StoreProcesses): Service {
  const localService = buildService(createBatchHost({ cluster, storeId }, processes));
  const tiflash = createTiFlashService(cluster, storeId, localService);
  const forwardedServices = new Map<bigint, Service>();
  return (call) => {
    if (isTiFlash(cluster.stores.get(storeId)?.labels)) return tiflash(call);
    const host = call.metadata[FORWARDED_HOST_HEADER];
    const target = host === undefined ? undefined : storeAt(cluster, host);
    if (host === undefined || target?.id === storeId) return localService(call);
    if (target === undefined || !target.isRunning) {
      call.end({ code: GRPC.UNAVAILABLE, message: `cannot forward to ${host}` });
      return { onMessage: () => {} };
    }
    let service = forwardedServices.get(target.id);
    if (service === undefined) {
      service = buildService(createBatchHost({ cluster, storeId: target.id }, processes));
      forwardedServices.set(target.id, service);
    }
    return service(call);
  };
}

function storeAt(cluster: Cluster, address: string): StoreState | undefined {
  for (const store of cluster.stores.values()) if (store.address === address) return store;
  return undefined;
}

function createBatchHost(scope: StoreScope, processes: StoreProcesses): BatchHost {
  const { cluster, storeId } = scope;
  return {
    scope,
    commands: BATCH_COMMANDS,
    disconnect: () => processes.disconnect(storeId),
    run: (command, request) => {
      const toErrorResponse = (error: unknown): Message => {
        if (error instanceof Panic) {
          const status = crash(scope, processes, { method: command.method.name, error });
          if (status === undefined) return stringErrorResponse(command.method.output, error.message);
          throw status;
        }
        return errorResponse(command.method.output, error);
      };
      const onError = (error: unknown): Message | Promise<Message> =>
        error instanceof Hang ? new Promise(() => {}) : toErrorResponse(error);
      // A delayed command does not run after the store has stopped.
      if (cluster.stores.get(storeId)?.isRunning === false) {
        throw new GrpcStatusError(CONNECTION_LOST.code, CONNECTION_LOST.message);
      }
      try {
        checkBusy(scope, command, request);
        const response = runQueued(scope, {
          command,
          request,
          target: () => faultTargetOf(storeId, command, request),
          run: () => command.run(scope, dropUnsupportedFields(scope, request)),
        });
        const recordFlow = (response: Message): Message => {
          const regionId = contextOf(request)?.regionId ?? 0n;
          cluster.heartbeats.record(
            storeId,
            cluster.flows.record(command.method.name, regionId, { request, response }),
          );
          return response;
        };
        return isPromise(response) ? response.then(recordFlow, onError) : recordFlow(response);
      } catch (error) {
        return onError(error);
      }
    },
    target: (command, request) => () => faultTargetOf(storeId, command, request),
  };
}

/** Applies `crashAction`. Returns the call's status, or undefined if only the request is rejected. */
function crash(
  { cluster, storeId }: StoreScope,
  processes: StoreProcesses,
  { method, error }: { readonly method: string; readonly error: Panic },
): GrpcStatusError | undefined {
  const storeCrash: StoreCrash = { storeId, method, reason: error.message };
  cluster.crashes.push(storeCrash);
  cluster.onCrash?.(storeCrash);
  if (cluster.crashAction === "reject") return undefined;
  cluster.capacities.clearStore(storeId);
  if (cluster.crashAction === "stop") processes.stop(storeId);
  else processes.disconnect(storeId);
  return new GrpcStatusError(CONNECTION_LOST.code, CONNECTION_LOST.message);
}

function faultTargetOf(storeId: bigint, command: StoreCommand, request: Message): FaultTarget {
  return {
    method: command.method.name,
    storeId,
    member: undefined,
    regionId: contextOf(request)?.regionId,
    keys: keysOf(request),
  };
}

function buildService(host: BatchHost): Service {
  const { cluster, storeId } = host.scope;
  const table = new ServiceTable();
  for (const command of COMMANDS) {
    table.unary(command.method, ({ call, request }) => {
      if (isUnsupportedCommand(host.scope, command)) {
        return call.end({ code: GRPC.UNIMPLEMENTED, message: "" });
      }
      if (isUndecodable(host.scope, request)) {
        return call.end({ code: GRPC.INTERNAL, message: "Failed to deserialize response message" });
      }
      if (!SKIPS_CLUSTER_ID_CHECK.has(command.method.name) && isClusterIdMismatch(cluster, request)) {
        const message = "the cluster id of the request does not match the TiKV cluster";
        return call.end({ code: GRPC.INVALID_ARGUMENT, message });
      }
      cluster.counts.add(command.method.name, `store-${storeId}`);
      deliver(cluster, {
        target: host.target(command, request),
        output: command.method.output,
        sink: unarySink(call, (message) => toBinary(command.method.output, message), host.disconnect),
        execute: () => host.run(command, request),
      });
    });
  }
  table.bidiStream(Tikv.method.batchCommands, (stream) => serveBatch(host, stream));
  addCdcService(table, { cluster, storeId, disconnect: host.disconnect });
  addHealth(table, cluster, { storeId, member: undefined, disconnect: host.disconnect });
  return table.service();
}
