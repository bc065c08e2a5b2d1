// SPDX-License-Identifier: Apache-2.0

import { TikvError } from "../../errors.ts";
import { EntryStates } from "./arena.ts";

/** A position that a write buffer can roll back to. Valid for that buffer until it rolls back past it. */
export interface BufferCheckpoint {
  /** Position in the undo log. */
  readonly position: number;
}

/**
 * Restores an entry from an undo record. Returns false if the restore is partial, because the entry retains
 * key flags that survive rollback.
 */
export type RestoreEntry = (entry: number, states: EntryStates, record: number) => boolean;

/**
 * Undo records for stages and checkpoints, together called marks.
 *
 * Nothing is logged while there is no mark. Otherwise each entry is logged at most once per mark. Overwrites
 * of any length are logged, so that a checkpoint is also safe outside a stage.
 */
export class UndoLog {
  /**
   * The versionstamped writes. Append-only, so an undo truncates the list. `totalBytes` is a running total.
   */
  readonly versionstamped: (VersionstampedWrite & { readonly totalBytes: number })[] = [];
  readonly #states: EntryStates;
  readonly #restore: RestoreEntry;
  // A record holds an entry's previous state, its ID, and the position of its previous record.
  #records: EntryStates = new EntryStates();
  #entries: number[] = [];
  #previousRecords: number[] = [];
  // The position of each entry's newest record; absent or below the oldest mark if it has none.
  #latestRecords: number[] = [];
  // The log position of record 0. It only increases, so the positions of dropped records are below every
  // mark.
  #base = 0;
  #marks: Mark[] = [];
  #depth = 0;

  constructor(states: EntryStates, restore: RestoreEntry) {
    this.#states = states;
    this.#restore = restore;
  }

  get depth(): number {
    return this.#depth;
  }

  get capacityBytes(): number {
    return this.#records.capacityBytes +
      (this.#entries.length + this.#previousRecords.length + this.#latestRecords.length) * 8;
  }

  /** Must be called before an entry is created or modified. */
  save(entry: number): void {
    const mark = this.#marks.at(-1);
    if (mark === undefined) return;
    const latest = this.#latestRecords[entry] ?? -1;
    if (latest >= mark.position) return;
    const record = this.#entries.length;
    this.#records.reserve(record);
    this.#records.copy(record, this.#states, entry);
    this.#entries.push(entry);
    this.#previousRecords.push(latest);
    while (this.#latestRecords.length < entry) this.#latestRecords.push(-1);
    this.#latestRecords[entry] = this.#base + record;
  }

  /** Opens a nested stage and returns its handle, which is the new depth. */
  stage(): number {
    this.#depth++;
    this.#marks.push({
      position: this.#end(),
      stage: this.#depth,
      versionstampedCount: this.versionstamped.length,
    });
    return this.#depth;
  }

  /** Closes the innermost stage and keeps its changes. */
  release(handle: number): void {
    if (handle !== this.#depth || handle === 0) throw wrongStageError("release", handle, this.#depth);
    const index = this.#marks.findLastIndex((mark) => mark.stage === handle);
    this.#marks.splice(index, 1);
    this.#depth--;
    if (this.#marks.length === 0) this.#clear();
  }

  /** Closes the innermost stage and undoes its changes. Ignores a closed stage. */
  cleanup(handle: number): void {
    if (handle === 0 || handle > this.#depth) return;
    if (handle !== this.#depth) throw wrongStageError("clean up", handle, this.#depth);
    const index = this.#marks.findLastIndex((mark) => mark.stage === handle);
    const position = this.#marks[index]?.position ?? this.#end();
    this.versionstamped.length = this.#marks[index]?.versionstampedCount ?? this.versionstamped.length;
    this.#marks = this.#marks.slice(0, index);
    this.#depth--;
    this.#undoTo(position);
    if (this.#marks.length === 0) this.#clear();
  }

  checkpoint(): BufferCheckpoint {
    const top = this.#marks.at(-1);
    // Reuse a checkpoint at the same position, so that the number of marks is bounded by the number of
    // writes.
    const mark: Mark = {
      position: this.#end(),
      stage: undefined,
      versionstampedCount: this.versionstamped.length,
    };
    const isSamePosition = top?.position === mark.position &&
      top.versionstampedCount === mark.versionstampedCount;
    if (isSamePosition && top.stage === undefined) return top;
    this.#marks.push(mark);
    return mark;
  }

  /** Undoes the changes since a checkpoint, and invalidates later checkpoints. */
  revert(checkpoint: BufferCheckpoint): void {
    const index = this.#marks.findIndex((mark) => mark === checkpoint);
    if (index < 0) {
      throw new TikvError(
        "misuse",
        "Cannot roll back to the savepoint: it belongs to another transaction, " +
          "or this one has since rolled back past it or flushed its writes",
      );
    }
    if (this.#marks.slice(index).some((mark) => mark.stage !== undefined)) {
      throw new TikvError(
        "misuse",
        "Cannot roll back to the savepoint: a statement that began after it is still running",
      );
    }
    this.#marks = this.#marks.slice(0, index + 1);
    this.versionstamped.length = (checkpoint as Mark).versionstampedCount;
    this.#undoTo(checkpoint.position);
  }

  /** Returns a stage's start position, or undefined if it is not open. */
  startOf(handle: number): number | undefined {
    return this.#marks.find((mark) => mark.stage === handle)?.position;
  }

  /** Yields each entry changed since a position, in reverse order of first change. */
  *changedSince(position: number): Generator<number, void, undefined> {
    for (let record = this.#entries.length - 1; record >= position - this.#base; record--) {
      const entry = this.#entries[record] as number;
      // Deduplicate by yielding only for the entry's oldest record since the position.
      if ((this.#previousRecords[record] as number) < position) yield entry;
    }
  }

  /** Locates an entry's version at a position. */
  asOf(entry: number, position: number): { readonly states: EntryStates; readonly id: number } {
    let states = this.#states;
    let id = entry;
    for (let index = this.#latestRecords[entry] ?? -1; index >= position;) {
      states = this.#records;
      id = index - this.#base;
      index = this.#previousRecords[id] as number;
    }
    return { states, id };
  }

  /**
   * Remaps entry IDs after compaction; marks are unaffected. `ids` maps old IDs to new ones, and `move`
   * relocates a record's value.
   */
  remapIds(ids: Int32Array, move: (states: EntryStates, id: number) => void): void {
    const latestRecords: number[] = [];
    for (let record = 0; record < this.#entries.length; record++) {
      const entry = ids[this.#entries[record] as number] as number;
      this.#entries[record] = entry;
      while (latestRecords.length < entry) latestRecords.push(-1);
      latestRecords[entry] = this.#base + record;
      move(this.#records, record);
    }
    this.#latestRecords = latestRecords;
  }

  /** The IDs that records reference, with duplicates. */
  referencedIds(): readonly number[] {
    return this.#entries;
  }

  #undoTo(position: number): void {
    const start = Math.max(0, position - this.#base);
    const retainedRecords: number[] = [];
    for (let record = this.#entries.length - 1; record >= start; record--) {
      const entry = this.#entries[record] as number;
      const previousRecord = this.#previousRecords[record] as number;
      this.#latestRecords[entry] = previousRecord;
      // Skip this record: an older one holds the entry's state at `position`.
      if (previousRecord >= position) continue;
      if (!this.#restore(entry, this.#records, record)) retainedRecords.push(record);
    }
    // Keep the records of entries whose persistent flags survived: those entries still differ from their
    // state at the remaining marks.
    let end = start;
    for (const record of retainedRecords.reverse()) {
      const entry = this.#entries[record] as number;
      this.#records.copy(end, this.#records, record);
      this.#entries[end] = entry;
      this.#previousRecords[end] = this.#previousRecords[record] as number;
      this.#latestRecords[entry] = this.#base + end;
      end++;
    }
    this.#entries.length = Math.min(this.#entries.length, end);
    this.#previousRecords.length = this.#entries.length;
  }

  /** Drops all records once no mark remains. */
  #clear(): void {
    this.#base = this.#end();
    this.#records = new EntryStates();
    this.#entries = [];
    this.#previousRecords = [];
    this.#latestRecords = [];
  }

  #end(): number {
    return this.#base + this.#entries.length;
  }
}

interface Mark extends BufferCheckpoint {
  /** Undefined for a checkpoint. */
  readonly stage: number | undefined;
  readonly versionstampedCount: number;
}

function wrongStageError(action: string, handle: number, depth: number): TikvError<"misuse"> {
  const expected = depth === 0 ? "no stage is open" : `expected the newest stage, ${depth}`;
  return new TikvError("misuse", `Cannot ${action} stage ${handle}: ${expected}`);
}

/**
 * A versionstamped insert: `versionstampWrites()` appends a timestamp to `prefix` at commit. Until then the
 * write has no key, so it takes no lock and is invisible to reads. Savepoints and statements undo it like any
 * other write.
 */
export interface VersionstampedWrite {
  readonly prefix: Uint8Array;
  readonly value: Uint8Array;
  /** The maximum time from allocating the versionstamp to the commit timestamp. */
  readonly windowMs: number;
  /** Called before the versionstamp is allocated. A rejection fails the commit. */
  readonly prepare: () => Promise<void>;
}

/** The key suffix: an 8-byte commit deadline and the 4-byte index of the write. */
export const VERSIONSTAMP_BYTES = 12;
