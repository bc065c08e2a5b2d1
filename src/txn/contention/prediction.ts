// SPDX-License-Identifier: Apache-2.0

import { copyBytes } from "../../bytes/concat.ts";
import { KeyMap, KeySet } from "../../bytes/key_map.ts";
import { ALL_KEYS, contains } from "../../bytes/key_range.ts";
import { hasFlag, KEY_FLAG } from "../buffer/key_flags.ts";
import { sentinelKeyOf } from "../serializable/range_queue.ts";
import type { TransactionData } from "../transaction/data.ts";
import type { ClientContention } from "./client_contention.ts";
import type { StallHistory } from "./stall_history.ts";

/**
 * How an attempt accessed a key. A scanned range is represented by its sentinel key; see `range_queue.ts`.
 * - `update`: read and written, or locked; a range that was scanned and written to.
 * - `write`: written without a point read, or within such a range.
 * - `read`: only read or scanned, by a serializable transaction.
 */
export type Access = "update" | "write" | "read";

export interface ReadWriteSet {
  readonly keys: KeyMap<Access>;
  /** The keys read by `get` and `batchGet`, at any isolation level; empty if there are too many. */
  readonly pointReads: readonly Uint8Array[];
  /** Under snapshot isolation, the sentinel key of the range from which the callback chose its writes. */
  readonly sentinelKey: Uint8Array | undefined;
  readonly hasScan: boolean;
}

/** What a failed attempt passes to its retry. */
export interface Prediction extends ReadWriteSet {
  /** The keys that two attempts have accessed or conflicted on; undefined after the first attempt. */
  readonly stableKeys: KeySet | undefined;
  readonly conflictKeys: KeySet;
  readonly leaseMs: number;
  /** When the failed attempt called its callback. */
  readonly calledAt: number;
  readonly stalls: StallHistory;
  /** The error, if the retry will wait in a queue and so needs no backoff. */
  readonly queuedError: unknown;
}

/**
 * Returns the read/write set of an unfinished transaction. Snapshot isolation keeps no read set, so only the
 * last scan is known. Its range counts if the transaction wrote as many keys in it as the scan's limit, as an
 * append or pop does, or if it is contended or the written keys are new.
 */
export function readWriteSetOf(
  { buffer, reads }: TransactionData,
  { contention, prediction }: { contention: ClientContention; prediction: Prediction | undefined },
): ReadWriteSet {
  const pointReads = reads.snapshot.cachedKeys?.(MAX_READS) ?? [];
  const keys = new KeyMap<Access>();
  const result = { keys, pointReads, sentinelKey: undefined, hasScan: reads.lastScan !== undefined };
  if (buffer.keyCount > MAX_KEYS) return result;
  const readKeys = new KeySet(pointReads);
  for (const { key, flags, write } of buffer.entries(ALL_KEYS, { lockOnly: true })) {
    const isLocked = hasFlag(flags, KEY_FLAG.locked);
    if (write.kind === "lock-only" && !isLocked) continue;
    keys.set(copyBytes(key), isLocked || readKeys.has(key) ? "update" : "write");
  }
  const writtenKeys = [...keys.keys()];
  const readSet = reads.readSet?.readsUpTo(MAX_READS);
  if (readSet === undefined) {
    if (reads.lastScan === undefined) return result;
    const { range, limit } = reads.lastScan;
    const [sentinelKey, inRange] = [sentinelKeyOf(range), writtenKeys.filter((key) => contains(range, key))];
    const isChoice = contention.isContended(sentinelKey) ||
      inRange.some((key) => prediction?.keys.has(key) === false);
    if (inRange.length === 0 || (inRange.length < limit && !isChoice)) return result;
    for (const key of inRange) keys.set(key, "write");
    keys.set(sentinelKey, "update");
    return { ...result, sentinelKey };
  }
  const spans = [...readSet.ranges, ...readSet.counts.map(({ range }) => ({ range, scan: { range } }))];
  for (const { range, scan } of spans) {
    if (writtenKeys.some((key) => contains(range, key))) keys.set(sentinelKeyOf(scan.range), "update");
    else keys.add(sentinelKeyOf(scan.range), "read");
  }
  for (const { key } of readSet.keys) keys.set(key, (keys.get(key) ?? "read") === "read" ? "read" : "update");
  // Ranges with different start keys have different sentinel keys, but can share rows.
  for (const { rows } of readSet.ranges) {
    if (keys.size + rows.count > MAX_READS) continue;
    for (const { key } of rows.unpack()) keys.add(copyBytes(key), "read");
  }
  return result;
}

/** Larger read sets are left out: a retry that locked them would block every writer of a whole table. */
const MAX_READS = 256;
const MAX_KEYS = 100_000;
