// SPDX-License-Identifier: Apache-2.0

import { copyInto } from "../../bytes/concat.ts";
import { youngArray } from "../../bytes/young_array.ts";

/**
 * Many short byte strings in few large blocks.
 *
 * A `Uint8Array` of its own costs a runtime some 100 to 200 bytes, whatever its length; here a string
 * costs its own bytes. An address is a plain number: the block above the lowest 20 bits, the offset in them.
 */
export class ByteArena {
  readonly #blocks: Uint8Array<ArrayBuffer>[] = youngArray();
  // The block that is being filled, from `#at` to its end; strings too long for blocks have their own.
  #open = -1;
  #at = 0;
  #end = 0;
  #capacity = 0;

  /** Bytes of all blocks. */
  get capacityBytes(): number {
    return this.#capacity;
  }

  /** Copies a string in, and returns its address. */
  add(bytes: Uint8Array): number {
    const length = bytes.length;
    if (length > this.#end - this.#at || this.#open < 0) {
      if (length >= OWN_BLOCK_BYTES) return this.#addBlock(new Uint8Array(bytes)) * BLOCK_SPAN;
      this.#openBlock(length);
    }
    const at = this.#at;
    this.#at = at + length;
    copyInto(this.#blocks[this.#open] as Uint8Array, at, bytes);
    return this.#open * BLOCK_SPAN + at;
  }

  /** The string itself, not a copy. */
  view(address: number, length: number): Uint8Array {
    const at = address & OFFSET_MASK;
    return this.#blockOf(address).subarray(at, at + length);
  }

  /**
   * Compares the string, from its byte `from` on, with the same part of other bytes: in the order of
   * keys, negative if the string comes first.
   */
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

  /** Tells whether the string begins with other bytes. */
  equals(address: number, other: Uint8Array): boolean {
    const block = this.#blockOf(address);
    const start = address & OFFSET_MASK;
    // Keys that follow each other differ at the end.
    for (let i = other.length - 1; i >= 0; i--) if (block[start + i] !== other[i]) return false;
    return true;
  }

  /** How many bytes at the start, of at most `limit`, the string shares with other bytes. */
  sharedPrefix(address: number, from: number, limit: number, other: Uint8Array): number {
    const block = this.#blockOf(address);
    const start = address & OFFSET_MASK;
    let i = from;
    while (i < limit && block[start + i] === other[i]) i++;
    return i;
  }

  /** The next three bytes, and how many there are: 3 for more. */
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

  /** Blocks double, so that a few keys take little and many take few blocks. */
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
/** Node has arrays of this size in its heap, which is many times cheaper; often there is one key only. */
const FIRST_BLOCK_BYTES = 64;
// A string of this length would leave too much of the open block unused.
const OWN_BLOCK_BYTES = BLOCK_SPAN >> 2;
