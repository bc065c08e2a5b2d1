// SPDX-License-Identifier: Apache-2.0
// Lists keys without transferring all values. The expiry time is part of the value, but only entries with a due
// index key can have expired, so only their values are read.

import { compareBytes } from "../bytes/compare.ts";
import { KeySet } from "../bytes/key_map.ts";
import { keyAfter } from "../bytes/key_range.ts";
import type { KeyInput } from "../bytes/utf8.ts";
import type { Reader } from "../txn/snapshot/reader.ts";
import { physicalMsOf } from "../types.ts";
import { decodeLasting, dueMsOf, endOfDue, ownKeyOf, SHARDS } from "./layout.ts";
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
    : await dueKeys(snapshot.sub(layout.indexPrefix), dueMsOf(nowMs));
  const suspects = keys.filter((key) => due?.has(key) ?? true);
  const expired = new KeySet();
  for (let at = 0; at < suspects.length; at += PAGE_KEYS) {
    for (const [key, value] of await entries.batchGet(suspects.slice(at, at + PAGE_KEYS))) {
      if (decodeLasting(value).expiresAtMs <= nowMs) expired.add(key);
    }
  }
  return keys.filter((key) => !expired.has(key));
}

/** A skip scan: one request for a small index, about one per shard for a large one. */
async function dueKeys(index: Reader, dueMs: number): Promise<KeySet> {
  const isDue = (key: Uint8Array): boolean => compareBytes(key, endOfDue(key[0] ?? 0, dueMs)) < 0;
  const end = Uint8Array.of(SHARDS);
  const due = new KeySet();
  for (let start: Uint8Array = Uint8Array.of(0); compareBytes(start, end) < 0;) {
    const page = await index.scanKeys({ start, end }, { limit: PAGE_KEYS }).toArray();
    for (const key of page) if (isDue(key)) due.add(ownKeyOf(key));
    const last = page[PAGE_KEYS - 1];
    if (last === undefined) break;
    start = isDue(last) ? keyAfter(last) : Uint8Array.of((last[0] ?? 0) + 1);
  }
  return due;
}

/** Reading this many values is cheaper than reading the index. */
const FEW_KEYS = 8;
const PAGE_KEYS = 256;
