// SPDX-License-Identifier: Apache-2.0

import { KeyMap } from "../bytes/key_map.ts";
import { contains, type KeyRange } from "../bytes/key_range.ts";

/**
 * Finds the ranges that contain a key. Every key in a range shares the common prefix of the range's bounds,
 * so ranges are indexed by that prefix. A lookup costs one probe per distinct prefix length.
 */
export class RangeIndex<T extends KeyRange> {
  readonly #byLength = new Map<number, KeyMap<Set<T>>>();

  add(range: T): void {
    const prefix = commonPrefix(range);
    const byPrefix = this.#byLength.get(prefix.length) ?? new KeyMap<Set<T>>();
    byPrefix.set(prefix, (byPrefix.get(prefix) ?? new Set<T>()).add(range));
    this.#byLength.set(prefix.length, byPrefix);
  }

  delete(range: T): void {
    const prefix = commonPrefix(range);
    const byPrefix = this.#byLength.get(prefix.length);
    const ranges = byPrefix?.get(prefix);
    ranges?.delete(range);
    if (ranges?.size === 0) byPrefix?.delete(prefix);
    if (byPrefix?.size === 0) this.#byLength.delete(prefix.length);
  }

  *containing(key: Uint8Array): Generator<T, void, undefined> {
    for (const [length, byPrefix] of this.#byLength) {
      if (length > key.length) continue;
      for (const range of byPrefix.get(key.subarray(0, length)) ?? []) if (contains(range, key)) yield range;
    }
  }
}

function commonPrefix({ start, end }: KeyRange): Uint8Array {
  let length = 0;
  while (length < start.length && start[length] === end[length]) length++;
  return start.subarray(0, length);
}
