// SPDX-License-Identifier: Apache-2.0
// Get and BatchGet at a snapshot. Both resolve the locks they encounter and retry.

import type { LockInfo } from "../../../gen/kvrpcpb_pb.ts";
import type { Operation } from "../../async/operation/operation.ts";
import { KeySet } from "../../bytes/key_map.ts";
import { NO_PRETENURE } from "../../bytes/pretenure.ts";
import { TikvError } from "../../errors.ts";
import { LazyBatcher, sendToKey } from "../../plan/dispatch.ts";
import { type ItemsShard, runShards, shardItems, splitInHalf } from "../../plan/shard.ts";
import { STALE } from "../../region/stale.ts";
import type { BatchGetResponse } from "../../rpc/commands/bodies.ts";
import * as COMMANDS from "../../rpc/commands/descriptors.ts";
import { locksInError } from "../locks/key_error.ts";
import type { ReadHints, SnapshotContext } from "./snapshot_context.ts";
import type { VersionedBytes } from "./snapshot_cache.ts";
import { ReadLockResolver } from "./snapshot_locks.ts";

export async function getFromStore(
  snapshot: SnapshotContext,
  key: Uint8Array,
  { operation, needsCommitTs }: { readonly operation: Operation; readonly needsCommitTs: boolean },
): Promise<VersionedBytes | undefined> {
  const { routing } = snapshot.deps.session;
  const body = { ...NO_PRETENURE, key, version: snapshot.ts, needCommitTs: needsCommitTs };
  const { resolved } = snapshot;
  let resolver: ReadLockResolver | undefined;
  try {
    for (;;) {
      const isLockRetry = resolver !== undefined;
      const attempt = { ...NO_PRETENURE, isFirst: !isLockRetry, resolved, keys: 1, isLockRetry };
      const request = routing.sender.request(COMMANDS.KvGet, body, snapshot.requestOptions(attempt));
      const response = await snapshot.record(
        request,
        operation,
        () => sendToKey(routing, key, { ...NO_PRETENURE, request, operation }),
      );
      if (response.error === undefined) {
        // An empty value counts as existing: other clients may write one.
        return response.notFound ? undefined : toVersionedBytes(response, needsCommitTs);
      }
      const locks = locksInError(response.error);
      if (locks.length === 0) throw snapshot.toError("KvGet", response.error);
      resolver ??= new ReadLockResolver(snapshot, { resolved, isLite: true, mustResolve: needsCommitTs });
      await resolver.resolve(locks, operation);
    }
  } finally {
    resolver?.done();
  }
}

/** Throws `unsupported` if the commit timestamp was requested but the store did not return it. */
function toVersionedBytes(
  { value, commitTs }: { readonly value: Uint8Array; readonly commitTs: bigint },
  needsCommitTs: boolean,
): VersionedBytes {
  if (!needsCommitTs) return { value, commitTs: 0n };
  if (commitTs !== 0n) return { value, commitTs };
  throw new TikvError("unsupported", "Commit timestamp is unavailable: the store did not return it");
}

interface KeyBatch extends ItemsShard<Uint8Array> {
  /** Set when the batch is resent after a region error or an oversized response. */
  readonly isRetry?: boolean | undefined;
}

interface BatchRead extends ReadHints {
  /** Receives the values of existing keys. */
  readonly values: { set(key: Uint8Array, value: VersionedBytes): unknown };
}

/** Reads keys with concurrent BatchGet requests, grouped by region. */
export function batchGetFromStores(
  snapshot: SnapshotContext,
  keys: readonly Uint8Array[],
  read: BatchRead,
  operation: Operation,
): Promise<void> {
  const { regions, concurrency } = snapshot.deps.session.routing;
  const isRetry = operation.attempts > 0;
  const region = keys[0] && regions.peek(keys[0]);
  const isSingleRequest = region !== undefined && keys.length <= KEYS_PER_REQUEST &&
    keys.every((key) => regions.peek(key) === region);
  const batches = isSingleRequest ? [{ region, items: keys }] : new LazyBatcher({
    regions,
    items: keys,
    keyOf: (key) => key,
    maxSize: KEYS_PER_REQUEST,
    sizeOf: () => 1,
  });
  return runShards<KeyBatch>(
    batches,
    (batch, batchOperation) =>
      readBatch(snapshot, isRetry ? { ...batch, isRetry } : batch, { read, operation: batchOperation }),
    { operation, concurrency },
  );
}

/** Regroups keys by region after a region error. */
async function regroup(
  snapshot: SnapshotContext,
  keys: readonly Uint8Array[],
  operation: Operation,
): Promise<KeyBatch[]> {
  const { regions } = snapshot.deps.session.routing;
  const batches = await shardItems(keys, {
    regions,
    operation,
    keyOf: (key) => key,
    toBatches: (items) => [items],
  });
  return batches.map((batch) => ({ ...batch, isRetry: true }));
}

/** Reads one batch, resolving locks and retrying the locked keys. */
async function readBatch(
  snapshot: SnapshotContext,
  { region, items, isRetry = false }: KeyBatch,
  { read, operation }: { readonly read: BatchRead; readonly operation: Operation },
): Promise<KeyBatch[] | undefined> {
  const { sender } = snapshot.deps.session.routing;
  const { needsCommitTs = false, isLockRetry = false } = read;
  let pendingKeys: readonly Uint8Array[] = items;
  let resolver: ReadLockResolver | undefined;
  try {
    for (;;) {
      const attempt = {
        isFirst: !isRetry && resolver === undefined,
        keys: pendingKeys.length,
        isLockRetry: isLockRetry || resolver !== undefined,
      };
      const request = sender.request(COMMANDS.KvBatchGet, {
        keys: pendingKeys,
        version: snapshot.ts,
        needCommitTs: needsCommitTs,
      }, snapshot.requestOptions(attempt));
      const send = () => sender.send(region, request, operation);
      let response: BatchGetResponse | typeof STALE;
      try {
        response = await snapshot.record(request, operation, send);
      } catch (error) {
        // If the response was too large, split the batch in half. Other errors are rethrown.
        return splitInHalf({ region, items: pendingKeys }, error).map((half) => ({ ...half, isRetry: true }));
      }
      if (response === STALE) return await regroup(snapshot, pendingKeys, operation);
      const { locks, lockedKeys } = collectResponse(snapshot, response, read);
      if (locks.length === 0) return undefined;
      // After a response-level error the pairs are incomplete, so all keys are retried.
      if (response.error === undefined) {
        const lockedKeySet = new KeySet(lockedKeys);
        pendingKeys = pendingKeys.filter((key) => lockedKeySet.has(key));
      }
      resolver ??= new ReadLockResolver(snapshot, { mustResolve: needsCommitTs });
      await resolver.resolve(locks, operation);
    }
  } finally {
    resolver?.done();
  }
}

/** Stores the values of a response and returns the locks that blocked the other keys. */
function collectResponse(
  snapshot: SnapshotContext,
  { error, pairs }: BatchGetResponse,
  { values, needsCommitTs = false }: BatchRead,
): { readonly locks: readonly LockInfo[]; readonly lockedKeys: readonly Uint8Array[] } {
  const lockedKeys: Uint8Array[] = [];
  if (error !== undefined) {
    const locks = locksInError(error);
    if (locks.length === 0) throw snapshot.toError("KvBatchGet", error);
    return { locks, lockedKeys };
  }
  const locks: LockInfo[] = [];
  for (const pair of pairs) {
    if (pair.error === undefined) {
      values.set(pair.key, needsCommitTs ? toVersionedBytes(pair, true) : pair);
      continue;
    }
    const pairLocks = locksInError(pair.error);
    const { locked } = pair.error;
    if (locked === undefined || pairLocks.length === 0) throw snapshot.toError("KvBatchGet", pair.error);
    lockedKeys.push(locked.key);
    locks.push(...pairLocks);
  }
  return { locks, lockedKeys };
}

/** client-go's `batchGetSize`. */
const KEYS_PER_REQUEST = 5120;
