// SPDX-License-Identifier: Apache-2.0
// The transactions of reindex() and migrate(). Each locks the records whose entries it changes, because a
// writer with another codec writes different index keys and would not conflict on them.

import { equalBytes } from "../bytes/compare.ts";
import { copyBytes } from "../bytes/concat.ts";
import { writeCbor } from "../codec/cbor_write.ts";
import type { Transaction } from "../txn/transaction/api.ts";
import type { Reservations } from "./reservations.ts";
import { type DerivedEntries, hasEntry, type IndexEntry } from "./layout.ts";
import { ReadCache } from "./read_cache.ts";
import { type AnyLayout, StoredRecord } from "./stored_record.ts";

export interface RepairContext {
  readonly layout: AnyLayout;
  readonly txn: Transaction;
  /** Whether to re-encode each record with the current codec. */
  readonly rewrites: boolean;
  /** Set only in a dry run. */
  readonly reservations: Reservations | undefined;
}

/** A record that could not be indexed or rewritten. */
export interface RecordFailure {
  readonly id: Uint8Array;
  readonly index: string | undefined;
  readonly reason: string;
  readonly duplicate?: IndexEntry;
}

/** The counters and failures of one transaction. */
export class PageResult {
  entries = 0;
  rewritten = 0;
  removed = 0;
  readonly added: IndexEntry[] = [];
  readonly problems: RecordFailure[] = [];
  /** The keys of the records whose index entries changed. */
  readonly changed: Uint8Array[] = [];
}

/**
 * Adds the missing index entries of records. The same transaction deletes entries derived from their earlier
 * schema versions.
 */
export async function repairRecords(
  { layout, txn, rewrites, reservations }: RepairContext,
  keys: readonly Uint8Array[],
): Promise<PageResult> {
  const reads = new ReadCache(txn);
  const page = new PageResult();
  const isAvailable = (entry: IndexEntry): boolean => {
    const value = reads.get(entry.key);
    if (reservations?.isOwner(entry) === false) return false;
    if (value === undefined || !entry.spec.isUnique || reads.has(entry)) return true;
    const id = layout.recordIdOf(entry.spec, [], value);
    const owner = new StoredRecord(layout, id, reads.get(layout.keyOf(id)));
    return !owner.fails(entry.spec) && !hasEntry(owner.derived.entries, entry);
  };
  await reads.load(keys);
  const records = keys.flatMap((key) => {
    const [id, encoded] = [key.subarray(layout.prefix.length), reads.get(key)];
    if (encoded === undefined) return [];
    const old = new StoredRecord(layout, id, encoded);
    const { next, error } = rewrites ? reencode(layout, encoded) : {};
    if (error !== undefined && old.isDecodable) page.problems.push({ id, index: undefined, reason: error });
    const desired = next && layout.deriveEntries(id, next);
    return [{ key, id, encoded, old, next, desired }];
  });
  const entries = records.flatMap(({ old, desired }) => [...old.candidates, ...desired?.entries ?? []]);
  await reads.load(entries.map(({ key }) => key));
  entries.forEach(isAvailable);
  await reads.load();
  for (const { key, id, encoded, old, next, desired } of records) {
    page.entries++;
    const reportDuplicate = (duplicate: IndexEntry): number =>
      page.problems.push({ id, index: duplicate.spec.name, reason: DUPLICATE_REASON, duplicate });
    const duplicates = desired?.entries.filter((entry) => !isAvailable(entry)) ?? [];
    duplicates.forEach(reportDuplicate);
    // Leave a record that violates a unique index unchanged, so that the previous application version can
    // still compute and delete its index entries.
    if (duplicates.length > 0) continue;
    if (next !== undefined) {
      txn.put(key, next);
      page.rewritten++;
    }
    const target = desired ?? deterministicEntries(old.derived, layout.deriveEntries(id, encoded));
    for (const { spec, error } of target.failures) {
      page.problems.push({ id, index: spec?.name, reason: formatError(error) });
    }
    const changeCount = page.added.length + page.removed;
    for (const entry of target.entries) {
      if (!reads.has(entry)) {
        if (!isAvailable(entry)) {
          reportDuplicate(entry);
          continue;
        }
        if (reads.get(entry.key) !== undefined) page.removed++;
        txn.put(entry.key, entry.value);
        page.added.push(entry);
      }
      for (const candidate of old.candidates) {
        if (candidate.spec !== entry.spec || equalBytes(candidate.key, entry.key) || !reads.has(candidate)) {
          continue;
        }
        txn.delete(candidate.key);
        page.removed++;
      }
    }
    if (page.added.length + page.removed > changeCount) page.changed.push(key);
  }
  // A dry run rolls these deletes back, so `removeStale()` would count them a second time.
  if (reservations !== undefined) page.removed = 0;
  return page;
}

/** Deletes index entries whose record is missing or no longer has the value. */
export async function removeStale(
  { layout, txn, reservations }: RepairContext,
  keys: readonly Uint8Array[],
): Promise<PageResult> {
  const reads = new ReadCache(txn);
  const page = new PageResult();
  await reads.load(keys);
  const parsedEntries = keys.flatMap((key) => {
    const value = reads.get(key);
    return value === undefined ? [] : [{ key, hit: layout.parseEntry(key, value) }];
  });
  await reads.load(parsedEntries.flatMap(({ hit }) => hit === undefined ? [] : [layout.keyOf(hit.id)]));
  const staleEntries: { key: Uint8Array; owner?: Uint8Array; successor?: IndexEntry | undefined }[] = [];
  for (const { key, hit } of parsedEntries) {
    const encoded = hit && reads.get(layout.keyOf(hit.id));
    if (hit === undefined || encoded === undefined) {
      staleEntries.push({ key });
      continue;
    }
    const { spec, id } = hit;
    const { entries, failures } = layout.deriveEntries(id, encoded);
    // The entry is kept if the record's index value cannot be computed. Otherwise a stale entry is deleted
    // only after the entry for the current value (its successor) exists.
    const isUnknown = failures.some((failure) =>
      failure.spec === undefined || (failure.spec === spec && spec.isUnique)
    );
    if (isUnknown || hasEntry(entries, { key })) continue;
    staleEntries.push({
      key,
      owner: layout.keyOf(id),
      successor: entries.find((entry) => entry.spec === spec),
    });
  }
  await reads.load(staleEntries.flatMap(({ successor }) => successor === undefined ? [] : [successor.key]));
  for (const { key, owner, successor } of staleEntries) {
    if (successor !== undefined && !reads.has(successor)) {
      // A dry run has rolled back the successor entries, so check the reservations instead.
      if (
        reservations === undefined || (successor.spec.isUnique && reservations.isOwner(successor) !== true)
      ) {
        continue;
      }
    }
    txn.delete(key);
    page.removed++;
    if (owner !== undefined) page.changed.push(owner);
  }
  return page;
}

/**
 * Returns the re-encoded value if it differs from the stored one, or the reason why it cannot be rewritten.
 */
function reencode(
  { coding, isPlain }: AnyLayout,
  encoded: Uint8Array,
): { next?: Uint8Array; error?: string } {
  const decode = (bytes: Uint8Array): unknown => coding.values.decode(copyBytes(bytes));
  try {
    const value = decode(encoded);
    const next = coding.encodeValue(value);
    // Skip built-in, schemaless codecs: re-encoding gains nothing and could lose the precision of numbers
    // written by clients in other languages.
    if (isPlain || equalBytes(next, encoded)) return {};
    const roundTripped = decode(next);
    // A randomized encoding, such as encryption, never reproduces its bytes, so the values are compared.
    const isStable = equalBytes(coding.encodeValue(roundTripped), next) ||
      equalBytes(writeCbor(roundTripped), writeCbor(value));
    return isStable ? { next } : { error: "The codec changes the value on each rewrite" };
  } catch (error) {
    return { error: formatError(error) };
  }
}

/** Drops, and reports as failures, entries that differ between two decodings, as with a random default. */
function deterministicEntries(first: DerivedEntries, second: DerivedEntries): DerivedEntries {
  const unstableEntries = first.entries.filter((entry) => !hasEntry(second.entries, entry));
  const error = "The indexed value differs on each read; migrate() stores one";
  return {
    entries: first.entries.filter((entry) => !unstableEntries.includes(entry)),
    failures: [...first.failures, ...unstableEntries.map(({ spec }) => ({ spec, error }))],
  };
}

function formatError(error: unknown): string {
  return error instanceof Error && error.cause !== undefined ? `${error} (${error.cause})` : String(error);
}

const DUPLICATE_REASON = "Another record has the same value";
