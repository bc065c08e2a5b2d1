// SPDX-License-Identifier: Apache-2.0
// Watches. The keys are read again after a local write and after a change feed event, and polled without a feed.

import { internalsOf } from "../client/internals.ts";
import { Pause } from "./pause.ts";
import { following, retrying } from "./retry.ts";
import type { KvRow } from "./row.ts";
import type { KvStore } from "./store.ts";

/** What there is for each of the keys. */
export type KvState = readonly (KvRow | undefined)[];

/**
 * Yields a consistent state of the keys: the current one, and a new one whenever a key was written or has expired.
 * A slow consumer skips intermediate states.
 */
export async function* statesOf(
  store: KvStore,
  keys: readonly Uint8Array[],
  caller: AbortSignal,
): AsyncGenerator<KvState, void, undefined> {
  const { client } = store;
  const end = new AbortController();
  const signal = AbortSignal.any([caller, end.signal]);
  const pause = new Pause(internalsOf(client).environment.clock);
  const wake = (): void => pause.wake();
  for (const key of keys) store.local.subscribe(store.topicOf(key), wake, signal);
  let hasFeed = false;
  const feed = following({ client, name: "The change feed of a KV watch", signal }, async () => {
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
  let last: KvState | undefined;
  try {
    await store.pendingWrites(keys);
    while (!signal.aborted) {
      const read = async (): Promise<KvState> => await (await store.view()).get(keys);
      const state = await retrying({ client, name: "Reading watched KV keys", signal }, read);
      if (state === undefined || signal.aborted) return;
      if (last === undefined || state.some((row, i) => row?.stamp !== last?.[i]?.stamp)) {
        last = state;
        yield state;
      }
      await pause.wait(hasFeed ? EXPIRY_POLL_MS : POLL_MS, signal);
    }
  } finally {
    end.abort();
    await feed;
  }
}

/** Without a feed. */
const POLL_MS = 250;
/** The feed reports an expired entry only when it is swept. */
const EXPIRY_POLL_MS = 5_000;
