// SPDX-License-Identifier: Apache-2.0

import { equalBytes } from "./compare.ts";
import { nonPretenuredArray } from "./pretenure.ts";
import { type KeyInput, toBytes, utf8Encode } from "./utf8.ts";

/**
 * A hash table that assigns byte strings consecutive indexes in insertion order. Indexes of removed keys are
 * not reused.
 *
 * A `Map` would need each key converted to a string, which costs several times as much, mostly in garbage
 * collection.
 */
export class KeyTable {
  /** Keys by index; undefined if removed. */
  readonly keys: (Uint8Array | undefined)[];
  size = 0;
  /**
   * Open-addressing slots, each a pair of index + 1 (0 if free) and hash. Allocated only above
   * `LINEAR_SEARCH_MAX_KEYS` keys.
   */
  #slots: Int32Array | undefined;
  /** Replaces `#slots` after too many collisions (hash flooding). */
  #fallback: Map<string, number> | undefined;
  /** The index after the most recent hit, which the next lookup tries first. */
  #nextIndexHint = 0;

  /** Creates an empty table, or a copy of `other`. */
  constructor(other?: KeyTable) {
    this.keys = other === undefined ? nonPretenuredArray() : other.keys.slice();
    if (other === undefined) return;
    this.size = other.size;
    this.#slots = other.#slots?.slice();
    if (other.#fallback !== undefined) this.#fallback = new Map(other.#fallback);
  }

  /** Returns the key's index, or -1. A string is looked up as UTF-8. */
  find(key: KeyInput): number {
    if (this.size === 0 && key instanceof Uint8Array && key.length > 0) return -1;
    const next = this.#nextIndexHint;
    // Bulk lookups usually follow insertion order, since TiKV responds in request order.
    const isNext = key instanceof Uint8Array && this.#isEqual(next, key);
    const index = isNext ? next : this.#seek(key);
    if (index >= 0) this.#nextIndexHint = index + 1 === this.keys.length ? 0 : index + 1;
    return index;
  }

  #seek(key: KeyInput): number {
    if (this.#slots === undefined) return this.#findWithoutSlots(key);
    if (typeof key !== "string") return this.#findByHash(hashOf(toBytes(key)), key);
    let hash = FNV_OFFSET_BASIS;
    let codeBits = 0;
    for (let i = 0; i < key.length; i++) {
      const code = key.charCodeAt(i);
      codeBits |= code;
      hash = Math.imul(hash ^ code, FNV_PRIME);
    }
    // For ASCII, character codes equal UTF-8 bytes.
    if (codeBits <= 0x7f) return this.#findByHash(mixHash(hash), key);
    const bytes = utf8Encode(key);
    return this.#findByHash(hashOf(bytes), bytes);
  }

  /** Appends a key, which must be absent, and returns its index. */
  add(key: Uint8Array): number {
    const index = this.keys.push(key) - 1;
    this.size++;
    if (this.#fallback !== undefined) this.#fallback.set(toMapKey(key), index);
    else if (this.#slots !== undefined && this.keys.length <= this.#slots.length >> 2) {
      this.#insertSlot(index);
    } else if (this.keys.length > LINEAR_SEARCH_MAX_KEYS) this.#grow();
    return index;
  }

  remove(index: number): void {
    const key = this.keys[index];
    if (key === undefined) return;
    // The slot stays as a tombstone, so that probe sequences through it remain intact.
    this.#fallback?.delete(toMapKey(key));
    this.keys[index] = undefined;
    this.size--;
  }

  #findByHash(hash: number, key: Uint8Array | string): number {
    const slots = this.#slots as Int32Array;
    const last = slots.length - 2;
    let slot = (hash << 1) & last;
    for (let probes = 0; probes <= MAX_PROBES; probes++) {
      const index = slots[slot] as number;
      if (index === 0) return -1;
      if (slots[slot + 1] === hash && this.#isEqual(index - 1, key)) return index - 1;
      slot = (slot + 2) & last;
    }
    return -1;
  }

  #findWithoutSlots(key: KeyInput): number {
    const searchKey = typeof key === "string" && isAscii(key) ? key : toBytes(key);
    if (this.#fallback !== undefined) return this.#fallback.get(toMapKey(searchKey)) ?? -1;
    // Most keys differ in their last byte.
    const last = searchKey.length - 1;
    const lastByte = typeof searchKey === "string" ? searchKey.charCodeAt(last) : searchKey[last];
    for (let index = 0; index < this.keys.length; index++) {
      if ((last < 0 || this.keys[index]?.[last] === lastByte) && this.#isEqual(index, searchKey)) {
        return index;
      }
    }
    return -1;
  }

  /** Compares the key at `index` with the search key, which must be ASCII if it is a string. */
  #isEqual(index: number, searchKey: Uint8Array | string): boolean {
    const key = this.keys[index];
    if (key === undefined || key.length !== searchKey.length) return false;
    if (typeof searchKey !== "string") return equalBytes(key, searchKey);
    for (let i = key.length - 1; i >= 0; i--) if (key[i] !== searchKey.charCodeAt(i)) return false;
    return true;
  }

  #insertSlot(index: number): void {
    const slots = this.#slots as Int32Array;
    const hash = hashOf(this.keys[index] as Uint8Array);
    if (!put(slots, index + 1, hash)) this.#useFallback();
  }

  /** Preallocates slots for `count` keys to avoid rehashing. */
  reserve(count: number): void {
    if (count <= LINEAR_SEARCH_MAX_KEYS || this.#slots !== undefined || this.#fallback !== undefined) return;
    this.#grow(2 ** Math.ceil(Math.log2(count)));
  }

  /** Keeps the load factor at or below 0.5. */
  #grow(capacity = LINEAR_SEARCH_MAX_KEYS * 2): void {
    const oldSlots = this.#slots;
    const slots = this.#slots = new Int32Array(oldSlots === undefined ? capacity * 4 : oldSlots.length * 2);
    if (oldSlots !== undefined) {
      for (let from = 0; from < oldSlots.length; from += 2) {
        const index = oldSlots[from] as number;
        if (index !== 0 && !put(slots, index, oldSlots[from + 1] as number)) return this.#useFallback();
      }
      return this.#insertSlot(this.keys.length - 1);
    }
    for (let index = 0; index < this.keys.length && this.#slots !== undefined; index++) {
      if (this.keys[index] !== undefined) this.#insertSlot(index);
    }
  }

  /** Falls back to a built-in `Map`, whose hash function an attacker cannot target. */
  #useFallback(): void {
    this.#slots = undefined;
    const fallback = this.#fallback = new Map<string, number>();
    this.keys.forEach((key, index) => key !== undefined && fallback.set(toMapKey(key), index));
  }
}

/** Inserts by linear probing. Returns false after `MAX_PROBES` steps. */
function put(slots: Int32Array, index: number, hash: number): boolean {
  const last = slots.length - 2;
  let slot = (hash << 1) & last;
  for (let probes = 0; slots[slot] !== 0; probes++) {
    if (probes === MAX_PROBES) return false;
    slot = (slot + 2) & last;
  }
  slots[slot] = index;
  slots[slot + 1] = hash;
  return true;
}

/** FNV-1a. */
function hashOf(key: Uint8Array): number {
  let hash = FNV_OFFSET_BASIS;
  for (let i = 0; i < key.length; i++) hash = Math.imul(hash ^ (key[i] as number), FNV_PRIME);
  return mixHash(hash);
}

/** Mixes the high bits into the low bits, which select the slot. */
function mixHash(hash: number): number {
  return hash ^ (hash >>> 15);
}

/**
 * Converts a key to a string with one character per byte, for use as a `Map` key.
 *
 * `TextDecoder` treats "latin1" as windows-1252, which is also injective and ASCII-compatible, so an ASCII
 * string needs no conversion.
 */
export function toMapKey(key: KeyInput): string {
  if (typeof key === "string") return isAscii(key) ? key : toLatin1(utf8Encode(key));
  return toLatin1(toBytes(key));
}

function isAscii(text: string): boolean {
  for (let i = 0; i < text.length; i++) {
    if (text.charCodeAt(i) > 0x7f) return false;
  }
  return true;
}

function toLatin1(key: Uint8Array): string {
  // `fromCharCode` is two to four times as fast as `TextDecoder` in V8, and half as fast in JavaScriptCore.
  return key.length <= SHORT_KEY_BYTES
    ? Reflect.apply(String.fromCharCode, undefined, key)
    : LATIN1.decode(key);
}

const LATIN1 = new TextDecoder("latin1");
const SHORT_KEY_BYTES = 128;

const FNV_OFFSET_BASIS = 0x811c9dc5;
const FNV_PRIME = 0x01000193;

/** Up to this many keys, a linear search is as fast as hashing and needs no slots. */
const LINEAR_SEARCH_MAX_KEYS = 16;
/** Far longer than any probe sequence expected at load factor 0.5, even with a million keys. */
const MAX_PROBES = 256;
