// SPDX-License-Identifier: Apache-2.0
// The index changes of one write. A record has at most one entry per index, so a confirmed candidate settles
// that index. Without one, the index is searched for the record.

import { equalBytes } from "../bytes/compare.ts";
import { kindOf, TikvError } from "../errors.ts";
import type { Transaction, UpdateOptions } from "../txn/transaction/api.ts";
import { hasEntry, type IndexEntry, type Indexing, type IndexRule } from "./layout.ts";
import { ReadCache } from "./read_cache.ts";
import { type AnyLayout, StoredRecord } from "./stored_record.ts";

export interface RecordWrite {
  readonly own: Uint8Array;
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
  readonly #own: Uint8Array;
  readonly #wanted: Indexing;
  readonly #reads: ReadCache;
  readonly #found = new Map<IndexRule, IndexEntry[]>();
  #searches: { readonly rule: IndexRule; readonly old: StoredRecord }[] = [];

  constructor(txn: Transaction, layout: AnyLayout, { own, next, options }: RecordWrite) {
    this.#txn = txn;
    this.#layout = layout;
    this.#own = own;
    this.#wanted = layout.index(own, next);
    this.#reads = new ReadCache(txn, options);
  }

  /** Reads the new entries in the same request as the record. */
  async prefetch(): Promise<void> {
    const entries = this.#wanted.entries.filter(({ rule }) => rule.isUnique || !this.#layout.isPlain);
    if (entries.length === 0) return;
    await this.#reads.load([this.#layout.keyOf(this.#own), ...entries.map(({ key }) => key)]);
  }

  async load(): Promise<void> {
    for (const { rule, old } of this.#searches.splice(0)) {
      this.#found.set(rule, await this.#search(rule, old));
    }
    await this.#reads.load();
  }

  plan(current: Uint8Array | undefined): IndexChanges | undefined {
    const [reads, { entries: wanted, failures }] = [this.#reads, this.#wanted];
    const old = new StoredRecord(this.#layout, this.#own, current);
    // A record that an index could not hold before may stay out of it; any other must fit.
    for (const { rule, error } of failures) {
      if (rule === undefined || !old.isDecodable || !old.fails(rule)) throw error;
    }
    const derived = old.indexing.entries;
    // A plain codec returns what is stored, so its non-unique entries are taken as present unless a read shows otherwise.
    const isAssumed = this.#layout.isPlain && old.isDecodable &&
      derived.every((entry) => !(entry.rule.isUnique || reads.isLoaded(entry.key)) || reads.has(entry));
    const held = isAssumed
      ? derived
      : [...old.candidates, ...[...this.#found.values()].flat()].filter((entry) => reads.has(entry));
    const isHeld = (rule: IndexRule): boolean => held.some((entry) => entry.rule === rule);
    const added = wanted.filter((entry) => !hasEntry(derived, entry) || !hasEntry(held, entry));
    const taken = added.filter((entry) => entry.rule.isUnique && !this.#isFree(entry));
    if (!reads.isComplete) return undefined;
    if (!isAssumed) {
      // The codec that indexed the record otherwise may also have put it in an index where it now has no value.
      const isOutdated = derived.some((entry) => !hasEntry(held, entry));
      this.#searches = this.#layout.rules
        .filter((rule) => !isHeld(rule) && !this.#found.has(rule))
        .filter((rule) => isOutdated || old.hasCandidate(rule) || old.fails(rule) || old.isOpaque(rule))
        .map((rule) => ({ rule, old }));
      if (this.#searches.length > 0) return undefined;
    }
    for (const entry of taken) {
      // A duplicate that predates the index stays writable.
      if (isHeld(entry.rule) || !hasEntry(derived, entry)) throw this.#layout.taken(entry.rule, entry.key);
    }
    // Deleting an absent entry conflicts with a reindex() that is adding it.
    const absent = isAssumed ? [] : derived.filter(({ key }) => reads.get(key) === undefined);
    const isKept = ({ rule }: IndexEntry): boolean =>
      rule.isUnique && failures.some((one) => one.rule === rule);
    return {
      removed: [...held, ...absent].filter((entry) => !hasEntry(wanted, entry) && !isKept(entry)),
      added: added.filter((entry) => !taken.includes(entry)),
    };
  }

  /** Buffers the result of `plan()`, which must be of the same synchronous run. */
  apply({ removed, added }: IndexChanges): void {
    for (const { key } of removed) this.#txn.delete(key);
    for (const { rule, key, value } of added) {
      try {
        if (rule.isUnique && this.#reads.get(key) === undefined) this.#txn.insert(key, value);
        else this.#txn.put(key, value);
      } catch (error) {
        throw kindOf(error) === "key-exists" ? this.#layout.taken(rule, key) : error;
      }
    }
  }

  /** Whether a unique value is unused, is the record's own, or is provably left over from another record. */
  #isFree({ rule, key }: IndexEntry): boolean {
    const value = this.#reads.get(key);
    if (value === undefined) return true;
    const own = this.#layout.ownerOf(rule, [], value);
    if (equalBytes(own, this.#own)) return true;
    const owner = new StoredRecord(this.#layout, own, this.#reads.get(this.#layout.keyOf(own)));
    const current = owner.entryOf(rule);
    if (current === undefined) return !owner.fails(rule) && !hasEntry(owner.candidates, { key });
    // Until the owner is indexed under its current value, this entry may be another codec's form of that value.
    return !equalBytes(current.key, key) && this.#reads.has(current);
  }

  async #search(rule: IndexRule, old: StoredRecord): Promise<IndexEntry[]> {
    const layout = this.#layout;
    const isOpaque = old.isOpaque(rule);
    const isRequired = isOpaque && old.hasCandidate(rule);
    // reindex() and migrate() cannot help a value that does not decode, so its search has no limit.
    const limit = isOpaque && !old.isDecodable ? Infinity : isRequired ? REQUIRED_ENTRIES : OPTIONAL_ENTRIES;
    const found: IndexEntry[] = [];
    let entries = 0;
    for await (const { key, value } of this.#reads.scan(layout.prefixOf(rule), limit + 1)) {
      entries++;
      // An index of this name may have been of the other kind.
      const lead = value.length > 1 && !rule.isUnique ? undefined : layout.leadOf(key, value);
      if (lead !== undefined && equalBytes(lead.own, this.#own)) found.push({ rule, key, value });
    }
    if (entries <= limit || found.length > 0 || !isRequired) return found;
    throw new TikvError(
      "misuse",
      `Cannot find the record in index "${rule.name}" of "${layout.name}": its value may predate the codec, and ` +
        `the index has more than ${limit} entries to search; run migrate() first`,
    );
  }
}

/** How far an index is searched before a write is rejected. */
const REQUIRED_ENTRIES = 10_000;
// If no form of the value has an entry, the index is most likely new, and writes must go on during its backfill.
const OPTIONAL_ENTRIES = 1_000;
