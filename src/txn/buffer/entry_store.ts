// SPDX-License-Identifier: Apache-2.0

import { compareBytes } from "../../bytes/compare.ts";
import type { KeyRange } from "../../bytes/key_range.ts";
import { ByteArena } from "./byte_arena.ts";
import { DELETED, EMPTY, EntryStates } from "./entry_states.ts";
import { IntList } from "./int_list.ts";
import { type IndexPosition, KeyIndex } from "./key_index.ts";
import type { UndoLog } from "./undo_log.ts";

/**
 * Keys, values and flags, addressed by entry ID and iterable in key order.
 *
 * Returned bytes are never overwritten. Replaced values and removed keys remain as garbage until they exceed
 * half the capacity; compaction then copies the live data to new blocks and reassigns all IDs.
 */
export class EntryStore {
  readonly states: EntryStates;
  #index: KeyIndex;
  #values: ByteArena = new ByteArena();
  #wasteBytes = 0;

  constructor() {
    const rows = new IntList();
    this.states = new EntryStates(rows);
    this.#index = new KeyIndex(rows);
  }

  get capacityBytes(): number {
    return this.#index.capacityBytes + this.#values.capacityBytes;
  }

  /** Returns a key's ID, or 0. A removed key keeps its ID until compaction. */
  find(key: Uint8Array): number {
    return this.#index.find(key);
  }

  /** Assigns an ID to a key. Must directly follow a failed {@linkcode EntryStore.find} of that key. */
  add(key: Uint8Array): number {
    return this.#index.insert(key);
  }

  key(number: number): Uint8Array {
    return this.#index.key(number);
  }

  keyBytes(number: number): number {
    return this.#index.keyLength(number);
  }

  value(states: EntryStates, number: number): Uint8Array {
    const length = states.length(number);
    return length === EMPTY ? new Uint8Array(0) : this.#values.view(states.address(number), length);
  }

  /** Copies a value in, or writes a tombstone for undefined. */
  setValue(number: number, value: Uint8Array | undefined): void {
    this.#wasteBytes += this.states.valueBytes(number);
    if (value === undefined) this.states.setValue(number, 0, DELETED);
    else if (value.length === 0) this.states.setValue(number, 0, EMPTY);
    else this.states.setValue(number, this.#values.add(value), value.length);
  }

  /** Restores a value from an undo record. */
  restore(number: number, from: EntryStates, source: number): void {
    this.#wasteBytes += this.states.valueBytes(number);
    this.states.setValue(number, from.address(source), from.length(source));
  }

  /** Counts a removed key as garbage. */
  abandon(number: number): void {
    this.#wasteBytes += this.keyBytes(number) + NUMBER_BYTES;
  }

  discardValues(): void {
    this.#values = new ByteArena();
  }

  /**
   * Yields the IDs in a range, including those of removed keys. If keys are added during iteration, it
   * resumes after the last key yielded.
   */
  *walk(range: KeyRange, isReverse: boolean): Generator<number, void, undefined> {
    let index = this.#index;
    let revision = index.count;
    let position = isReverse ? lastBefore(index, range.end) : index.seek(range.start);
    while (position !== 0) {
      const number = index.at(position);
      if (isReverse) {
        if (index.compare(number, 0, range.start) < 0) return;
      } else if (range.end.length > 0 && index.compare(number, 0, range.end) >= 0) return;
      yield number;
      if (index === this.#index && revision === index.count) {
        position = isReverse ? index.before(position) : index.after(position);
        continue;
      }
      const key = index.key(number);
      index = this.#index;
      revision = index.count;
      position = isReverse ? index.seekBefore(key) : firstAfter(index, key);
    }
  }

  get isWasteful(): boolean {
    return this.#wasteBytes > WASTE_BYTES && this.#wasteBytes * 2 > this.capacityBytes;
  }

  /** Drops the garbage and reassigns all IDs, keeping everything that the undo log references. */
  reclaim(log: UndoLog): void {
    const [old, oldValues, rows] = [this.#index, this.#values, new IntList()];
    const states = new EntryStates(rows);
    const values = new ByteArena();
    const move = (from: EntryStates, source: number, to: EntryStates, target: number): void => {
      const length = from.length(source);
      const address = length > 0 ? values.add(oldValues.view(from.address(source), length)) : 0;
      to.setValue(target, address, length);
    };
    const index = new KeyIndex(rows);
    const numbers = new Int32Array(old.count + 1);
    const isRecorded = new Uint8Array(old.count + 1);
    for (const number of log.recorded()) isRecorded[number] = 1;
    for (let at = old.first(); at !== 0; at = old.after(at)) {
      const number = old.at(at);
      if (isRecorded[number] === 0 && !this.states.isPresent(number)) continue;
      const key = old.key(number);
      index.find(key);
      const renamed = index.insert(key);
      numbers[number] = renamed;
      states.setFlags(renamed, this.states.flags(number));
      move(this.states, number, states, renamed);
    }
    log.renumber(numbers, (records, record) => move(records, record, records, record));
    this.states.take(states);
    this.#index = index;
    this.#values = values;
    this.#wasteBytes = 0;
  }
}

function lastBefore(index: KeyIndex, end: Uint8Array): IndexPosition {
  return end.length === 0 ? index.last() : index.seekBefore(end);
}

function firstAfter(index: KeyIndex, key: Uint8Array): IndexPosition {
  const position = index.seek(key);
  return position !== 0 && compareBytes(index.key(index.at(position)), key) === 0
    ? index.after(position)
    : position;
}

/** Less garbage than this is not worth compacting. */
const WASTE_BYTES = 64 * 1024;
/** The approximate per-key overhead of the rows and the index. */
const NUMBER_BYTES = 32;
