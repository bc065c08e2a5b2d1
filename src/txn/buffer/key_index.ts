// SPDX-License-Identifier: Apache-2.0

import { ChunkedInt32Array, KeyList } from "./arena.ts";
import { toMapKey } from "../../bytes/key_table.ts";
import { nonPretenuredArray } from "../../bytes/pretenure.ts";
import { sortKeys } from "./key_sort.ts";

/**
 * Assigns keys the IDs 1, 2, 3, … in insertion order, and supports lookup and ordered iteration. Keys are
 * sorted lazily, usually once at commit, and are never removed.
 */
export class KeyIndex {
  readonly #keys: KeyList;
  readonly #table: KeyHashTable;
  #lazyOrder: KeyOrder | undefined;

  /** `metadata` holds fixed-width fields per key ID. `EntryStates` may keep its fields in the same array. */
  constructor(metadata: ChunkedInt32Array = new ChunkedInt32Array()) {
    this.#keys = new KeyList(metadata);
    this.#table = new KeyHashTable(this.#keys);
  }

  /** The number of keys. Each insert changes it and invalidates all positions. */
  get count(): number {
    return this.#keys.count;
  }

  get capacityBytes(): number {
    return this.#keys.capacityBytes + this.#table.capacityBytes + (this.#lazyOrder?.capacityBytes ?? 0);
  }

  /** Whether the IDs are in key order. */
  get isAscending(): boolean {
    return this.#keys.count < 2 || this.#table.order === "ascending";
  }

  /** Returns a key's ID, or 0. */
  find(key: Uint8Array): number {
    return this.#table.find(key);
  }

  /** Adds a key and returns its ID. Must directly follow a failed {@linkcode KeyIndex.find} of that key. */
  insert(key: Uint8Array): number {
    const id = this.#keys.add(key);
    this.#table.add(id);
    return id;
  }

  /** Returns a view that must not be modified. */
  key(id: number): Uint8Array {
    return this.#keys.key(id);
  }

  keyLength(id: number): number {
    return this.#keys.keyLength(id);
  }

  /** Compares a key with `other`, starting at offset `from`. */
  compare(id: number, from: number, other: Uint8Array): number {
    return this.#keys.compare(id, from, other);
  }

  at(position: IndexPosition): number {
    return this.#order().at(position);
  }

  /** Returns the position of the first key >= `key`, or 0. */
  seek(key: Uint8Array): IndexPosition {
    return this.#order().seek(key);
  }

  /** Returns the position of the last key < `key`, or 0. */
  seekBefore(key: Uint8Array): IndexPosition {
    return this.#order().seekBefore(key);
  }

  first(): IndexPosition {
    return this.#order().first();
  }

  last(): IndexPosition {
    return this.#order().last();
  }

  after(position: IndexPosition): IndexPosition {
    return this.#order().after(position);
  }

  before(position: IndexPosition): IndexPosition {
    return this.#order().before(position);
  }

  #order(): KeyOrder {
    return this.#lazyOrder ??= new KeyOrder(this.#keys, this.#table);
  }
}

/**
 * An open-addressing hash table from key to ID.
 *
 * Keys inserted in sorted order are not hashed until the first out-of-order insert or lookup. They are then
 * hashed incrementally to avoid a long pause, and the remainder is binary-searched.
 */
class KeyHashTable {
  readonly #keys: KeyList;
  // Each slot is a (hash, ID) pair, with ID 0 if free. Collisions use linear probing. The slot index is the
  // hash's high bits, so rehashing into a larger table writes sequentially.
  #slots: Int32Array<ArrayBuffer> = NO_SLOTS;
  // `hash >>> #shift` is the slot index.
  #shift = 32 - INITIAL_BITS;
  // The first `#sortedCount` keys were inserted in ascending or descending order; `#hashedCount` of them are
  // hashed.
  #sortedCount = 0;
  #isAscending = true;
  #hashedCount = 0;
  #lastFoundId = 0;
  // Replaces the hash table once hash flooding is detected.
  #fallbackMap: Map<string, number> | undefined;
  #hasLongProbe = false;
  // Saved by a failed `find()` for `add()`: whether the key extends the sorted run, or else its hash and free
  // slot.
  #extendsSortedRun = true;
  #hash = 0;
  #freeSlotIndex = 0;

  constructor(keys: KeyList) {
    this.#keys = keys;
  }

  get capacityBytes(): number {
    return this.#slots.byteLength;
  }

  /** The insertion order, if all keys were inserted sorted. */
  get order(): "ascending" | "descending" | undefined {
    if (this.#sortedCount < this.#keys.count) return undefined;
    return this.#isAscending ? "ascending" : "descending";
  }

  /** Returns a key's ID, or 0. */
  find(key: Uint8Array): number {
    const keys = this.#keys;
    const { count } = keys;
    // Fast path: keys are usually revisited in insertion order.
    const next = this.#lastFoundId + 1;
    if (next <= count && keys.equals(next, key)) return this.#lastFoundId = next;
    this.#extendsSortedRun = this.#sortedCount === count && this.#extendsRun(key);
    if (this.#extendsSortedRun) return 0;
    const id = count < MAX_LINEAR_KEYS ? this.#linearSearch(key) : this.#lookUp(key);
    if (id !== 0) this.#lastFoundId = id;
    return id;
  }

  /** Indexes the newest key. Must directly follow a failed {@linkcode KeyHashTable.find} of that key. */
  add(id: number): void {
    if (this.#fallbackMap !== undefined) this.#fallbackMap.set(toMapKey(this.#keys.key(id)), id);
    if (this.#extendsSortedRun) this.#sortedCount = id;
    else if (this.#fallbackMap === undefined && id > MAX_LINEAR_KEYS) {
      this.#put(this.#freeSlotIndex, this.#hash, id);
    }
  }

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
    if (this.#fallbackMap !== undefined) return this.#lookUpInFallback(key);
    // Keep the load factor below 3/4, counting the key that may be added next.
    while ((keys.count + 1) * 4 > this.#slots.length / 2 * 3) this.#grow();
    this.#hashNextBatch();
    if (this.#hashedCount < this.#sortedCount) {
      const id = this.#binarySearch(key);
      if (id !== 0) return id;
    }
    if (this.#hasLongProbe) return this.#lookUpInFallback(key);
    const slots = this.#slots;
    const last = slots.length - 2;
    const hash = hashOf(key);
    let at = (hash >>> this.#shift) * 2;
    for (let probes = 0; slots[at + 1] !== 0; at = at === last ? 0 : at + 2) {
      const id = slots[at + 1] as number;
      if (slots[at] === hash && keys.equals(id, key)) return id;
      if (++probes === MAX_PROBES) return this.#lookUpInFallback(key);
    }
    this.#hash = hash;
    this.#freeSlotIndex = at;
    return 0;
  }

  /** Hashes the next batch of unhashed keys, including at least the first `MAX_LINEAR_KEYS`. */
  #hashNextBatch(): void {
    const end = Math.max(MAX_LINEAR_KEYS, Math.min(this.#sortedCount, this.#hashedCount + HASH_BATCH_KEYS));
    while (this.#hashedCount < end) {
      const id = ++this.#hashedCount;
      const hash = hashOf(this.#keys.key(id));
      this.#put(this.#findFreeSlot(hash), hash, id);
    }
  }

  /** Binary-searches the sorted keys that are not hashed yet. */
  #binarySearch(key: Uint8Array): number {
    let low = this.#hashedCount + 1;
    let high = this.#sortedCount;
    while (low <= high) {
      const middle = (low + high) >>> 1;
      const order = this.#keys.compare(middle, 0, key);
      if (order === 0) return middle;
      if ((order < 0) === this.#isAscending) low = middle + 1;
      else high = middle - 1;
    }
    return 0;
  }

  #findFreeSlot(hash: number): number {
    const slots = this.#slots;
    const last = slots.length - 2;
    let at = (hash >>> this.#shift) * 2;
    for (let probes = 0; slots[at + 1] !== 0; at = at === last ? 0 : at + 2) {
      if (++probes === MAX_PROBES) this.#hasLongProbe = true;
    }
    return at;
  }

  /** Falls back to a native `Map`, whose hash function resists flooding. */
  #lookUpInFallback(key: Uint8Array): number {
    if (this.#fallbackMap === undefined) {
      this.#fallbackMap = new Map<string, number>();
      for (let id = 1; id <= this.#keys.count; id++) {
        this.#fallbackMap.set(toMapKey(this.#keys.key(id)), id);
      }
      this.#slots = NO_SLOTS;
    }
    return this.#fallbackMap.get(toMapKey(key)) ?? 0;
  }

  #put(at: number, hash: number, id: number): void {
    this.#slots[at] = hash;
    this.#slots[at + 1] = id;
  }

  #grow(): void {
    const oldSlots = this.#slots;
    if (oldSlots.length > 0) this.#shift--;
    this.#slots = new Int32Array(2 ** (33 - this.#shift));
    for (let at = 0; at < oldSlots.length; at += 2) {
      const hash = oldSlots[at] as number;
      if (oldSlots[at + 1] !== 0) this.#put(this.#findFreeSlot(hash), hash, oldSlots[at + 1] as number);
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
    hash = Math.imul(hash ^ word, HASH_MULTIPLIER);
    hash ^= hash >>> 15;
  }
  for (; i < length; i++) {
    hash = Math.imul(hash ^ (key[i] as number), HASH_MULTIPLIER);
    hash ^= hash >>> 15;
  }
  return Math.imul(hash, HASH_MULTIPLIER);
}

/** An iterator position, or 0 for none. Valid until the next insert. */
export type IndexPosition = number;

/** Key IDs in key order, updated lazily on each seek. Chunks keep an insert between two iterations cheap. */
class KeyOrder {
  readonly #keys: KeyList;
  readonly #table: KeyHashTable;
  #chunks: Int32Array[] = nonPretenuredArray();
  // The used length of each chunk.
  #sizes: number[] = nonPretenuredArray();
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
    const chunk = this.#findChunk(key);
    if (chunk === 0) return 0;
    const slot = this.#findSlot(chunk, key);
    return slot < (this.#sizes[chunk] as number) ? positionOf(chunk, slot) : this.#firstPosition(chunk + 1);
  }

  seekBefore(key: Uint8Array): IndexPosition {
    this.#update();
    const chunk = this.#findChunk(key);
    return chunk === 0 ? 0 : this.#before(chunk, this.#findSlot(chunk, key));
  }

  first(): IndexPosition {
    this.#update();
    return this.#firstPosition(1);
  }

  last(): IndexPosition {
    this.#update();
    return this.#lastPosition(this.#chunks.length - 1);
  }

  after(position: IndexPosition): IndexPosition {
    const chunk = position >>> CHUNK_BITS;
    return (position & CHUNK_MASK) + 1 < (this.#sizes[chunk] as number)
      ? position + 1
      : this.#firstPosition(chunk + 1);
  }

  before(position: IndexPosition): IndexPosition {
    return this.#before(position >>> CHUNK_BITS, position & CHUNK_MASK);
  }

  #before(chunk: number, slot: number): IndexPosition {
    return slot > 0 ? positionOf(chunk, slot - 1) : this.#lastPosition(chunk - 1);
  }

  #firstPosition(chunk: number): IndexPosition {
    return chunk < this.#chunks.length ? positionOf(chunk, 0) : 0;
  }

  #lastPosition(chunk: number): IndexPosition {
    return chunk > 0 ? positionOf(chunk, (this.#sizes[chunk] as number) - 1) : 0;
  }

  /** Returns the last chunk whose first key is below `key`, or else the first chunk; 0 if there are none. */
  #findChunk(key: Uint8Array): number {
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
  #findSlot(chunk: number, key: Uint8Array): number {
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
    else if (order === "descending") ids.reverse();
    // Chunks are numbered from 1.
    if (ids.length <= CHUNK_SLOTS) {
      // A view of a small array would make V8 move it off the heap, and it would pretenure retained literals.
      this.#chunks = [NO_IDS, ids].slice();
      this.#sizes = [0, ids.length].slice();
      return;
    }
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
    let chunk = this.#findChunk(key);
    let slot = this.#findSlot(chunk, key);
    const size = this.#sizes[chunk] as number;
    if (size === (this.#chunks[chunk] as Int32Array).length) {
      const retainedCount = this.#growOrSplit(chunk, slot);
      if (slot > retainedCount) {
        chunk++;
        slot -= retainedCount;
      }
    }
    const ids = this.#chunks[chunk] as Int32Array;
    ids.copyWithin(slot + 1, slot, this.#sizes[chunk]);
    ids[slot] = id;
    this.#sizes[chunk] = (this.#sizes[chunk] as number) + 1;
  }

  /** Grows or splits a full chunk, and returns how many IDs remain in it. */
  #growOrSplit(chunk: number, slot: number): number {
    const ids = this.#chunks[chunk] as Int32Array;
    const size = ids.length;
    if (size < CHUNK_SLOTS) {
      this.#chunks[chunk] = resize(ids, Math.min(CHUNK_SLOTS, size * 2));
      return size;
    }
    // When appending, split at the end so that sequential inserts fill their chunks.
    const retainedCount = slot === size ? size - 1 : size >>> 1;
    this.#chunks.splice(chunk + 1, 0, resize(ids.subarray(retainedCount), CHUNK_SLOTS));
    this.#sizes.splice(chunk + 1, 0, size - retainedCount);
    this.#sizes[chunk] = retainedCount;
    return retainedCount;
  }
}

function positionOf(chunk: number, slot: number): IndexPosition {
  return chunk << CHUNK_BITS | slot;
}

function resize(ids: Int32Array, length: number): Int32Array {
  const copy = new Int32Array(length);
  copy.set(ids);
  return copy;
}

const CHUNK_BITS = 9;
const CHUNK_SLOTS = 2 ** CHUNK_BITS;
const CHUNK_MASK = CHUNK_SLOTS - 1;
const NO_IDS: Int32Array = new Int32Array(0);

/** Up to this many keys, linear search is faster than hashing. */
const MAX_LINEAR_KEYS = 16;
const HASH_BATCH_KEYS = 32;
/**
 * The probe length that indicates flooding: far above any random cluster at load factor 3/4, even with 10^8
 * keys.
 */
const MAX_PROBES = 4_096;
const INITIAL_BITS = 6;
/** 2 ** 32 divided by the golden ratio, as in Fibonacci hashing. */
const HASH_MULTIPLIER = 0x9e3779b1;
const NO_SLOTS: Int32Array<ArrayBuffer> = new Int32Array(0);
