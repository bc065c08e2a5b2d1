// SPDX-License-Identifier: Apache-2.0

import { copyInto } from "../../bytes/concat.ts";
import { youngArray } from "../../bytes/young_array.ts";

/**
 * An append-only arena for byte strings, which avoids the 100 to 200 bytes of overhead per `Uint8Array`. An
 * address holds the offset in its low 20 bits and the block index above them.
 */
export class ByteArena {
  readonly #blocks: Uint8Array<ArrayBuffer>[] = youngArray();
  // The current block, free from `#at` to `#end`. Large strings get dedicated blocks.
  #open = -1;
  #at = 0;
  #end = 0;
  #capacity = 0;

  get capacityBytes(): number {
    return this.#capacity;
  }

  /** Copies bytes into the arena and returns their address. */
  add(bytes: Uint8Array): number {
    const length = bytes.length;
    if (length > this.#end - this.#at || this.#open < 0) {
      if (length >= DEDICATED_BLOCK_BYTES) return this.#addBlock(new Uint8Array(bytes)) * BLOCK_SPAN;
      this.#openBlock(length);
    }
    const at = this.#at;
    this.#at = at + length;
    copyInto(this.#blocks[this.#open] as Uint8Array, at, bytes);
    return this.#open * BLOCK_SPAN + at;
  }

  view(address: number, length: number): Uint8Array {
    const at = address & OFFSET_MASK;
    return this.#blockOf(address).subarray(at, at + length);
  }

  /** Compares a string with `other` lexicographically, starting at offset `from`. */
  compare(address: number, length: number, from: number, other: Uint8Array): number {
    const block = this.#blockOf(address);
    const start = address & OFFSET_MASK;
    const end = length < other.length ? length : other.length;
    for (let i = from; i < end; i++) {
      const difference = (block[start + i] as number) - (other[i] as number);
      if (difference !== 0) return difference;
    }
    return length - other.length;
  }

  /** Returns whether the bytes at `address` start with `other`. */
  equals(address: number, other: Uint8Array): boolean {
    const block = this.#blockOf(address);
    const start = address & OFFSET_MASK;
    // Compare backwards: consecutive keys usually differ at the end.
    for (let i = other.length - 1; i >= 0; i--) if (block[start + i] !== other[i]) return false;
    return true;
  }

  /** Returns the length of the common prefix with `other`, at most `limit`. */
  sharedPrefix(address: number, from: number, limit: number, other: Uint8Array): number {
    const block = this.#blockOf(address);
    const start = address & OFFSET_MASK;
    let i = from;
    while (i < limit && block[start + i] === other[i]) i++;
    return i;
  }

  /** Packs the first three bytes and the length, capped at 4, into a 32-bit sort key. */
  digest(address: number, length: number): number {
    const block = this.#blockOf(address);
    const at = address & OFFSET_MASK;
    if (length > 3) {
      return (((block[at] as number) << 24) | ((block[at + 1] as number) << 16) |
        ((block[at + 2] as number) << 8) | 4);
    }
    let digest = 0;
    for (let i = 0; i < 3; i++) digest = digest << 8 | (i < length ? block[at + i] as number : 0);
    return digest << 8 | length;
  }

  #blockOf(address: number): Uint8Array {
    return this.#blocks[Math.floor(address / BLOCK_SPAN)] as Uint8Array;
  }

  /** Block sizes double, so small buffers stay small and large ones need few blocks. */
  #openBlock(atLeast: number): void {
    let size = Math.min(BLOCK_SPAN, Math.max(SMALL_BLOCK_BYTES, this.#end * 2));
    while (size < atLeast) size *= 2;
    if (this.#open < 0 && atLeast <= FIRST_BLOCK_BYTES) size = FIRST_BLOCK_BYTES;
    this.#open = this.#addBlock(new Uint8Array(size));
    this.#at = 0;
    this.#end = size;
  }

  #addBlock(block: Uint8Array<ArrayBuffer>): number {
    this.#capacity += block.length;
    return this.#blocks.push(block) - 1;
  }
}

const BLOCK_SPAN = 1 << 20;
const OFFSET_MASK = BLOCK_SPAN - 1;
const SMALL_BLOCK_BYTES = 512;
/**
 * V8 allocates typed arrays up to this size on the heap, which is much cheaper. Many transactions have one
 * key.
 */
const FIRST_BLOCK_BYTES = 64;
// Strings of this size get a dedicated block, to limit fragmentation.
const DEDICATED_BLOCK_BYTES = BLOCK_SPAN >> 2;
