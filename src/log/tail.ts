// SPDX-License-Identifier: Apache-2.0
// One poll loop for all followers of a client that have reached the end of the same log.
//
// A poll is one request: a scan for the first key after the followers' position, including keys that are not
// readable yet. An entry is committed about one window before it is readable, so a poll per window finds it in
// time, and the next poll is scheduled for its deadline. That scan is only a hint. Entries always come from
// `readPage()`, so the polling interval affects only latency.

import { onAborted } from "../async/sync/abort.ts";
import type { Clock } from "../async/time/clock.ts";
import { Sleeper } from "../async/time/sleeper.ts";
import { getInternals } from "../client/internals.ts";
import { retryWithBackoff } from "../client/retrying.ts";
import { cloneError } from "../errors.ts";
import type { Snapshot } from "../txn/snapshot/snapshot.ts";
import { LAST_POSITION, msUntilReadable, TSO_STEP_MS } from "./layout.ts";
import { type LogLocation, type LogPage, PAGE_ENTRIES, positionOf, positionRange, readPage } from "./page.ts";

/** What a follower at the end of a log waits for. */
export interface TailRequest {
  readonly after: string;
  readonly pollMs: number;
  readonly windowMs: number;
  readonly signal: AbortSignal;
}

interface Waiter extends TailRequest {
  resolve(page: LogPage): void;
  reject(error: unknown): void;
}

export class LogTail {
  readonly #log: LogLocation;
  readonly #tails: Map<string, LogTail>;
  readonly #clock: Clock;
  readonly #sleeper: Sleeper;
  readonly #waiters = new Set<Waiter>();
  readonly #stop = new AbortController();
  #pollAt = Infinity;
  #trimCheckAt: number;
  /** The entry that the last poll found before it was readable. */
  #upcoming: string | undefined;

  /** The tail is in `tails`, the client's tails by log ID, until its last waiter leaves. */
  constructor(log: LogLocation, tails: Map<string, LogTail>) {
    this.#log = log;
    this.#tails = tails.set(log.id, this);
    this.#clock = getInternals(log.client).environment.clock;
    this.#sleeper = new Sleeper(this.#clock);
    this.#trimCheckAt = this.#clock.now() + TRIM_CHECK_MS;
    this.#run().catch((error: unknown) => {
      for (const waiter of this.#waiters) waiter.reject(cloneError(error));
    });
  }

  /** Resolves with a page that has entries after `after`, or whose trim position is after it. */
  wait(request: TailRequest): Promise<LogPage> {
    const { promise, resolve, reject } = Promise.withResolvers<LogPage>();
    const leave = (): void => {
      stopListening();
      this.#waiters.delete(waiter);
      if (this.#waiters.size > 0) return;
      this.#tails.delete(this.#log.id);
      this.#stop.abort();
    };
    const waiter: Waiter = {
      ...request,
      resolve: (page) => (leave(), resolve(page)),
      reject: (error) => (leave(), reject(error)),
    };
    const stopListening = onAborted(request.signal, () => waiter.reject(request.signal.reason));
    this.#waiters.add(waiter);
    this.#pollWithin(request.pollMs);
    return promise;
  }

  async #run(): Promise<void> {
    const { client } = this.#log;
    const { signal } = this.#stop;
    while (!signal.aborted) {
      const waitMs = this.#pollAt - this.#clock.now();
      if (await this.#sleeper.wait(Math.max(0, waitMs), signal) || signal.aborted) continue;
      this.#pollAt = Infinity;
      await retryWithBackoff({ client, name: "Reading a log", signal }, () => this.#poll());
    }
  }

  async #poll(): Promise<void> {
    const waiters = [...this.#waiters];
    const least = (field: "pollMs" | "windowMs"): number =>
      waiters.reduce((min, waiter) => Math.min(min, waiter[field]), Infinity);
    const pollMs = least("pollMs");
    const snapshot = await this.#log.client.snapshot({ signal: this.#stop.signal });
    const startedAt = this.#clock.now();
    const isDue = this.#upcoming !== undefined && msUntilReadable(this.#upcoming, snapshot.ts) === 0;
    const next = isDue ? this.#upcoming : await this.#findNext(snapshot, waiters);
    const dueMs = next === undefined ? Infinity : msUntilReadable(next, snapshot.ts);
    this.#upcoming = dueMs === 0 ? undefined : next;
    // Without a later entry, only the trim marker shows that entries were appended and trimmed between polls.
    if (dueMs === 0 || this.#clock.now() >= this.#trimCheckAt) await this.#deliver(snapshot, waiters);
    // The window and the deadline count from the snapshot, so a slow store must not postpone them.
    const elapsedMs = this.#clock.now() - startedAt;
    const idleMs = Math.min(least("windowMs"), 1_000 * this.#tails.size / MAX_POLLS_PER_SECOND);
    this.#pollWithin(dueMs === 0 ? pollMs : Math.max(pollMs, idleMs - elapsedMs));
    if (dueMs > 0) this.#pollWithin(dueMs + Math.min(pollMs, 2 * TSO_STEP_MS) - elapsedMs);
  }

  async #findNext(snapshot: Snapshot, waiters: readonly Waiter[]): Promise<string | undefined> {
    const [key] = await snapshot.sub(this.#log.prefix)
      .scanKeys(positionRange(earliestPosition(waiters), LAST_POSITION), { limit: 1 }).toArray();
    return key && positionOf(key);
  }

  /** Reads pages until each of the waiters has one, or is at the end of the log. */
  async #deliver(snapshot: Snapshot, waiters: readonly Waiter[]): Promise<void> {
    while (waiters.length > 0) {
      const request = { after: earliestPosition(waiters), limit: PAGE_ENTRIES, isAtEnd: true };
      const page = await readPage(snapshot, { ...request, prefix: this.#log.prefix });
      for (const waiter of waiters) {
        if (waiter.after < page.lastPosition && this.#waiters.has(waiter)) waiter.resolve(page);
      }
      waiters = page.isFull ? waiters.filter((waiter) => this.#waiters.has(waiter)) : [];
    }
    this.#trimCheckAt = this.#clock.now() + TRIM_CHECK_MS;
  }

  /** Rounds the time down to a grid, so that the polls of many logs share TSO requests and batches. */
  #pollWithin(ms: number): void {
    const at = this.#clock.now() + ms;
    const pollAt = ms >= 2 * TSO_STEP_MS && ms < Infinity ? at - at % TSO_STEP_MS : at;
    if (pollAt >= this.#pollAt) return;
    this.#pollAt = pollAt;
    this.#sleeper.wake();
  }
}

function earliestPosition(waiters: readonly Waiter[]): string {
  return waiters.reduce((min, { after }) => after < min ? after : min, LAST_POSITION);
}

/** Per client. Above this rate, idle logs are polled less often, but at least once per window. */
const MAX_POLLS_PER_SECOND = 1_000;
const TRIM_CHECK_MS = 30_000;
