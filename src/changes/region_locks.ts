// SPDX-License-Identifier: Apache-2.0

import { Op } from "../../gen/kvrpcpb_pb.ts";
import type { Operation } from "../async/operation/operation.ts";
import { KeyMap } from "../bytes/key_map.ts";
import { contains, type KeyRange } from "../bytes/key_range.ts";
import type { ApiKeyCodec } from "../codec/keyspace.ts";
import { sendToKey } from "../plan/dispatch.ts";
import * as COMMANDS from "../rpc/commands/descriptors.ts";
import { convertKeyError } from "../txn/locks/key_error.ts";
import type { LockResolver } from "../txn/locks/lock_resolver.ts";
import { scanLocksUntruncated } from "../txn/locks/lock_scan.ts";
import type { TxnSession } from "../txn/session.ts";
import { MAX_TS } from "../types.ts";
import { RAW_KEYS } from "./feed_error.ts";
import type { RowChange } from "./row_matcher.ts";

export interface RegionLockDependencies {
  readonly session: TxnSession;
  readonly locks: LockResolver;
  readonly keys: ApiKeyCodec;
}

export interface StalledRegion {
  readonly range: KeyRange;
  /** Prewrites for which the feed has seen neither a commit nor a rollback. */
  readonly prewrites: Iterable<Pick<RowChange, "key" | "startTs">>;
  /** Called before locks are resolved, which takes long if there are thousands. */
  readonly onLocks: () => void;
}

/**
 * Resolves the locks of finished or expired transactions, and clears stale entries from the store's lock tracker.
 * Returns the start timestamp of the oldest write lock found, or `MAX_TS`.
 */
export async function resolveRegionLocks(
  { session, locks, keys }: RegionLockDependencies,
  { range, prewrites, onLocks }: StalledRegion,
  operation: Operation,
): Promise<bigint> {
  const { routing, settings: { revealKeys } } = session;
  const staleLocks = new KeyMap<bigint[]>();
  for (const prewrite of prewrites) {
    const key = keys.decodeKey(prewrite.key);
    staleLocks.set(key, [...staleLocks.get(key) ?? [], prewrite.startTs]);
  }
  const maxTs = await session.oracle.timestamp(operation);
  let oldestLockTs: bigint = MAX_TS;
  let remainingRange: KeyRange | undefined = range;
  while (remainingRange !== undefined) {
    const page: Awaited<ReturnType<typeof scanLocksUntruncated>> = await scanLocksUntruncated(
      { routing, locks },
      { range: remainingRange, maxTs },
      operation,
    );
    for (const { key, lockType, lockVersion } of page.locks) {
      staleLocks.delete(key);
      if ((lockType === Op.Put || lockType === Op.Del) && lockVersion < oldestLockTs) {
        oldestLockTs = lockVersion;
      }
    }
    if (page.locks.length > 0) onLocks();
    if (page.locks.length > 0) await locks.resolveForWrite(page.locks, { startTs: 0n }, operation);
    remainingRange = page.rest;
  }
  // TiKV's lock tracker drops a lock only when it observes a write record (`pop_lock` in `delegate.rs`). A
  // range deletion writes no such record, nor does an unprotected rollback that overlaps a commit.
  // CheckSecondaryLocks writes the missing rollback record, and changes nothing if the key is still
  // prewritten or has been committed.
  for (const [key, startTimestamps] of staleLocks) {
    // In API V1 the tracker also misses commits of `r` keys, which it treats as raw data. A rollback record
    // at an unused timestamp does not decode as raw data, so the store resets the region's feeds and their
    // tracker.
    const isTreatedAsRaw = keys.apiVersion !== "v2" && contains(RAW_KEYS, key);
    for (const startVersion of isTreatedAsRaw ? [maxTs] : startTimestamps) {
      const request = routing.sender.request(COMMANDS.KvCheckSecondaryLocks, { keys: [key], startVersion });
      const { error } = await sendToKey(routing, key, { request, operation });
      if (error !== undefined) throw convertKeyError(error, { method: "KvCheckSecondaryLocks", revealKeys });
    }
  }
  return oldestLockTs;
}

/** Reads a key only to see whether the store accepts the request. A lock is no error. */
export async function probeKey(
  { session: { routing, settings: { revealKeys } } }: RegionLockDependencies,
  body: { readonly key: Uint8Array; readonly version: bigint },
  operation: Operation,
): Promise<void> {
  const request = routing.sender.request(COMMANDS.KvGet, body);
  const { error } = await sendToKey(routing, body.key, { request, operation });
  if (error !== undefined && error.locked === undefined) {
    throw convertKeyError(error, { method: "KvGet", revealKeys });
  }
}
