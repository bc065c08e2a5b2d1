// SPDX-License-Identifier: Apache-2.0
// KV watches. Keys are reread after a local write or a change feed event, and polled if there is no feed.

import type { SnapshotReason } from "../changes/feed_hub.ts";
import type { ReadTurn } from "../changes/read_turn.ts";
import { getInternals } from "../client/internals.ts";
import { decodeExpiring } from "../expiry/layout.ts";
import { physicalMsOf } from "../types.ts";
import { Sleeper } from "../async/time/sleeper.ts";
import { type KvRow, ROW_CODEC } from "./row.ts";
import type { KvStore } from "./store.ts";
import { type RetryTask, retryWithBackoff } from "../client/retrying.ts";
import { kindOf } from "../errors.ts";

/** The current row of each watched key. */
export type KvState = readonly (KvRow | undefined)[];

/**
 * Yields consistent snapshots of the keys: initially, and whenever a key is written or expires. A slow
 * consumer skips intermediate states.
 */
export async function* watchStates(
  store: KvStore,
  keys: readonly Uint8Array[],
  callerSignal: AbortSignal,
): AsyncGenerator<KvState, void, undefined> {
  const { client } = store;
  const abortController = new AbortController();
  const signal = AbortSignal.any([callerSignal, abortController.signal]);
  const { feeds, environment: { clock } } = getInternals(client);
  const pause = new Sleeper(clock);
  let readTurn: ReadTurn | undefined;
  let reason: SnapshotReason = "initial";
  const wake = (): void => {
    pause.wake();
    readTurn?.cancelPoll();
  };
  const read = async (): ReturnType<typeof readState> => {
    readTurn ??= (await feeds?.())?.createReadTurn();
    const permit = await readTurn?.acquire(reason, signal) ?? await readTurn?.acquire("commit", signal);
    // Retries wait with the polls.
    reason = "poll";
    return await readState(store, keys).finally(() => permit?.release());
  };
  for (const key of keys) store.local.subscribe(store.topicOf(key), wake, signal);
  let hasFeed = false;
  const feed = runFeed({ client, name: "The change feed of a KV watch", signal }, async () => {
    try {
      for await (const _ of client.watch(keys.map((key) => store.storedKey(key)), { signal })) {
        hasFeed = true;
        wake();
      }
    } finally {
      hasFeed = false;
      wake();
    }
  });
  let lastState: KvState | undefined;
  try {
    await store.pendingWrites(keys);
    while (!signal.aborted) {
      const result = await retryWithBackoff({ client, name: "Reading watched KV keys", signal }, read);
      if (result === undefined || signal.aborted) return;
      const { state, ttlMs } = result;
      // The feed reports an expired entry only when it is swept, so also wake up at the expiry time.
      const expiresAt = clock.now() + ttlMs;
      if (
        lastState === undefined || state.some((row, i) => row?.versionstamp !== lastState?.[i]?.versionstamp)
      ) {
        lastState = state;
        yield state;
      }
      const isWoken = await pause.wait(hasFeed ? expiresAt - clock.now() : POLL_MS, signal);
      if (isWoken || hasFeed) reason = "commit";
    }
  } finally {
    abortController.abort();
    await feed;
  }
}

/** Reads the keys, and the time until the first of them expires. */
async function readState(
  store: KvStore,
  keys: readonly Uint8Array[],
): Promise<{ readonly state: KvState; readonly ttlMs: number }> {
  const snapshot = await store.local.snapshot(0);
  const values = await snapshot.batchGet(keys.map((key) => store.storedKey(key)));
  const nowMs = physicalMsOf(snapshot.ts);
  let ttlMs = Infinity;
  const state = keys.map((key) => {
    const storedValue = values.get(store.storedKey(key));
    if (storedValue === undefined) return undefined;
    const { value, expiresAtMs } = decodeExpiring(storedValue);
    if (expiresAtMs <= nowMs) return undefined;
    ttlMs = Math.min(ttlMs, expiresAtMs - nowMs);
    return ROW_CODEC.decode(value);
  });
  return { state, ttlMs };
}

/** Keeps a change feed open until the signal aborts. Ends early if there is no feed: the caller then polls. */
export async function runFeed(task: RetryTask, consume: () => Promise<void>): Promise<void> {
  try {
    await retryWithBackoff(task, consume);
  } catch (error) {
    // There is no change feed before TiKV 7.5, or for some ranges in API version 1.
    if (error instanceof RangeError || ["unsupported", "closed"].includes(kindOf(error))) return;
    getInternals(task.client).warn(`${task.name} failed; falling back to polling`, error);
  }
}

/** The shortest polling interval without a change feed. */
const POLL_MS = 250;
