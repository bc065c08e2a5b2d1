// SPDX-License-Identifier: Apache-2.0

import type { Entry } from "../../types.ts";

/** A copy of a page of entries in one buffer. Separate arrays would cost about 200 bytes per entry. */
export class PackedRows {
  readonly #bytes: Uint8Array;
  /** The end offsets of each key and each value, alternating. */
  readonly #ends: Uint32Array;

  constructor(entries: readonly Entry[]) {
    this.#bytes = new Uint8Array(entries.reduce((sum, { key, value }) => sum + key.length + value.length, 0));
    this.#ends = new Uint32Array(2 * entries.length);
    let offset = 0;
    entries.forEach(({ key, value }, index) => {
      this.#bytes.set(key, offset);
      this.#ends[2 * index] = offset += key.length;
      this.#bytes.set(value, offset);
      this.#ends[2 * index + 1] = offset += value.length;
    });
  }

  get count(): number {
    return this.#ends.length / 2;
  }

  get sizeBytes(): number {
    return this.#bytes.length + this.#ends.byteLength;
  }

  /** Returns the entries as views of the buffer. */
  unpack(): Entry[] {
    const field = (index: number): Uint8Array =>
      this.#bytes.subarray(this.#ends[index - 1] ?? 0, this.#ends[index]);
    return Array.from(
      { length: this.count },
      (_, index) => ({ key: field(2 * index), value: field(2 * index + 1) }),
    );
  }
}
