// SPDX-License-Identifier: Apache-2.0

import type { Operation } from "../async/operation/operation.ts";
import { compareEnds, isEmptyRange, type KeyRange } from "../bytes/key_range.ts";
import { TikvError } from "../errors.ts";
import type { Region } from "../region/cache/region.ts";

/** Where regions are looked up; the region cache is one. */
export interface RegionSource {
  /** The region of a key if it is known, without waiting. */
  peek(key: Uint8Array): Region | undefined;
  /** The region that has the key. */
  locate(key: Uint8Array, operation: Operation): Promise<Region>;
  /** The region in which a range with this exclusive end (empty: unbounded) ends. */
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
  /** Positions of the keys, by region. */
  groupKeys(
    keys: readonly Uint8Array[],
    operation: Operation,
  ): Promise<readonly { readonly region: Region; readonly indexes: readonly number[] }[]>;
}

/** Things with keys that go to one region in one request. */
export interface ItemsPart<T> {
  readonly region: Region;
  readonly items: readonly T[];
}

/** A range that has to be worked on: within a region, or one whose regions are not looked up yet. */
export interface RangePart {
  readonly region: Region | undefined;
  readonly range: KeyRange;
}

/** Options of {@linkcode shardItems}. */
export interface ShardItemsOptions<T> {
  readonly regions: RegionSource;
  readonly operation: Operation;
  readonly keyOf: (item: T) => Uint8Array;
  /** Cuts the items of one region into requests. */
  readonly cut: (items: readonly T[]) => readonly (readonly T[])[];
}

/** Sorts items by the region of their keys, and cuts those of a region into requests. */
export async function shardItems<T>(
  items: readonly T[],
  { regions, operation, keyOf, cut }: ShardItemsOptions<T>,
): Promise<ItemsPart<T>[]> {
  if (items.length === 0) return [];
  const groups = await regions.groupKeys(items.map(keyOf), operation);
  return groups.flatMap(({ region, indexes }) => {
    const ofRegion = indexes.map((index) => items[index] as T);
    return cut(ofRegion).map((part) => ({ region, items: part }));
  });
}

/**
 * Cuts a range at region boundaries, into parts that contain each key exactly once. To bound memory, only the first
 * regions are looked up; the remainder is one part without a region.
 */
export async function shardRange(
  range: KeyRange,
  regions: RegionSource,
  operation: Operation,
): Promise<RangePart[]> {
  if (isEmptyRange(range)) return [];
  const found = await regions.locateRange(range, operation, { limit: WINDOW });
  const parts: RangePart[] = [];
  let { start } = range;
  for (const region of found) {
    const { end } = region;
    if (compareEnds(end, range.end) >= 0) return [...parts, { region, range: { start, end: range.end } }];
    // Not from the region's own start: after a merge, it overlaps a stale region before it.
    parts.push({ region, range: { start, end } });
    start = end;
  }
  return [...parts, { region: undefined, range: { start, end: range.end } }];
}

/**
 * Cuts a part that is within a region at the borders of its buckets, where the region has some: stores keep them for
 * regions of gigabytes, of which one request would read too much.
 */
export function cutAtBuckets({ region, range }: RangePart): RangePart[] {
  if (region?.buckets === undefined) return [{ region, range }];
  const parts: RangePart[] = [];
  let { start } = range;
  for (;;) {
    const { end } = region.bucketOf(start);
    if (compareEnds(end, range.end) >= 0) break;
    parts.push({ region, range: { start, end } });
    start = end;
  }
  return [...parts, { region, range: { start, end: range.end } }];
}

/** Cuts a list into pieces of at most `limit` items. */
export function cutByCount<T>(items: readonly T[], limit: number): readonly (readonly T[])[] {
  if (items.length <= limit) return [items];
  const pieces: T[][] = [];
  for (let at = 0; at < items.length; at += limit) pieces.push(items.slice(at, at + limit));
  return pieces;
}

/**
 * Cuts a list into pieces of at most `limitBytes`. An item that has more is a piece of its own: in company
 * it could go over what a store takes in one entry of its log, although it fits alone. (client-go lets the
 * last item of a piece reach beyond the limit.)
 */
export function cutByBytes<T>(
  items: readonly T[],
  sizeOf: (item: T) => number,
  limitBytes: number,
): readonly (readonly T[])[] {
  const pieces: T[][] = [];
  let piece: T[] = [];
  let bytes = 0;
  for (const item of items) {
    const size = sizeOf(item);
    if (piece.length > 0 && bytes + size > limitBytes) {
      pieces.push(piece);
      piece = [];
      bytes = 0;
    }
    piece.push(item);
    bytes += size;
  }
  if (piece.length > 0) pieces.push(piece);
  return pieces;
}

/**
 * The two parts that take the place of one that was refused because it, or its answer, is too large. Throws
 * the error when it says something else, or when there is nothing to halve.
 */
export function halvesOf<T>({ region, items }: ItemsPart<T>, error: unknown): readonly ItemsPart<T>[] {
  if (items.length < 2 || !TikvError.is(error) || error.kind !== "too-large") throw error;
  const middle = items.length >> 1;
  return [items.slice(0, middle), items.slice(middle)].map((half) => ({ region, items: half }));
}

/** Regions of a range that are looked up at a time: some rounds of the usual concurrency. */
const WINDOW = 256;
