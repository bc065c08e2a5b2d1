// SPDX-License-Identifier: Apache-2.0
// Raw writes of a view with a schema codec, which must not replace a value of a newer version.
//
// Every write reads and checks the stored values first. A put in an atomic view then uses compare-and-swap, so
// the check also holds against concurrent writers. TiKV 8.5 has no other conditional raw write.
//
// Concurrent swaps of one key would defeat each other, so a client queues them and sends only the latest put.
// Its success also completes the earlier ones: they were pending during its swap, so they are linearized just
// before it, and it replaces their values and TTLs. They have no swap in flight, so they cannot become
// undetermined; if the latest put fails, they run themselves.
//
// A put that loses its swap must try again. It cannot be linearized before the winner, which may be an
// `update()` that did not read it.

import type { Operation } from "../async/operation/operation.ts";
import { Semaphore } from "../async/sync/semaphore.ts";
import { hex } from "../bytes/hex.ts";
import { KeyMap } from "../bytes/key_map.ts";
import { toBytes } from "../bytes/utf8.ts";
import type { Codec, KeyCodec } from "../codec/codec.ts";
import type { Coding } from "../codec/coding.ts";
import { newerVersionError } from "../codec/schema_codec.ts";
import { runShards } from "../plan/shard.ts";
import { getValues, putValues, type RawBatchEntry } from "./batch.ts";
import { compareAndSwap, getValue, type PointEntry, putValue } from "./point.ts";
import type { RawScope } from "./scope.ts";

export interface VersionedView extends RawScope {
  readonly coding: Coding<KeyCodec<unknown>, Codec<unknown>>;
}

/** Throws a `DecodeError` if one of the keys has a value of a newer version. */
export async function checkVersions(
  view: VersionedView,
  keys: readonly Uint8Array[],
  operation: Operation,
): Promise<void> {
  for (let from = 0; from < keys.length; from += BATCH_KEYS) {
    for (const [key, stored] of await getValues(view, keys.slice(from, from + BATCH_KEYS), operation)) {
      view.coding.assertNotNewer(stored, key);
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

export async function putAllVersioned(
  view: VersionedView,
  entries: readonly RawBatchEntry[],
  operation: Operation,
): Promise<void> {
  const latest = new KeyMap(entries.map((entry) => [entry.key, { ...entry, value: toBytes(entry.value) }]));
  await checkVersions(view, [...latest.keys()], operation);
  if (!view.isAtomic) return await putValues(view, entries, operation);
  const { concurrency } = view.session.routing;
  await runShards([...latest.values()], (entry, child) => putQueued(view, entry, child), {
    operation,
    concurrency,
  });
}

/** The pending puts of one key, numbered in call order. */
class PutQueue extends Semaphore {
  latest = 0;
  pending = 0;
  /** Lost attempts. */
  attempts = 0;
  backoffMs = 0;
  /** The last put that succeeded, and the value that it replaced. */
  written?: { turn: number; codec: Codec<unknown>; replaced: Uint8Array | undefined };
}

async function putQueued(view: VersionedView, entry: PointEntry, operation: Operation): Promise<undefined> {
  const { coding, columnFamily = "", session: { settings, closing } } = view;
  const { deadline, environment } = operation;
  const queues = QUEUES.get(settings) ?? new Map<string, PutQueue>();
  const id = `${columnFamily}/${hex(entry.key)}`;
  const queue = queues.get(id) ?? new PutQueue(1);
  QUEUES.set(settings, queues.set(id, queue));
  const turn = ++queue.latest;
  queue.pending++;
  try {
    for (let yieldedAt = -1;;) {
      const permit = await queue.acquire(deadline, ACTION);
      try {
        const { written, latest, attempts, backoffMs } = queue;
        if (written && written.turn > turn && newerVersionError(written.codec, entry.value) === undefined) {
          return void coding.assertNotNewer(written.replaced, entry.key);
        }
        // Requeues behind the latest put, but only once per attempt, because that put may have failed.
        if (turn < latest && yieldedAt !== attempts) {
          yieldedAt = attempts;
          continue;
        }
        const startMs = deadline.elapsedMs();
        const swap = await trySwap(view, entry, operation);
        if (swap !== undefined) {
          queue.written = { turn, codec: coding.values, replaced: swap.replaced };
          queue.backoffMs = 0;
          return;
        }
        // Swaps of one key queue in the store, so the duration of an attempt reflects the number of writers.
        // The limit leaves time for more attempts.
        const attemptMs = 1 + deadline.elapsedMs() - startMs;
        queue.backoffMs = Math.min(
          Math.max(2 * backoffMs, 4 * attemptMs),
          deadline.remainingMs() / 4 + attemptMs,
          MAX_BACKOFF_MS,
        );
        queue.attempts++;
        await deadline.withSignal(closing).sleep(environment.random.next() * queue.backoffMs, ACTION);
      } finally {
        permit.release();
      }
    }
  } finally {
    if (--queue.pending === 0) queues.delete(id);
  }
}

/**
 * Returns undefined if it loses twice. The second swap expects the value that the first returned, which puts it
 * one round trip ahead of the winner's next put.
 */
async function trySwap(
  view: VersionedView,
  entry: PointEntry,
  operation: Operation,
): Promise<{ readonly replaced: Uint8Array | undefined } | undefined> {
  let expect = await getValue(view, entry.key, operation);
  for (let swaps = 0; swaps < 2; swaps++) {
    view.coding.assertNotNewer(expect, entry.key);
    const { isSwapped, previous } = await compareAndSwap(view, { ...entry, expect }, operation);
    if (isSwapped) return { replaced: expect };
    expect = previous;
  }
  return undefined;
}

/** Keyed by the client's settings, which `client.with()` shares. */
const QUEUES = new WeakMap<object, Map<string, PutQueue>>();
const BATCH_KEYS = 4_096;
const ACTION = "put a contended key";
const MAX_BACKOFF_MS = 5_000;
