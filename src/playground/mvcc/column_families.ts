// SPDX-License-Identifier: Apache-2.0

import type { KeyRange } from "../../bytes/key_range.ts";
import { SortedMap } from "../sorted_map.ts";
import type { ChangeListener } from "../watched_map.ts";
import type { LockRecord, Version, Write } from "./records.ts";

/** A put to one column family, or a delete if the record is undefined. */
export type Modify =
  | { readonly column: "lock"; readonly key: Uint8Array; readonly lock: LockRecord | undefined }
  | {
    readonly column: "write";
    readonly key: Uint8Array;
    readonly commitTs: bigint;
    readonly write: Write | undefined;
  }
  | {
    readonly column: "default";
    readonly key: Uint8Array;
    readonly startTs: bigint;
    readonly value: Uint8Array | undefined;
  };

/** A key with its commit timestamp in the write CF, or its start timestamp in the default CF. */
export interface VersionKey {
  readonly key: Uint8Array;
  readonly ts: bigint;
}

const NO_VERSIONS: readonly Version[] = [];

/**
 * The lock, write and default column families of the whole cluster. Keys are memcomparable-encoded, so they
 * can be compared directly with region boundaries.
 */
export class ColumnFamilies {
  readonly locks: SortedMap<LockRecord> = new SortedMap();
  /** Versions of each key, oldest first; no list is empty. */
  readonly #versions = new SortedMap<Version[]>();
  /** The default CF: values too large to inline, by key and start timestamp. */
  readonly #values = new SortedMap<Map<bigint, Uint8Array>>();
  /** Listeners for changes to the write CF and the default CF. */
  onWrite: ChangeListener<VersionKey, Write> | undefined;
  onValue: ChangeListener<VersionKey, Uint8Array> | undefined;

  lock(key: Uint8Array): LockRecord | undefined {
    return this.locks.get(key);
  }

  /** All versions of a key, oldest first. */
  versions(key: Uint8Array): readonly Version[] {
    return this.#versions.get(key) ?? NO_VERSIONS;
  }

  /** The newest version at or before `ts`. */
  seek(key: Uint8Array, ts: bigint): Version | undefined {
    const versions = this.#versions.get(key);
    return versions === undefined ? undefined : versions[countUpTo(versions, ts) - 1];
  }

  value(key: Uint8Array, startTs: bigint): Uint8Array | undefined {
    return this.#values.get(key)?.get(startTs);
  }

  /** The default CF values of a key, newest first. */
  values(key: Uint8Array): (readonly [bigint, Uint8Array])[] {
    return [...this.#values.get(key) ?? []].sort(([a], [b]) => (a < b ? 1 : -1));
  }

  /** Iterates over the keys that have versions. The data must not change during the iteration. */
  *versionedKeys(range: KeyRange, isReverse: boolean = false): Generator<Uint8Array, void> {
    const iterator = isReverse ? this.#versions.descending(range) : this.#versions.ascending(range);
    for (const { key } of iterator) yield key;
  }

  hasVersionsIn(range: KeyRange): boolean {
    return this.versionedKeys(range).next().done !== true;
  }

  *writesIn(range: KeyRange): Generator<readonly [VersionKey, Write], void> {
    for (const { key, value: versions } of this.#versions.ascending(range)) {
      for (const { commitTs, write } of versions) yield [{ key, ts: commitTs }, write];
    }
  }

  *valuesIn(range: KeyRange): Generator<readonly [VersionKey, Uint8Array], void> {
    for (const { key, value: values } of this.#values.ascending(range)) {
      for (const [ts, value] of values) yield [{ key, ts }, value];
    }
  }

  apply(changes: readonly Modify[]): void {
    for (const change of changes) {
      if (change.column === "lock") this.#setLock(change.key, change.lock);
      else if (change.column === "write") this.#setWrite(change.key, change.commitTs, change.write);
      else this.#setValue(change.key, change.startTs, change.value);
    }
  }

  /** Deletes all locks, versions and values in the range. */
  deleteRange(range: KeyRange): void {
    if (this.onWrite !== undefined) {
      for (const [key] of this.writesIn(range)) {
        this.onWrite(key, undefined);
      }
    }
    if (this.onValue !== undefined) {
      for (const [key] of this.valuesIn(range)) {
        this.onValue(key, undefined);
      }
    }
    this.locks.deleteRange(range);
    this.#versions.deleteRange(range);
    this.#values.deleteRange(range);
  }

  #setLock(key: Uint8Array, lock: LockRecord | undefined): void {
    if (lock === undefined) this.locks.delete(key);
    else this.locks.set(key, lock);
  }

  #setWrite(key: Uint8Array, commitTs: bigint, write: Write | undefined): void {
    this.onWrite?.({ key, ts: commitTs }, write);
    const versions = this.#versions.get(key) ?? [];
    const index = countUpTo(versions, commitTs);
    const exists = versions[index - 1]?.commitTs === commitTs;
    if (write === undefined) {
      if (exists) versions.splice(index - 1, 1);
      if (versions.length === 0) this.#versions.delete(key);
      return;
    }
    versions.splice(exists ? index - 1 : index, exists ? 1 : 0, { commitTs, write });
    if (versions.length === 1) this.#versions.set(key, versions);
  }

  #setValue(key: Uint8Array, startTs: bigint, value: Uint8Array | undefined): void {
    this.onValue?.({ key, ts: startTs }, value);
    const values = this.#values.get(key);
    if (value !== undefined) {
      if (values === undefined) this.#values.set(key, new Map([[startTs, value]]));
      else values.set(startTs, value);
      return;
    }
    values?.delete(startTs);
    if (values?.size === 0) this.#values.delete(key);
  }
}

/** The number of versions at or before `ts`. */
function countUpTo(versions: readonly Version[], ts: bigint): number {
  let low = 0;
  let high = versions.length;
  while (low < high) {
    const middle = (low + high) >> 1;
    const version = versions[middle];
    if (version !== undefined && version.commitTs <= ts) low = middle + 1;
    else high = middle;
  }
  return low;
}
