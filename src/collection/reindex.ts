// SPDX-License-Identifier: Apache-2.0
// reindex() and migrate(): one pass over the records, then one over the index entries. This order adds
// entries before it deletes stale ones, so an interrupted job never frees the unique value of a live record.

import { concatBytes } from "../bytes/concat.ts";
import { toRange } from "../bytes/key_range.ts";
import { toBytes } from "../bytes/utf8.ts";
import { getInternals } from "../client/internals.ts";
import type { Codec, KeyCodec } from "../codec/codec.ts";
import type { KeyOut } from "../codec/coding.ts";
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
  MigrateResult,
  ReindexOptions,
  ReindexResult,
  SkippedRecord,
  TransactionRunner,
} from "./types.ts";
import { UniqueIndexError } from "./unique_index_error.ts";

/** Adds missing index entries and deletes stale ones. */
export async function reindex<K extends KeyCodec<unknown>, V extends Codec<unknown>>(
  layout: Layout<K, V>,
  client: TransactionRunner,
  options: ReindexOptions = {},
): Promise<ReindexResult<KeyOut<K>>> {
  const { onProgress, ...job } = REINDEX_OPTIONS.ofCall(options);
  let progress = { entries: 0, added: 0, removed: 0 };
  const skipped: SkippedRecord<KeyOut<K>>[] = [];
  let duplicate: IndexEntry | undefined;
  for await (const { page, totals: { entries, added, removed } } of repair(layout, client, job)) {
    skipped.push(...skippedRecords(layout, page));
    duplicate ??= page.failures.find((failure) => failure.duplicate !== undefined)?.duplicate;
    progress = { entries, added, removed };
    onProgress?.(progress);
  }
  if (duplicate !== undefined) {
    const { key, spec: { name: index } } = duplicate;
    const message =
      `Unique index "${index}" of "${layout.name}" has duplicate values; "skipped" lists the records`;
    throw new UniqueIndexError(message, { key, index, skipped });
  }
  if (skipped.length === 0) return progress;
  getInternals(client).warn(
    `Some records of "${layout.name}" cannot be indexed; reindex() returns them in "skipped"`,
  );
  return { ...progress, skipped };
}

/** Like {@linkcode reindex}, and also rewrites each record in the current version. */
export async function migrate<K extends KeyCodec<unknown>, V extends Codec<unknown>>(
  layout: Layout<K, V>,
  client: TransactionRunner,
  options: MigrateOptions<KeyOut<K>> = {},
): Promise<MigrateResult<KeyOut<K>>> {
  const { onProgress, ...job } = MIGRATE_OPTIONS.ofCall(options as MigrateOptions);
  let result = ZERO_TOTALS;
  const firstSkipped: SkippedRecord<KeyOut<K>>[] = [];
  for await (const { page, totals, cursor } of repair(layout, client, { ...job, shouldReencode: true })) {
    const skipped = skippedRecords(layout, page);
    firstSkipped.push(...skipped.slice(0, MAX_SKIPPED - firstSkipped.length));
    result = totals;
    await onProgress?.({ ...totals, skipped, cursor });
  }
  if (result.failed > 0 && job.dryRun !== true) {
    getInternals(client).warn(
      `Some records of "${layout.name}" cannot be migrated; migrate() returns them in "skipped"`,
    );
  }
  return { ...result, skipped: firstSkipped };
}

type Totals = Omit<MigrateResult, "skipped">;

/** Runs both passes, and yields after each transaction. */
async function* repair(
  layout: AnyLayout,
  client: TransactionRunner,
  job: Omit<MigrateOptions, "onProgress"> & { readonly shouldReencode?: boolean },
): AsyncGenerator<{ readonly page: PageResult; readonly totals: Totals; readonly cursor: string }> {
  const { within: viewPrefix = "", signal, timeoutMs, dryRun = false, shouldReencode = false } = job;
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
  let totals = ZERO_TOTALS;

  const runBatch = (repairStep: typeof repairRecords, keys: readonly Uint8Array[]): Promise<PageResult> =>
    client.transaction(async (root) => {
      const txn = root.sub(viewPrefix, BYTES);
      const savepoint = dryRun ? txn.savepoint() : undefined;
      const page = await repairStep(
        { layout: new Layout(layout, txn), txn, shouldReencode, reservations },
        keys,
      );
      if (savepoint !== undefined) txn.rollbackTo(savepoint);
      else if (page.changedKeys.length > 0) await txn.lock(page.changedKeys);
      return page;
    }, {
      ...call,
      isolation: "snapshot",
      maxAttempts: keys.length === 1 ? Infinity : 1,
      // A single key is locked pessimistically, because a hot record could starve optimistic retries.
      mode: keys.length === 1 && !dryRun ? "pessimistic" : "optimistic",
    });

  for (const [pass, [prefix, repairStep]] of passes.entries()) {
    if (pass < (start?.[0] ?? 0)) continue;
    let lastKey = pass === start?.[0] ? start.subarray(1) : undefined;
    do {
      // Each page has its own snapshot, because the job may outlast the GC life time.
      const view = (await client.snapshot(call)).sub(viewPrefix, BYTES);
      const pageKeys = await view.scanKeys({ prefix }, { ...call, limit: PAGE_KEYS, after: lastKey })
        .toArray();
      lastKey = pageKeys.length < PAGE_KEYS ? undefined : pageKeys.at(-1);
      const pendingBatches = [pageKeys];
      for (let keys = pendingBatches.pop(); keys?.[0] !== undefined; keys = pendingBatches.pop()) {
        let page = new PageResult();
        try {
          page = await runBatch(repairStep, keys);
        } catch (error) {
          const isTooLarge = kindOf(error) === "too-large";
          if (keys.length > 1 && (isTooLarge || (TikvError.is(error) && error.retry === "transaction"))) {
            // Split the batch: under a steady write load, each retry of the whole batch would conflict on a
            // different record.
            pendingBatches.push(keys.slice(keys.length >> 1), keys.slice(0, keys.length >> 1));
            continue;
          }
          if (!isTooLarge || repairStep !== repairRecords) throw error;
          page.scanned++;
          const id = keys[0].subarray(prefix.length);
          page.failures.push({ id, index: undefined, reason: String(error) });
        }
        for (const entry of page.added) reservations?.add(entry);
        totals = {
          entries: totals.entries + page.scanned,
          rewritten: totals.rewritten + page.rewritten,
          added: totals.added + page.added.length,
          removed: totals.removed + page.removed,
          failed: totals.failed + page.failures.length,
        };
        const cursor = encodeCursor(scope, concatBytes(Uint8Array.of(pass), keys.at(-1) ?? keys[0]));
        yield { page, totals, cursor };
      }
    } while (lastKey !== undefined);
  }
}

function skippedRecords<K extends KeyCodec<unknown>, V extends Codec<unknown>>(
  { coding }: Layout<K, V>,
  { failures }: PageResult,
): SkippedRecord<KeyOut<K>>[] {
  return failures.map(({ id, index, reason }) => ({ key: coding.decodeKey(id), index, reason }));
}

const BYTES = { key: bytes, value: bytes };
const ZERO_TOTALS: Totals = { entries: 0, rewritten: 0, added: 0, removed: 0, failed: 0 };
const REINDEX_OPTIONS = schema.call<ReindexOptions>({ within: schema.any(), onProgress: schema.callback() });
const MIGRATE_OPTIONS = schema.call<MigrateOptions>({
  within: schema.any(),
  dryRun: schema.boolean.default(false),
  cursor: schema.text,
  onProgress: schema.callback(),
});
const PAGE_KEYS = 256;
const MAX_SKIPPED = 1_000;
