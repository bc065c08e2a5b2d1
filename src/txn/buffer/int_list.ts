// SPDX-License-Identifier: Apache-2.0

import { youngArray } from "../../bytes/young_array.ts";

/**
 * Whole numbers of 32 bits by their index, 0 where none was set.
 *
 * In blocks: a long list grows without being copied, and without room that it may never need.
 */
export class IntList {
  // The first block doubles until it is a whole one.
  readonly #blocks: Int32Array<ArrayBuffer>[] = youngArray();
  #length = 0;

  /** Bytes of all blocks. */
  get capacityBytes(): number {
    return this.#length * Int32Array.BYTES_PER_ELEMENT;
  }

  /** Makes room for indexes below this length. */
  reserve(length: number): void {
    while (this.#length < length) this.#grow();
  }

  /** The number at an index below the length. */
  get(index: number): number {
    return (this.#blocks[index >>> BLOCK_BITS] as Int32Array)[index & BLOCK_MASK] as number;
  }

  /** Sets the number at an index below the length. */
  set(index: number, value: number): void {
    (this.#blocks[index >>> BLOCK_BITS] as Int32Array)[index & BLOCK_MASK] = value;
  }

  #grow(): void {
    const first = this.#blocks[0];
    const isWhole = this.#length >= BLOCK_LENGTH;
    const block = new Int32Array(isWhole ? BLOCK_LENGTH : Math.max(FIRST_LENGTH, this.#length * 4));
    if (isWhole) this.#blocks.push(block);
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
