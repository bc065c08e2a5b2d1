// SPDX-License-Identifier: Apache-2.0
// The index changes of one write. A record has at most one entry per index, so a confirmed candidate settles
// that index. Without one, the index is searched for the record.

import { equalBytes } from "../bytes/compare.ts";
import { kindOf, TikvError } from "../errors.ts";
import type { Transaction, UpdateOptions } from "../txn/transaction/api.ts";
import { type DerivedEntries, hasEntry, type IndexEntry, type IndexSpec } from "./layout.ts";
import { ReadCache } from "./read_cache.ts";
import { type AnyLayout, StoredRecord } from "./stored_record.ts";

export interface RecordWrite {
  readonly id: Uint8Array;
  /** The encoded value; undefined for a delete. */
  readonly next: Uint8Array | undefined;
  readonly options: UpdateOptions | undefined;
}

/** The index entries to delete and to write. */
export interface IndexChanges {
  readonly removed: readonly IndexEntry[];
  readonly added: readonly IndexEntry[];
}

/** Computes the changes in rounds: `plan()` returns undefined until `load()` has read enough. */
export class IndexUpdate {
  readonly #txn: Transaction;
  readonly #layout: AnyLayout;
  readonly #id: Uint8Array;
  readonly #desired: DerivedEntries;
  readonly #reads: ReadCache;
  readonly #found = new Map<IndexSpec, IndexEntry[]>();
  #searches: { readonly spec: IndexSpec; readonly old: StoredRecord }[] = [];

  constructor(txn: Transaction, layout: AnyLayout, { id, next, options }: RecordWrite) {
    this.#txn = txn;
    this.#layout = layout;
    this.#id = id;
    this.#desired = layout.deriveEntries(id, next);
    this.#reads = new ReadCache(txn, options);
  }

  /** Reads the new entries in the same request as the record. */
  async prefetch(): Promise<void> {
    const entries = this.#desired.entries.filter(({ spec }) => spec.isUnique || !this.#layout.isPlain);
    if (entries.length === 0) return;
    await this.#reads.load([this.#layout.keyOf(this.#id), ...entries.map(({ key }) => key)]);
  }

  async load(): Promise<void> {
    for (const { spec, old } of this.#searches.splice(0)) {
      this.#found.set(spec, await this.#search(spec, old));
    }
    await this.#reads.load();
  }

  plan(current: Uint8Array | undefined): IndexChanges | undefined {
    const [reads, { entries: desired, failures }] = [this.#reads, this.#desired];
    const old = new StoredRecord(this.#layout, this.#id, current);
    // A record that an index could not hold before may stay out of it; any other must fit.
    for (const { spec, error } of failures) {
      if (spec === undefined || !old.isDecodable || !old.fails(spec)) throw error;
    }
    const derived = old.derived.entries;
    // A plain codec returns what is stored, so its non-unique entries are taken as present unless a read shows otherwise.
    const isAssumedPresent = this.#layout.isPlain && old.isDecodable &&
      derived.every((entry) => !(entry.spec.isUnique || reads.isLoaded(entry.key)) || reads.has(entry));
    const present = isAssumedPresent
      ? derived
      : [...old.candidates, ...[...this.#found.values()].flat()].filter((entry) => reads.has(entry));
    const isPresent = (spec: IndexSpec): boolean => present.some((entry) => entry.spec === spec);
    const added = desired.filter((entry) => !hasEntry(derived, entry) || !hasEntry(present, entry));
    const conflicts = added.filter((entry) => entry.spec.isUnique && !this.#isFree(entry));
    if (!reads.isComplete) return undefined;
    if (!isAssumedPresent) {
      // The codec that indexed the record otherwise may also have put it in an index where it now has no value.
      const isOutdated = derived.some((entry) => !hasEntry(present, entry));
      this.#searches = this.#layout.specs
        .filter((spec) => !isPresent(spec) && !this.#found.has(spec))
        .filter((spec) => isOutdated || old.hasCandidate(spec) || old.fails(spec) || old.isOpaque(spec))
        .map((spec) => ({ spec, old }));
      if (this.#searches.length > 0) return undefined;
    }
    for (const entry of conflicts) {
      // A duplicate that predates the index stays writable.
      if (isPresent(entry.spec) || !hasEntry(derived, entry)) {
        throw this.#layout.uniqueViolation(entry.spec, entry.key);
      }
    }
    // Deleting an absent entry conflicts with a reindex() that is adding it.
    const absent = isAssumedPresent ? [] : derived.filter(({ key }) => reads.get(key) === undefined);
    const isKept = ({ spec }: IndexEntry): boolean =>
      spec.isUnique && failures.some((failure) => failure.spec === spec);
    return {
      removed: [...present, ...absent].filter((entry) => !hasEntry(desired, entry) && !isKept(entry)),
      added: added.filter((entry) => !conflicts.includes(entry)),
    };
  }

  /** Buffers the result of `plan()`, which must be of the same synchronous run. */
  apply({ removed, added }: IndexChanges): void {
    for (const { key } of removed) this.#txn.delete(key);
    for (const { spec, key, value } of added) {
      try {
        if (spec.isUnique && this.#reads.get(key) === undefined) this.#txn.insert(key, value);
        else this.#txn.put(key, value);
      } catch (error) {
        throw kindOf(error) === "key-exists" ? this.#layout.uniqueViolation(spec, key) : error;
      }
    }
  }

  /** Whether a unique value is unused, is the record's own, or is provably left over from another record. */
  #isFree({ spec, key }: IndexEntry): boolean {
    const value = this.#reads.get(key);
    if (value === undefined) return true;
    const id = this.#layout.recordIdOf(spec, [], value);
    if (equalBytes(id, this.#id)) return true;
    const owner = new StoredRecord(this.#layout, id, this.#reads.get(this.#layout.keyOf(id)));
    const current = owner.entryOf(spec);
    if (current === undefined) return !owner.fails(spec) && !hasEntry(owner.candidates, { key });
    // Until the owner is indexed under its current value, this entry may be another codec's form of that value.
    return !equalBytes(current.key, key) && this.#reads.has(current);
  }

  async #search(spec: IndexSpec, old: StoredRecord): Promise<IndexEntry[]> {
    const layout = this.#layout;
    const isOpaque = old.isOpaque(spec);
    const isStrict = isOpaque && old.hasCandidate(spec);
    // reindex() and migrate() cannot help a value that does not decode, so its search has no limit.
    const limit = isOpaque && !old.isDecodable
      ? Infinity
      : isStrict
      ? STRICT_SEARCH_LIMIT
      : BEST_EFFORT_SEARCH_LIMIT;
    const found: IndexEntry[] = [];
    let entries = 0;
    for await (const { key, value } of this.#reads.scan(layout.prefixOf(spec), limit + 1)) {
      entries++;
      // An index of this name may have been of the other kind.
      const hit = value.length > 1 && !spec.isUnique ? undefined : layout.parseEntry(key, value);
      if (hit !== undefined && equalBytes(hit.id, this.#id)) found.push({ spec, key, value });
    }
    if (entries <= limit || found.length > 0 || !isStrict) return found;
    throw new TikvError(
      "misuse",
      `Cannot find the record in index "${spec.name}" of "${layout.name}": its value may predate the codec, and ` +
        `the index has more than ${limit} entries to search; run migrate() first`,
    );
  }
}

/** How far an index is searched before a write is rejected. */
const STRICT_SEARCH_LIMIT = 10_000;
// If no form of the value has an entry, the index is most likely new, and writes must go on during its backfill.
const BEST_EFFORT_SEARCH_LIMIT = 1_000;
