// SPDX-License-Identifier: Apache-2.0
// Raw writes of a view with a schema codec, which must not replace a value of a newer version.
//
// Every write reads and checks the stored values first. `put()` in an atomic view then uses compare-and-swap,
// so the check also holds against concurrent writers. TiKV 8.5 has no conditional delete or batch, and one swap
// per key would make a large batch time out.
//
// Concurrent swaps of one key would conflict, so a client queues them and sends only the latest put.
// Its success also completes the earlier ones: they were pending during its swap, so they are linearized just
// before it, and it replaces their values and TTLs. They have no swap in flight, so they cannot become
// undetermined; if the latest put fails, they run themselves.
//
// A put that loses its swap must try again. It cannot be linearized before the winner, which may be an
// `update()` that did not read it.

import type { Operation } from "../async/operation/operation.ts";
import { Semaphore } from "../async/sync/semaphore.ts";
import { equalBytes } from "../bytes/compare.ts";
import { hex } from "../bytes/hex.ts";
import type { Codec, KeyCodec } from "../codec/codec.ts";
import type { EntryCodec } from "../codec/coding.ts";
import { newerVersionError } from "../codec/schema_codec.ts";
import { UndeterminedError } from "../errors.ts";
import { getValues } from "./batch.ts";
import {
  compareAndSwap,
  type PointEntry,
  putValue,
  RETRIED_SWAP,
  runSwapLoop,
  type SwapRequest,
  type SwapResponse,
} from "./point.ts";
import type { RawScope } from "./scope.ts";

export interface VersionedView extends RawScope {
  readonly codec: EntryCodec<KeyCodec<unknown>, Codec<unknown>>;
}

/** Throws a `DecodeError` if one of the keys has a value of a newer version. */
export async function checkVersions(
  view: VersionedView,
  keys: readonly Uint8Array[],
  operation: Operation,
): Promise<void> {
  for (let from = 0; from < keys.length; from += BATCH_KEYS) {
    for (const [key, stored] of await getValues(view, keys.slice(from, from + BATCH_KEYS), operation)) {
      view.codec.assertNotNewer(stored, key);
    }
  }
}

export async function putVersioned(
  view: VersionedView,
  entry: PointEntry,
  operation: Operation,
): Promise<void> {
  if (view.isAtomic) return await putQueued(view, entry, operation);
  await checkVersions(view, [entry.key], operation);
  await putValue(view, entry, operation);
}

/** The pending puts of one key, numbered in call order. */
class PutQueue extends Semaphore {
  latest = 0;
  pending = 0;
  /** The last put that succeeded, and the value that it replaced. */
  written?: { turn: number; codec: Codec<unknown>; replaced: Uint8Array | undefined };
}

async function putQueued(view: VersionedView, entry: PointEntry, operation: Operation): Promise<void> {
  const { codec, columnFamily = "", session: { settings } } = view;
  const queues = QUEUES.get(settings) ?? new Map<string, PutQueue>();
  const id = `${columnFamily}/${hex(entry.key)}`;
  const queue = queues.get(id) ?? new PutQueue(1);
  QUEUES.set(settings, queues.set(id, queue));
  const turn = ++queue.latest;
  queue.pending++;
  try {
    for (let yieldedAfter = -1;;) {
      const permit = await queue.acquire(operation.deadline, "put a contended key");
      try {
        const { written, latest } = queue;
        if (written && written.turn > turn && newerVersionError(written.codec, entry.value) === undefined) {
          return codec.assertNotNewer(written.replaced, entry.key);
        }
        // Requeues behind the latest put, at most once per completed swap: that put may have failed.
        if (turn < latest && yieldedAfter !== (written?.turn ?? 0)) {
          yieldedAfter = written?.turn ?? 0;
          continue;
        }
        const replaced = await runSwapLoop(view, {
          key: entry.key,
          swap: (expect) => swapVersioned(view, { ...entry, expect }, operation),
        }, operation);
        queue.written = { turn, codec: codec.values, replaced };
        return;
      } finally {
        permit.release();
      }
    }
  } finally {
    if (--queue.pending === 0) queues.delete(id);
  }
}

/**
 * After a lost response, only the same swap is resent. A swap that expects another value could apply the put
 * twice, overwriting a write that another client made in between.
 */
async function swapVersioned(
  view: VersionedView,
  swap: SwapRequest,
  operation: Operation,
): Promise<SwapResponse> {
  view.codec.assertNotNewer(swap.expect, swap.key);
  const response = await compareAndSwap(view, { ...swap, command: RETRIED_SWAP }, operation);
  const { isSwapped, previous } = response;
  if (isSwapped || operation.pastUndeterminedReason === undefined) return response;
  if (previous !== undefined && equalBytes(previous, swap.value)) return { isSwapped: true, previous };
  throw new UndeterminedError(
    "Outcome of RawCompareAndSwap is undetermined: the response was lost, and another write has changed the key",
    { context: { method: "RawCompareAndSwap" } },
  );
}

/** Keyed by the client's settings, which `client.with()` shares. */
const QUEUES = new WeakMap<object, Map<string, PutQueue>>();
const BATCH_KEYS = 4_096;
