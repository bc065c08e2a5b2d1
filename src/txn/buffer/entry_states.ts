// SPDX-License-Identifier: Apache-2.0

import { IntList } from "./int_list.ts";
import type { KeyFlags } from "./key_flags.ts";
import { FLAGS_SHIFT, KEY_LENGTH, KEY_LENGTH_MASK, ROW_LENGTH } from "./key_list.ts";

/** Sentinel value length: the entry is lock-only or absent. */
export const NO_VALUE = 0;
/** Sentinel value length: a tombstone. */
export const DELETED = -1;
/** Sentinel value length: an empty value. */
export const EMPTY_VALUE = -2;

/**
 * The value address, value length and flags of each entry ID. Shares its rows with `KeyList` for cache
 * locality.
 */
export class EntryStates {
  #rows: IntList;

  constructor(rows: IntList = new IntList()) {
    this.#rows = rows;
  }

  get capacityBytes(): number {
    return this.#rows.capacityBytes;
  }

  /** Allocates the row of an ID. A new row has no value and no flags. */
  reserve(id: number): void {
    this.#rows.reserve((id + 1) * ROW_LENGTH);
  }

  /** The arena address of the value; meaningless without a value. */
  address(id: number): number {
    const at = id * ROW_LENGTH;
    return this.#rows.get(at + ADDRESS_HIGH) * ADDRESS_PART + (this.#rows.get(at + ADDRESS_LOW) >>> 0);
  }

  /** The value length, {@linkcode NO_VALUE}, {@linkcode EMPTY_VALUE} or {@linkcode DELETED}. */
  length(id: number): number {
    return this.#rows.get(id * ROW_LENGTH + VALUE_LENGTH);
  }

  valueBytes(id: number): number {
    const length = this.length(id);
    return length > 0 ? length : 0;
  }

  flags(id: number): KeyFlags {
    return this.#rows.get(id * ROW_LENGTH + KEY_LENGTH) >>> FLAGS_SHIFT;
  }

  /** Whether the entry has a value, a tombstone or a flag. */
  isPresent(id: number): boolean {
    return this.length(id) !== NO_VALUE || this.flags(id) !== 0;
  }

  setValue(id: number, address: number, length: number): void {
    const at = id * ROW_LENGTH;
    // `Int32Array` keeps the low 32 bits.
    this.#rows.set(at + ADDRESS_LOW, address);
    this.#rows.set(at + ADDRESS_HIGH, Math.floor(address / ADDRESS_PART));
    this.#rows.set(at + VALUE_LENGTH, length);
  }

  setFlags(id: number, flags: KeyFlags): void {
    const at = id * ROW_LENGTH + KEY_LENGTH;
    this.#rows.set(at, (this.#rows.get(at) & KEY_LENGTH_MASK) | (flags << FLAGS_SHIFT));
  }

  copy(id: number, from: EntryStates, source: number): void {
    this.setValue(id, from.address(source), from.length(source));
    this.setFlags(id, from.flags(source));
  }

  /** Adopts the rows of `from`, which must not be used afterwards. */
  take(from: EntryStates): void {
    this.#rows = from.#rows;
  }
}

// Columns 2 to 4 of a row locate the value.
const VALUE_LENGTH = 2;
const ADDRESS_LOW = 3;
const ADDRESS_HIGH = 4;
const ADDRESS_PART = 2 ** 32;
