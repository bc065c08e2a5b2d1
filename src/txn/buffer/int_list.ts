// SPDX-License-Identifier: Apache-2.0

import { youngArray } from "../../bytes/young_array.ts";

/** A growable, zero-filled array of 32-bit integers. Fixed-size blocks avoid copying and over-allocation. */
export class IntList {
  // Only the first block is resized, until it reaches `BLOCK_LENGTH`.
  readonly #blocks: Int32Array<ArrayBuffer>[] = youngArray();
  #length = 0;

  get capacityBytes(): number {
    return this.#length * Int32Array.BYTES_PER_ELEMENT;
  }

  reserve(length: number): void {
    while (this.#length < length) this.#grow();
  }

  get(index: number): number {
    return (this.#blocks[index >>> BLOCK_BITS] as Int32Array)[index & BLOCK_MASK] as number;
  }

  set(index: number, value: number): void {
    (this.#blocks[index >>> BLOCK_BITS] as Int32Array)[index & BLOCK_MASK] = value;
  }

  #grow(): void {
    const first = this.#blocks[0];
    const isFullSize = this.#length >= BLOCK_LENGTH;
    const block = new Int32Array(isFullSize ? BLOCK_LENGTH : Math.max(FIRST_LENGTH, this.#length * 4));
    if (isFullSize) this.#blocks.push(block);
    else {
      if (first !== undefined) block.set(first);
      this.#blocks[0] = block;
    }
    this.#length = this.#blocks.length > 1 ? this.#length + BLOCK_LENGTH : block.length;
  }
}

const BLOCK_BITS = 14;
const BLOCK_LENGTH = 2 ** BLOCK_BITS;
const BLOCK_MASK = BLOCK_LENGTH - 1;
const FIRST_LENGTH = 16;
