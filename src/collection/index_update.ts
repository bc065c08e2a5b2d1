// SPDX-License-Identifier: Apache-2.0
// Index maintenance for one record write. Indexed values depend on the codec, which can change between
// application versions, so:
//
// - The old index entries are verified by reading them. If none is found in an index, a bounded scan searches
//   that index for the record.
// - The scan can miss a stale entry, which readers skip (`reader.ts`). A stale unique entry is overwritten
//   only after its record is deleted, because another application version may still compute that entry.

import { equalBytes } from "../bytes/compare.ts";
import { TikvError } from "../errors.ts";
import type { Transaction, UpdateOptions } from "../txn/transaction/api.ts";
import { type DerivedEntries, hasEntry, type IndexEntry, type IndexSpec } from "./layout.ts";
import { ReadCache } from "./read_cache.ts";
import { type AnyLayout, StoredRecord } from "./stored_record.ts";

export interface RecordWrite {
  readonly id: Uint8Array;
  /** The encoded value; undefined for a delete. */
  readonly newValue: Uint8Array | undefined;
  readonly options: UpdateOptions | undefined;
}

export interface IndexChanges {
  readonly removed: readonly IndexEntry[];
  readonly added: readonly IndexEntry[];
}

/**
 * Computes index changes in rounds: `plan()` returns undefined until `load()` has fetched every key it needs.
 */
export class IndexUpdate {
  readonly #txn: Transaction;
  readonly #layout: AnyLayout;
  readonly #id: Uint8Array;
  readonly #desiredEntries: DerivedEntries;
  readonly #reads: ReadCache;
  readonly #searchHits = new Map<IndexSpec, IndexEntry[]>();
  #searches: { readonly spec: IndexSpec; readonly old: StoredRecord }[] = [];

  constructor(txn: Transaction, layout: AnyLayout, { id, newValue, options }: RecordWrite) {
    this.#txn = txn;
    this.#layout = layout;
    this.#id = id;
    this.#desiredEntries = layout.deriveEntries(id, newValue);
    this.#reads = new ReadCache(txn, options);
  }

  /** Reads the new entries in the same BatchGet as the record. */
  async prefetch(): Promise<void> {
    const entries = this.#desiredEntries.entries.filter(({ spec }) =>
      spec.isUnique || !this.#layout.isSchemaless
    );
    if (entries.length === 0) return;
    await this.#reads.load([this.#layout.keyOf(this.#id), ...entries.map(({ key }) => key)]);
  }

  async load(): Promise<void> {
    for (const { spec, old } of this.#searches.splice(0)) {
      this.#searchHits.set(spec, await this.#search(spec, old));
    }
    await this.#reads.load();
  }

  plan(current: Uint8Array | undefined): IndexChanges | undefined {
    const [reads, { entries: desiredEntries, failures }] = [this.#reads, this.#desiredEntries];
    const old = new StoredRecord(this.#layout, this.#id, current);
    // A record that predates an index must stay writable, so an index function may fail on the new value if it
    // also fails on the stored one.
    for (const { spec, error } of failures) {
      if (spec === undefined || !old.isDecodable || !old.hasFailure(spec)) throw error;
    }
    const derivedEntries = old.derived.entries;
    // A built-in, schemaless codec never transforms values, so assume that non-unique entries exist without
    // reading them.
    const isAssumedPresent = this.#layout.isSchemaless && old.isDecodable &&
      derivedEntries.every((entry) =>
        !(entry.spec.isUnique || reads.isLoaded(entry.key)) || reads.has(entry)
      );
    const presentEntries = isAssumedPresent
      ? derivedEntries
      : [...old.candidates, ...[...this.#searchHits.values()].flat()].filter((entry) => reads.has(entry));
    const hasPresentEntry = (spec: IndexSpec): boolean => presentEntries.some((entry) => entry.spec === spec);
    const added = desiredEntries.filter((entry) =>
      !hasEntry(derivedEntries, entry) || !hasEntry(presentEntries, entry)
    );
    const conflicts = added.filter((entry) =>
      entry.spec.isUnique && this.#findConflictingRecord(entry) !== undefined
    );
    if (!reads.isComplete) return undefined;
    if (!isAssumedPresent) {
      // A missing derived entry suggests that another codec indexed the record, possibly also in indexes for
      // which the current codec yields no value.
      const isOutdated = derivedEntries.some((entry) => !hasEntry(presentEntries, entry));
      this.#searches = this.#layout.specs
        .filter((spec) => !hasPresentEntry(spec) && !this.#searchHits.has(spec))
        .filter((spec) =>
          isOutdated || old.hasCandidate(spec) || old.hasFailure(spec) || old.mayHaveUnknownEntries(spec)
        )
        .map((spec) => ({ spec, old }));
      if (this.#searches.length > 0) return undefined;
    }
    for (const entry of conflicts) {
      // A duplicate record that predates the index has no entry. Allow the write if its indexed value is
      // unchanged.
      if (!hasPresentEntry(entry.spec) && hasEntry(derivedEntries, entry)) continue;
      const owner = this.#findConflictingRecord(entry);
      throw this.#layout.uniqueViolation(
        entry,
        owner?.failures.length === 0 && !hasEntry(owner.entries, entry),
      );
    }
    // Absent entries are deleted too, to force a write conflict with a concurrent reindex() that adds them.
    const absentEntries = isAssumedPresent
      ? []
      : derivedEntries.filter(({ key }) => reads.get(key) === undefined);
    // If the index function fails on the new value, its unique value is unknown, so the old entry is kept.
    const shouldKeep = ({ spec }: IndexEntry): boolean =>
      spec.isUnique && failures.some((failure) => failure.spec === spec);
    return {
      removed: [...presentEntries, ...absentEntries].filter((entry) =>
        !hasEntry(desiredEntries, entry) && !shouldKeep(entry)
      ),
      added: added.filter((entry) => !conflicts.includes(entry)),
    };
  }

  /** Buffers the changes. There must be no `await` between `plan()` and this call. */
  apply({ removed, added }: IndexChanges): void {
    for (const { key } of removed) this.#txn.delete(key);
    for (const { spec, key, value } of added) {
      if (spec.isUnique && this.#reads.get(key) === undefined) this.#txn.insert(key, value);
      else this.#txn.put(key, value);
    }
  }

  /** Returns the derived entries of the other live record that a unique key points to, if there is one. */
  #findConflictingRecord({ spec, key }: IndexEntry): DerivedEntries | undefined {
    const value = this.#reads.get(key);
    const id = value && this.#layout.recordIdOf(spec, [], value);
    if (id === undefined || equalBytes(id, this.#id)) return undefined;
    const encoded = this.#reads.get(this.#layout.keyOf(id));
    return encoded && this.#layout.deriveEntries(id, encoded);
  }

  async #search(spec: IndexSpec, old: StoredRecord): Promise<IndexEntry[]> {
    const layout = this.#layout;
    const mayHaveUnknownEntries = old.mayHaveUnknownEntries(spec);
    const mustFindEntry = mayHaveUnknownEntries && old.hasCandidate(spec);
    // reindex() and migrate() cannot repair an undecodable value, so search the whole index for its entries.
    const limit = mayHaveUnknownEntries && !old.isDecodable
      ? Infinity
      : mustFindEntry
      ? STRICT_SEARCH_LIMIT
      : BEST_EFFORT_SEARCH_LIMIT;
    const hits: IndexEntry[] = [];
    let entries = 0;
    for await (const { key, value } of this.#reads.scan(layout.prefixOf(spec), limit + 1)) {
      entries++;
      // Skips entries left by a former unique index of the same name.
      const parsedEntry = value.length > 1 && !spec.isUnique ? undefined : layout.parseEntry(key, value);
      if (parsedEntry !== undefined && equalBytes(parsedEntry.id, this.#id)) hits.push({ spec, key, value });
    }
    if (entries <= limit || hits.length > 0 || !mustFindEntry) return hits;
    throw new TikvError(
      "misuse",
      `Cannot find the record in index "${spec.name}" of "${layout.name}": its value may predate the codec, and ` +
        `the index has more than ${limit} entries to search; run migrate() first`,
    );
  }
}

/**
 * The scan limit if the codec is known to have changed. If no entry is found within it, the write is
 * rejected.
 */
const STRICT_SEARCH_LIMIT = 10_000;
// The scan limit in other cases. The write proceeds even without a match, because the index is probably new
// and still being backfilled.
const BEST_EFFORT_SEARCH_LIMIT = 1_000;
