// SPDX-License-Identifier: Apache-2.0

import { Op } from "../../gen/kvrpcpb_pb.ts";
import type { Operation } from "../async/operation/operation.ts";
import { KeyMap } from "../bytes/key_map.ts";
import { contains, type KeyRange } from "../bytes/key_range.ts";
import { sendToKey } from "../plan/dispatch.ts";
import * as COMMANDS from "../rpc/commands/descriptors.ts";
import { scanWholeKeys } from "../txn/locks/lock_scan.ts";
import { keyErrorOf } from "../txn/locks/key_error.ts";
import { MAX_TS } from "../txn/timestamps.ts";
import { RAW_KEYS } from "./feed_error.ts";
import type { FeedParts } from "./feed_parts.ts";
import type { RowChange } from "./row_matcher.ts";

/** A region whose resolved timestamp is blocked. */
export interface StuckRegion {
  readonly range: KeyRange;
  /** Prewrites for which the feed has seen neither a commit nor a rollback. */
  readonly prewrites: Iterable<Pick<RowChange, "key" | "startTs">>;
}

/**
 * Resolves the locks of finished or expired transactions, and clears stale entries from the store's lock tracker.
 * Returns the start timestamp of the oldest write lock found, or `MAX_TS`.
 */
export async function clearLocksIn(
  { session, locks, keys }: FeedParts,
  { range, prewrites }: StuckRegion,
  operation: Operation,
): Promise<bigint> {
  const { routing, settings: { revealKeys } } = session;
  const vanished = new KeyMap<bigint[]>();
  for (const prewrite of prewrites) {
    const key = keys.decodeKey(prewrite.key);
    vanished.set(key, [...vanished.get(key) ?? [], prewrite.startTs]);
  }
  const maxTs = await session.oracle.timestamp(operation);
  let oldest: bigint = MAX_TS;
  let rest: KeyRange | undefined = range;
  while (rest !== undefined) {
    const found: Awaited<ReturnType<typeof scanWholeKeys>> = await scanWholeKeys(
      { routing, locks },
      { range: rest, maxTs },
      operation,
    );
    for (const { key, lockType, lockVersion } of found.locks) {
      vanished.delete(key);
      if ((lockType === Op.Put || lockType === Op.Del) && lockVersion < oldest) oldest = lockVersion;
    }
    if (found.locks.length > 0) await locks.breakLocks(found.locks, { startTs: 0n }, operation);
    rest = found.rest;
  }
  // The tracker drops a lock only on a write record (`pop_lock` in `delegate.rs`), and an unprotected rollback
  // that overlaps a commit writes none, nor does a range deletion. CheckSecondaryLocks writes the missing rollback
  // record. It changes nothing if the key is still prewritten or has been committed.
  for (const [key, starts] of vanished) {
    // In API V1 the tracker also misses commits of `r` keys, which it treats as raw data. A rollback record
    // at an unused timestamp does not decode as raw data, so the store resets the region's feeds and their
    // tracker.
    const isMisread = keys.apiVersion !== "v2" && contains(RAW_KEYS, key);
    for (const startVersion of isMisread ? [maxTs] : starts) {
      const request = routing.sender.request(COMMANDS.KvCheckSecondaryLocks, { keys: [key], startVersion });
      const { error } = await sendToKey(routing, key, { request, operation });
      if (error !== undefined) throw keyErrorOf(error, { method: "KvCheckSecondaryLocks", revealKeys });
    }
  }
  return oldest;
}
