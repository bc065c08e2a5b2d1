// SPDX-License-Identifier: Apache-2.0

import { concatBytes, EMPTY } from "../../bytes/concat.ts";
import type { KeyRange } from "../../bytes/key_range.ts";

/**
 * A key range stored in a buffer that other ranges can share, because each `Uint8Array` has up to 200 bytes
 * of overhead. Comparisons run in place; `start` and `end` return copies.
 */
export class PackedRange implements KeyRange {
  // The start key, directly followed by the end key.
  #memory: Uint8Array;
  #startAt = 0;
  #endAt: number;
  #limitAt: number;

  constructor({ start, end }: KeyRange) {
    this.#memory = concatBytes(start, end);
    this.#endAt = start.length;
    this.#limitAt = this.#memory.length;
  }

  get start(): Uint8Array {
    return this.#memory.slice(this.#startAt, this.#endAt);
  }

  /** Exclusive; empty when unbounded. */
  get end(): Uint8Array {
    return this.#isUnbounded ? EMPTY : this.#memory.slice(this.#endAt, this.#limitAt);
  }

  /** The start key without a copy. Do not keep it: it retains the whole buffer. */
  get startView(): Uint8Array {
    return this.#memory.subarray(this.#startAt, this.#endAt);
  }

  /** Combined length of the start and end keys. */
  get keyBytes(): number {
    return this.#limitAt - this.#startAt;
  }

  get #isUnbounded(): boolean {
    return this.#endAt === this.#limitAt;
  }

  contains(key: Uint8Array): boolean {
    return this.compareStart(key) <= 0 && this.endsAfter(key);
  }

  /** Returns whether an exclusive end key (empty: unbounded) is in (start, end]. */
  containsByEnd(key: Uint8Array): boolean {
    if (this.#isUnbounded) return key.length === 0 || this.compareStart(key) < 0;
    return key.length > 0 && this.compareStart(key) < 0 &&
      this.#compare(this.#endAt, this.#limitAt, key) >= 0;
  }

  endsAfter(key: Uint8Array): boolean {
    return this.#isUnbounded || this.#compare(this.#endAt, this.#limitAt, key) > 0;
  }

  /** Equivalent to `compareBytes(start, key)`. */
  compareStart(key: Uint8Array): number {
    return this.#compare(this.#startAt, this.#endAt, key);
  }

  /** Returns the common prefix length of the start key and `key`, given that it is at least `known`. */
  commonPrefixLength(key: Uint8Array, known: number): number {
    const memory = this.#memory;
    const from = this.#startAt;
    const bytes = this.#endAt - from;
    const length = bytes < key.length ? bytes : key.length;
    let same = known;
    while (same < length && memory[from + same] === key[same]) same++;
    return same;
  }

  /** Like `compareStart()`, given the result of `commonPrefixLength()`. */
  compareStartFrom(key: Uint8Array, same: number): number {
    const bytes = this.#endAt - this.#startAt;
    if (same === bytes || same === key.length) return bytes - key.length;
    return (this.#memory[this.#startAt + same] as number) - (key[same] as number);
  }

  /**
   * Returns true if `next` reuses this range's end key as its start key. Compares offsets only, so false does
   * not imply a gap.
   */
  sharesEnd(next: PackedRange | undefined): boolean {
    return next !== undefined && next.#startAt === this.#endAt && next.#endAt === this.#limitAt &&
      next.#memory === this.#memory;
  }

  /** Appends the keys to the first `usedBytes` of `memory` and returns the new used length. */
  moveTo(memory: Uint8Array, usedBytes: number): number {
    const old = this.#memory;
    const from = this.#startAt;
    const startBytes = this.#endAt - from;
    const bytes = this.keyBytes;
    // The previous range's end key usually equals this start key, so store it only once.
    const last = usedBytes - startBytes;
    let same = 0;
    while (last >= 0 && same < startBytes && memory[last + same] === old[from + same]) same++;
    const at = same === startBytes ? last : usedBytes;
    for (let i = 0; i < bytes; i++) memory[at + i] = old[from + i] as number;
    this.#memory = memory;
    this.#startAt = at;
    this.#endAt = at + startBytes;
    this.#limitAt = at + bytes;
    return this.#limitAt;
  }

  #compare(from: number, to: number, key: Uint8Array): number {
    const memory = this.#memory;
    const bytes = to - from;
    const length = bytes < key.length ? bytes : key.length;
    for (let i = 0; i < length; i++) {
      const difference = (memory[from + i] as number) - (key[i] as number);
      if (difference !== 0) return difference;
    }
    return bytes - key.length;
  }
}
