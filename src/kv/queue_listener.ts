// SPDX-License-Identifier: Apache-2.0
// The loop behind `listenQueue()`.
//
// Delivered messages leave MVCC tombstones, so each poll starts at a low watermark, below which the queue was
// empty. A message's key derives from a timestamp before its commit, so it may commit below the watermark.
// Local writes and the change feed then lower the watermark; without a feed, periodic rescans do.

import type { Clock } from "../async/time/clock.ts";
import { type ClientInternals, getInternals } from "../client/internals.ts";
import { physicalMsOf } from "../types.ts";
import { Sleeper } from "../async/time/sleeper.ts";
import { type Lease, LEASE_MS, type LeaseAction, type PollResult } from "./queue.ts";
import { type RetryTask, retryWithBackoff } from "../client/retrying.ts";
import { runFeed } from "./changes.ts";
import type { KvStore } from "./store.ts";

/** Delivers the messages of a database to a handler, at least once each. */
export class QueueListener {
  readonly #store: KvStore;
  readonly #handler: (payload: Uint8Array) => Promise<void>;
  readonly #abortController = new AbortController();
  readonly #signal: AbortSignal;
  readonly #clock: Clock;
  readonly #warn: ClientInternals["warn"];
  readonly #pause: Sleeper;
  readonly #deliveries = new Set<Promise<void>>();
  readonly #pendingUpdates = new Set<Promise<void>>();
  readonly #rescans = RESCAN_SCHEDULES.map((rescan) => ({ ...rescan, lastAt: -Infinity }));
  #lowWatermarkMs = 0;
  /**
   * The due time of the next message. Also compared with change feed timestamps, because TSO time can jump
   * ahead of a local timer.
   */
  #nextDueMs = Infinity;
  #lastFeedEventAt = -Infinity;
  #lastMessageAt: number;

  constructor(store: KvStore, handler: (payload: Uint8Array) => Promise<void>, signal: AbortSignal) {
    const { warn, environment: { clock } } = getInternals(store.client);
    this.#store = store;
    this.#handler = handler;
    this.#signal = AbortSignal.any([signal, this.#abortController.signal]);
    this.#clock = clock;
    this.#warn = warn;
    this.#pause = new Sleeper(clock);
    this.#lastMessageAt = clock.now();
  }

  /** Runs until the signal aborts. Running handlers then get a grace period. */
  async run(): Promise<void> {
    const { local, queueTopic } = this.#store;
    local.subscribe(queueTopic, (versionstamp) => this.#pollFrom(physicalMsOf(versionstamp)), this.#signal);
    const feed = runFeed(this.#task("The change feed of a KV queue"), () => this.#consumeFeed());
    try {
      while (!this.#signal.aborted) await this.#pollAndDispatch();
    } finally {
      this.#abortController.abort();
      const gracePeriod = new Sleeper(this.#clock);
      void Promise.all(this.#deliveries).then(() => gracePeriod.wake());
      await gracePeriod.wait(GRACE_PERIOD_MS);
      await Promise.all([feed, ...this.#pendingUpdates]);
    }
  }

  async #consumeFeed(): Promise<void> {
    try {
      for await (const { atMs, dueMs } of this.#store.queue.events(this.#signal)) {
        // One full scan picks up the messages committed before the feed started.
        if (this.#lastFeedEventAt === -Infinity) this.#pollFrom(0);
        else if (dueMs < Infinity || atMs >= this.#nextDueMs) this.#pollFrom(dueMs);
        this.#lastFeedEventAt = this.#clock.now();
      }
    } finally {
      this.#lastFeedEventAt = -Infinity;
      this.#pause.wake();
    }
  }

  #pollFrom(dueMs: number): void {
    this.#lowWatermarkMs = Math.min(this.#lowWatermarkMs, dueMs);
    this.#pause.wake();
  }

  get #hasFeed(): boolean {
    return this.#clock.now() - this.#lastFeedEventAt < FEED_STALL_MS;
  }

  async #pollAndDispatch(): Promise<void> {
    if (this.#deliveries.size >= MAX_CONCURRENT_DELIVERIES) {
      return void await this.#pause.wait(LEASE_MS, this.#signal);
    }
    // The change feed lags by seconds, so a recently active queue is also polled.
    const isIdle = this.#hasFeed && this.#clock.now() - this.#lastMessageAt > IDLE_THRESHOLD_MS;
    const lookaheadMs = isIdle ? Infinity : POLL_MS;
    const poll = await this.#poll(lookaheadMs);
    if (poll === undefined) return;
    this.#nextDueMs = poll.firstDueMs;
    for (const lease of poll.leases) {
      this.#lastMessageAt = this.#clock.now();
      const delivery = this.#deliver(lease).finally(() => {
        if (this.#deliveries.size >= MAX_CONCURRENT_DELIVERIES) this.#pause.wake();
        this.#deliveries.delete(delivery);
      });
      this.#deliveries.add(delivery);
    }
    if (poll.leases.length > 0) return;
    const dueInMs = poll.firstDueMs > poll.nowMs ? poll.firstDueMs - poll.nowMs : LOCKED_BACKOFF_MS;
    const wakeAt = this.#clock.now() + Math.min(dueInMs, lookaheadMs);
    do {
      if (await this.#pause.wait(Math.min(wakeAt - this.#clock.now(), FEED_STALL_MS / 2), this.#signal)) {
        return;
      }
    } while (this.#hasFeed && this.#clock.now() < wakeAt && !this.#signal.aborted);
  }

  async #poll(lookaheadMs: number): Promise<PollResult | undefined> {
    let fromMs = this.#lowWatermarkMs;
    for (const rescan of this.#hasFeed ? [] : this.#rescans) {
      if (this.#clock.now() - rescan.lastAt < rescan.intervalMs) continue;
      rescan.lastAt = this.#clock.now();
      fromMs = Math.max(fromMs - rescan.lookbackMs, 0);
    }
    // Reset the watermark; a local write during the poll lowers it again.
    this.#lowWatermarkMs = Infinity;
    const range = { fromMs, lookaheadMs, limit: MAX_CONCURRENT_DELIVERIES - this.#deliveries.size };
    const poll = await retryWithBackoff(
      this.#task("Polling a KV queue"),
      () => this.#store.queue.poll(range),
    );
    if (poll !== undefined) {
      this.#lowWatermarkMs = Math.min(this.#lowWatermarkMs, poll.firstDueMs, poll.nowMs - OVERLAP_MS);
    }
    return poll;
  }

  async #deliver(lease: Lease): Promise<void> {
    if (this.#signal.aborted) return await this.#updateLease(lease, "release");
    if (lease.message.isLeased === true) {
      this.#warn(
        "The lease of a KV queue message expired before its handler finished; the attempt counts as failed",
      );
      return await this.#updateLease(lease, "fail");
    }
    const finished = new Sleeper(this.#clock);
    const renewalTask = this.#renew(lease, finished);
    let action: LeaseAction = "ack";
    try {
      await this.#handler(lease.message.payload);
    } catch (error) {
      action = "fail";
      this.#warn(`A KV queue handler threw; retries left: ${lease.message.backoffMs.length}`, error);
    }
    finished.wake();
    await renewalTask;
    await this.#updateLease(lease, action);
  }

  async #renew(lease: Lease, finished: Sleeper): Promise<void> {
    while (!await finished.wait(LEASE_MS / 3, this.#signal) && !this.#signal.aborted) {
      await this.#updateLease(lease, "renew");
    }
  }

  async #updateLease(lease: Lease, action: LeaseAction): Promise<void> {
    const name = `Updating a KV queue message (${action})`;
    const update = (): Promise<void> => this.#store.queue.update(lease, action);
    const pendingUpdate = (this.#signal.aborted ? update() : retryWithBackoff(this.#task(name), update))
      .catch((error) => this.#warn(`${name} failed; the message may be delivered again`, error));
    this.#pendingUpdates.add(pendingUpdate);
    await pendingUpdate;
    this.#pendingUpdates.delete(pendingUpdate);
  }

  #task(name: string): RetryTask {
    return { client: this.#store.client, name, signal: this.#signal };
  }
}

const MAX_CONCURRENT_DELIVERIES = 100;
const POLL_MS = 250;
/** The backoff when another listener has locked all due messages. */
const LOCKED_BACKOFF_MS = 25;
/** How long polling continues after the last message. */
const IDLE_THRESHOLD_MS = 5_000;
const FEED_STALL_MS = 10_000;
const GRACE_PERIOD_MS = 1_000;
/** The watermark trails each poll by this much, because nearly every transaction commits within this time. */
const OVERLAP_MS = 1_000;
/**
 * Rescan schedules: look back 60 s (3x the default write timeout) every 5 s, and scan everything every 10
 * min.
 */
const RESCAN_SCHEDULES = [{ intervalMs: 5_000, lookbackMs: 60_000 }, {
  intervalMs: 600_000,
  lookbackMs: Infinity,
}];
