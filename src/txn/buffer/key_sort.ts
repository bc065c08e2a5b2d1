// SPDX-License-Identifier: Apache-2.0

import type { KeyList } from "./key_list.ts";

/**
 * Sorts the IDs of distinct keys by key, with an MSD radix sort.
 *
 * The native integer sort is many times faster than a comparator, so each ID is packed with the three key
 * bytes that follow the common prefix. Ties are sorted again by the next bytes.
 */
export function sortKeys(keys: KeyList, numbers: Int32Array): void {
  if (numbers.length <= FEW_KEYS) return sortFew(keys, { numbers, start: 0, end: numbers.length, from: 0 });
  const packed = new BigUint64Array(numbers.length);
  const words = new Int32Array(packed.buffer);
  const ranges: Range[] = [{ numbers, start: 0, end: numbers.length, from: 0 }];
  for (let range = ranges.pop(); range !== undefined; range = ranges.pop()) {
    const { start, end } = range;
    if (end - start <= FEW_KEYS) {
      sortFew(keys, range);
      continue;
    }
    const from = sharedPrefix(keys, range);
    for (let i = start; i < end; i++) {
      const number = numbers[i] as number;
      words[i * 2 + LOW_WORD] = number;
      words[i * 2 + 1 - LOW_WORD] = keys.digest(number, from);
    }
    packed.subarray(start, end).sort();
    let first = start;
    for (let i = start; i < end; i++) {
      numbers[i] = words[i * 2 + LOW_WORD] as number;
      if (words[i * 2 + 1 - LOW_WORD] === words[first * 2 + 1 - LOW_WORD]) continue;
      if (i - first > 1) ranges.push({ numbers, start: first, end: i, from: from + 3 });
      first = i;
    }
    if (end - first > 1) ranges.push({ numbers, start: first, end, from: from + 3 });
  }
}

/** A run of IDs whose keys share their first `from` bytes. */
interface Range {
  readonly numbers: Int32Array;
  readonly start: number;
  readonly end: number;
  readonly from: number;
}

function sortFew(keys: KeyList, { numbers, start, end, from }: Range): void {
  for (let i = start + 1; i < end; i++) {
    const number = numbers[i] as number;
    const key = keys.key(number);
    let at = i;
    for (; at > start && keys.compare(numbers[at - 1] as number, from, key) > 0; at--) {
      numbers[at] = numbers[at - 1] as number;
    }
    numbers[at] = number;
  }
}

function sharedPrefix(keys: KeyList, { numbers, start, end, from }: Range): number {
  const first = keys.key(numbers[start] as number);
  let shared = first.length;
  for (let i = start + 1; i < end && shared > from; i++) {
    shared = keys.sharedPrefix(numbers[i] as number, { from, limit: shared, other: first });
  }
  return shared;
}

const FEW_KEYS = 16;
/** The index of the low word of a 64-bit integer, which depends on endianness. */
const LOW_WORD = new Uint8Array(Uint16Array.of(1).buffer)[0] === 1 ? 0 : 1;
