// SPDX-License-Identifier: Apache-2.0
// Lists and counts keys without transferring all values. The expiry time is part of the value, but only entries with a due
// index key can have expired, so only their values are read.

import { compareBytes } from "../bytes/compare.ts";
import { KeySet } from "../bytes/key_map.ts";
import { ALL_KEYS, contains, keyAfter, type KeyRange } from "../bytes/key_range.ts";
import type { KeyInput } from "../bytes/utf8.ts";
import { countKeys, type ReaderLike } from "../txn/snapshot/reader.ts";
import { type CallOptions, physicalMsOf } from "../types.ts";
import { decodeExpiring, dueMsOf, endOfDue, entryKeyOf, SHARDS } from "./layout.ts";
import type { AnyLayout } from "./sweep.ts";
import type { ExpiringViews } from "./types.ts";

/** Returns the encoded keys with a prefix that have not expired at the snapshot's timestamp. */
export async function liveKeys(
  layout: AnyLayout,
  snapshot: ExpiringViews,
  prefix: KeyInput,
): Promise<Uint8Array[]> {
  const entries = snapshot.sub(layout.prefix);
  const nowMs = physicalMsOf(snapshot.ts);
  const keys = await entries.scanKeys({ prefix }).toArray();
  const due = keys.length <= FEW_KEYS
    ? undefined
    : await dueKeys(snapshot.sub(layout.indexPrefix), { range: ALL_KEYS, nowMs });
  const suspects = keys.filter((key) => due?.has(key) ?? true);
  const expired = await expiredAmong(entries, suspects, { nowMs });
  return keys.filter((key) => !expired.has(key));
}

export interface ExpiryQuery {
  readonly range: KeyRange;
  readonly nowMs: number;
  readonly options?: CallOptions | undefined;
}

/** Counts the entries of a range that have not expired; `undefined` if a scan of them is cheaper. */
export async function countLive(
  entries: ReaderLike,
  index: ReaderLike,
  query: ExpiryQuery,
): Promise<number | undefined> {
  const stored = await countKeys(entries, query.range, query.options);
  if (stored <= PAGE_KEYS) return stored === 0 ? 0 : undefined;
  return stored - (await expiredAmong(entries, [...await dueKeys(index, query)], query)).size;
}

async function expiredAmong(
  entries: ReaderLike,
  keys: readonly Uint8Array[],
  { nowMs, options }: Omit<ExpiryQuery, "range">,
): Promise<KeySet> {
  const expired = new KeySet();
  for (let at = 0; at < keys.length; at += PAGE_KEYS) {
    for (const [key, value] of await entries.batchGet(keys.slice(at, at + PAGE_KEYS), options)) {
      if (decodeExpiring(value).expiresAtMs <= nowMs) expired.add(key);
    }
  }
  return expired;
}

/** A skip scan: one request for a small index, about one per shard for a large one. */
async function dueKeys(index: ReaderLike, { range, nowMs, options }: ExpiryQuery): Promise<KeySet> {
  const dueMs = dueMsOf(nowMs);
  const isDue = (key: Uint8Array): boolean => compareBytes(key, endOfDue(key[0] ?? 0, dueMs)) < 0;
  const end = Uint8Array.of(SHARDS);
  const due = new KeySet();
  for (let start: Uint8Array = Uint8Array.of(0); compareBytes(start, end) < 0;) {
    const page = await index.scanKeys({ start, end }, { ...options, limit: PAGE_KEYS }).toArray();
    for (const key of page) if (isDue(key) && contains(range, entryKeyOf(key))) due.add(entryKeyOf(key));
    const last = page[PAGE_KEYS - 1];
    if (last === undefined) break;
    start = isDue(last) ? keyAfter(last) : Uint8Array.of((last[0] ?? 0) + 1);
  }
  return due;
}

/** Reading this many values is cheaper than reading the index. */
const FEW_KEYS = 8;
const PAGE_KEYS = 256;
