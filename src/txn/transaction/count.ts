// SPDX-License-Identifier: Apache-2.0

import { copyBytes } from "../../bytes/concat.ts";
import type { KeyRange } from "../../bytes/key_range.ts";
import type { TransactionData } from "./data.ts";
import type { TransactionRead } from "./reads.ts";
import type { SnapshotSource } from "./source.ts";

/**
 * Counts the keys that a scan would return. The stores count the snapshot, and the total is corrected for
 * keys that the transaction has written or locked.
 */
export async function countKeys(
  { buffer, reads }: TransactionData,
  range: KeyRange,
  { operation, writes, validates }: TransactionRead,
): Promise<number> {
  // Before the first await, so that writes that follow the call do not count.
  const written: Uint8Array[] = [];
  const locked: Uint8Array[] = [];
  let total = 0;
  for (const { key, write } of writes.entries(range)) {
    written.push(copyBytes(key));
    if (write.kind === "value") total++;
  }
  for (const { key } of buffer.entries(range, { lockOnly: true })) {
    if (reads.isNewerByLock(key) && (writes.get(key)?.kind ?? "lock-only") === "lock-only") {
      locked.push(copyBytes(key));
    }
  }
  const log = validates === "nothing" ? undefined : reads.log;
  const existing = async (source: SnapshotSource, all: readonly Uint8Array[]): Promise<number> => {
    let count = 0;
    for (const keys of batchesOf(all)) {
      const found = await source.batchGet(keys, operation);
      for (const key of keys) log?.addKey({ key, exists: found.has(key), value: undefined, ts: source.ts });
      count += found.size;
    }
    return count;
  };
  const source = await reads.source(operation);
  const count = await source.count(range, operation);
  log?.addCount({ range, count }, source.ts);
  total += count - await existing(source, [...written, ...locked]);
  return locked.length === 0 ? total : total + await existing(reads.atLocks(), locked);
}

/** Values are transferred too, so a batch bounds the memory. */
function* batchesOf(keys: readonly Uint8Array[]): Generator<readonly Uint8Array[]> {
  for (let at = 0; at < keys.length; at += BATCH_KEYS) yield keys.slice(at, at + BATCH_KEYS);
}

const BATCH_KEYS = 1_024;
