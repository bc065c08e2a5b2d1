// SPDX-License-Identifier: Apache-2.0
// The transactions of reindex() and migrate(). Each locks the records whose entries it changes, because a
// writer with another codec writes different index keys and would not conflict on them.

import { equalBytes } from "../bytes/compare.ts";
import { copyBytes } from "../bytes/concat.ts";
import { writeCbor } from "../codec/cbor_write.ts";
import { entryIn, hasEntry, type IndexEntry } from "./layout.ts";
import type { UniqueKeyReservations } from "./reservations.ts";
import { type AnyLayout, StoredRecord } from "./stored_record.ts";
import type { WritePlan } from "./write_plan.ts";

export interface RepairContext {
  readonly plan: WritePlan;
  /** Whether to re-encode each record with the current codec. */
  readonly shouldReencode: boolean;
  /** Set only in a dry run. */
  readonly reservations: UniqueKeyReservations | undefined;
}

/** The counters and failures of one transaction. */
export class PageResult {
  scanned = 0;
  rewritten = 0;
  removed = 0;
  readonly added: IndexEntry[] = [];
  readonly failures: {
    id: Uint8Array;
    index?: string | undefined;
    reason: string;
    duplicate?: IndexEntry;
  }[] = [];
  /** The IDs of the records whose index entries changed. */
  readonly changed = new Set<Uint8Array>();
}

/**
 * Adds the missing index entries of records. The same transaction deletes entries derived from their earlier
 * schema versions.
 */
export async function repairRecords(
  context: RepairContext,
  keys: readonly Uint8Array[],
): Promise<PageResult> {
  const { plan, plan: { layout }, shouldReencode, reservations } = context;
  const records = await plan.run(() => keys.map((key) => plan.record(key.subarray(layout.prefix.length))));
  const targets = records.flatMap((old) => {
    if (old.encoded === undefined) return [];
    const { newValue, error } = shouldReencode && old.isDecodable ? reencode(layout, old.encoded) : {};
    return [{
      old,
      newValue,
      error,
      derived: new StoredRecord(layout, old.id, newValue ?? old.encoded).derived,
    }];
  });
  const isTaken = (entry: IndexEntry): boolean => {
    const owner = plan.otherOwner(entry);
    return reservations?.isOwner(entry) === false ||
      (owner !== undefined && (owner.hasFailure(entry.spec) || hasEntry(owner.derived.entries, entry)));
  };
  return await plan.run(() => {
    const page = new PageResult();
    for (const { old, old: { id }, newValue, error, derived } of targets) {
      page.scanned++;
      const present = old.candidates.filter((entry) => plan.has(entry));
      const duplicates = derived.entries.filter(isTaken);
      if (error !== undefined) page.failures.push({ id, reason: error });
      for (const { spec, error } of derived.failures) {
        page.failures.push({ id, index: spec?.name, reason: formatError(error) });
      }
      for (const duplicate of duplicates) {
        page.failures.push({ id, index: duplicate.spec.name, reason: DUPLICATE_REASON, duplicate });
      }
      if (newValue !== undefined) {
        // Leave a record that violates a unique index unchanged, so that the previous application version can
        // still compute and delete its index entries.
        if (duplicates.length > 0) continue;
        plan.set(layout.keyOf(id), newValue);
        page.rewritten++;
      }
      for (const entry of derived.entries.filter((entry) => !duplicates.includes(entry))) {
        // Two decodings of the same bytes differ, as with a random default.
        if (newValue === undefined && !hasEntry(old.derived.entries, entry)) {
          page.failures.push({ id, index: entry.spec.name, reason: UNSTABLE_REASON });
          continue;
        }
        for (const stale of present) {
          if (stale.spec !== entry.spec || equalBytes(stale.key, entry.key) || !plan.has(stale)) continue;
          plan.set(stale.key, undefined);
          // A dry run rolls this delete back, so `removeStale()` will count it.
          if (reservations === undefined) page.removed++;
          page.changed.add(id);
        }
        if (plan.has(entry)) continue;
        if (plan.get(entry.key) !== undefined && reservations === undefined) page.removed++;
        plan.set(entry.key, entry.value);
        page.added.push(entry);
        page.changed.add(id);
      }
    }
    return page;
  });
}

/** Deletes index entries whose record is missing or no longer has the value. */
export function removeStale(
  { plan, reservations }: RepairContext,
  keys: readonly Uint8Array[],
): Promise<PageResult> {
  // A dry run has rolled back the entries that it added, but has reserved the unique ones.
  const isPresent = (entry: IndexEntry): boolean =>
    plan.has(entry) ||
    (reservations !== undefined && (!entry.spec.isUnique || reservations.isOwner(entry) === true));
  return plan.run(() => {
    const page = new PageResult();
    for (const key of keys) {
      const value = plan.get(key);
      if (value === undefined) continue;
      const parsedEntry = plan.layout.parseEntry(key, value);
      const owner = parsedEntry && plan.record(parsedEntry.id);
      if (parsedEntry !== undefined && owner?.encoded !== undefined) {
        const { spec } = parsedEntry;
        // The entry is kept if the record's index value cannot be computed. Otherwise a stale entry is deleted
        // only after its replacement, the entry for the current value, exists.
        if (!owner.isDecodable || (spec.isUnique && owner.hasFailure(spec))) continue;
        const current = entryIn(owner.derived.entries, spec);
        if (current !== undefined && (equalBytes(current.key, key) || !isPresent(current))) continue;
        page.changed.add(owner.id);
      }
      plan.set(key, undefined);
      page.removed++;
    }
    return page;
  });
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

function formatError(error: unknown): string {
  return error instanceof Error && error.cause !== undefined ? `${error} (${error.cause})` : String(error);
}

const DUPLICATE_REASON = "Another record has the same value";
const UNSTABLE_REASON = "The indexed value differs on each read; migrate() stores one";
