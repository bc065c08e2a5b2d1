// SPDX-License-Identifier: Apache-2.0

import { contentOf } from "../../bytes/key_text.ts";
import type { KeyList } from "./key_list.ts";

/**
 * An open-addressing hash table from key to ID.
 *
 * Keys inserted in sorted order are not hashed until the first out-of-order insert or lookup. They are then
 * hashed incrementally to avoid a long pause, and the remainder is binary-searched.
 */
export class KeyHashTable {
  readonly #keys: KeyList;
  // Each slot is a (hash, ID) pair, with ID 0 if free. Collisions use linear probing. The slot index is the
  // hash's high bits, so rehashing into a larger table writes sequentially.
  #slots: Int32Array<ArrayBuffer> = NO_SLOTS;
  // `hash >>> #shift` is the slot index.
  #shift = 32 - FIRST_BITS;
  // The first `#ordered` keys were inserted in ascending or descending order; `#filled` of them are hashed.
  #ordered = 0;
  #isAscending = true;
  #filled = 0;
  #lastFoundId = 0;
  // Replaces the slots after hash flooding.
  #flooded: Map<string, number> | undefined;
  #hasLongProbe = false;
  // Saved by a failed `find()` for `add()`: whether the key extends the sorted run, or else its hash and free
  // slot.
  #isNext = true;
  #hash = 0;
  #free = 0;

  constructor(keys: KeyList) {
    this.#keys = keys;
  }

  get capacityBytes(): number {
    return this.#slots.byteLength;
  }

  /** The insertion order, if all keys were inserted sorted. */
  get order(): "rising" | "falling" | undefined {
    if (this.#ordered < this.#keys.count) return undefined;
    return this.#isAscending ? "rising" : "falling";
  }

  /** Returns a key's ID, or 0. */
  find(key: Uint8Array): number {
    const keys = this.#keys;
    const { count } = keys;
    // Fast path: keys are usually revisited in insertion order.
    const next = this.#lastFoundId + 1;
    if (next <= count && keys.equals(next, key)) return this.#lastFoundId = next;
    this.#isNext = this.#ordered === count && this.#extendsRun(key);
    if (this.#isNext) return 0;
    const id = count < MAX_LINEAR_KEYS ? this.#linearSearch(key) : this.#lookUp(key);
    if (id !== 0) this.#lastFoundId = id;
    return id;
  }

  /** Indexes the newest key. Must directly follow a failed {@linkcode KeyHashTable.find} of that key. */
  add(id: number): void {
    if (this.#flooded !== undefined) this.#flooded.set(contentOf(this.#keys.key(id)), id);
    if (this.#isNext) this.#ordered = id;
    else if (this.#flooded === undefined && id > MAX_LINEAR_KEYS) this.#put(this.#free, this.#hash, id);
  }

  /** Whether a key extends the sorted run. */
  #extendsRun(key: Uint8Array): boolean {
    const { count } = this.#keys;
    if (count === 0) return true;
    const order = this.#keys.compare(count, 0, key);
    if (count === 1) this.#isAscending = order < 0;
    return order !== 0 && (order < 0) === this.#isAscending;
  }

  #linearSearch(key: Uint8Array): number {
    let id = this.#keys.count;
    while (id > 0 && !this.#keys.equals(id, key)) id--;
    return id;
  }

  #lookUp(key: Uint8Array): number {
    const keys = this.#keys;
    if (this.#flooded !== undefined) return this.#lookUpFlooded(key);
    // Keep the load factor below 3/4, counting the key that may be added next.
    while ((keys.count + 1) * 4 > this.#slots.length / 2 * 3) this.#grow();
    this.#fill();
    if (this.#filled < this.#ordered) {
      const id = this.#binarySearch(key);
      if (id !== 0) return id;
    }
    if (this.#hasLongProbe) return this.#lookUpFlooded(key);
    const slots = this.#slots;
    const last = slots.length - 2;
    const hash = hashOf(key);
    let at = (hash >>> this.#shift) * 2;
    for (let probes = 0; slots[at + 1] !== 0; at = at === last ? 0 : at + 2) {
      const id = slots[at + 1] as number;
      if (slots[at] === hash && keys.equals(id, key)) return id;
      if (++probes === MAX_PROBES) return this.#lookUpFlooded(key);
    }
    this.#hash = hash;
    this.#free = at;
    return 0;
  }

  /** Hashes the next batch of unhashed keys, including at least the first `FEW_KEYS`. */
  #fill(): void {
    const end = Math.max(MAX_LINEAR_KEYS, Math.min(this.#ordered, this.#filled + FILL_BATCH_KEYS));
    while (this.#filled < end) {
      const id = ++this.#filled;
      const hash = hashOf(this.#keys.key(id));
      this.#put(this.#freeSlot(hash), hash, id);
    }
  }

  /** Binary-searches the sorted keys that are not hashed yet. */
  #binarySearch(key: Uint8Array): number {
    let low = this.#filled + 1;
    let high = this.#ordered;
    while (low <= high) {
      const middle = (low + high) >>> 1;
      const order = this.#keys.compare(middle, 0, key);
      if (order === 0) return middle;
      if ((order < 0) === this.#isAscending) low = middle + 1;
      else high = middle - 1;
    }
    return 0;
  }

  #freeSlot(hash: number): number {
    const slots = this.#slots;
    const last = slots.length - 2;
    let at = (hash >>> this.#shift) * 2;
    for (let probes = 0; slots[at + 1] !== 0; at = at === last ? 0 : at + 2) {
      if (++probes === MAX_PROBES) this.#hasLongProbe = true;
    }
    return at;
  }

  /** Falls back to a native `Map`, whose hash function resists flooding. */
  #lookUpFlooded(key: Uint8Array): number {
    if (this.#flooded === undefined) {
      this.#flooded = new Map<string, number>();
      for (let id = 1; id <= this.#keys.count; id++) {
        this.#flooded.set(contentOf(this.#keys.key(id)), id);
      }
      this.#slots = NO_SLOTS;
    }
    return this.#flooded.get(contentOf(key)) ?? 0;
  }

  #put(at: number, hash: number, id: number): void {
    this.#slots[at] = hash;
    this.#slots[at + 1] = id;
  }

  #grow(): void {
    const old = this.#slots;
    if (old.length > 0) this.#shift--;
    this.#slots = new Int32Array(2 ** (33 - this.#shift));
    for (let at = 0; at < old.length; at += 2) {
      const hash = old[at] as number;
      if (old[at + 1] !== 0) this.#put(this.#freeSlot(hash), hash, old[at + 1] as number);
    }
  }
}

/** A 32-bit multiplicative hash; the high bits are mixed best. */
function hashOf(key: Uint8Array): number {
  const length = key.length;
  let hash = length;
  let i = 0;
  for (; i + 4 <= length; i += 4) {
    const word = (key[i] as number) | ((key[i + 1] as number) << 8) | ((key[i + 2] as number) << 16) |
      ((key[i + 3] as number) << 24);
    hash = Math.imul(hash ^ word, FACTOR);
    hash ^= hash >>> 15;
  }
  for (; i < length; i++) {
    hash = Math.imul(hash ^ (key[i] as number), FACTOR);
    hash ^= hash >>> 15;
  }
  return Math.imul(hash, FACTOR);
}

/** Up to this many keys, linear search is faster than hashing. */
const MAX_LINEAR_KEYS = 16;
const FILL_BATCH_KEYS = 32;
/**
 * The probe length that indicates flooding: far above any random cluster at load factor 3/4, even with 10^8
 * keys.
 */
const MAX_PROBES = 4_096;
const FIRST_BITS = 6;
/** 2 ** 32 divided by the golden ratio, as in Fibonacci hashing. */
const FACTOR = 0x9e3779b1;
const NO_SLOTS: Int32Array<ArrayBuffer> = new Int32Array(0);
