// SPDX-License-Identifier: Apache-2.0
// State shared by all KV databases on one client, so that two handles of a database behave like one.

import type { Client } from "../client/client.ts";
import { getInternals } from "../client/internals.ts";
import { kindOf } from "../errors.ts";
import type { Snapshot } from "../txn/snapshot/snapshot.ts";
import { WriteQueue } from "../txn/write_queue.ts";
import type { Timestamp } from "../types.ts";
import { type AppliedWrite, applyWrites, type QueuedWrite } from "./apply.ts";

/** The write queue, the listeners for local writes and the last snapshot of a client. */
export class LocalState {
  readonly writes: WriteQueue<QueuedWrite, AppliedWrite>;
  /** Returns a new timestamp from PD, also during a graceful close. */
  readonly timestamp: () => Promise<Timestamp>;
  readonly #client: Client;
  readonly #listeners = new Map<string, Set<(versionstamp: Timestamp) => void>>();
  #lastSnapshot: { readonly ts: Timestamp; readonly atMs: number; readonly generation: number } | undefined;
  #generation = 0;

  static of(client: Client): LocalState {
    const state = STATES.get(client) ?? new LocalState(client);
    STATES.set(client, state);
    return state;
  }

  private constructor(client: Client) {
    this.#client = client;
    const { draining = client } = getInternals(client);
    this.timestamp = async () =>
      client.isClosed ? await draining.transaction(({ startTs }) => startTs) : (await client.snapshot()).ts;
    this.writes = new WriteQueue(client, {
      draining,
      // An insert can fail with `key-exists` on an expired entry, so retry; the next attempt reads the key.
      retriesOn: (error) => kindOf(error) === "key-exists",
      apply: (txn, batch) => applyWrites(txn, batch, this.timestamp),
      sizeOf: ({ bytes }) => bytes,
      isNoOp: ({ versionstamp }) => versionstamp === undefined,
      // Must be optimistic: a pessimistic `lock()` would accept a write to a checked key after the check.
      transaction: { mode: "optimistic", maxAttempts: Infinity },
    });
  }

  /** Calls the listener after each local write to a topic, until the signal aborts. */
  subscribe(topic: string, listener: (versionstamp: Timestamp) => void, signal: AbortSignal): void {
    if (signal.aborted) return;
    const listeners = this.#listeners.get(topic) ?? new Set();
    this.#listeners.set(topic, listeners.add(listener));
    signal.addEventListener("abort", () => {
      if (listeners.delete(listener) && listeners.size === 0) this.#listeners.delete(topic);
    }, { once: true });
  }

  /** Notifies listeners of a committed write. */
  publish(topics: readonly string[], versionstamp: Timestamp): void {
    this.#generation++;
    for (const topic of topics) {
      for (const listener of this.#listeners.get(topic) ?? []) listener(versionstamp);
    }
  }

  /** Takes a snapshot. It reuses a timestamp younger than `maxAgeMs`, unless this client has written since. */
  async snapshot(maxAgeMs: number): Promise<Snapshot> {
    const [lastSnapshot, generation] = [this.#lastSnapshot, this.#generation];
    const atMs = getInternals(this.#client).environment.clock.now();
    if (lastSnapshot?.generation === generation && atMs - lastSnapshot.atMs < maxAgeMs) {
      return await this.#client.snapshot({ ts: lastSnapshot.ts });
    }
    const snapshot = await this.#client.snapshot();
    this.#lastSnapshot = { ts: snapshot.ts, atMs, generation };
    return snapshot;
  }
}

const STATES = new WeakMap<Client, LocalState>();
