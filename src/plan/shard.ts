// SPDX-License-Identifier: Apache-2.0

import type { Operation } from "../async/operation/operation.ts";
import { compareEnds, isEmptyRange, type KeyRange } from "../bytes/key_range.ts";
import { TikvError } from "../errors.ts";
import type { Region } from "../region/cache/region.ts";

/** Region lookups. Implemented by the region cache. */
export interface RegionSource {
  /** Returns the key's region if it is cached. */
  peek(key: Uint8Array): Region | undefined;
  /** Returns the region that contains the key. */
  locate(key: Uint8Array, operation: Operation): Promise<Region>;
  /** Returns the region that contains an exclusive end key; empty means unbounded. */
  locateByEnd(key: Uint8Array, operation: Operation): Promise<Region>;
  /**
   * The regions of a range, in order: all of them, or the first `limit`. Each contains the end key of the one
   * before it. They overlap if some are stale.
   */
  locateRange(
    range: KeyRange,
    operation: Operation,
    options: { readonly limit: number },
  ): Promise<readonly Region[]>;
  /** Groups the indexes of the keys by region. */
  groupKeys(
    keys: readonly Uint8Array[],
    operation: Operation,
  ): Promise<readonly { readonly region: Region; readonly indexes: readonly number[] }[]>;
}

/** The items of one request to one region. */
export interface ItemsShard<T> {
  readonly region: Region;
  readonly items: readonly T[];
}

/** A subrange within one region, or a remainder whose regions have not been looked up. */
export interface RangeShard {
  readonly region: Region | undefined;
  readonly range: KeyRange;
}

export interface ShardItemsOptions<T> {
  readonly regions: RegionSource;
  readonly operation: Operation;
  readonly keyOf: (item: T) => Uint8Array;
  /** Splits one region's items into batches. */
  readonly cut: (items: readonly T[]) => readonly (readonly T[])[];
}

/** Groups items by region, and splits each group into batches. */
export async function shardItems<T>(
  items: readonly T[],
  { regions, operation, keyOf, cut }: ShardItemsOptions<T>,
): Promise<ItemsShard<T>[]> {
  if (items.length === 0) return [];
  const groups = await regions.groupKeys(items.map(keyOf), operation);
  return groups.flatMap(({ region, indexes }) => {
    const ofRegion = indexes.map((index) => items[index] as T);
    return cut(ofRegion).map((batch) => ({ region, items: batch }));
  });
}

/**
 * Splits a range at region boundaries, covering each key exactly once. To bound memory, only the first
 * regions are looked up; the remainder is one shard without a region.
 */
export async function shardRange(
  range: KeyRange,
  regions: RegionSource,
  operation: Operation,
): Promise<RangeShard[]> {
  if (isEmptyRange(range)) return [];
  const found = await regions.locateRange(range, operation, { limit: WINDOW });
  const shards: RangeShard[] = [];
  let { start } = range;
  for (const region of found) {
    const { end } = region;
    if (compareEnds(end, range.end) >= 0) return [...shards, { region, range: { start, end: range.end } }];
    // Not from the region's own start: after a merge, it overlaps a stale region before it.
    shards.push({ region, range: { start, end } });
    start = end;
  }
  return [...shards, { region: undefined, range: { start, end: range.end } }];
}

/**
 * Splits a shard at its region's bucket boundaries, if any. Stores keep buckets for regions of several
 * gigabytes, too much to read in one request.
 */
export function splitAtBuckets({ region, range }: RangeShard): RangeShard[] {
  if (region?.buckets === undefined) return [{ region, range }];
  const shards: RangeShard[] = [];
  let { start } = range;
  for (;;) {
    const { end } = region.bucketOf(start);
    if (compareEnds(end, range.end) >= 0) break;
    shards.push({ region, range: { start, end } });
    start = end;
  }
  return [...shards, { region, range: { start, end: range.end } }];
}

/** Splits a list into batches of at most `limit` items. */
export function batchByCount<T>(items: readonly T[], limit: number): readonly (readonly T[])[] {
  if (items.length <= limit) return [items];
  const batches: T[][] = [];
  for (let at = 0; at < items.length; at += limit) batches.push(items.slice(at, at + limit));
  return batches;
}

/**
 * Splits a list into batches of at most `limitBytes`; a larger item gets a batch to itself. Unlike in
 * client-go, the last item never overshoots the limit, since the batch could then exceed the Raft entry size.
 */
export function batchByBytes<T>(
  items: readonly T[],
  sizeOf: (item: T) => number,
  limitBytes: number,
): readonly (readonly T[])[] {
  const batches: T[][] = [];
  let batch: T[] = [];
  let bytes = 0;
  for (const item of items) {
    const size = sizeOf(item);
    if (batch.length > 0 && bytes + size > limitBytes) {
      batches.push(batch);
      batch = [];
      bytes = 0;
    }
    batch.push(item);
    bytes += size;
  }
  if (batch.length > 0) batches.push(batch);
  return batches;
}

/**
 * Splits a batch in half after a `too-large` error. Rethrows other errors, and if the batch has a single
 * item.
 */
export function halvesOf<T>({ region, items }: ItemsShard<T>, error: unknown): readonly ItemsShard<T>[] {
  if (items.length < 2 || !TikvError.is(error) || error.kind !== "too-large") throw error;
  const middle = items.length >> 1;
  return [items.slice(0, middle), items.slice(middle)].map((half) => ({ region, items: half }));
}

/** Regions per lookup: several rounds at the default concurrency. */
const WINDOW = 256;
