// SPDX-License-Identifier: Apache-2.0

import { toJsonValue } from "./json_form.ts";
import { KeyTable } from "./key_table.ts";
import { nonPretenuredArray } from "./pretenure.ts";
import { type KeyInput, toBytes } from "./utf8.ts";

/**
 * The input type for keys of type `K`. Byte keys also accept strings, encoded as UTF-8. Always includes `K`,
 * even when it is generic.
 */
export type KeyArgument<K> = K | (K extends Uint8Array ? KeyInput : never);

/**
 * A read-only {@linkcode KeyMap} or {@linkcode TypedKeyMap} with values `V`, output keys `K` and input keys
 * `A`. Byte keys also accept strings.
 */
export interface ReadonlyKeyMap<V, K = Uint8Array, A = KeyArgument<K>> extends Iterable<[K, V]> {
  /** Number of keys. */
  readonly size: number;
  /** Returns the key's value, or `undefined` if the key is absent. */
  get(key: A): V | undefined;
  /** Returns whether the key is present. */
  has(key: A): boolean;
  /** Iterates over the keys in insertion order. */
  keys(): IterableIterator<K>;
  /** Iterates over the values in insertion order. */
  values(): IterableIterator<V>;
  /** Iterates over the key-value pairs in insertion order. */
  entries(): IterableIterator<[K, V]>;
  /** Calls `callback` for each key, in order. */
  forEach(callback: (value: V, key: K, map: ReadonlyKeyMap<V, K, A>) => void): void;
  [Symbol.iterator](): IterableIterator<[K, V]>;
}

/** Inserts a key without a lookup. The key must be absent. */
export let insertUnchecked: <V>(map: KeyMap<V>, key: Uint8Array, value: V) => void;

/** Returns the map's backing storage, so that hot loops can avoid iterators. */
export let getStorage: <V>(
  map: KeyMap<V>,
) => { readonly table: KeyTable; readonly values: (V | undefined)[] };

/**
 * A map with byte string keys, compared by content. A string key is equivalent to its UTF-8 encoding.
 * Iterates in insertion order, like `Map`.
 *
 * Keys are not copied: do not modify one while it is in the map.
 */
export class KeyMap<V> implements ReadonlyKeyMap<V> {
  #entries = NO_ENTRIES as Entries<V>;

  static {
    insertUnchecked = (map, key, value) => map.#append(key, value);
    getStorage = (map) => map.#ownEntries();
  }

  constructor(entries: Iterable<readonly [KeyInput, V]> = NO_ITEMS) {
    if (entries === NO_ITEMS) return;
    for (const [key, value] of entries) this.set(key, value);
  }

  get size(): number {
    return this.#entries.table.size;
  }

  get(key: KeyInput): V | undefined {
    const { table, values } = this.#entries;
    const index = table.find(key);
    return index < 0 ? undefined : values[index];
  }

  has(key: KeyInput): boolean {
    return this.#entries.table.find(key) >= 0;
  }

  /** Sets the value; an existing key keeps its position. */
  set(key: KeyInput, value: V): this {
    const bytes = toBytes(key);
    const index = this.#entries.table.find(bytes);
    if (index < 0) this.#append(bytes, value);
    else this.#entries.values[index] = value;
    return this;
  }

  /** Sets the value if the key is absent, and returns whether it was added. */
  add(key: KeyInput, value: V): boolean {
    const bytes = toBytes(key);
    if (this.#entries.table.find(bytes) >= 0) return false;
    this.#append(bytes, value);
    return true;
  }

  /** Sets the value if the key is present, and returns whether it was replaced. */
  replace(key: KeyInput, value: V): boolean {
    const { table, values } = this.#entries;
    const index = table.find(key);
    if (index < 0) return false;
    values[index] = value;
    return true;
  }

  /** Preallocates capacity for this many keys. */
  reserve(count: number): this {
    this.#ownEntries().table.reserve(count);
    return this;
  }

  /** Removes the key and returns whether it was present. */
  delete(key: KeyInput): boolean {
    const { table, values } = this.#entries;
    const index = table.find(key);
    if (index < 0) return false;
    table.remove(index);
    values[index] = undefined;
    return true;
  }

  clear(): void {
    const { table } = this.#entries;
    if (table.keys.length === 0) return;
    for (let index = 0; index < table.keys.length; index++) table.remove(index);
    this.#entries = this.#entries.compact();
  }

  /** Returns a new map with the same keys, in the same order, and transformed values. */
  mapValues<T>(mapValue: (value: V) => T): KeyMap<T> {
    const mapped = new KeyMap<T>();
    mapped.#entries = this.#entries.with((value) => mapValue(value));
    return mapped;
  }

  /** Like `mapValues`, but omits keys mapped to undefined. */
  mapDefined<T>(mapValue: (value: V) => T | undefined): KeyMap<T> {
    const mapped = new KeyMap<T>();
    const entries = mapped.#entries = this.#entries.with(mapValue);
    entries.values.forEach((value, index) => value === undefined && entries.table.remove(index));
    return mapped;
  }

  *keys(): IterableIterator<Uint8Array> {
    const cursor = new Cursor(this.#entries);
    while (cursor.next()) yield cursor.key;
  }

  *values(): IterableIterator<V> {
    const cursor = new Cursor(this.#entries);
    while (cursor.next()) yield cursor.value;
  }

  *entries(): IterableIterator<[Uint8Array, V]> {
    const cursor = new Cursor(this.#entries);
    while (cursor.next()) yield [cursor.key, cursor.value];
  }

  forEach(callback: (value: V, key: Uint8Array, map: ReadonlyKeyMap<V>) => void): void {
    for (const [key, value] of this.entries()) callback(value, key, this);
  }

  [Symbol.iterator](): IterableIterator<[Uint8Array, V]> {
    return this.entries();
  }

  /** Serializes the entries as key-value pairs, with bytes as hex and 64-bit integers as strings. */
  toJSON(): unknown[] {
    return Array.from(this, toJsonValue);
  }

  get [Symbol.toStringTag](): string {
    return "KeyMap";
  }

  /** Appends an entry. The key must not be in the map. */
  #append(key: Uint8Array, value: V): void {
    const { keys, size } = this.#ownEntries().table;
    // Removed keys leave holes; compact once they are the majority.
    if (keys.length > MIN_COMPACTION_LENGTH && keys.length > size * 2) {
      this.#entries = this.#entries.compact();
    }
    this.#entries.table.add(key);
    this.#entries.values.push(value);
  }

  #ownEntries(): Entries<V> {
    if (this.#entries === NO_ENTRIES) this.#entries = new Entries<V>();
    return this.#entries;
  }
}

/** A map's storage. Compaction replaces it and reassigns the indexes. */
class Entries<V> {
  readonly table: KeyTable;
  /** Parallel to `table.keys`. */
  readonly values: (V | undefined)[];
  /** The storage that replaced this one, for open cursors to follow. */
  successor: Entries<V> | undefined;

  constructor(table: KeyTable = new KeyTable(), values: (V | undefined)[] = nonPretenuredArray()) {
    this.table = table;
    this.values = values;
  }

  with<T>(mapValue: (value: V) => T | undefined): Entries<T> {
    const { keys } = this.table;
    const values = this.values.map((value, index) =>
      keys[index] === undefined ? undefined : mapValue(value as V)
    );
    return new Entries(new KeyTable(this.table), values);
  }

  /** Copies the live entries to new storage. */
  compact(): Entries<V> {
    const target = this.successor = new Entries<V>();
    for (const [index, key] of this.table.keys.entries()) {
      if (key === undefined) continue;
      target.table.add(key);
      target.values.push(this.values[index]);
    }
    return target;
  }
}

/** The storage of every map before its first key, since most of a transaction's maps stay empty. */
const NO_ENTRIES: Entries<unknown> = /* @__PURE__ */ new Entries();
const NO_ITEMS: readonly never[] = [];

/** An iterator position that survives modification of the map. */
class Cursor<V> {
  #entries: Entries<V>;
  #index = -1;

  constructor(entries: Entries<V>) {
    this.#entries = entries;
  }

  get key(): Uint8Array {
    return this.#entries.table.keys[this.#index] as Uint8Array;
  }

  get value(): V {
    return this.#entries.values[this.#index] as V;
  }

  /** Advances to the next entry. Returns false at the end. */
  next(): boolean {
    this.#index++;
    for (let target = this.#entries.successor; target !== undefined; target = this.#entries.successor) {
      // The index after compaction equals the number of visited entries that had not been removed.
      const visitedKeys = this.#entries.table.keys.slice(0, this.#index);
      this.#index = visitedKeys.reduce((count, key) => key === undefined ? count : count + 1, 0);
      this.#entries = target;
    }
    const { keys } = this.#entries.table;
    while (this.#index < keys.length && keys[this.#index] === undefined) this.#index++;
    return this.#index < keys.length;
  }
}

/** Converts the keys of a {@linkcode TypedKeyMap} to and from bytes. Every codec implements it. */
export interface KeyMapCodec<K, A = K> {
  encode(key: A): Uint8Array;
  decode(bytes: Uint8Array): K;
}

/** A {@linkcode KeyMap} with typed keys, compared by their encoding: equal tuples are the same key. */
export class TypedKeyMap<V, K, A = K> implements ReadonlyKeyMap<V, K, A> {
  readonly #codec: KeyMapCodec<K, A>;
  readonly #map: KeyMap<V>;

  /** Wraps `map` without copying it, so changes to either are visible in both. */
  constructor(codec: KeyMapCodec<K, A>, map: KeyMap<V> = new KeyMap()) {
    this.#codec = codec;
    this.#map = map;
  }

  get size(): number {
    return this.#map.size;
  }

  get(key: A): V | undefined {
    return this.#map.get(this.#codec.encode(key));
  }

  has(key: A): boolean {
    return this.#map.has(this.#codec.encode(key));
  }

  /** Sets the value; an existing key keeps its position. */
  set(key: A, value: V): this {
    this.#map.set(this.#codec.encode(key), value);
    return this;
  }

  delete(key: A): boolean {
    return this.#map.delete(this.#codec.encode(key));
  }

  clear(): void {
    this.#map.clear();
  }

  *keys(): IterableIterator<K> {
    for (const key of this.#map.keys()) yield this.#codec.decode(key);
  }

  values(): IterableIterator<V> {
    return this.#map.values();
  }

  *entries(): IterableIterator<[K, V]> {
    for (const [key, value] of this.#map.entries()) yield [this.#codec.decode(key), value];
  }

  forEach(callback: (value: V, key: K, map: ReadonlyKeyMap<V, K, A>) => void): void {
    for (const [key, value] of this.entries()) callback(value, key, this);
  }

  [Symbol.iterator](): IterableIterator<[K, V]> {
    return this.entries();
  }

  /** Serializes the entries as key-value pairs, with bytes as hex and 64-bit integers as strings. */
  toJSON(): unknown[] {
    return Array.from(this, toJsonValue);
  }

  get [Symbol.toStringTag](): string {
    return "TypedKeyMap";
  }
}

/** A set of byte strings compared by content, in insertion order. */
export class KeySet implements Iterable<Uint8Array> {
  readonly #keys = new KeyMap<true>();

  constructor(keys: Iterable<KeyInput> = NO_ITEMS) {
    if (keys === NO_ITEMS) return;
    for (const key of keys) this.#keys.add(key, true);
  }

  get size(): number {
    return this.#keys.size;
  }

  has(key: KeyInput): boolean {
    return this.#keys.has(key);
  }

  /** Adds the key; an existing key keeps its position. */
  add(key: KeyInput): this {
    this.#keys.add(key, true);
    return this;
  }

  /** Adds the key if absent, and returns whether it was added. */
  tryAdd(key: KeyInput): boolean {
    return this.#keys.add(key, true);
  }

  /** Preallocates capacity for this many keys. */
  reserve(count: number): this {
    this.#keys.reserve(count);
    return this;
  }

  /** Removes the key and returns whether it was present. */
  delete(key: KeyInput): boolean {
    return this.#keys.delete(key);
  }

  clear(): void {
    this.#keys.clear();
  }

  values(): IterableIterator<Uint8Array> {
    return this.#keys.keys();
  }

  [Symbol.iterator](): IterableIterator<Uint8Array> {
    return this.#keys.keys();
  }

  /** Serializes the keys, with bytes as hex and 64-bit integers as strings. */
  toJSON(): unknown[] {
    return Array.from(this, toJsonValue);
  }

  get [Symbol.toStringTag](): string {
    return "KeySet";
  }
}

/** Storage with more entries than this is compacted when over half of them have been removed. */
const MIN_COMPACTION_LENGTH = 32;
