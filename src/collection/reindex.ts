// SPDX-License-Identifier: Apache-2.0
// reindex() and migrate(): one pass over the records, then one over the index entries. This order adds
// entries before it deletes stale ones, so an interrupted job never frees the unique value of a live record.

import { concatBytes } from "../bytes/concat.ts";
import { toRange } from "../bytes/key_range.ts";
import { toBytes } from "../bytes/utf8.ts";
import { getInternals } from "../client/internals.ts";
import { bytes } from "../codec/scalars.ts";
import { kindOf, TikvError } from "../errors.ts";
import * as schema from "../config/schema.ts";
import { decodeCursor, encodeCursor } from "../plan/cursor.ts";
import { UniqueKeyReservations } from "./reservations.ts";
import { type IndexEntry, Layout } from "./layout.ts";
import { PageResult, removeStale, repairRecords } from "./repair.ts";
import type { AnyLayout } from "./stored_record.ts";
import type {
  MigrateOptions,
  MigrateProgress,
  MigrateResult,
  ReindexOptions,
  ReindexResult,
  SkippedRecord,
  TransactionRunner,
} from "./types.ts";
import { UniqueIndexError } from "./unique_index_error.ts";
import { WritePlan } from "./write_plan.ts";

/** Adds missing index entries and deletes stale ones. */
export async function reindex(
  layout: AnyLayout,
  client: TransactionRunner,
  options: ReindexOptions = {},
): Promise<ReindexResult> {
  const { onProgress, ...job } = REINDEX_OPTIONS.ofCall(options);
  let duplicate: IndexEntry | undefined;
  const { entries, added, removed, skipped } = await runReindex(layout, client, {
    ...job,
    shouldReencode: false,
    onPage: ({ entries, added, removed }, { failures }) => {
      duplicate ??= failures.find((failure) => failure.duplicate)?.duplicate;
      onProgress?.({ entries, added, removed });
    },
  });
  if (duplicate !== undefined) {
    const { key, spec: { name: index } } = duplicate;
    const message =
      `Unique index "${index}" of "${layout.name}" has duplicate values; "skipped" lists the records`;
    throw new UniqueIndexError(message, { key, index, skipped });
  }
  if (skipped.length === 0) return { entries, added, removed };
  getInternals(client).warn(
    `Some records of "${layout.name}" cannot be indexed; reindex() returns them in "skipped"`,
  );
  return { entries, added, removed, skipped };
}

/** Reindexes, and rewrites each record in the current version. */
export async function migrate(
  layout: AnyLayout,
  client: TransactionRunner,
  options: MigrateOptions = {},
): Promise<MigrateResult> {
  const { onProgress, ...job } = MIGRATE_OPTIONS.ofCall(options);
  const result = await runReindex(layout, client, {
    ...job,
    shouldReencode: true,
    onPage: (progress) => onProgress?.(progress),
  });
  if (result.failed > 0 && job.dryRun !== true) {
    getInternals(client).warn(
      `Some records of "${layout.name}" cannot be migrated; migrate() returns them in "skipped"`,
    );
  }
  return result;
}

interface Job extends Omit<MigrateOptions, "onProgress"> {
  readonly shouldReencode: boolean;
  /** Called, and awaited, after each transaction. */
  readonly onPage: (progress: MigrateProgress, page: PageResult) => unknown;
}

async function runReindex(layout: AnyLayout, client: TransactionRunner, job: Job): Promise<MigrateResult> {
  const { within: viewPrefix = "", signal, timeoutMs, dryRun = false, shouldReencode, dropIndexes = [] } =
    job;
  const call = { signal, timeoutMs };
  const onFull = (): void =>
    getInternals(client).warn(
      `The dry run of "${layout.name}" has too many new unique values to find all duplicates among them`,
    );
  const reservations = dryRun ? new UniqueKeyReservations(onFull) : undefined;
  // `isReverse` only tags the cursor, so that a real run rejects the cursor of a dry run.
  const range = toRange({ prefix: concatBytes(toBytes(viewPrefix), layout.prefix) });
  const scope = { range, isReverse: dryRun };
  const start = job.cursor === undefined ? undefined : decodeCursor(scope, job.cursor);
  const passes = [[layout.prefix, repairRecords], [layout.indexPrefix, removeStale]] as const;
  const totals = {
    entries: 0,
    rewritten: 0,
    added: 0,
    removed: 0,
    failed: 0,
    skipped: [] as SkippedRecord[],
  };
  const [droppedFields, warnings] = [new Set<string>(), new Set<string>()];
  let fieldDepths = new Map<string, number>();
  const jobName = `${shouldReencode ? "migrate()" : "reindex()"} of "${layout.name}"${
    dryRun ? " (dry run)" : ""
  }`;
  const summarize = (): MigrateResult =>
    droppedFields.size === 0 ? totals : { ...totals, droppedFields: [...droppedFields] };

  async function runBatch(pass: 0 | 1, keys: readonly Uint8Array[]): Promise<void> {
    const [[prefix, repair], lastKey] = [passes[pass], keys.at(-1)];
    if (lastKey === undefined) return;
    let page = new PageResult();
    try {
      page = await client.transaction(async (root) => {
        const txn = root.sub(viewPrefix, BYTES);
        const savepoint = dryRun ? txn.savepoint() : undefined;
        const plan = new WritePlan(txn, new Layout(layout, txn));
        const page = await repair({ plan, shouldReencode, reservations, fieldDepths, dropIndexes }, keys);
        if (savepoint !== undefined) txn.rollbackTo(savepoint);
        else if (page.changed.size > 0) await txn.lock([...page.changed].map((id) => layout.keyOf(id)));
        return page;
      }, {
        ...call,
        isolation: "snapshot",
        maxAttempts: keys.length === 1 ? Infinity : 1,
        // A single key is locked pessimistically, because a hot record could starve optimistic retries.
        mode: keys.length === 1 && !dryRun ? "pessimistic" : "optimistic",
      });
    } catch (error) {
      const isTooLarge = kindOf(error) === "too-large";
      if (keys.length > 1 && (isTooLarge || (TikvError.is(error) && error.retry === "transaction"))) {
        // Split the batch: under a steady write load, each retry of the whole batch would conflict on a
        // different record.
        await runBatch(pass, keys.slice(0, keys.length >> 1));
        return await runBatch(pass, keys.slice(keys.length >> 1));
      }
      if (!isTooLarge || repair !== repairRecords) throw error;
      page.scanned++;
      page.failures.push({ id: lastKey.subarray(prefix.length), reason: String(error) });
    }
    for (const entry of page.added) reservations?.add(entry);
    fieldDepths = page.fieldDepths ?? fieldDepths;
    const newFields = [...page.droppedFields].filter((field) => !droppedFields.has(field))
      .slice(0, MAX_NAMES - droppedFields.size);
    for (const field of newFields) droppedFields.add(field);
    if (newFields.length > 0 && !dryRun) {
      page.warnings.add(`dropped the fields ${JSON.stringify(newFields)}`);
    }
    for (const warning of page.warnings) {
      if (warnings.has(warning) || warnings.size === MAX_NAMES) continue;
      warnings.add(warning);
      getInternals(client).warn(`${jobName} ${warning}`);
    }
    const skipped = page.failures.map(({ id, index, reason }) => ({
      key: keyOrBytes(layout, id),
      index,
      reason,
    }));
    totals.entries += page.scanned;
    totals.rewritten += page.rewritten;
    totals.added += page.added.length;
    totals.removed += page.removed;
    totals.failed += skipped.length;
    totals.skipped.push(...shouldReencode ? skipped.slice(0, MAX_SKIPPED - totals.skipped.length) : skipped);
    const cursor = encodeCursor(scope, concatBytes(Uint8Array.of(pass), lastKey));
    await job.onPage({ ...summarize(), skipped, cursor }, page);
  }

  for (const pass of [0, 1] as const) {
    if (pass < (start?.[0] ?? 0)) continue;
    let after = pass === start?.[0] ? start.subarray(1) : undefined;
    do {
      // Each page has its own snapshot, because the job may outlast the GC life time.
      const view = (await client.snapshot(call)).sub(viewPrefix, BYTES);
      const keys = await view.scanKeys({ prefix: passes[pass][0] }, { ...call, limit: PAGE_KEYS, after })
        .toArray();
      await runBatch(pass, keys);
      after = keys[PAGE_KEYS - 1];
    } while (after !== undefined);
  }
  return summarize();
}

function keyOrBytes({ coding }: AnyLayout, id: Uint8Array): unknown {
  try {
    return coding.decodeKey(id);
  } catch {
    // The key belongs to other data under the prefix.
    return id;
  }
}

const BYTES = { key: bytes, value: bytes };
const INDEX_NAMES = schema.custom((name, names: readonly string[]): readonly string[] => {
  if (Array.isArray(names) && names.every((index) => typeof index === "string")) return [...names];
  throw new TypeError(`Invalid "${name}": expected an array of index names`);
});
const REINDEX_OPTIONS = schema.call<ReindexOptions>({
  within: schema.any(),
  dropIndexes: INDEX_NAMES,
  onProgress: schema.callback(),
});
const MIGRATE_OPTIONS = schema.call<MigrateOptions>({
  within: schema.any(),
  dropIndexes: INDEX_NAMES,
  dryRun: schema.boolean.default(false),
  cursor: schema.text,
  onProgress: schema.callback(),
});
const PAGE_KEYS = 256;
const MAX_NAMES = 100;
const MAX_SKIPPED = 1_000;
