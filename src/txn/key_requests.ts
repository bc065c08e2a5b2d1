// SPDX-License-Identifier: Apache-2.0
// Batching for requests that carry only keys: commit, rollback and pessimistic rollback.

import type { Operation } from "../async/operation/operation.ts";
import { equalBytes } from "../bytes/compare.ts";
import { TikvError } from "../errors.ts";
import { LazyBatcher, type LazyBatcherOptions } from "../plan/dispatch.ts";
import { batchByBytes, type ItemsShard, runShards, type ShardHandler, shardItems } from "../plan/shard.ts";
import { STALE, type Stale } from "../region/stale.ts";
import { commitLimitsOf } from "./commit/limits.ts";
import type { TxnContext } from "./context.ts";

export type KeysBatch = ItemsShard<Uint8Array>;

/** Sends one batch. Returns `STALE` if the keys must be regrouped by region. */
export type SendKeys = (batch: KeysBatch, operation: Operation) => Promise<Stale | undefined>;

function batchOptions(
  { session }: Pick<TxnContext, "session">,
): Omit<LazyBatcherOptions<Uint8Array>, "items"> {
  const maxSize = commitLimitsOf(session).batchBytes;
  return {
    regions: session.routing.regions,
    keyOf: (key) => key,
    maxSize,
    sizeOf: (key) => Math.max(key.length, maxSize / MAX_BATCH_KEYS),
  };
}

/** Groups keys by region and size. */
function groupKeys(
  txn: Pick<TxnContext, "session">,
  keys: readonly Uint8Array[],
  operation: Operation,
): KeysBatch[] | Promise<KeysBatch[]> {
  const { regions, keyOf, maxSize, sizeOf } = batchOptions(txn);
  return shardItems(keys, {
    regions,
    operation,
    keyOf,
    toBatches: (group) => batchByBytes(group, sizeOf, maxSize),
  });
}

/**
 * Sends all batches, even after a failure, because each lock removed unblocks other transactions. Throws the
 * first error at the end.
 */
export async function sendKeys(
  txn: Pick<TxnContext, "session">,
  keys: readonly Uint8Array[],
  { operation, send }: { readonly operation: Operation; readonly send: SendKeys },
): Promise<void> {
  let failure: { readonly error: unknown } | undefined;
  const work: ShardHandler<KeysBatch> = async (batch, child) => {
    try {
      const response = await send(batch, child);
      return response === STALE ? await groupKeys(txn, batch.items, child) : undefined;
    } catch (error) {
      // The other batches share the expired deadline, so stop here.
      if (operation.deadline.isExpired()) throw error;
      failure ??= { error };
      return undefined;
    }
  };
  const { concurrency } = txn.session.routing;
  await runShards(new LazyBatcher({ items: keys, ...batchOptions(txn) }), work, { operation, concurrency });
  if (failure !== undefined) throw failure.error;
}

/** Sends only the batch that contains the primary, and returns the remaining keys. */
export async function sendPrimary(
  txn: Pick<TxnContext, "session">,
  { keys, primary }: { readonly keys: readonly Uint8Array[]; readonly primary: Uint8Array },
  { operation, send }: { readonly operation: Operation; readonly send: SendKeys },
): Promise<readonly Uint8Array[]> {
  let candidates = windowAround(keys, keys.findIndex((key) => equalBytes(key, primary)));
  for (;;) {
    operation.deadline.throwIfExpired("send the primary");
    const batches = await groupKeys(txn, candidates, operation);
    const batch = batches.find(({ items }) => items.some((key) => equalBytes(key, primary)));
    if (batch === undefined) {
      throw new TikvError("protocol", "Cannot send the primary: no region contains it");
    }
    candidates = batch.items;
    if (await send(batch, operation) === STALE) continue;
    const sentKeys = new Set(candidates);
    return keys.filter((key) => !sentKeys.has(key));
  }
}

/** Returns the items of a sorted list around the given index: the candidates for that item's batch. */
export function windowAround<T>(items: readonly T[], index: number): readonly T[] {
  const from = Math.max(0, Math.min(index - WINDOW_RADIUS, items.length - 2 * WINDOW_RADIUS));
  return items.slice(from, from + 2 * WINDOW_RADIUS);
}

const WINDOW_RADIUS = 512;
/**
 * The key limit of a request. Commit copies each value of up to 255 bytes into its write record, so a request
 * with many short keys becomes a far larger Raft entry, which TiKV rejects above 8 MiB.
 */
const MAX_BATCH_KEYS = 4_096;
