// SPDX-License-Identifier: Apache-2.0
// The part of PD's etcd that clients use: revisioned keys and watches. Leases are not emulated.

import { EMPTY } from "../../bytes/concat.ts";
import { contains, keyAfter, type KeyRange } from "../../bytes/key_range.ts";
import { SortedMap } from "../sorted_map.ts";
import { WatchedMap } from "../watched_map.ts";

/** etcd's `KeyValue`. */
export interface MetaKeyValue {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  readonly createRevision: bigint;
  readonly modRevision: bigint;
  readonly version: bigint;
}

/** A change to a key; `entry` is undefined for a delete. */
export interface MetaEvent {
  readonly key: Uint8Array;
  readonly revision: bigint;
  readonly entry: MetaKeyValue | undefined;
  readonly previous: MetaKeyValue | undefined;
}

/** A put, or a delete if there is no value. */
export interface MetaWrite {
  readonly key: Uint8Array;
  readonly value?: Uint8Array | undefined;
}

type Watcher = (events: readonly MetaEvent[]) => void;

export class MetaStorage {
  readonly entries: SortedMap<MetaKeyValue> = new SortedMap();
  readonly #watchers = new Map<Watcher, KeyRange>();
  /** The events since the last compaction, numbered from 0. */
  readonly history: WatchedMap<number, MetaEvent> = new WatchedMap();
  #revision = 1n;
  #compactRevision = 0n;

  get revision(): bigint {
    return this.#revision;
  }

  /** The earliest revision that can still be read. */
  get compactRevision(): bigint {
    return this.#compactRevision;
  }

  /** The entries of a range in key order, at the given or current revision. */
  range(range: KeyRange, revision: bigint = this.#revision): readonly MetaKeyValue[] {
    const entries = revision < this.#revision ? this.#entriesAt(revision) : this.entries;
    return [...entries.ascending(range)].map(({ value }) => value);
  }

  get(key: Uint8Array): MetaKeyValue | undefined {
    return this.entries.get(key);
  }

  /** Applies the writes in one revision. Deleting a missing key is a no-op. */
  write(writes: readonly MetaWrite[]): readonly MetaEvent[] {
    const revision = this.#revision + 1n;
    const events: MetaEvent[] = [];
    for (const { key, value } of writes) {
      const previous = this.entries.get(key);
      if (value === undefined) {
        if (previous === undefined) continue;
        this.entries.delete(key);
        events.push({ key: previous.key, revision, entry: undefined, previous });
      } else {
        const entry: MetaKeyValue = {
          key: key.slice(),
          value: value.slice(),
          createRevision: previous?.createRevision ?? revision,
          modRevision: revision,
          version: (previous?.version ?? 0n) + 1n,
        };
        this.entries.set(entry.key, entry);
        events.push({ key: entry.key, revision, entry, previous });
      }
    }
    if (events.length === 0) return events;
    this.#revision = revision;
    for (const event of events) this.history.set(this.history.size, event);
    for (const [watcher, range] of [...this.#watchers]) {
      const matchingEvents = events.filter(({ key }) => contains(range, key));
      if (matchingEvents.length > 0) watcher(matchingEvents);
    }
    return events;
  }

  /**
   * Watches a range, first replaying the events since `fromRevision` unless it is 0. Returns a function that
   * cancels the watch.
   */
  watch(range: KeyRange, fromRevision: bigint, watcher: Watcher): () => void {
    const pastEvents = fromRevision === 0n
      ? []
      : [...this.history.values()].filter(({ key, revision }) =>
        revision >= fromRevision && contains(range, key)
      );
    if (pastEvents.length > 0) watcher(pastEvents);
    this.#watchers.set(watcher, range);
    return () => {
      this.#watchers.delete(watcher);
    };
  }

  /** Discards the history up to and including the current revision. */
  compact(): void {
    this.#compactRevision = this.#revision;
    this.history.clear();
  }

  /** Restores the revisions stored in a data directory. */
  restoreRevisions(revision: bigint, compactRevision: bigint): void {
    this.#revision = revision;
    this.#compactRevision = compactRevision;
  }

  #entriesAt(revision: bigint): SortedMap<MetaKeyValue> {
    const entries = new SortedMap<MetaKeyValue>();
    for (const { key, value } of this.entries.ascending({ start: EMPTY, end: EMPTY })) {
      entries.set(key, value);
    }
    for (const { key, previous, revision: eventRevision } of [...this.history.values()].reverse()) {
      if (eventRevision <= revision) break;
      if (previous === undefined) entries.delete(key);
      else entries.set(key, previous);
    }
    return entries;
  }
}

/** Converts etcd's `key` and `range_end` to a range. */
export function metaRange(key: Uint8Array, rangeEnd: Uint8Array): KeyRange {
  if (rangeEnd.length === 0) return { start: key, end: keyAfter(key) };
  // A single zero byte means unbounded.
  return { start: key, end: rangeEnd.length === 1 && rangeEnd[0] === 0 ? EMPTY : rangeEnd };
}
