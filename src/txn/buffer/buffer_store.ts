// SPDX-License-Identifier: Apache-2.0

import { compareBytes } from "../../bytes/compare.ts";
import { ALL_KEYS, type KeyRange } from "../../bytes/key_range.ts";
import {
  ByteArena,
  ChunkedInt32Array,
  EMPTY_VALUE,
  EntryStates,
  NO_VALUE,
  TOMBSTONE_LENGTH,
} from "./arena.ts";
import { type IndexPosition, KeyIndex } from "./key_index.ts";
import type { UndoLog } from "./undo_log.ts";
import { copyBytes, EMPTY } from "../../bytes/concat.ts";
import type { KeyFlags } from "./key_flags.ts";

/**
 * Keys, values and flags, addressed by entry ID and iterable in key order.
 *
 * Returned bytes are never overwritten. Replaced values and removed keys remain as garbage until they exceed
 * half the capacity; compaction then copies the live data to new blocks and reassigns all IDs.
 */
export class BufferStore {
  readonly states: EntryStates;
  #index: KeyIndex;
  #values: ByteArena = new ByteArena();
  #garbageBytes = 0;

  constructor() {
    const rows = new ChunkedInt32Array();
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

  /** Assigns an ID to a key. Must directly follow a failed {@linkcode BufferStore.find} of that key. */
  add(key: Uint8Array): number {
    return this.#index.insert(key);
  }

  key(id: number): Uint8Array {
    return this.#index.key(id);
  }

  keyBytes(id: number): number {
    return this.#index.keyLength(id);
  }

  value(states: EntryStates, id: number): Uint8Array {
    const length = states.length(id);
    return length === EMPTY_VALUE ? new Uint8Array(0) : this.#values.view(states.address(id), length);
  }

  /** Copies a value in, or writes a tombstone for undefined. */
  setValue(id: number, value: Uint8Array | undefined): void {
    this.#garbageBytes += this.states.valueBytes(id);
    if (value === undefined) this.states.setValue(id, 0, TOMBSTONE_LENGTH);
    else if (value.length === 0) this.states.setValue(id, 0, EMPTY_VALUE);
    else this.states.setValue(id, this.#values.add(value), value.length);
  }

  /** Restores a value from an undo record. */
  restore(id: number, from: EntryStates, source: number): void {
    this.#garbageBytes += this.states.valueBytes(id);
    this.states.setValue(id, from.address(source), from.length(source));
  }

  /** Counts a removed key as garbage. */
  remove(id: number): void {
    this.#garbageBytes += this.keyBytes(id) + KEY_OVERHEAD_BYTES;
  }

  discardValues(): void {
    this.#values.clear();
  }

  /** The keys. Compaction replaces the index. */
  get index(): KeyIndex {
    return this.#index;
  }

  get canCompact(): boolean {
    return this.#garbageBytes > MIN_GARBAGE_BYTES && this.#garbageBytes * 2 > this.capacityBytes;
  }

  /** Drops the garbage and reassigns all IDs, keeping everything that the undo log references. */
  compact(log: UndoLog): void {
    const [oldIndex, oldValues, rows] = [this.#index, this.#values, new ChunkedInt32Array()];
    const states = new EntryStates(rows);
    const values = new ByteArena();
    const copyValue = (from: EntryStates, source: number, to: EntryStates, target: number): void => {
      const length = from.length(source);
      const address = length > 0 ? values.add(oldValues.view(from.address(source), length)) : 0;
      to.setValue(target, address, length);
    };
    const index = new KeyIndex(rows);
    const ids = new Int32Array(oldIndex.count + 1);
    const isReferenced = new Uint8Array(oldIndex.count + 1);
    for (const id of log.referencedIds()) isReferenced[id] = 1;
    for (let position = oldIndex.first(); position !== 0; position = oldIndex.after(position)) {
      const id = oldIndex.at(position);
      if (isReferenced[id] === 0 && !this.states.isPresent(id)) continue;
      const key = oldIndex.key(id);
      index.find(key);
      const newId = index.insert(key);
      ids[id] = newId;
      states.setFlags(newId, this.states.flags(id));
      copyValue(this.states, id, states, newId);
    }
    log.remapIds(ids, (records, record) => copyValue(records, record, records, record));
    this.states.adopt(states);
    this.#index = index;
    this.#values = values;
    this.#garbageBytes = 0;
  }
}

/**
 * Visits the IDs in a range, including those of removed keys. If keys are added in between, it resumes after the
 * last key visited.
 */
export class IdCursor {
  readonly #store: BufferStore;
  readonly #range: KeyRange;
  readonly #isReverse: boolean;
  /** The index of `#position`, and its number of keys at that time. */
  #index: KeyIndex;
  #revision = 0;
  #position: IndexPosition = 0;
  #id = 0;

  constructor(store: BufferStore, range: KeyRange, isReverse: boolean) {
    this.#store = store;
    this.#range = range;
    this.#isReverse = isReverse;
    this.#index = store.index;
  }

  /** Returns the next ID, or 0 at the end, after which it must not be called again. */
  next(): number {
    const { index } = this.#store;
    this.#position = this.#advance(index);
    this.#index = index;
    this.#revision = index.count;
    if (this.#position === 0) return 0;
    const id = this.#id = index.at(this.#position);
    const { start, end } = this.#range;
    const isInRange = this.#isReverse
      ? index.compare(id, 0, start) >= 0
      : end.length === 0 || index.compare(id, 0, end) < 0;
    return isInRange ? id : 0;
  }

  #advance(index: KeyIndex): IndexPosition {
    const isReverse = this.#isReverse;
    if (this.#id === 0) return isReverse ? lastBefore(index, this.#range.end) : index.seek(this.#range.start);
    if (index === this.#index && this.#revision === index.count) {
      return isReverse ? index.before(this.#position) : index.after(this.#position);
    }
    const key = this.#index.key(this.#id);
    return isReverse ? index.seekBefore(key) : firstAfter(index, key);
  }
}

/** Visits every entry in key order, including lock-only ones. No key may be added meanwhile. */
export class EntryCursor implements BufferEntry {
  key: Uint8Array = EMPTY;
  flags: KeyFlags = 0;
  readonly #store: BufferStore;
  /** Undefined if the keys were added in order, and need no sorting. */
  readonly #ids: IdCursor | undefined;
  #id = 0;

  constructor(store: BufferStore) {
    this.#store = store;
    this.#ids = store.index.isAscending ? undefined : new IdCursor(store, ALL_KEYS, false);
  }

  get write(): PendingWrite {
    return pendingWriteOf(this.#store, this.#store.states, this.#id);
  }

  /** Moves to the next entry. Returns false at the end, after which it must not be called again. */
  next(): boolean {
    const { index, states } = this.#store;
    do {
      this.#id = this.#ids?.next() ?? this.#id + 1;
      if (this.#id === 0 || this.#id > index.count) return false;
    } while (!states.isPresent(this.#id));
    this.key = index.key(this.#id);
    this.flags = states.flags(this.#id);
    return true;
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

export type PendingWrite =
  | { readonly kind: "value"; readonly value: Uint8Array }
  | { readonly kind: "tombstone" }
  | { readonly kind: "lock-only" };

/** A buffered key. Its bytes alias the buffer and must not be modified. */
export interface BufferEntry {
  readonly key: Uint8Array;
  readonly flags: KeyFlags;
  /** `"lock-only"` if the key has only flags. */
  readonly write: PendingWrite;
}

export interface BufferIterOptions {
  readonly reverse?: boolean | undefined;
  /** Includes keys that have only flags. */
  readonly lockOnly?: boolean | undefined;
}

/** Read access to a write buffer or to a snapshot of it. */
export interface BufferView {
  get(key: Uint8Array): PendingWrite | undefined;
  entries(range?: KeyRange, options?: BufferIterOptions): Iterable<BufferEntry>;
}

export function pendingWriteOf(store: BufferStore, states: EntryStates, id: number): PendingWrite {
  const length = states.length(id);
  if (length === NO_VALUE) return LOCK_ONLY;
  return length === TOMBSTONE_LENGTH ? TOMBSTONE : { kind: "value", value: store.value(states, id) };
}

/** Returns a copy that the caller may modify. */
export function copyWrite(write: PendingWrite): PendingWrite {
  return write.kind === "value" ? { kind: "value", value: copyBytes(write.value) } : write;
}

const LOCK_ONLY: PendingWrite = Object.freeze({ kind: "lock-only" });
const TOMBSTONE: PendingWrite = Object.freeze({ kind: "tombstone" });

/** Less garbage than this is not worth compacting. */
const MIN_GARBAGE_BYTES = 64 * 1024;
/** The approximate per-key overhead of the rows and the index. */
const KEY_OVERHEAD_BYTES = 32;
