// SPDX-License-Identifier: Apache-2.0
// The read/write set of an attempt, which is used to predict the keys of its retry.

import { copyBytes } from "../../bytes/concat.ts";
import { KeyMap, KeySet } from "../../bytes/key_map.ts";
import { ALL_KEYS, contains } from "../../bytes/key_range.ts";
import { hasFlag, KEY_FLAG } from "../buffer/key_flags.ts";
import { MAX_ORDERED_KEYS } from "../pessimistic/ordered_locks.ts";
import { queueKeyOf } from "../serializable/range_queue.ts";
import type { TransactionData } from "../transaction/data.ts";

/**
 * How a key was accessed:
 *
 * - `update`: read and written, or locked. Also the sentinel key (`queueKeyOf()`) of a range that was read
 *   and written to.
 * - `write`: written without a read. Such a key is often derived from a value, and differs in the next attempt.
 * - `read`: read by a serializable transaction. Also the sentinel key of a range that was only read.
 * - `range-write`, `range-read`: written or returned within a range that has an `update` sentinel key.
 */
export type Access = "update" | "write" | "read" | "range-write" | "range-read";

/** The keys that an attempt accessed. */
export interface ReadWriteSet {
  readonly keys: KeyMap<Access>;
  /** The keys of point reads at either isolation level; empty if there are too many. */
  readonly pointReads: readonly Uint8Array[];
}

/** Whether an access conflicts with every other one. */
export function isWrite(access: Access): boolean {
  return access !== "read" && access !== "range-read";
}

/** Returns the read/write set of an unfinished transaction. Omits writes or reads if there are too many. */
export function readWriteSetOf({ buffer, reads }: TransactionData): ReadWriteSet {
  const pointReads = reads.snapshot.cachedKeys?.(MAX_ORDERED_KEYS) ?? [];
  const keys = new KeyMap<Access>();
  if (buffer.keyCount > MAX_ORDERED_KEYS) return { keys, pointReads };
  const readKeys = new KeySet(pointReads);
  for (const { key, flags, write } of buffer.entries(ALL_KEYS, { lockOnly: true })) {
    const isLocked = hasFlag(flags, KEY_FLAG.locked);
    if (write.kind === "lock-only" && !isLocked) continue;
    keys.set(copyBytes(key), isLocked || readKeys.has(key) ? "update" : "write");
  }
  const readSet = reads.readSet?.readsUpTo(MAX_ORDERED_KEYS);
  const writtenKeys = [...keys.keys()];
  if (readSet === undefined) {
    // A scan with a limit of N and at least N writes in its range is treated as an append or a pop: all callers
    // compete for one end of the range, and a retry writes different keys. Other scans are ignored, because
    // reads do not conflict under snapshot isolation.
    const { range = ALL_KEYS, limit = Infinity } = reads.lastScan ?? {};
    const writtenInRange = writtenKeys.filter((key) => contains(range, key));
    if (writtenInRange.length >= limit) {
      for (const key of writtenInRange) keys.set(key, "range-write");
      keys.set(queueKeyOf(range), "update");
    }
    return { keys, pointReads };
  }
  const sentinelKeys = new KeyMap<Access>();
  const spans = [...readSet.ranges, ...readSet.counts.map(({ range }) => ({ range, scan: { range } }))];
  for (const { range, scan } of spans) {
    const writtenInRange = writtenKeys.filter((key) => contains(range, key));
    if (writtenInRange.length > 0) sentinelKeys.set(queueKeyOf(scan.range), "update");
    else sentinelKeys.add(queueKeyOf(scan.range), "read");
    for (const key of writtenInRange) keys.set(key, "range-write");
  }
  for (const { key } of readSet.keys) keys.set(key, isWrite(keys.get(key) ?? "read") ? "update" : "read");
  // Ranges with different starts have different sentinel keys, but their rows overlap.
  for (const { scan, rows } of readSet.ranges) {
    if (keys.size + rows.count > MAX_ORDERED_KEYS) continue;
    const access = sentinelKeys.get(queueKeyOf(scan.range)) === "update" ? "range-read" : "read";
    for (const { key } of rows.unpack()) keys.add(copyBytes(key), access);
  }
  for (const [key, access] of sentinelKeys) keys.set(key, access);
  return { keys, pointReads };
}
