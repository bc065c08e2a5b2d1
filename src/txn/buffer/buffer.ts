// SPDX-License-Identifier: Apache-2.0
// The write buffer allocates no objects per key. Each key has an integer entry ID, starting at 1:
// - `arena.ts` stores key and value bytes, and one row of integers per ID.
// - `key_index.ts` maps keys to IDs and sorts them on demand.
// - `buffer_store.ts` combines the two and compacts garbage.
// - `undo_log.ts` records previous states for stages (statements) and checkpoints (savepoints).

import { EMPTY } from "../../bytes/concat.ts";
import { ALL_KEYS, type KeyRange } from "../../bytes/key_range.ts";
import { TikvError } from "../../errors.ts";
import { assertFits, type BufferLimits, CheckedLimits } from "./buffer_limits.ts";
import { type EntryStates, NO_VALUE } from "./arena.ts";
import {
  type BufferEntry,
  type BufferIterOptions,
  BufferStore,
  type BufferView,
  copyWrite,
  EntryCursor,
  IdCursor,
  type PendingWrite,
  pendingWriteOf,
} from "./buffer_store.ts";
import { applyFlagChanges, type FlagChange, flagsAfterUndo, KEY_FLAG, type KeyFlags } from "./key_flags.ts";
import { type BufferCheckpoint, UndoLog, VERSIONSTAMP_BYTES, type VersionstampedWrite } from "./undo_log.ts";

export type { BufferEntry, BufferIterOptions, BufferView, PendingWrite } from "./buffer_store.ts";

export interface WriteBufferOptions extends BufferLimits {
  /** A hint appended to the error when the buffer is full. */
  readonly hint?: string | undefined;
  /** Called when a write changes {@linkcode WriteBuffer.memoryBytes}. */
  readonly onMemoryChange?: ((memoryBytes: number) => void) | undefined;
}

/** Makes a buffer read-only until released. */
export interface BufferFreeze extends Disposable {
  /** Idempotent. */
  release(): void;
}

/**
 * A transaction's uncommitted writes in key order, like client-go's `MemDB`.
 *
 * All methods are synchronous, and a write that exceeds a limit has no effect. Keys and values are copied in,
 * and returned bytes are never overwritten by later writes.
 */
export class WriteBuffer implements BufferView {
  #limits: CheckedLimits;
  readonly #hint: string | undefined;
  readonly #onMemoryChange: ((memoryBytes: number) => void) | undefined;
  #store: BufferStore = new BufferStore();
  /** Created by the first stage, checkpoint or versionstamped write. */
  #log: UndoLog | undefined;
  #keyCount = 0;
  #lockOnlyCount = 0;
  #sizeBytes = 0;
  #memoryBytes = 0;
  #hasValues = true;
  #freezeCount = 0;

  /** Throws a `RangeError` if a limit is negative or NaN. */
  constructor(options: WriteBufferOptions = {}) {
    this.#limits = new CheckedLimits(options);
    this.#hint = options.hint;
    this.#onMemoryChange = options.onMemoryChange;
  }

  /** The number of keys, including lock-only keys and tombstones. */
  get keyCount(): number {
    return this.#keyCount + this.versionstamped.length;
  }

  /** The number of keys, excluding lock-only keys. */
  get writeCount(): number {
    return this.keyCount - this.#lockOnlyCount;
  }

  /** The total size of all keys and their current values. */
  get sizeBytes(): number {
    return this.#sizeBytes + this.#versionstampedBytes();
  }

  /** The versionstamped writes in call order. `entries()` does not include them. */
  get versionstamped(): readonly VersionstampedWrite[] {
    return this.#log?.versionstamped ?? NO_WRITES;
  }

  /** Allocated memory; 0 before the first write. */
  get memoryBytes(): number {
    return this.#store.capacityBytes + (this.#log?.capacityBytes ?? 0) +
      (this.#hasValues ? this.#versionstampedBytes() : 0);
  }

  get depth(): number {
    return this.#log?.depth ?? 0;
  }

  /** Returns a copy of a key's pending write, or undefined if the key is not buffered. */
  get(key: Uint8Array): PendingWrite | undefined {
    this.#assertHasValues("read a value");
    const id = this.#store.find(key);
    if (id === 0 || !this.#store.states.isPresent(id)) return undefined;
    return copyWrite(pendingWriteOf(this.#store, this.#store.states, id));
  }

  flags(key: Uint8Array): KeyFlags | undefined {
    const { states } = this.#store;
    const id = this.#store.find(key);
    return id === 0 || !states.isPresent(id) ? undefined : states.flags(id);
  }

  /**
   * Sets a value and then applies the flag changes. An empty value is a `RangeError`, because TiDB and other
   * clients treat it as a missing key.
   */
  put(key: Uint8Array, value: Uint8Array, changes: readonly FlagChange[] = NO_CHANGES): void {
    if (value.length === 0) {
      throw new RangeError(
        "Cannot put an empty value: other clients treat it as a missing key, expected at least one byte",
      );
    }
    this.#write(key, value, changes);
  }

  /** Sets the empty value, which {@linkcode WriteBuffer.put} rejects. */
  putEmpty(key: Uint8Array): void {
    this.#write(key, new Uint8Array(0), NO_CHANGES);
  }

  /** Adds a versionstamped write, without copying its bytes. */
  putVersionstamped(write: VersionstampedWrite): void {
    this.#assertNotFrozen("write");
    this.#assertHasValues("write a value");
    const keyBytes = write.prefix.length + VERSIONSTAMP_BYTES;
    this.#assertFits({ length: keyBytes }, undefined, write.value.length);
    this.#undoLog().versionstamped.push({
      ...write,
      totalBytes: this.#versionstampedBytes() + keyBytes + write.value.length,
    });
    this.#compact();
  }

  /** Writes a tombstone and then applies the flag changes. */
  delete(key: Uint8Array, changes: readonly FlagChange[] = NO_CHANGES): void {
    this.#write(key, undefined, changes);
  }

  /**
   * Applies flag changes, adding the key as lock-only if necessary. Call it without changes before a lock
   * request to check that the key fits the limits.
   */
  updateFlags(key: Uint8Array, changes: readonly FlagChange[]): void {
    this.#assertNotFrozen("change flags");
    const { states } = this.#store;
    let id = this.#store.find(key);
    const isPresent = id !== 0 && states.isPresent(id);
    if (!isPresent) this.#assertFits(key, undefined, 0);
    const flags = applyFlagChanges(isPresent ? states.flags(id) : 0, changes);
    if (!isPresent && flags === 0) return;
    if (id === 0) id = this.#store.add(key);
    this.#log?.save(id);
    this.#subtractEntry(id);
    this.#addEntry(id, flags);
    this.#compact();
  }

  /** Lifts the limits, for keys that the client adds on its own. */
  liftLimits(): void {
    this.#limits = new CheckedLimits({});
  }

  /** Opens a stage, whose writes can be undone together, and returns its handle. */
  stage(): number {
    this.#assertNotFrozen("open a stage");
    return this.#undoLog().stage();
  }

  /** Closes a stage and keeps its writes. Throws `misuse` unless it is the innermost stage. */
  release(handle: number): void {
    this.#assertNotFrozen("release a stage");
    this.#undoLog().release(handle);
  }

  /**
   * Closes a stage and undoes its writes and flag changes.
   *
   * Persistent flags survive, because the locks they record are still held in TiKV; a key added by the stage
   * with such a flag becomes lock-only. Ignores handle 0 and closed stages, and throws `misuse` if a nested
   * stage is open.
   */
  cleanup(handle: number): void {
    this.#assertNotFrozen("clean up a stage");
    this.#undoLog().cleanup(handle);
    this.#compact();
  }

  /** Creates a checkpoint for {@linkcode WriteBuffer.revert}. */
  checkpoint(): BufferCheckpoint {
    this.#assertNotFrozen("make a checkpoint");
    return this.#undoLog().checkpoint();
  }

  /**
   * Undoes the writes since a checkpoint, like {@linkcode WriteBuffer.cleanup}, and invalidates later
   * checkpoints. Throws `misuse` if the checkpoint is invalid or belongs to another buffer, or if a later
   * stage is still open.
   */
  revert(checkpoint: BufferCheckpoint): void {
    this.#assertNotFrozen("revert to the checkpoint");
    this.#undoLog().revert(checkpoint);
    this.#compact();
  }

  /**
   * Iterates over a range in key order, including tombstones and optionally lock-only keys. The buffer may be
   * modified during iteration, which resumes after the last key yielded.
   */
  *entries(
    range: KeyRange = ALL_KEYS,
    options: BufferIterOptions = {},
  ): Generator<BufferEntry, void, undefined> {
    const store = this.#store;
    const { states } = store;
    const includesLockOnly = options.lockOnly === true;
    const cursor = new IdCursor(store, range, options.reverse === true);
    for (let id = cursor.next(); id !== 0; id = cursor.next()) {
      this.#assertHasValues("read a value");
      if (states.length(id) === NO_VALUE && !(includesLockOnly && states.isPresent(id))) continue;
      const write = pendingWriteOf(store, states, id);
      yield { key: store.key(id), flags: states.flags(id), write };
    }
  }

  /** Returns a cursor over all entries, for the commit. The buffer must not change while it is in use. */
  cursor(): EntryCursor {
    this.#assertHasValues("read a value");
    return new EntryCursor(this.#store);
  }

  /**
   * Returns the buffer as of the start of a stage (by default the outermost), for a statement that must not
   * see its own writes. Creating or using it while the stage is not open throws `misuse`.
   */
  snapshot(handle: number = 1): BufferSnapshot {
    return new BufferSnapshot(this.#store, this.#undoLog(), handle);
  }

  /** Yields the current entry of each key written since the stage was opened. */
  *changes(handle: number): Generator<BufferEntry, void, undefined> {
    const position = this.#undoLog().startOf(handle);
    if (position === undefined) {
      throw new TikvError("misuse", `Cannot list the changes of stage ${handle}: it is not open`);
    }
    const store = this.#store;
    for (const id of this.#undoLog().changedSince(position)) {
      if (store.states.length(id) === NO_VALUE) continue;
      const write = pendingWriteOf(store, store.states, id);
      yield { key: store.key(id), flags: store.states.flags(id), write };
    }
  }

  /** Rejects changes until released, so that the writes can be iterated across awaits. */
  freeze(): BufferFreeze {
    let isFrozen = true;
    this.#freezeCount++;
    const release = (): void => {
      if (isFrozen) this.#freezeCount--;
      isFrozen = false;
    };
    return { release, [Symbol.dispose]: release };
  }

  /**
   * Moves all writes into a new buffer for a pipelined flush. Lock-only keys stay, because their flags apply
   * to a later write. Throws `misuse` if a stage is open.
   */
  drain(): WriteBuffer {
    this.#assertNotFrozen("flush the writes");
    if (this.depth > 0) {
      throw new TikvError("misuse", "Cannot flush the writes: an open statement could still roll them back");
    }
    const flushBuffer = new WriteBuffer();
    flushBuffer.#store = this.#store;
    flushBuffer.#keyCount = this.#keyCount;
    flushBuffer.#lockOnlyCount = this.#lockOnlyCount;
    flushBuffer.#sizeBytes = this.#sizeBytes;
    this.#store = new BufferStore();
    this.#log = undefined;
    this.#keyCount = this.#lockOnlyCount = this.#sizeBytes = 0;
    if (flushBuffer.#lockOnlyCount > 0) this.#retainLockOnly(flushBuffer);
    return flushBuffer;
  }

  /** Frees the values but keeps keys and flags. Reading or writing a value then throws `misuse`. */
  discardValues(): void {
    this.#hasValues = false;
    this.#store.discardValues();
    const versionstamped = this.#log?.versionstamped;
    versionstamped?.forEach((write, index) => versionstamped[index] = { ...write, value: EMPTY });
    this.#reportMemory();
  }

  #versionstampedBytes(): number {
    return this.#log?.versionstamped.at(-1)?.totalBytes ?? 0;
  }

  #retainLockOnly(flushBuffer: WriteBuffer): void {
    for (const { key, flags, write } of flushBuffer.entries(ALL_KEYS, { lockOnly: true })) {
      if (write.kind !== "lock-only") continue;
      flushBuffer.#subtractEntry(flushBuffer.#store.find(key));
      // `add()` inserts at the position that the last `find()` located.
      this.#store.find(key);
      this.#addEntry(this.#store.add(key), flags);
    }
  }

  #undoLog(): UndoLog {
    return this.#log ??= new UndoLog(this.#store.states, (...args) => this.#undo(...args));
  }

  #write(key: Uint8Array, value: Uint8Array | undefined, changes: readonly FlagChange[]): void {
    this.#assertNotFrozen("write");
    this.#assertHasValues("write a value");
    const store = this.#store;
    const { states } = store;
    let id = store.find(key);
    const isPresent = id !== 0 && states.isPresent(id);
    const valueBytes = value === undefined ? 0 : value.length;
    this.#assertFits(key, isPresent ? id : undefined, valueBytes);
    if (id === 0) id = store.add(key);
    this.#log?.save(id);
    const currentFlags = states.flags(id);
    // A new value clears the deferred constraint check, unless `changes` sets it again.
    const flags = applyFlagChanges(currentFlags & ~CONSTRAINT_CHECK, changes);
    if (!isPresent) {
      this.#keyCount++;
      this.#sizeBytes += key.length + valueBytes;
    } else {
      if (states.length(id) === NO_VALUE) this.#lockOnlyCount--;
      this.#sizeBytes += valueBytes - states.valueBytes(id);
    }
    store.setValue(id, value);
    if (flags !== currentFlags) states.setFlags(id, flags);
    this.#compact();
  }

  /** Subtracts an entry from the counters. Call it before modifying the entry. */
  #subtractEntry(id: number): void {
    const { states } = this.#store;
    if (!states.isPresent(id)) return;
    this.#keyCount--;
    if (states.length(id) === NO_VALUE) this.#lockOnlyCount--;
    this.#sizeBytes -= this.#store.keyBytes(id) + states.valueBytes(id);
  }

  #addEntry(id: number, flags: KeyFlags): void {
    const { states } = this.#store;
    states.setFlags(id, flags);
    if (!states.isPresent(id)) return this.#store.remove(id);
    this.#keyCount++;
    if (states.length(id) === NO_VALUE) this.#lockOnlyCount++;
    this.#sizeBytes += this.#store.keyBytes(id) + states.valueBytes(id);
  }

  #undo(id: number, from: EntryStates, source: number): boolean {
    const previousFlags = from.flags(source);
    const hadValue = from.length(source) !== NO_VALUE;
    const flags = flagsAfterUndo(this.#store.states.flags(id), previousFlags, hadValue);
    this.#subtractEntry(id);
    this.#store.restore(id, from, source);
    this.#addEntry(id, flags);
    return flags === previousFlags;
  }

  #compact(): void {
    if (this.#hasValues && this.#store.canCompact) this.#store.compact(this.#undoLog());
    this.#reportMemory();
  }

  #reportMemory(): void {
    if (this.#onMemoryChange === undefined) return;
    const { memoryBytes } = this;
    if (memoryBytes === this.#memoryBytes) return;
    this.#memoryBytes = memoryBytes;
    this.#onMemoryChange(memoryBytes);
  }

  #assertFits(key: Pick<Uint8Array, "length">, existingId: number | undefined, valueBytes: number): void {
    assertFits(this.#limits, {
      keyCount: this.keyCount,
      sizeBytes: this.sizeBytes,
      keyBytes: key.length,
      valueBytes,
      replacedBytes: existingId === undefined ? undefined : this.#store.states.valueBytes(existingId),
      hint: this.#hint,
    });
  }

  #assertNotFrozen(action: string): void {
    if (this.#freezeCount === 0) return;
    throw new TikvError("misuse", `Cannot ${action}: the writes of the transaction are being committed`);
  }

  #assertHasValues(action: string): void {
    if (this.#hasValues) return;
    throw new TikvError("misuse", `Cannot ${action}: the buffered values were discarded during commit`);
  }
}

/** A write buffer as of the start of an open stage. Later writes do not affect it, even during iteration. */
export class BufferSnapshot implements BufferView {
  readonly #store: BufferStore;
  readonly #undoLog: UndoLog;
  readonly #handle: number;
  readonly #position: number;

  constructor(store: BufferStore, log: UndoLog, handle: number) {
    this.#store = store;
    this.#undoLog = log;
    this.#handle = handle;
    this.#position = log.startOf(handle) ?? -1;
    this.#assertOpen();
  }

  /** Returns undefined if the key was absent or lock-only. */
  get(key: Uint8Array): PendingWrite | undefined {
    this.#assertOpen();
    const entryId = this.#store.find(key);
    if (entryId === 0) return undefined;
    const { states, id } = this.#undoLog.asOf(entryId, this.#position);
    if (states.length(id) === NO_VALUE) return undefined;
    return copyWrite(pendingWriteOf(this.#store, states, id));
  }

  *entries(
    range: KeyRange = ALL_KEYS,
    options: BufferIterOptions = {},
  ): Generator<BufferEntry, void, undefined> {
    const includesLockOnly = options.lockOnly === true;
    this.#assertOpen();
    const cursor = new IdCursor(this.#store, range, options.reverse === true);
    for (let entryId = cursor.next(); entryId !== 0; entryId = cursor.next()) {
      this.#assertOpen();
      const { states, id } = this.#undoLog.asOf(entryId, this.#position);
      if (states.length(id) === NO_VALUE && !(includesLockOnly && states.isPresent(id))) continue;
      const write = pendingWriteOf(this.#store, states, id);
      yield { key: this.#store.key(entryId), flags: states.flags(id), write };
    }
  }

  /**
   * The position identifies the stage: if a handle is reused at the same position, the snapshot's contents
   * are the same too.
   */
  #assertOpen(): void {
    if (this.#undoLog.startOf(this.#handle) === this.#position) return;
    throw new TikvError("misuse", `Cannot read the buffer as of stage ${this.#handle}: it is not open`);
  }
}

const NO_CHANGES: readonly FlagChange[] = [];
const NO_WRITES: readonly VersionstampedWrite[] = [];
const CONSTRAINT_CHECK = KEY_FLAG.needConstraintCheckInPrewrite;
