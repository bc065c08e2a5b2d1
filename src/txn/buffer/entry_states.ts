// SPDX-License-Identifier: Apache-2.0

import { IntList } from "./int_list.ts";
import type { KeyFlags } from "./key_flags.ts";
import { FLAGS_SHIFT, KEY_LENGTH, KEY_LENGTH_MASK, ROW_LENGTH } from "./key_list.ts";

/** In place of the length of a value: there is none, only flags or nothing at all. */
export const NO_VALUE = 0;
/** In place of the length of a value: the key is to be deleted. */
export const DELETED = -1;
/** In place of the length of a value: it is empty. */
export const EMPTY = -2;

/**
 * What is stored with a key, by number: where its value is, and its flags.
 *
 * It shares its rows with the list of keys: what a search needs of a key is in one place in memory.
 */
export class EntryStates {
  #rows: IntList;

  /** Takes the rows of a list of keys; without them there are rows of states only. */
  constructor(rows: IntList = new IntList()) {
    this.#rows = rows;
  }

  /** Bytes of the rows. */
  get capacityBytes(): number {
    return this.#rows.capacityBytes;
  }

  /** Makes room for this number; a number that was never set has no value and no flags. */
  reserve(number: number): void {
    this.#rows.reserve((number + 1) * ROW_LENGTH);
  }

  /** Where the value is; of no meaning when there is none. */
  address(number: number): number {
    const at = number * ROW_LENGTH;
    return this.#rows.get(at + ADDRESS_HIGH) * ADDRESS_PART + (this.#rows.get(at + ADDRESS_LOW) >>> 0);
  }

  /** Length of the value, {@linkcode NO_VALUE}, {@linkcode EMPTY} or {@linkcode DELETED}. */
  length(number: number): number {
    return this.#rows.get(number * ROW_LENGTH + VALUE_LENGTH);
  }

  /** Bytes of the value, 0 if there is none. */
  valueBytes(number: number): number {
    const length = this.length(number);
    return length > 0 ? length : 0;
  }

  /** The flags. */
  flags(number: number): KeyFlags {
    return this.#rows.get(number * ROW_LENGTH + KEY_LENGTH) >>> FLAGS_SHIFT;
  }

  /** Whether there is anything: a value, a tombstone or a flag. */
  isPresent(number: number): boolean {
    return this.length(number) !== NO_VALUE || this.flags(number) !== 0;
  }

  /** Sets where the value is. */
  setValue(number: number, address: number, length: number): void {
    const at = number * ROW_LENGTH;
    // The array takes the lowest 32 bits.
    this.#rows.set(at + ADDRESS_LOW, address);
    this.#rows.set(at + ADDRESS_HIGH, Math.floor(address / ADDRESS_PART));
    this.#rows.set(at + VALUE_LENGTH, length);
  }

  /** Sets the flags. */
  setFlags(number: number, flags: KeyFlags): void {
    const at = number * ROW_LENGTH + KEY_LENGTH;
    this.#rows.set(at, (this.#rows.get(at) & KEY_LENGTH_MASK) | (flags << FLAGS_SHIFT));
  }

  /** Takes over what other states have of a number. */
  copy(number: number, from: EntryStates, source: number): void {
    this.setValue(number, from.address(source), from.length(source));
    this.setFlags(number, from.flags(source));
  }

  /** Becomes what other states are, which are of no use any more. */
  take(from: EntryStates): void {
    this.#rows = from.#rows;
  }
}

// A row beside the address of the key. The flags are above the length of the key.
const VALUE_LENGTH = 2;
const ADDRESS_LOW = 3;
const ADDRESS_HIGH = 4;
const ADDRESS_PART = 2 ** 32;
