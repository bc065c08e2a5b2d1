// SPDX-License-Identifier: Apache-2.0
// The read and write set of an attempt, which predicts the keys of the next one.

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
 * - `update`: read and written, or locked. Also the queue key of a range that was read and written to.
 * - `write`: written without a read. Such a key is often derived from a value, and differs in the next attempt.
 * - `read`: read by a serializable transaction. Also the queue key of a range that was only read.
 * - `range-write`, `range-read`: written or returned within a range that has an `update` queue key.
 */
export type Access = "update" | "write" | "read" | "range-write" | "range-read";

/** The keys that an attempt accessed. */
export interface Footprint {
  readonly keys: KeyMap<Access>;
  /** The keys of point reads at either isolation level; empty if there are too many. */
  readonly pointReads: readonly Uint8Array[];
}

/** Whether an access conflicts with every other one. */
export function isWrite(access: Access): boolean {
  return access !== "read" && access !== "range-read";
}

/** Returns the footprint of an unfinished transaction. Omits large write sets and read sets. */
export function footprintOf({ buffer, reads }: TransactionData): Footprint {
  const pointReads = reads.snapshot.cachedKeys?.(MAX_ORDERED_KEYS) ?? [];
  const keys = new KeyMap<Access>();
  if (buffer.keyCount > MAX_ORDERED_KEYS) return { keys, pointReads };
  const wasRead = new KeySet(pointReads);
  for (const { key, flags, write } of buffer.entries(ALL_KEYS, { lockOnly: true })) {
    const isLocked = hasFlag(flags, KEY_FLAG.locked);
    if (write.kind === "lock-only" && !isLocked) continue;
    keys.set(copyBytes(key), isLocked || wasRead.has(key) ? "update" : "write");
  }
  const read = reads.readSet?.readsUpTo(MAX_ORDERED_KEYS);
  const written = [...keys.keys()];
  if (read === undefined) {
    // At least one write per requested row means an append or a pop: all callers compete for one end of the
    // range, and the next attempt writes other keys. Other scans do not conflict under snapshot isolation.
    const { range = ALL_KEYS, limit = Infinity } = reads.lastScan ?? {};
    const inside = written.filter((key) => contains(range, key));
    if (inside.length >= limit) {
      for (const key of inside) keys.set(key, "range-write");
      keys.set(queueKeyOf(range), "update");
    }
    return { keys, pointReads };
  }
  const queues = new KeyMap<Access>();
  const spans = [...read.ranges, ...read.counts.map(({ range }) => ({ range, scan: { range } }))];
  for (const { range, scan } of spans) {
    const inside = written.filter((key) => contains(range, key));
    if (inside.length > 0) queues.set(queueKeyOf(scan.range), "update");
    else queues.add(queueKeyOf(scan.range), "read");
    for (const key of inside) keys.set(key, "range-write");
  }
  for (const { key } of read.keys) keys.set(key, isWrite(keys.get(key) ?? "read") ? "update" : "read");
  // Ranges with different starts have different queue keys, but their rows overlap.
  for (const { scan, rows } of read.ranges) {
    if (keys.size + rows.count > MAX_ORDERED_KEYS) continue;
    const access = queues.get(queueKeyOf(scan.range)) === "update" ? "range-read" : "read";
    for (const { key } of rows.unpack()) keys.add(copyBytes(key), access);
  }
  for (const [key, access] of queues) keys.set(key, access);
  return { keys, pointReads };
}
