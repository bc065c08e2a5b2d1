// SPDX-License-Identifier: Apache-2.0
// Fairness among transactions that scan a range and write to it. TiKV has no range locks, so transactions
// that conflict repeatedly queue for a pessimistic lock on a sentinel key, which represents the range. While
// it is locked, other transactions abort and queue too; otherwise they would keep invalidating the lock
// holder's reads. Correctness does not depend on this.

import type { Operation } from "../../async/operation/operation.ts";
import { equalBytes, lowerBound } from "../../bytes/compare.ts";
import { concatBytes } from "../../bytes/concat.ts";
import { KeyMap } from "../../bytes/key_map.ts";
import { contains, keyAfter, type KeyRange } from "../../bytes/key_range.ts";
import { utf8Encode } from "../../bytes/utf8.ts";
import type { WriteConflictError } from "../../errors.ts";
import type { CommitMutation } from "../commit/commit_state.ts";
import type { TxnContext } from "../context.ts";
import { scanLocks } from "../locks/lock_scan.ts";
import { readConflictError } from "./conflict.ts";
import type { Reads } from "./read_set.ts";

/**
 * How an attempt uses sentinel locks. `holds`: it has locked the sentinel keys of its ranges. `yields`: it
 * aborts if another transaction has locked one of them, and queues for that lock on retry.
 */
export type RangeLockRole = "holds" | "yields";

/** Returns the sentinel key of a range. It is only locked, never written. */
export function sentinelKeyOf({ start }: KeyRange): Uint8Array {
  return concatBytes(start.subarray(0, MAX_START_BYTES), SENTINEL_SUFFIX);
}

/** Whether a conflict was caused by another transaction's lock on the range's sentinel key. */
export function isSentinelConflict({ key, range }: WriteConflictError): boolean {
  return range !== undefined && equalBytes(key, sentinelKeyOf(range));
}

/**
 * Returns up to `MAX_SENTINELS` scanned or counted ranges that contain a mutation. `mutations` must be sorted by
 * key.
 */
export function rangesWrittenTo(
  reads: Reads,
  mutations: readonly CommitMutation[],
): KeyRange[] {
  const ranges = new KeyMap<KeyRange>();
  for (const { range } of [...reads.counts, ...reads.ranges.map(({ scan }) => scan)]) {
    const first = mutations[lowerBound(mutations, range.start)];
    if (first !== undefined && contains(range, first.key)) ranges.set(range.start, range);
    if (ranges.size === MAX_SENTINELS) break;
  }
  return [...ranges.values()];
}

/** Throws a conflict if a transaction that started at or before `ts` has locked the range's sentinel key. */
export async function checkSentinelLock(
  txn: TxnContext,
  { range, ts }: { readonly range: KeyRange; readonly ts: bigint },
  operation: Operation,
): Promise<undefined> {
  const key = sentinelKeyOf(range);
  const deps = { routing: txn.session.routing, locks: txn.locks };
  const { locks: [lock] } = await scanLocks(
    deps,
    { range: { start: key, end: keyAfter(key) }, maxTs: ts },
    operation,
  );
  if (lock !== undefined) throw readConflictError(txn, { key, range, change: lock.lockVersion });
}

const SENTINEL_SUFFIX = utf8Encode("\0queue");
/** The range's start is truncated to this length, because it can exceed the key size limit. */
const MAX_START_BYTES = 256;
/** The maximum number of sentinel keys checked per commit. Each costs a ScanLock request. */
const MAX_SENTINELS = 16;
