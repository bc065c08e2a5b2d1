// SPDX-License-Identifier: Apache-2.0
// The transactions of reindex() and migrate(). Each locks the records whose entries it changes, because a
// writer with another codec writes different index keys and would not conflict on them.

import { entriesIn, hasEntry, type IndexEntry, type IndexSpec } from "./layout.ts";
import type { UniqueKeyReservations } from "./reservations.ts";
import { findNested, formatError, planRewrite } from "./rewrite.ts";
import { StoredRecord } from "./stored_record.ts";
import type { WritePlan } from "./write_plan.ts";

export interface RepairContext {
  readonly plan: WritePlan;
  /** Whether to re-encode each record with the current codec. */
  readonly shouldReencode: boolean;
  /** The state of `findNested()` after the earlier pages. */
  readonly fieldDepths: ReadonlyMap<string, number>;
  readonly dropIndexes: readonly string[];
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
  readonly droppedFields = new Set<string>();
  fieldDepths: Map<string, number> | undefined;
  /** Warnings about data that may belong to another collection. */
  readonly warnings = new Set<string>();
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
    const rewrite = shouldReencode ? planRewrite(layout, old) : {};
    return [{
      old,
      ...rewrite,
      derived: new StoredRecord(layout, old.id, rewrite.newValue ?? old.encoded).derived,
    }];
  });
  const isTaken = (entry: IndexEntry): boolean => {
    const owner = plan.otherOwner(entry);
    return reservations?.isOwner(entry) === false ||
      (owner !== undefined && (owner.hasFailure(entry.spec) || hasEntry(owner.derived.entries, entry)));
  };
  return await plan.run(() => {
    const page = new PageResult();
    // No short circuit, so that one batch loads all parents.
    const hasParent = (parentIds: readonly Uint8Array[] = []): boolean =>
      parentIds.filter((parent) => plan.get(layout.keyOf(parent)) !== undefined).length > 0;
    const losses = targets.map(({ old: { id }, droppedFields: fields = [], parentIds = [] }) => (
      { id, fields, depth: parentIds.length, hasParent: hasParent(parentIds) }
    ));
    const nested = findNested(losses, page.fieldDepths = new Map(context.fieldDepths));
    for (const { old, old: { id }, newValue, error, derived, droppedFields = [], parentIds } of targets) {
      page.scanned++;
      const ownFields = nested.get(id);
      if (ownFields !== undefined) {
        page.failures.push({ id, reason: `${NESTED_REASON} ${JSON.stringify(ownFields.slice(0, 10))}` });
        continue;
      }
      const present = old.candidates.filter((entry) => plan.has(entry));
      const duplicates = derived.entries.filter(isTaken);
      if (error !== undefined) page.failures.push({ id, reason: error });
      for (const { spec, error } of derived.failures) {
        page.failures.push({ id, index: spec?.name, reason: formatError(error) });
      }
      for (const duplicate of new Map(duplicates.map((entry) => [entry.spec, entry])).values()) {
        page.failures.push({ id, index: duplicate.spec.name, reason: DUPLICATE_REASON, duplicate });
      }
      if (newValue !== undefined) {
        // Leave a record that violates a unique index unchanged, so that the previous application version can
        // still compute and delete its index entries.
        if (duplicates.length > 0) continue;
        plan.set(layout.keyOf(id), newValue);
        page.rewritten++;
        for (const field of droppedFields) page.droppedFields.add(field);
        if (hasParent(parentIds)) page.warnings.add(NESTED_WARNING);
      }
      // Two decodings of the same bytes differ, as with a random default.
      const unstable = derived.entries.filter((entry) =>
        newValue === undefined && !hasEntry(duplicates, entry) && !hasEntry(old.derived.entries, entry)
      );
      for (const { name } of new Set(unstable.map(({ spec }) => spec))) {
        page.failures.push({ id, index: name, reason: UNSTABLE_REASON });
      }
      // Earlier entries are deleted only from an index that gets all the current ones.
      const replaced = new Set(derived.entries.map(({ spec }) => spec));
      for (const { spec } of [...duplicates, ...unstable]) replaced.delete(spec);
      for (const stale of present) {
        if (!replaced.has(stale.spec) || hasEntry(derived.entries, stale) || !plan.has(stale)) continue;
        plan.set(stale.key, undefined);
        // A dry run rolls this delete back, so `removeStale()` will count it.
        if (reservations === undefined) page.removed++;
        page.changed.add(id);
      }
      for (const entry of derived.entries) {
        if (hasEntry(duplicates, entry) || hasEntry(unstable, entry)) continue;
        if (plan.has(entry)) continue;
        if (plan.get(entry.key) !== undefined) {
          if (reservations === undefined) page.removed++;
          if (layout.hasCustomIndexPrefix) page.warnings.add(sharedIndexWarning(entry.spec.name));
        }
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
  { plan, plan: { layout }, reservations, dropIndexes }: RepairContext,
  keys: readonly Uint8Array[],
): Promise<PageResult> {
  // A dry run has rolled back the entries that it added, but has reserved the unique ones.
  const isPresent = (entry: IndexEntry): boolean =>
    plan.has(entry) ||
    (reservations !== undefined && (!entry.spec.isUnique || reservations.isOwner(entry) === true));
  return plan.run(() => {
    const page = new PageResult();
    const incompleteSpecs = new Map<StoredRecord, Map<IndexSpec, boolean>>();
    for (const key of keys) {
      const value = plan.get(key);
      if (value === undefined) continue;
      const name = layout.indexNameOf(key, value);
      if (name === undefined) {
        page.warnings.add("keeps keys under its index prefix that are not its index entries");
        continue;
      }
      if (!layout.specs.some((spec) => spec.name === name) && !dropIndexes.includes(name)) {
        const index = `the index ${JSON.stringify(name)}, which is not in its definition`;
        if (layout.hasCustomIndexPrefix) {
          page.warnings.add(
            `keeps ${index} and may belong to another collection; to delete it, use "dropIndexes"`,
          );
          continue;
        }
        page.warnings.add(`deletes ${index}`);
      }
      const parsedEntry = layout.parseEntry(key, value);
      const owner = parsedEntry && plan.record(parsedEntry.id);
      if (parsedEntry !== undefined && owner?.encoded !== undefined) {
        const { spec } = parsedEntry;
        // The entry is kept if the record's index value cannot be computed. Otherwise a stale entry is deleted
        // only after its replacement, the entry for the current value, exists.
        if (!owner.isDecodable || (spec.isUnique && owner.hasFailure(spec))) continue;
        if (hasEntry(owner.derived.entries, { key })) continue;
        // Computed once per record, which can have thousands of stale entries. No short circuit, so that one
        // batch loads all entries.
        const incomplete = incompleteSpecs.get(owner) ?? new Map<IndexSpec, boolean>();
        incompleteSpecs.set(owner, incomplete);
        if (!incomplete.has(spec)) {
          incomplete.set(spec, entriesIn(owner.derived.entries, spec).map(isPresent).includes(false));
        }
        if (incomplete.get(spec) === true) continue;
        page.changed.add(owner.id);
      }
      if (parsedEntry !== undefined && layout.hasCustomIndexPrefix) {
        page.warnings.add(sharedIndexWarning(name));
      }
      plan.set(key, undefined);
      page.removed++;
    }
    return page;
  });
}

function sharedIndexWarning(name: string): string {
  return `deletes entries of ${JSON.stringify(name)} that match none of its records; ` +
    'if another collection has the same "indexPrefix", reindex it under its own';
}

const NESTED_REASON =
  "The key and the fields suggest a nested collection. If the record belongs here, rewrite it with update(). It would lose";
const NESTED_WARNING =
  "rewrites records whose keys extend another record's; check that they are not a nested collection";
const DUPLICATE_REASON = "Another record has the same value";
const UNSTABLE_REASON = "The indexed value differs on each read; migrate() stores one";
