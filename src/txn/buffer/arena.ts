// SPDX-License-Identifier: Apache-2.0
// Flat storage of the write buffer: byte arenas, and one row of five 32-bit integers per entry.

import { copyInto, copyRange, EMPTY, MAX_CHEAP_BYTES } from "../../bytes/concat.ts";
import { pooledArray, pooledInt32Array } from "../../bytes/pool.ts";
import { nonPretenuredArray } from "../../bytes/pretenure.ts";
import type { KeyFlags } from "./key_flags.ts";

/**
 * An append-only arena for byte strings, which avoids the 100 to 200 bytes of overhead per `Uint8Array`. An
 * address holds the offset in its low 20 bits and the block index above them.
 */
export class ByteArena {
  // Most arenas have one block, and need no list.
  #firstBlock = EMPTY;
  #laterBlocks: Uint8Array[] | undefined;
  // The current block, free from `#offset` to `#end`. Large strings get dedicated blocks.
  #currentBlock = -1;
  #offset = 0;
  #end = 0;
  #capacity = 0;

  get capacityBytes(): number {
    return this.#capacity;
  }

  /** Copies bytes into the arena and returns their address. */
  add(bytes: Uint8Array): number {
    const length = bytes.length;
    if (length > this.#end - this.#offset || this.#currentBlock < 0) {
      if (length >= DEDICATED_BLOCK_BYTES) return this.#addBlock(new Uint8Array(bytes)) * MAX_BLOCK_BYTES;
      this.#allocateBlock(length);
    }
    const offset = this.#offset;
    this.#offset = offset + length;
    const address = this.#currentBlock * MAX_BLOCK_BYTES + offset;
    copyInto(this.#blockAt(address), offset, bytes);
    return address;
  }

  /** Frees all blocks, which invalidates every address. Existing views stay intact. */
  clear(): void {
    this.#firstBlock = EMPTY;
    this.#laterBlocks = undefined;
    this.#offset = this.#end = this.#capacity = 0;
    this.#currentBlock = -1;
  }

  /** Returns a string as a view, or as a copy if that is cheaper. */
  view(address: number, length: number): Uint8Array {
    const offset = address & OFFSET_MASK;
    const block = this.#blockAt(address);
    return block.length <= MAX_CHEAP_BYTES
      ? copyRange(block, offset, length)
      : block.subarray(offset, offset + length);
  }

  /** Compares a string with `other` lexicographically, starting at offset `from`. */
  compare(address: number, length: number, from: number, other: Uint8Array): number {
    const block = this.#blockAt(address);
    const start = address & OFFSET_MASK;
    const end = length < other.length ? length : other.length;
    for (let i = from; i < end; i++) {
      const difference = (block[start + i] as number) - (other[i] as number);
      if (difference !== 0) return difference;
    }
    return length - other.length;
  }

  startsWith(address: number, other: Uint8Array): boolean {
    const block = this.#blockAt(address);
    const start = address & OFFSET_MASK;
    // Compare backwards: consecutive keys usually differ at the end.
    for (let i = other.length - 1; i >= 0; i--) if (block[start + i] !== other[i]) return false;
    return true;
  }

  /** Returns the length of the common prefix with `other`, at most `limit`. */
  commonPrefixLength(address: number, from: number, limit: number, other: Uint8Array): number {
    const block = this.#blockAt(address);
    const start = address & OFFSET_MASK;
    let i = from;
    while (i < limit && block[start + i] === other[i]) i++;
    return i;
  }

  /** Packs the first three bytes and the length, capped at 4, into a 32-bit sort key. */
  sortKey(address: number, length: number): number {
    const block = this.#blockAt(address);
    const offset = address & OFFSET_MASK;
    if (length > 3) {
      return (((block[offset] as number) << 24) | ((block[offset + 1] as number) << 16) |
        ((block[offset + 2] as number) << 8) | 4);
    }
    let sortKey = 0;
    for (let i = 0; i < 3; i++) sortKey = sortKey << 8 | (i < length ? block[offset + i] as number : 0);
    return sortKey << 8 | length;
  }

  #blockAt(address: number): Uint8Array {
    if (address < MAX_BLOCK_BYTES) return this.#firstBlock;
    return this.#laterBlocks?.[Math.floor(address / MAX_BLOCK_BYTES) - 1] as Uint8Array;
  }

  /** Block sizes double, so small buffers stay small and large ones need few blocks. */
  #allocateBlock(minBytes: number): void {
    let size = Math.min(MAX_BLOCK_BYTES, Math.max(SMALL_BLOCK_BYTES, this.#end * 2));
    while (size < minBytes) size *= 2;
    if (this.#currentBlock < 0 && minBytes <= FIRST_BLOCK_BYTES) size = FIRST_BLOCK_BYTES;
    const isPooled = size > MAX_CHEAP_BYTES && size <= MAX_POOLED_BYTES;
    this.#currentBlock = this.#addBlock(isPooled ? pooledArray(size) : new Uint8Array(size));
    this.#offset = 0;
    this.#end = size;
  }

  #addBlock(block: Uint8Array): number {
    this.#capacity += block.length;
    if (this.#firstBlock !== EMPTY) return (this.#laterBlocks ??= nonPretenuredArray()).push(block);
    this.#firstBlock = block;
    return 0;
  }
}

/** A growable, zero-filled array of 32-bit integers. Fixed-size blocks avoid copying and over-allocation. */
export class ChunkedInt32Array {
  // Only the first block is resized, until it reaches `BLOCK_LENGTH`.
  #firstBlock: Int32Array = NO_INTEGERS;
  #laterBlocks: Int32Array[] | undefined;
  #length = 0;

  get capacityBytes(): number {
    return this.#length * Int32Array.BYTES_PER_ELEMENT;
  }

  reserve(length: number): void {
    while (this.#length < length) this.#grow();
  }

  get(index: number): number {
    return this.#blockAt(index)[index & BLOCK_MASK] as number;
  }

  set(index: number, value: number): void {
    this.#blockAt(index)[index & BLOCK_MASK] = value;
  }

  #blockAt(index: number): Int32Array {
    return index < BLOCK_LENGTH
      ? this.#firstBlock
      : this.#laterBlocks?.[(index >>> BLOCK_BITS) - 1] as Int32Array;
  }

  #grow(): void {
    if (this.#length >= BLOCK_LENGTH) {
      (this.#laterBlocks ??= []).push(new Int32Array(BLOCK_LENGTH));
      this.#length += BLOCK_LENGTH;
      return;
    }
    const block = pooledInt32Array(Math.max(INITIAL_LENGTH, this.#length * 4));
    if (this.#length > 0) block.set(this.#firstBlock);
    this.#firstBlock = block;
    this.#length = block.length;
  }
}

/**
 * Keys by ID, in insertion order. They are stored in typed arrays, so the garbage collector has no per-key
 * objects to trace.
 */
export class KeyList {
  readonly #bytes = new ByteArena();
  readonly #metadata: ChunkedInt32Array;
  #count = 0;

  constructor(metadata: ChunkedInt32Array) {
    this.#metadata = metadata;
  }

  /** The number of keys, which is also the latest ID. */
  get count(): number {
    return this.#count;
  }

  get capacityBytes(): number {
    return this.#bytes.capacityBytes + this.#metadata.capacityBytes;
  }

  /** Copies a key in and returns its ID. */
  add(key: Uint8Array): number {
    const id = ++this.#count;
    const offset = id * ROW_LENGTH;
    this.#metadata.reserve(offset + ROW_LENGTH);
    this.#metadata.set(offset, this.#bytes.add(key));
    this.#metadata.set(offset + KEY_LENGTH_COLUMN, key.length);
    return id;
  }

  /** Returns a view that must not be modified. */
  key(id: number): Uint8Array {
    return this.#bytes.view(this.#address(id), this.keyLength(id));
  }

  keyLength(id: number): number {
    return this.#metadata.get(id * ROW_LENGTH + KEY_LENGTH_COLUMN) & KEY_LENGTH_MASK;
  }

  /** Compares a key with `other`, starting at offset `from`. */
  compare(id: number, from: number, other: Uint8Array): number {
    return this.#bytes.compare(this.#address(id), this.keyLength(id), from, other);
  }

  equals(id: number, other: Uint8Array): boolean {
    return this.keyLength(id) === other.length && this.#bytes.startsWith(this.#address(id), other);
  }

  /**
   * Returns the length of the common prefix with `other`, at most `limit`. The first `from` bytes are known
   * to match.
   */
  commonPrefixLength(
    id: number,
    { from, limit, other }: { readonly from: number; readonly limit: number; readonly other: Uint8Array },
  ): number {
    const length = Math.min(limit, this.keyLength(id));
    return this.#bytes.commonPrefixLength(this.#address(id), from, length, other);
  }

  /** Returns an order-preserving 32-bit sort key of the three bytes at offset `from`. */
  sortKey(id: number, from: number): number {
    return this.#bytes.sortKey(this.#address(id) + from, this.keyLength(id) - from);
  }

  #address(id: number): number {
    return this.#metadata.get(id * ROW_LENGTH) >>> 0;
  }
}

/** Integers per metadata row; there is one row per key ID. Column 0 is the key's arena address. */
const ROW_LENGTH = 5;
/** Column 1 holds the key length in its low 16 bits and the flags in its high 16 bits. */
const KEY_LENGTH_COLUMN = 1;
const KEY_LENGTH_MASK = 0xffff;
const FLAGS_SHIFT = 16;

/** Sentinel value length: the entry is lock-only or absent. */
export const NO_VALUE = 0;
/** Sentinel value length: a tombstone. */
export const TOMBSTONE_LENGTH = -1;
/** Sentinel value length: an empty value. */
export const EMPTY_VALUE = -2;

/**
 * The value address, value length and flags of each entry ID. Shares its array with `KeyList` for cache
 * locality.
 */
export class EntryStates {
  #metadata: ChunkedInt32Array;

  constructor(metadata: ChunkedInt32Array = new ChunkedInt32Array()) {
    this.#metadata = metadata;
  }

  get capacityBytes(): number {
    return this.#metadata.capacityBytes;
  }

  /** Allocates the row of an ID. A new row has no value and no flags. */
  reserve(id: number): void {
    this.#metadata.reserve((id + 1) * ROW_LENGTH);
  }

  /** The arena address of the value; meaningless without a value. */
  address(id: number): number {
    const offset = id * ROW_LENGTH;
    return this.#metadata.get(offset + ADDRESS_HIGH_COLUMN) * TWO_POW_32 +
      (this.#metadata.get(offset + ADDRESS_LOW_COLUMN) >>> 0);
  }

  /** The value length, {@linkcode NO_VALUE}, {@linkcode EMPTY_VALUE} or {@linkcode TOMBSTONE_LENGTH}. */
  length(id: number): number {
    return this.#metadata.get(id * ROW_LENGTH + VALUE_LENGTH_COLUMN);
  }

  valueBytes(id: number): number {
    const length = this.length(id);
    return length > 0 ? length : 0;
  }

  flags(id: number): KeyFlags {
    return this.#metadata.get(id * ROW_LENGTH + KEY_LENGTH_COLUMN) >>> FLAGS_SHIFT;
  }

  /** Whether the entry has a value, a tombstone or a flag. */
  isPresent(id: number): boolean {
    return this.length(id) !== NO_VALUE || this.flags(id) !== 0;
  }

  setValue(id: number, address: number, length: number): void {
    const offset = id * ROW_LENGTH;
    // `Int32Array` keeps the low 32 bits.
    this.#metadata.set(offset + ADDRESS_LOW_COLUMN, address);
    this.#metadata.set(offset + ADDRESS_HIGH_COLUMN, Math.floor(address / TWO_POW_32));
    this.#metadata.set(offset + VALUE_LENGTH_COLUMN, length);
  }

  setFlags(id: number, flags: KeyFlags): void {
    const offset = id * ROW_LENGTH + KEY_LENGTH_COLUMN;
    this.#metadata.set(offset, (this.#metadata.get(offset) & KEY_LENGTH_MASK) | (flags << FLAGS_SHIFT));
  }

  copy(id: number, from: EntryStates, source: number): void {
    this.setValue(id, from.address(source), from.length(source));
    this.setFlags(id, from.flags(source));
  }

  /** Adopts the rows of `from`, which must not be used afterwards. */
  adopt(from: EntryStates): void {
    this.#metadata = from.#metadata;
  }
}

// Columns 2 to 4 of a row locate the value.
const VALUE_LENGTH_COLUMN = 2;
const ADDRESS_LOW_COLUMN = 3;
const ADDRESS_HIGH_COLUMN = 4;
const TWO_POW_32 = 2 ** 32;

const BLOCK_BITS = 14;
const BLOCK_LENGTH = 2 ** BLOCK_BITS;
const BLOCK_MASK = BLOCK_LENGTH - 1;
const INITIAL_LENGTH = 16;
const NO_INTEGERS = new Int32Array(0);

const MAX_BLOCK_BYTES = 1 << 20;
const OFFSET_MASK = MAX_BLOCK_BYTES - 1;
const SMALL_BLOCK_BYTES = 512;
/** Many transactions have one small entry. */
const FIRST_BLOCK_BYTES = 128;
/**
 * Blocks up to this size come from the pool, because an array buffer of their own would cost more than the rest
 * of the write. Each retains a whole pool block, so an arena has at most three.
 */
const MAX_POOLED_BYTES = 1_024;
// Strings of this size get a dedicated block, to limit fragmentation.
const DEDICATED_BLOCK_BYTES = MAX_BLOCK_BYTES >> 2;
