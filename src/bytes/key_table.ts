// SPDX-License-Identifier: Apache-2.0

import { equalBytes } from "./compare.ts";
import { contentOf, isAscii } from "./key_text.ts";
import { youngArray } from "./young_array.ts";
import { type KeyInput, toBytes, utf8Encode } from "./utf8.ts";

/**
 * Gives byte strings numbers by their content: 0, 1, 2 and so on, in the order in which they came. A number
 * that is taken back is not given out again.
 *
 * A key is looked for by a hash of its bytes. For a `Map` it would have to be made a string first, which
 * costs several times as much, most of it for the garbage collector.
 */
export class KeyTable {
  /** The keys by number; undefined where one was taken back. */
  readonly keys: (Uint8Array | undefined)[];
  /** How many keys there are. */
  size = 0;
  /** Two for each slot: 1 more than the number, 0 for a free one, and the hash. Absent for a few keys. */
  #slots: Int32Array | undefined;
  /** Takes the place of the slots once too many keys want the same one. */
  #flooded: Map<string, number> | undefined;
  /** The number behind the one that was found last. */
  #next = 0;

  /** A new one, or one with the keys and numbers of another. */
  constructor(other?: KeyTable) {
    this.keys = other === undefined ? youngArray() : other.keys.slice();
    if (other === undefined) return;
    this.size = other.size;
    this.#slots = other.#slots?.slice();
    if (other.#flooded !== undefined) this.#flooded = new Map(other.#flooded);
  }

  /** The number of a key; -1 when it has none. A string stands for its UTF-8. */
  find(key: KeyInput): number {
    const next = this.#next;
    // Who looks for many keys mostly does so in their order: answers of stores come in that of the request.
    const isNext = key instanceof Uint8Array && this.#isEqual(next, key);
    const number = isNext ? next : this.#seek(key);
    if (number >= 0) this.#next = number + 1 === this.keys.length ? 0 : number + 1;
    return number;
  }

  #seek(key: KeyInput): number {
    if (this.#slots === undefined) return this.#findAmongFew(key);
    if (typeof key !== "string") return this.#findBy(hashOf(toBytes(key)), key);
    let hash = FNV_START;
    let codes = 0;
    for (let i = 0; i < key.length; i++) {
      const code = key.charCodeAt(i);
      codes |= code;
      hash = Math.imul(hash ^ code, FNV_FACTOR);
    }
    // Of ASCII the codes are the bytes.
    if (codes <= 0x7f) return this.#findBy(mixed(hash), key);
    const bytes = utf8Encode(key);
    return this.#findBy(hashOf(bytes), bytes);
  }

  /** Gives the next number to a key that has none. */
  add(key: Uint8Array): number {
    const number = this.keys.push(key) - 1;
    this.size++;
    if (this.#flooded !== undefined) this.#flooded.set(contentOf(key), number);
    else if (this.#slots !== undefined && this.keys.length <= this.#slots.length >> 2) this.#place(number);
    else if (this.keys.length > FEW_KEYS) this.#grow();
    return number;
  }

  /** Takes a number back. */
  remove(number: number): void {
    const key = this.keys[number];
    if (key === undefined) return;
    // The slot stays as it is: others that wanted it are behind it.
    this.#flooded?.delete(contentOf(key));
    this.keys[number] = undefined;
    this.size--;
  }

  #findBy(hash: number, key: Uint8Array | string): number {
    const slots = this.#slots as Int32Array;
    const last = slots.length - 2;
    let at = (hash << 1) & last;
    for (let steps = 0; steps <= MAX_STEPS; steps++) {
      const number = slots[at] as number;
      if (number === 0) return -1;
      if (slots[at + 1] === hash && this.#isEqual(number - 1, key)) return number - 1;
      at = (at + 2) & last;
    }
    return -1;
  }

  #findAmongFew(key: KeyInput): number {
    const sought = typeof key === "string" && isAscii(key) ? key : toBytes(key);
    if (this.#flooded !== undefined) return this.#flooded.get(contentOf(sought)) ?? -1;
    // Most keys differ in their last byte.
    const last = sought.length - 1;
    const tail = typeof sought === "string" ? sought.charCodeAt(last) : sought[last];
    for (let number = 0; number < this.keys.length; number++) {
      if ((last < 0 || this.keys[number]?.[last] === tail) && this.#isEqual(number, sought)) return number;
    }
    return -1;
  }

  /** A string has to be ASCII. */
  #isEqual(number: number, sought: Uint8Array | string): boolean {
    const key = this.keys[number];
    if (key === undefined || key.length !== sought.length) return false;
    if (typeof sought !== "string") return equalBytes(key, sought);
    for (let i = key.length - 1; i >= 0; i--) if (key[i] !== sought.charCodeAt(i)) return false;
    return true;
  }

  /** Puts a key into the first free slot from its own on. */
  #place(number: number): void {
    const slots = this.#slots as Int32Array;
    const hash = hashOf(this.keys[number] as Uint8Array);
    if (!put(slots, number + 1, hash)) this.#flood();
  }

  /** Makes room for this many keys, so that they need not be moved while they come. */
  reserve(count: number): void {
    if (count <= FEW_KEYS || this.#slots !== undefined || this.#flooded !== undefined) return;
    this.#grow(2 ** Math.ceil(Math.log2(count)));
  }

  /** At least half of the slots are free. */
  #grow(room = FEW_KEYS * 2): void {
    const before = this.#slots;
    const slots = this.#slots = new Int32Array(before === undefined ? room * 4 : before.length * 2);
    if (before !== undefined) {
      for (let from = 0; from < before.length; from += 2) {
        const number = before[from] as number;
        if (number !== 0 && !put(slots, number, before[from + 1] as number)) return this.#flood();
      }
      return this.#place(this.keys.length - 1);
    }
    for (let number = 0; number < this.keys.length && this.#slots !== undefined; number++) {
      if (this.keys[number] !== undefined) this.#place(number);
    }
  }

  /** Goes on with a map of the language, for whose hashes nobody can choose keys. */
  #flood(): void {
    this.#slots = undefined;
    const flooded = this.#flooded = new Map<string, number>();
    this.keys.forEach((key, number) => key !== undefined && flooded.set(contentOf(key), number));
  }
}

/** False when the key would be too far from its own slot. */
function put(slots: Int32Array, number: number, hash: number): boolean {
  const last = slots.length - 2;
  let at = (hash << 1) & last;
  for (let steps = 0; slots[at] !== 0; steps++) {
    if (steps === MAX_STEPS) return false;
    at = (at + 2) & last;
  }
  slots[at] = number;
  slots[at + 1] = hash;
  return true;
}

/** FNV-1a. */
function hashOf(key: Uint8Array): number {
  let hash = FNV_START;
  for (let i = 0; i < key.length; i++) hash = Math.imul(hash ^ (key[i] as number), FNV_FACTOR);
  return mixed(hash);
}

/** The slot is chosen by the low bits, which know little of the others. */
function mixed(hash: number): number {
  return hash ^ (hash >>> 15);
}

const FNV_START = 0x811c9dc5;
const FNV_FACTOR = 0x01000193;

/** Up to here they are compared one by one, which is as fast and needs no memory. */
const FEW_KEYS = 16;
/** Far more than half full slots have in a row by chance, a million keys included. */
const MAX_STEPS = 256;
