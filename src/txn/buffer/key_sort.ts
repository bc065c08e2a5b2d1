// SPDX-License-Identifier: Apache-2.0

import type { KeyList } from "./arena.ts";

/**
 * Sorts the IDs of distinct keys by key, with an MSD radix sort.
 *
 * The native integer sort is many times faster than a comparator, so each ID is packed with the three key
 * bytes that follow the common prefix. Ties are sorted again by the next bytes.
 */
export function sortKeys(keys: KeyList, ids: Int32Array): void {
  if (ids.length <= MAX_INSERTION_SORT_KEYS) {
    return insertionSort(keys, { ids, start: 0, end: ids.length, from: 0 });
  }
  const packed = new BigUint64Array(ids.length);
  const words = new Int32Array(packed.buffer);
  const ranges: SortRun[] = [{ ids, start: 0, end: ids.length, from: 0 }];
  for (let range = ranges.pop(); range !== undefined; range = ranges.pop()) {
    const { start, end } = range;
    if (end - start <= MAX_INSERTION_SORT_KEYS) {
      insertionSort(keys, range);
      continue;
    }
    const from = commonPrefixLength(keys, range);
    for (let i = start; i < end; i++) {
      const id = ids[i] as number;
      words[i * 2 + LOW_WORD] = id;
      words[i * 2 + 1 - LOW_WORD] = keys.sortKey(id, from);
    }
    packed.subarray(start, end).sort();
    let first = start;
    for (let i = start; i < end; i++) {
      ids[i] = words[i * 2 + LOW_WORD] as number;
      if (words[i * 2 + 1 - LOW_WORD] === words[first * 2 + 1 - LOW_WORD]) continue;
      if (i - first > 1) ranges.push({ ids, start: first, end: i, from: from + 3 });
      first = i;
    }
    if (end - first > 1) ranges.push({ ids, start: first, end, from: from + 3 });
  }
}

/** A run of IDs whose keys share their first `from` bytes. */
interface SortRun {
  readonly ids: Int32Array;
  readonly start: number;
  readonly end: number;
  readonly from: number;
}

function insertionSort(keys: KeyList, { ids, start, end, from }: SortRun): void {
  for (let i = start + 1; i < end; i++) {
    const id = ids[i] as number;
    const key = keys.key(id);
    let position = i;
    for (; position > start && keys.compare(ids[position - 1] as number, from, key) > 0; position--) {
      ids[position] = ids[position - 1] as number;
    }
    ids[position] = id;
  }
}

function commonPrefixLength(keys: KeyList, { ids, start, end, from }: SortRun): number {
  const first = keys.key(ids[start] as number);
  let prefixLength = first.length;
  for (let i = start + 1; i < end && prefixLength > from; i++) {
    prefixLength = keys.commonPrefixLength(ids[i] as number, { from, limit: prefixLength, other: first });
  }
  return prefixLength;
}

const MAX_INSERTION_SORT_KEYS = 16;
/** The index of the low word of a 64-bit integer, which depends on endianness. */
const LOW_WORD = new Uint8Array(Uint16Array.of(1).buffer)[0] === 1 ? 0 : 1;
