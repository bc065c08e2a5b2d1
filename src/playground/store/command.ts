// SPDX-License-Identifier: Apache-2.0

import type { DescMessage, DescMethodUnary, Message, MessageShape } from "@bufbuild/protobuf";
import type { Context } from "../../../gen/kvrpcpb_pb.ts";
import { RaftStoreError } from "../errors.ts";
import { StorageError } from "../state/api_version.ts";
import type { Cluster } from "../state/cluster.ts";

export interface StoreScope {
  readonly cluster: Cluster;
  readonly storeId: bigint;
}

/** An RPC of the Tikv service. Unary and batched requests share the handler. */
export interface StoreCommand {
  readonly method: DescMethodUnary;
  /** Its `cmd` case in BatchCommands; undefined if it cannot be batched. */
  readonly batchCase: string | undefined;
  /** Whether TiKV runs the command in the read pool, where a long queue causes ServerIsBusy. */
  readonly usesReadPool?: boolean;
  run(scope: StoreScope, request: Message): Message | Promise<Message>;
}

export function storeCommand<I extends DescMessage, O extends DescMessage>(
  method: DescMethodUnary<I, O>,
  batchCase: string | undefined,
  run: (scope: StoreScope, request: MessageShape<I>) => MessageShape<O> | Promise<MessageShape<O>>,
): StoreCommand {
  return {
    method,
    batchCase,
    // The cast is safe, because the dispatcher decodes the request with `method.input`.
    run: (scope, request) => run(scope, request as MessageShape<I>),
  };
}

/** As {@linkcode storeCommand}, for a command that TiKV runs in the read pool. */
export const readPoolCommand: typeof storeCommand = (method, batchCase, run) => ({
  ...storeCommand(method, batchCase, run),
  usesReadPool: true,
});

export function contextOf(request: Message): Context | undefined {
  return "context" in request ? request.context as Context | undefined : undefined;
}

/** The key fields of TiKV and PD requests. */
const KEY_FIELDS = ["key", "startKey", "splitKey", "regionKey", "primaryLock"] as const;
const KEY_LIST_FIELDS = ["keys", "splitKeys", "prevKeys"] as const;

/** The keys of a request, for matching fault rules. */
export function keysOf(request: Message): Uint8Array[] {
  const fields = request as unknown as Readonly<Record<string, unknown>>;
  const keys: Uint8Array[] = [];
  const push = (value: unknown): void => {
    if (value instanceof Uint8Array) keys.push(value);
  };
  for (const name of KEY_FIELDS) push(fields[name]);
  for (const name of KEY_LIST_FIELDS) if (Array.isArray(fields[name])) fields[name].forEach(push);
  for (const name of ["pairs", "mutations", "ranges"]) {
    const list = fields[name];
    if (!Array.isArray(list)) continue;
    for (const item of list as Readonly<Record<string, unknown>>[]) push(item["key"] ?? item["startKey"]);
  }
  return keys;
}

/** Throws KeyTooLarge if a key exceeds `storage.max-key-size`. The limit applies to the encoded key. */
export function checkKeySizes({ cluster: { limits } }: StoreScope, keys: readonly Uint8Array[]): void {
  for (const { length } of keys) {
    if (length <= limits.maxKeyBytes) continue;
    throw new StorageError(
      `max key size exceeded, size: ${length}, limit: ${limits.maxKeyBytes}`,
      `KeyTooLarge { size: ${length}, limit: ${limits.maxKeyBytes} }`,
    );
  }
}

export function isClusterIdMismatch({ clusterId }: Cluster, request: Message): boolean {
  const requestClusterId = contextOf(request)?.clusterId ?? 0n;
  return requestClusterId !== 0n && requestClusterId !== clusterId;
}

/** Rejects a read with ServerIsBusy if the estimated wait exceeds its `busy_threshold_ms`. */
export function checkBusy(
  { cluster, storeId }: StoreScope,
  { usesReadPool }: StoreCommand,
  request: Message,
): void {
  if (!usesReadPool) return;
  const estimatedWaitMs = (cluster.stores.get(storeId)?.estimatedWaitMs ?? 0) +
    Math.floor(cluster.capacities.store(storeId).queue.estimatedWaitMs);
  const thresholdMs = contextOf(request)?.busyThresholdMs ?? 0;
  if (thresholdMs === 0 || estimatedWaitMs <= thresholdMs) return;
  const reason = "estimated wait time exceeds threshold";
  throw new RaftStoreError({ serverIsBusy: { reason, estimatedWaitMs } });
}
