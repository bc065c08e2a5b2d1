// SPDX-License-Identifier: Apache-2.0
// Index maintenance for one record write. Indexed values depend on the codec, which can change between
// application versions, so:
//
// - The old index entries are verified by reading them. If none is found in an index, a bounded scan searches
//   that index for the record.
// - The scan can miss a stale entry, which readers detect (`reader.ts`). A stale unique entry is overwritten
//   only after its record is deleted, because another application version may still compute that entry.

import { equalBytes } from "../bytes/compare.ts";
import { KeyMap } from "../bytes/key_map.ts";
import { TikvError } from "../errors.ts";
import { entriesIn, entryIn, hasEntry, type IndexEntry, type IndexSpec } from "./layout.ts";
import type { StoredRecord } from "./stored_record.ts";
import { UniqueIndexError } from "./unique_index_error.ts";
import type { WritePlan } from "./write_plan.ts";

export interface IndexUpdate {
  readonly old: StoredRecord;
  readonly next: StoredRecord;
  /** The unique entries that the new value has before validation, which unmigrated records are indexed by. */
  readonly aliases: readonly IndexEntry[];
  /** The results of index searches, kept between the runs of the plan. */
  readonly found: Map<IndexSpec, IndexEntry[]>;
}

/** Plans the index changes of a write, or throws if it violates an index. */
export function updateIndexes(plan: WritePlan, update: IndexUpdate): void {
  const { old, old: { derived: { entries: derived } }, next, found } = update;
  // A record that predates an index must stay writable, so an index function may fail on the new value if it
  // also fails on the stored one.
  for (const { spec, error } of next.derived.failures) {
    if (spec === undefined || !old.isDecodable || !old.hasFailure(spec)) throw error;
  }
  // A built-in, schemaless codec never transforms values, so assume that non-unique entries exist without
  // reading them.
  const isAssumedPresent = plan.layout.isSchemaless && old.isDecodable &&
    derived.every((entry) => !(entry.spec.isUnique || plan.isLoaded(entry.key)) || plan.has(entry));
  const present = isAssumedPresent
    ? derived
    : [...old.candidates, ...[...found.values()].flat()].filter((entry) => plan.has(entry));
  const findDuplicate = duplicateFinder(plan, update);
  const added = next.derived.entries.filter((entry) => !hasEntry(derived, entry) || !hasEntry(present, entry))
    .map((entry) => ({ entry, owner: findDuplicate(entry) }));
  if (!plan.isComplete) return;
  // A missing derived entry suggests that another codec indexed the record, possibly also in indexes for which
  // the current codec yields no value.
  const isOutdated = derived.some((entry) => !hasEntry(present, entry));
  for (const spec of plan.layout.specs) {
    if (isAssumedPresent || found.has(spec)) continue;
    const isIndexed = entryIn(present, spec) !== undefined;
    // One entry of a multi-entry index does not show that the others are known.
    const isPartial = isIndexed && spec.isMultiEntry &&
      entriesIn(derived, spec).some((entry) => !hasEntry(present, entry)) && old.mayHaveUnknownEntries(spec);
    if (isIndexed && !isPartial) continue;
    if (
      isOutdated || entryIn(old.candidates, spec) || old.hasFailure(spec) || old.mayHaveUnknownEntries(spec)
    ) {
      plan.defer(async () => found.set(spec, await search(plan, { spec, old, isIndexed })));
    }
  }
  if (!plan.isComplete) return;
  // Absent entries are deleted too, to force a write conflict with a concurrent reindex() that adds them.
  const absent = isAssumedPresent ? [] : derived.filter(({ key }) => plan.get(key) === undefined);
  for (const { spec, key } of [...present, ...absent]) {
    // If the index function fails on the new value, its unique value is unknown, so the old entry is kept.
    if (!hasEntry(next.derived.entries, { key }) && !(spec.isUnique && next.hasFailure(spec))) {
      plan.set(key, undefined);
    }
  }
  const reindexedSpecs = new Set(
    present.filter((entry) => !hasEntry(derived, entry)).map(({ spec }) => spec),
  );
  for (const { entry, entry: { spec, key, value }, owner } of added) {
    if (owner === undefined) plan.set(key, value, { isInsert: spec.isUnique && plan.get(key) === undefined });
    // A duplicate that predates the index has no entry, and may keep its value.
    else if (reindexedSpecs.has(spec) || !hasEntry(derived, entry)) {
      const isStale = !owner.hasFailure(spec) && !hasEntry(owner.derived.entries, entry);
      const message =
        `Unique index "${spec.name}" of "${plan.layout.name}" is violated: another record has the same value`;
      throw new UniqueIndexError(isStale ? message + STALE_HINT : message, { key, index: spec.name });
    }
  }
}

/** Returns a lookup of the other record that holds a unique entry, or that will once it is migrated. */
function duplicateFinder(
  plan: WritePlan,
  { aliases }: IndexUpdate,
): (entry: IndexEntry) => StoredRecord | undefined {
  const searched = new Set<IndexSpec>();
  const unmigrated = new KeyMap<StoredRecord>();
  return (entry) => {
    if (!searched.has(entry.spec)) {
      searched.add(entry.spec);
      for (const owner of new Set(entriesIn(aliases, entry.spec).map((alias) => plan.otherOwner(alias)))) {
        if (owner === undefined) continue;
        for (const { key } of entriesIn(owner.derived.entries, entry.spec)) unmigrated.set(key, owner);
      }
    }
    return plan.otherOwner(entry) ?? unmigrated.get(entry.key);
  };
}

async function search(
  plan: WritePlan,
  { spec, old, isIndexed }: {
    readonly spec: IndexSpec;
    readonly old: StoredRecord;
    readonly isIndexed: boolean;
  },
): Promise<IndexEntry[]> {
  const { layout } = plan;
  const mayHaveUnknownEntries = old.mayHaveUnknownEntries(spec);
  const mustFindEntry = mayHaveUnknownEntries && entryIn(old.candidates, spec) !== undefined;
  const boundedLimit = mustFindEntry ? STRICT_SEARCH_LIMIT : BEST_EFFORT_SEARCH_LIMIT;
  // reindex() and migrate() cannot repair an undecodable value, so search the whole index for its entries.
  const limit = mayHaveUnknownEntries && !old.isDecodable ? Infinity : boundedLimit;
  const hits: IndexEntry[] = [];
  let entries = 0;
  for await (const { key, value } of plan.scan(layout.prefixOf(spec), limit + 1)) {
    entries++;
    // Skips entries left by a former unique index of the same name.
    const parsedEntry = value.length > 1 && !spec.isUnique ? undefined : layout.parseEntry(key, value);
    if (parsedEntry !== undefined && equalBytes(parsedEntry.id, old.id)) hits.push({ spec, key, value });
  }
  if (entries <= limit || hits.length > 0 || isIndexed || !mustFindEntry) return hits;
  throw new TikvError(
    "misuse",
    `Cannot find the record in index "${spec.name}" of "${layout.name}": its value may predate the codec, and ` +
      `the index has more than ${limit} entries to search; run migrate() first`,
  );
}

const STALE_HINT = ", or had it when it was indexed; reindex() of the latest release frees stale values";
/**
 * The scan limit if the codec is known to have changed. If no entry is found within it, the write is
 * rejected.
 */
const STRICT_SEARCH_LIMIT = 10_000;
// The scan limit in other cases. The write proceeds even without a match, because the index is probably new
// and still being backfilled.
const BEST_EFFORT_SEARCH_LIMIT = 1_000;
