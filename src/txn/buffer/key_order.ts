// SPDX-License-Identifier: Apache-2.0

import type { KeyList } from "./key_list.ts";
import { sortKeys } from "./key_sort.ts";
import type { KeyHashTable } from "./key_table.ts";

/** An iterator position, or 0 for none. Valid until the next insert. */
export type IndexPosition = number;

/** Key IDs in key order, updated lazily on each seek. Chunks keep an insert between two iterations cheap. */
export class KeyOrder {
  readonly #keys: KeyList;
  readonly #table: KeyHashTable;
  #chunks: Int32Array[] = [];
  // The used length of each chunk.
  #sizes: number[] = [];
  #count = 0;

  constructor(keys: KeyList, table: KeyHashTable) {
    this.#keys = keys;
    this.#table = table;
  }

  get capacityBytes(): number {
    return this.#count * 4;
  }

  at(position: IndexPosition): number {
    return (this.#chunks[position >>> CHUNK_BITS] as Int32Array)[position & CHUNK_MASK] as number;
  }

  seek(key: Uint8Array): IndexPosition {
    this.#update();
    const chunk = this.#chunkOf(key);
    if (chunk === 0) return 0;
    const slot = this.#slotOf(chunk, key);
    return slot < (this.#sizes[chunk] as number) ? positionOf(chunk, slot) : this.#firstOf(chunk + 1);
  }

  seekBefore(key: Uint8Array): IndexPosition {
    this.#update();
    const chunk = this.#chunkOf(key);
    return chunk === 0 ? 0 : this.#before(chunk, this.#slotOf(chunk, key));
  }

  first(): IndexPosition {
    this.#update();
    return this.#firstOf(1);
  }

  last(): IndexPosition {
    this.#update();
    return this.#lastOf(this.#chunks.length - 1);
  }

  after(position: IndexPosition): IndexPosition {
    const chunk = position >>> CHUNK_BITS;
    return (position & CHUNK_MASK) + 1 < (this.#sizes[chunk] as number)
      ? position + 1
      : this.#firstOf(chunk + 1);
  }

  before(position: IndexPosition): IndexPosition {
    return this.#before(position >>> CHUNK_BITS, position & CHUNK_MASK);
  }

  #before(chunk: number, slot: number): IndexPosition {
    return slot > 0 ? positionOf(chunk, slot - 1) : this.#lastOf(chunk - 1);
  }

  #firstOf(chunk: number): IndexPosition {
    return chunk < this.#chunks.length ? positionOf(chunk, 0) : 0;
  }

  #lastOf(chunk: number): IndexPosition {
    return chunk > 0 ? positionOf(chunk, (this.#sizes[chunk] as number) - 1) : 0;
  }

  /** Returns the last chunk whose first key is below `key`, or else the first chunk; 0 if there are none. */
  #chunkOf(key: Uint8Array): number {
    let low = 1;
    let high = this.#chunks.length;
    while (high - low > 1) {
      const middle = (low + high) >>> 1;
      if (this.#keys.compare(this.at(positionOf(middle, 0)), 0, key) < 0) low = middle;
      else high = middle;
    }
    return low < high ? low : 0;
  }

  /** Returns the first slot whose key is >= `key`, or the chunk's size. */
  #slotOf(chunk: number, key: Uint8Array): number {
    const ids = this.#chunks[chunk] as Int32Array;
    let low = 0;
    let high = this.#sizes[chunk] as number;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (this.#keys.compare(ids[middle] as number, 0, key) < 0) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  /** Inserts the keys added since the last update, or sorts all keys if many are new. */
  #update(): void {
    const { count } = this.#keys;
    if ((count - this.#count) * 4 > this.#count) this.#sort();
    while (this.#count < count) this.#insert(++this.#count);
  }

  #sort(): void {
    this.#count = this.#keys.count;
    const ids = new Int32Array(this.#count);
    for (let i = 0; i < ids.length; i++) ids[i] = i + 1;
    const { order } = this.#table;
    if (order === undefined) sortKeys(this.#keys, ids);
    else if (order === "falling") ids.reverse();
    // Chunks are numbered from 1.
    this.#chunks = [NO_IDS];
    this.#sizes = [0];
    for (let start = 0; start < ids.length; start += CHUNK_SLOTS) {
      const chunk = ids.subarray(start, start + CHUNK_SLOTS);
      this.#chunks.push(chunk);
      this.#sizes.push(chunk.length);
    }
  }

  #insert(id: number): void {
    const key = this.#keys.key(id);
    let chunk = this.#chunkOf(key);
    let slot = this.#slotOf(chunk, key);
    const size = this.#sizes[chunk] as number;
    if (size === (this.#chunks[chunk] as Int32Array).length) {
      const kept = this.#makeRoom(chunk, slot);
      if (slot > kept) {
        chunk++;
        slot -= kept;
      }
    }
    const ids = this.#chunks[chunk] as Int32Array;
    ids.copyWithin(slot + 1, slot, this.#sizes[chunk]);
    ids[slot] = id;
    this.#sizes[chunk] = (this.#sizes[chunk] as number) + 1;
  }

  /** Grows or splits a full chunk, and returns how many IDs remain in it. */
  #makeRoom(chunk: number, slot: number): number {
    const ids = this.#chunks[chunk] as Int32Array;
    const size = ids.length;
    if (size < CHUNK_SLOTS) {
      this.#chunks[chunk] = resized(ids, Math.min(CHUNK_SLOTS, size * 2));
      return size;
    }
    // When appending, split at the end so that sequential inserts fill their chunks.
    const kept = slot === size ? size - 1 : size >>> 1;
    this.#chunks.splice(chunk + 1, 0, resized(ids.subarray(kept), CHUNK_SLOTS));
    this.#sizes.splice(chunk + 1, 0, size - kept);
    this.#sizes[chunk] = kept;
    return kept;
  }
}

function positionOf(chunk: number, slot: number): IndexPosition {
  return chunk << CHUNK_BITS | slot;
}

function resized(ids: Int32Array, length: number): Int32Array {
  const copy = new Int32Array(length);
  copy.set(ids);
  return copy;
}

const CHUNK_BITS = 9;
const CHUNK_SLOTS = 2 ** CHUNK_BITS;
const CHUNK_MASK = CHUNK_SLOTS - 1;
const NO_IDS: Int32Array = new Int32Array(0);
