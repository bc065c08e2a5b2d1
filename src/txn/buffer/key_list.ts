// SPDX-License-Identifier: Apache-2.0

import { ByteArena } from "./byte_arena.ts";
import type { IntList } from "./int_list.ts";

/**
 * Keys by ID, in insertion order. Typed arrays hold them without per-key objects, so a million keys are about
 * a dozen objects for the garbage collector.
 */
export class KeyList {
  readonly #bytes = new ByteArena();
  readonly #rows: IntList;
  #count = 0;

  constructor(rows: IntList) {
    this.#rows = rows;
  }

  /** The number of keys, which is also the latest ID. */
  get count(): number {
    return this.#count;
  }

  get capacityBytes(): number {
    return this.#bytes.capacityBytes + this.#rows.capacityBytes;
  }

  /** Copies a key in and returns its ID. */
  add(key: Uint8Array): number {
    const id = ++this.#count;
    const at = id * ROW_LENGTH;
    this.#rows.reserve(at + ROW_LENGTH);
    this.#rows.set(at, this.#bytes.add(key));
    this.#rows.set(at + KEY_LENGTH, key.length);
    return id;
  }

  /** Returns a view that must not be modified. */
  key(id: number): Uint8Array {
    return this.#bytes.view(this.#address(id), this.keyLength(id));
  }

  keyLength(id: number): number {
    return this.#rows.get(id * ROW_LENGTH + KEY_LENGTH) & KEY_LENGTH_MASK;
  }

  /** Compares a key with `other`, starting at offset `from`. */
  compare(id: number, from: number, other: Uint8Array): number {
    return this.#bytes.compare(this.#address(id), this.keyLength(id), from, other);
  }

  equals(id: number, other: Uint8Array): boolean {
    return this.keyLength(id) === other.length && this.#bytes.equals(this.#address(id), other);
  }

  /**
   * Returns the length of the common prefix with `other`, at most `limit`. The first `from` bytes are known
   * to match.
   */
  sharedPrefix(
    id: number,
    { from, limit, other }: { readonly from: number; readonly limit: number; readonly other: Uint8Array },
  ): number {
    const length = Math.min(limit, this.keyLength(id));
    return this.#bytes.sharedPrefix(this.#address(id), from, length, other);
  }

  /** Returns an order-preserving 32-bit sort key of the three bytes at offset `from`. */
  digest(id: number, from: number): number {
    return this.#bytes.digest(this.#address(id) + from, this.keyLength(id) - from);
  }

  #address(id: number): number {
    return this.#rows.get(id * ROW_LENGTH) >>> 0;
  }
}

/** Integers per row. Column 0 is the key's arena address. */
export const ROW_LENGTH = 5;
/** Column 1 holds the key length in its low 16 bits and the flags in its high 16 bits. */
export const KEY_LENGTH = 1;
export const KEY_LENGTH_MASK = 0xffff;
export const FLAGS_SHIFT = 16;
