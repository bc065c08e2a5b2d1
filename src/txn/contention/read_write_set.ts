// SPDX-License-Identifier: Apache-2.0
// The read/write set of an attempt, which is used to predict the keys of its retry.

import { copyBytes } from "../../bytes/concat.ts";
import { KeyMap, KeySet } from "../../bytes/key_map.ts";
import { ALL_KEYS, contains } from "../../bytes/key_range.ts";
import { hasFlag, KEY_FLAG } from "../buffer/key_flags.ts";
import { MAX_ORDERED_KEYS } from "../pessimistic/ordered_locks.ts";
import { sentinelKeyOf } from "../serializable/range_queue.ts";
import type { TransactionData } from "../transaction/data.ts";

/**
 * How a key was accessed. A scanned range is represented by its sentinel key; see `range_queue.ts`.
 *
 * - `update`: read and written, or locked. Also the sentinel key of a range that was scanned and written to.
 * - `write`: a blind write.
 * - `derived-write`: a blind write by a transaction that also has an `update`. Such a key is often derived from
 *   the updated value, like the number of an order, and differs in the next attempt.
 * - `read`: read by a serializable transaction. Also the sentinel key of a range that was only scanned.
 * - `range-write`: written within a scanned range.
 * - `range-read`: returned by a scan of a range that was also written to.
 */
export type Access = "update" | "write" | "derived-write" | "read" | "range-write" | "range-read";

export interface ReadWriteSet {
  readonly keys: KeyMap<Access>;
  /** The keys read by `get` and `batchGet`, at any isolation level; empty if there are too many. */
  readonly pointReads: readonly Uint8Array[];
}

/** Whether an access needs an exclusive claim. */
export function isWrite(access: Access): boolean {
  return access !== "read" && access !== "range-read";
}

/**
 * Returns the read/write set of an unfinished transaction. Reads are omitted above `MAX_ORDERED_KEYS`, and
 * `keys` is empty if the writes exceed that limit.
 */
export function readWriteSetOf(data: TransactionData): ReadWriteSet {
  const pointReads = data.reads.snapshot.cachedKeys?.(MAX_ORDERED_KEYS) ?? [];
  const keys = classifyKeys(data, pointReads);
  if ([...keys.values()].includes("update")) {
    for (const [key, access] of keys) if (access === "write") keys.set(key, "derived-write");
  }
  return { keys, pointReads };
}

function classifyKeys({ buffer, reads }: TransactionData, pointReads: readonly Uint8Array[]): KeyMap<Access> {
  const keys = new KeyMap<Access>();
  if (buffer.keyCount > MAX_ORDERED_KEYS) return keys;
  const readKeys = new KeySet(pointReads);
  for (const { key, flags, write } of buffer.entries(ALL_KEYS, { lockOnly: true })) {
    const isLocked = hasFlag(flags, KEY_FLAG.locked);
    if (write.kind === "lock-only" && !isLocked) continue;
    keys.set(copyBytes(key), isLocked || readKeys.has(key) ? "update" : "write");
  }
  const readSet = reads.readSet?.readsUpTo(MAX_ORDERED_KEYS);
  const writtenKeys = [...keys.keys()];
  if (readSet === undefined) {
    // Snapshot isolation keeps no read set, so only the last scan is considered. If it had a limit of N and
    // the transaction wrote at least N keys in its range, assume a queue-like append or pop. Such
    // transactions compete for one end of the range and write different keys on each retry, so they queue on
    // the range's sentinel key instead.
    const { range = ALL_KEYS, limit = Infinity } = reads.lastScan ?? {};
    const writtenInRange = writtenKeys.filter((key) => contains(range, key));
    if (writtenInRange.length >= limit) {
      for (const key of writtenInRange) keys.set(key, "range-write");
      keys.set(sentinelKeyOf(range), "update");
    }
    return keys;
  }
  const sentinelKeys = new KeyMap<Access>();
  const spans = [...readSet.ranges, ...readSet.counts.map(({ range }) => ({ range, scan: { range } }))];
  for (const { range, scan } of spans) {
    const writtenInRange = writtenKeys.filter((key) => contains(range, key));
    if (writtenInRange.length > 0) sentinelKeys.set(sentinelKeyOf(scan.range), "update");
    else sentinelKeys.add(sentinelKeyOf(scan.range), "read");
    for (const key of writtenInRange) keys.set(key, "range-write");
  }
  for (const { key } of readSet.keys) keys.set(key, isWrite(keys.get(key) ?? "read") ? "update" : "read");
  // Add the scanned rows too: ranges with different start keys have different sentinel keys, but can share
  // rows.
  for (const { scan, rows } of readSet.ranges) {
    if (keys.size + rows.count > MAX_ORDERED_KEYS) continue;
    const access = sentinelKeys.get(sentinelKeyOf(scan.range)) === "update" ? "range-read" : "read";
    for (const { key } of rows.unpack()) keys.add(copyBytes(key), access);
  }
  for (const [key, access] of sentinelKeys) keys.set(key, access);
  return keys;
}
