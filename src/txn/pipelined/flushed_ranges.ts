// SPDX-License-Identifier: Apache-2.0

import { compareBytes } from "../../bytes/compare.ts";
import { contains, keyAfter, type KeyRange } from "../../bytes/key_range.ts";

/**
 * The flushed key range in each region, so that lock resolution skips untouched regions. (client-go keeps one
 * range and visits every region in it.)
 */
export class FlushedRanges {
  readonly #ranges = new Map<bigint, KeyRange>();
  #bounds: KeyRange | undefined;

  /** Whether the key is between the lowest and the highest flushed key. */
  mayHave(key: Uint8Array): boolean {
    return this.#bounds !== undefined && contains(this.#bounds, key);
  }

  /** Records a batch by its first and last key. Must be called before the batch is sent. */
  add(regionId: bigint, first: Uint8Array, last: Uint8Array): void {
    this.#ranges.set(regionId, extended(this.#ranges.get(regionId), first, last));
    this.#bounds = extended(this.#bounds, first, last);
  }

  /** Returns the sorted ranges, merging those that overlap after a region split or merge. */
  merged(): readonly KeyRange[] {
    const merged: KeyRange[] = [];
    for (const range of [...this.#ranges.values()].sort((a, b) => compareBytes(a.start, b.start))) {
      const last = merged.at(-1);
      if (last === undefined || compareBytes(last.end, range.start) < 0) merged.push(range);
      else if (compareBytes(last.end, range.end) < 0) {
        merged[merged.length - 1] = { start: last.start, end: range.end };
      }
    }
    return merged;
  }
}

/** Copies the keys, which are views of the write buffer. */
function extended(range: KeyRange | undefined, first: Uint8Array, last: Uint8Array): KeyRange {
  if (range === undefined) return { start: first.slice(), end: keyAfter(last) };
  const isBefore = compareBytes(first, range.start) < 0;
  const isAfter = compareBytes(last, range.end) >= 0;
  if (!isBefore && !isAfter) return range;
  return { start: isBefore ? first.slice() : range.start, end: isAfter ? keyAfter(last) : range.end };
}
