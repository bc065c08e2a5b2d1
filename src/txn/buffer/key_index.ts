// SPDX-License-Identifier: Apache-2.0

import { IntList } from "./int_list.ts";
import { KeyList } from "./key_list.ts";
import { type IndexPosition, KeyOrder } from "./key_order.ts";
import { KeyHashTable } from "./key_table.ts";

/**
 * Assigns keys the IDs 1, 2, 3, … in insertion order, and supports lookup and ordered iteration. Keys are
 * sorted lazily, usually once at commit, and are never removed.
 */
export class KeyIndex {
  readonly #keys: KeyList;
  readonly #table: KeyHashTable;
  readonly #order: KeyOrder;

  /** `rows` may be shared with `EntryStates`. */
  constructor(rows: IntList = new IntList()) {
    this.#keys = new KeyList(rows);
    this.#table = new KeyHashTable(this.#keys);
    this.#order = new KeyOrder(this.#keys, this.#table);
  }

  /** The number of keys. Each insert changes it and invalidates all positions. */
  get count(): number {
    return this.#keys.count;
  }

  get capacityBytes(): number {
    return this.#keys.capacityBytes + this.#table.capacityBytes + this.#order.capacityBytes;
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

  /** Returns the ID at a position. */
  at(position: IndexPosition): number {
    return this.#order.at(position);
  }

  /** Returns the position of the first key >= `key`, or 0. */
  seek(key: Uint8Array): IndexPosition {
    return this.#order.seek(key);
  }

  /** Returns the position of the last key < `key`, or 0. */
  seekBefore(key: Uint8Array): IndexPosition {
    return this.#order.seekBefore(key);
  }

  first(): IndexPosition {
    return this.#order.first();
  }

  last(): IndexPosition {
    return this.#order.last();
  }

  after(position: IndexPosition): IndexPosition {
    return this.#order.after(position);
  }

  before(position: IndexPosition): IndexPosition {
    return this.#order.before(position);
  }
}
