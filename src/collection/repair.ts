// SPDX-License-Identifier: Apache-2.0
// The transactions of reindex() and migrate(). Each locks the records whose entries it changes, because a
// writer with another codec writes different index keys and would not conflict on them.

import { equalBytes } from "../bytes/compare.ts";
import { copyBytes } from "../bytes/concat.ts";
import { writeCbor } from "../codec/cbor_write.ts";
import type { Transaction } from "../txn/transaction/api.ts";
import type { UniqueKeyReservations } from "./reservations.ts";
import { type DerivedEntries, hasEntry, type IndexEntry } from "./layout.ts";
import { ReadCache } from "./read_cache.ts";
import { type AnyLayout, StoredRecord } from "./stored_record.ts";

export interface RepairContext {
  readonly layout: AnyLayout;
  readonly txn: Transaction;
  /** Whether to re-encode each record with the current codec. */
  readonly shouldReencode: boolean;
  /** Set only in a dry run. */
  readonly reservations: UniqueKeyReservations | undefined;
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
  scanned = 0;
  rewritten = 0;
  removed = 0;
  readonly added: IndexEntry[] = [];
  readonly failures: RecordFailure[] = [];
  /** The keys of the records whose index entries changed. */
  readonly changedKeys: Uint8Array[] = [];
}

/**
 * Adds the missing index entries of records. The same transaction deletes entries derived from their earlier
 * schema versions.
 */
export async function repairRecords(
  { layout, txn, shouldReencode, reservations }: RepairContext,
  keys: readonly Uint8Array[],
): Promise<PageResult> {
  const reads = new ReadCache(txn);
  const page = new PageResult();
  const hasNoUniqueConflict = (entry: IndexEntry): boolean => {
    const value = reads.get(entry.key);
    if (reservations?.isOwner(entry) === false) return false;
    if (value === undefined || !entry.spec.isUnique || reads.has(entry)) return true;
    const id = layout.recordIdOf(entry.spec, [], value);
    const owner = new StoredRecord(layout, id, reads.get(layout.keyOf(id)));
    return !owner.hasFailure(entry.spec) && !hasEntry(owner.derived.entries, entry);
  };
  await reads.load(keys);
  const records = keys.flatMap((key) => {
    const [id, encoded] = [key.subarray(layout.prefix.length), reads.get(key)];
    if (encoded === undefined) return [];
    const oldRecord = new StoredRecord(layout, id, encoded);
    const { newValue, error } = shouldReencode ? reencode(layout, encoded) : {};
    if (error !== undefined && oldRecord.isDecodable) {
      page.failures.push({ id, index: undefined, reason: error });
    }
    const desired = newValue && layout.deriveEntries(id, newValue);
    return [{ key, id, encoded, old: oldRecord, next: newValue, desired }];
  });
  const entries = records.flatMap((
    { old: oldRecord, desired },
  ) => [...oldRecord.candidates, ...desired?.entries ?? []]);
  await reads.load(entries.map(({ key }) => key));
  entries.forEach(hasNoUniqueConflict);
  await reads.load();
  for (const { key, id, encoded, old: oldRecord, next: newValue, desired } of records) {
    page.scanned++;
    const reportDuplicate = (duplicate: IndexEntry): number =>
      page.failures.push({ id, index: duplicate.spec.name, reason: DUPLICATE_REASON, duplicate });
    const duplicates = desired?.entries.filter((entry) => !hasNoUniqueConflict(entry)) ?? [];
    duplicates.forEach(reportDuplicate);
    // Leave a record that violates a unique index unchanged, so that the previous application version can
    // still compute and delete its index entries.
    if (duplicates.length > 0) continue;
    if (newValue !== undefined) {
      txn.put(key, newValue);
      page.rewritten++;
    }
    const target = desired ?? deterministicEntries(oldRecord.derived, layout.deriveEntries(id, encoded));
    for (const { spec, error } of target.failures) {
      page.failures.push({ id, index: spec?.name, reason: formatError(error) });
    }
    const changeCount = page.added.length + page.removed;
    for (const entry of target.entries) {
      if (!reads.has(entry)) {
        if (!hasNoUniqueConflict(entry)) {
          reportDuplicate(entry);
          continue;
        }
        if (reads.get(entry.key) !== undefined) page.removed++;
        txn.put(entry.key, entry.value);
        page.added.push(entry);
      }
      for (const candidate of oldRecord.candidates) {
        if (candidate.spec !== entry.spec || equalBytes(candidate.key, entry.key) || !reads.has(candidate)) {
          continue;
        }
        txn.delete(candidate.key);
        page.removed++;
      }
    }
    if (page.added.length + page.removed > changeCount) page.changedKeys.push(key);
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
  await reads.load(
    parsedEntries.flatMap(({ hit: parsedEntry }) =>
      parsedEntry === undefined ? [] : [layout.keyOf(parsedEntry.id)]
    ),
  );
  const staleEntries: { key: Uint8Array; owner?: Uint8Array; replacement?: IndexEntry | undefined }[] = [];
  for (const { key, hit: parsedEntry } of parsedEntries) {
    const encoded = parsedEntry && reads.get(layout.keyOf(parsedEntry.id));
    if (parsedEntry === undefined || encoded === undefined) {
      staleEntries.push({ key });
      continue;
    }
    const { spec, id } = parsedEntry;
    const { entries, failures } = layout.deriveEntries(id, encoded);
    // The entry is kept if the record's index value cannot be computed. Otherwise a stale entry is deleted
    // only after its replacement, the entry for the current value, exists.
    const isUnknown = failures.some((failure) =>
      failure.spec === undefined || (failure.spec === spec && spec.isUnique)
    );
    if (isUnknown || hasEntry(entries, { key })) continue;
    staleEntries.push({
      key,
      owner: layout.keyOf(id),
      replacement: entries.find((entry) => entry.spec === spec),
    });
  }
  await reads.load(
    staleEntries.flatMap(({ replacement }) => replacement === undefined ? [] : [replacement.key]),
  );
  for (const { key, owner, replacement } of staleEntries) {
    if (replacement !== undefined && !reads.has(replacement)) {
      // A dry run has rolled back the replacement entries, so check the reservations instead.
      if (
        reservations === undefined ||
        (replacement.spec.isUnique && reservations.isOwner(replacement) !== true)
      ) {
        continue;
      }
    }
    txn.delete(key);
    page.removed++;
    if (owner !== undefined) page.changedKeys.push(owner);
  }
  return page;
}

/**
 * Returns the re-encoded value if it differs from the stored one, or the reason why it cannot be rewritten.
 */
function reencode(
  { coding, isSchemaless }: AnyLayout,
  encoded: Uint8Array,
): { newValue?: Uint8Array; error?: string } {
  const decode = (bytes: Uint8Array): unknown => coding.values.decode(copyBytes(bytes));
  try {
    const value = decode(encoded);
    const newValue = coding.encodeValue(value);
    // Skip built-in, schemaless codecs: re-encoding gains nothing and could lose the precision of numbers
    // written by clients in other languages.
    if (isSchemaless || equalBytes(newValue, encoded)) return {};
    const roundTripped = decode(newValue);
    // A randomized encoding, such as encryption, never reproduces its bytes, so the values are compared.
    const isStable = equalBytes(coding.encodeValue(roundTripped), newValue) ||
      equalBytes(writeCbor(roundTripped), writeCbor(value));
    return isStable ? { newValue } : { error: "The codec changes the value on each rewrite" };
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
