// SPDX-License-Identifier: Apache-2.0
// Indexes of entries that were written before the definition.
//
// Nothing has to be locked for it: whoever changes an entry meanwhile writes the same keys of the index, so that
// one of both has a conflict, and is run again on what is there then.

import { equalBytes } from "../bytes/compare.ts";
import { KeySet } from "../bytes/key_map.ts";
import { internalsOf } from "../client/internals.ts";
import type { Codec, KeyCodec } from "../codec/codec.ts";
import type { KeyOut } from "../codec/coding.ts";
import { bytes } from "../codec/scalars.ts";
import { TikvError } from "../errors.ts";
import * as schema from "../config/schema.ts";
import type { Transaction } from "../txn/transaction/api.ts";
import { maxKeyBytesOf } from "../txn/transaction/composed_call.ts";
import type { CallOptions } from "../types.ts";
import type { IndexEntry, Layout } from "./layout.ts";
import type {
  ReindexOptions,
  ReindexProgress,
  ReindexResult,
  SkippedRecord,
  TransactionRunner,
} from "./types.ts";
import { UniqueIndexError } from "./unique_index_error.ts";

interface PageResult<K> extends ReindexResult<K> {
  /** The first entry of a unique index that two records claim. */
  readonly duplicate?: IndexEntry | undefined;
}

type Step<K> = (txn: Transaction, keys: readonly Uint8Array[]) => Promise<PageResult<K>>;

/** Makes the indexes of a collection what its definition says. */
export async function reindex<K extends KeyCodec<unknown>, V extends Codec<unknown>>(
  layout: Layout<K, V>,
  client: TransactionRunner,
  options: ReindexOptions = {},
): Promise<ReindexResult<KeyOut<K>>> {
  const { within = "", signal, timeoutMs, onProgress } = REINDEX.ofCall(options);
  const call = { signal, timeoutMs };
  let progress: ReindexProgress = { entries: 0, added: 0, removed: 0 };
  const skipped: SkippedRecord<KeyOut<K>>[] = [];
  let duplicate: IndexEntry | undefined;
  const run = async (step: Step<KeyOut<K>>, keys: readonly Uint8Array[]): Promise<void> => {
    let done: PageResult<KeyOut<K>>;
    try {
      const maxAttempts = keys.length === 1 ? Infinity : 1;
      done = await client.transaction((txn) => step(txn.sub(within, BYTES), keys), {
        ...call,
        maxAttempts,
        isolation: "snapshot",
      });
    } catch (error) {
      if (keys.length === 1 || !TikvError.is(error) || error.retry !== "transaction") throw error;
      // Under steady writes a retry of the whole page would conflict on another record each time.
      await run(step, keys.slice(0, keys.length >> 1));
      return await run(step, keys.slice(keys.length >> 1));
    }
    skipped.push(...done.skipped ?? []);
    duplicate ??= done.duplicate;
    progress = {
      entries: progress.entries + done.entries,
      added: progress.added + done.added,
      removed: progress.removed + done.removed,
    };
    onProgress?.(progress);
  };
  const steps: [Uint8Array, Step<KeyOut<K>>][] = [
    // First what is in the way: a value that nobody has any more can be unique again.
    [layout.indexPrefix, (txn, keys) => removeStale(layout, txn, keys)],
    [layout.prefix, (txn, keys) => addMissing(layout, txn, keys)],
  ];
  for (const [prefix, step] of steps) {
    for await (const keys of pagesOf(client, { prefix, within, call })) await run(step, keys);
  }
  if (duplicate !== undefined) {
    const { key, rule: { name: index } } = duplicate;
    const message =
      `Unique index "${index}" of "${layout.name}" has duplicate values; "skipped" lists the records`;
    throw new UniqueIndexError(message, { key, index, skipped });
  }
  if (skipped.length === 0) return progress;
  internalsOf(client).warn(
    `Some records of "${layout.name}" cannot be indexed; reindex() returns them in "skipped"`,
  );
  return { ...progress, skipped };
}

/** The keys with a prefix. Each page is of its own moment: all of them may take longer than a moment is kept. */
async function* pagesOf(
  client: TransactionRunner,
  { prefix, within, call }: {
    readonly prefix: Uint8Array;
    readonly within: string | Uint8Array;
    readonly call: CallOptions;
  },
): AsyncGenerator<readonly Uint8Array[], void, undefined> {
  let after: Uint8Array | undefined;
  do {
    const view = (await client.snapshot(call)).sub(within, BYTES);
    const keys = await view.scanKeys({ prefix }, { ...call, limit: PAGE_KEYS, after }).toArray();
    if (keys.length > 0) yield keys;
    after = keys.length < PAGE_KEYS ? undefined : keys.at(-1);
  } while (after !== undefined);
}

async function removeStale<K extends KeyCodec<unknown>, V extends Codec<unknown>>(
  layout: Layout<K, V>,
  txn: Transaction,
  keys: readonly Uint8Array[],
): Promise<ReindexProgress> {
  const found = [...await txn.batchGet(keys)].map(([key, value]) => ({
    key,
    value,
    lead: layout.leadOf(key, value),
  }));
  const owners = found.flatMap(({ lead }) => lead === undefined ? [] : [layout.keyOf(lead.own)]);
  const entries = await txn.batchGet(owners);
  let removed = 0;
  for (const { key, value, lead } of found) {
    const encoded = lead === undefined ? undefined : entries.get(layout.keyOf(lead.own));
    const wanted = lead === undefined || encoded === undefined
      ? undefined
      : layout.index(lead.own, encoded, Infinity).entries.find(({ rule }) => rule === lead.rule);
    if (wanted !== undefined && equalBytes(wanted.key, key) && equalBytes(wanted.value, value)) continue;
    txn.delete(key);
    removed++;
  }
  return { entries: 0, added: 0, removed };
}

async function addMissing<K extends KeyCodec<unknown>, V extends Codec<unknown>>(
  layout: Layout<K, V>,
  txn: Transaction,
  keys: readonly Uint8Array[],
): Promise<PageResult<KeyOut<K>>> {
  const records = [...await txn.batchGet(keys)].map(([key, value]) => {
    const own = key.subarray(layout.prefix.length);
    return { own, ...layout.index(own, value, maxKeyBytesOf(txn)) };
  });
  const there = await txn.batchGet(records.flatMap(({ entries }) => entries.map(({ key }) => key)));
  const written = new KeySet();
  const skipped: SkippedRecord<KeyOut<K>>[] = [];
  let duplicate: IndexEntry | undefined;
  for (const { own, entries, failures } of records) {
    const skip = (index: string | undefined, reason: string): void =>
      void skipped.push({ key: layout.coding.decodeKey(own), index, reason });
    for (const { rule, error } of failures) skip(rule?.name, String(error));
    for (const entry of entries) {
      const known = there.get(entry.key);
      if (known !== undefined && equalBytes(known, entry.value)) continue;
      if (known === undefined && written.tryAdd(entry.key)) {
        txn.put(entry.key, entry.value);
        continue;
      }
      duplicate ??= entry;
      skip(entry.rule.name, "Another record has the same value");
    }
  }
  return { entries: records.length, added: written.size, removed: 0, skipped, duplicate };
}

const BYTES = { key: bytes, value: bytes };
const REINDEX = schema.call<ReindexOptions>({ within: schema.any(), onProgress: schema.callback() });
const PAGE_KEYS = 256;
