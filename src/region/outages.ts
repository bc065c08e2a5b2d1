// SPDX-License-Identifier: Apache-2.0
// Lets the requests to a leaderless region share one probe. An outage begins when a request finds no usable
// leader, and ends when the leader responds to any request. One request, the prober, keeps retrying; the others
// wait and send nothing. A new request still makes its first attempt, so it can end the outage too.
//
// - The role belongs to a `RegionCall`, and is free again when that returns. The next request to fail takes it.
// - If the prober makes no progress, or has left, one waiter at a time is woken to try in its place.
// - A failed store leaves many regions leaderless. Their probers then wait as well, while one shared PD
//   request watches for the new leaders. They retry on their own at longer intervals, in case PD lags.

import { runDetached } from "../async/context.ts";
import { WaitQueue } from "../async/sync/wait_queue.ts";
import type { Clock, Timer } from "../async/time/clock.ts";
import type { Operation } from "../async/operation/operation.ts";
import { compareBytes } from "../bytes/compare.ts";
import { keyAfter } from "../bytes/key_range.ts";
import type { Region } from "./cache/region.ts";
import type { SenderOptions } from "./request.ts";

interface Waiter {
  isDone: boolean;
  wake(): void;
}

/** The requests that have found one region without a leader. */
export class Outage {
  readonly #clock: Clock;
  readonly #waiters = new WaitQueue<Waiter>();
  #prober: object | undefined;
  #timer: Timer | undefined;
  /** Requests that have joined and not left. */
  members = 0;
  isOver = false;
  /** Set while the prober waits for PD to report a new leader. */
  wakeProber: (() => void) | undefined;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** The longest pause between probes. Shorter for many waiters, which would poll densely on their own. */
  get probeIntervalMs(): number {
    return Math.max(
      MIN_PROBE_INTERVAL_MS,
      Math.min(PROBE_INTERVAL_MS, Math.ceil(PROBE_PERIOD_PER_CALL_MS / this.members)),
    );
  }

  /** Returns whether a request that has just failed should retry, and gives it the role if that is free. */
  tryProbe(call: object): boolean {
    if (this.isOver) return true;
    if ((this.#prober ??= call) !== call) return false;
    this.#restartTimer();
    return true;
  }

  /** Waits until the outage ends, it is this request's turn to try, or its time is nearly over. */
  async wait(operation: Operation, { regionId, cause }: OutageCause): Promise<void> {
    const waiter: Waiter = { isDone: false, wake: () => {} };
    const until = new Promise<void>((resolve) => waiter.wake = resolve);
    this.#waiters.add(waiter);
    if (this.#timer === undefined) this.#restartTimer();
    try {
      await operation.backoffs.waitUntil("regionMiss", cause, { until, regionId });
    } finally {
      if (!waiter.isDone) {
        waiter.isDone = true;
        this.#waiters.recordDone();
        if (this.#waiters.size === 0) this.#restartTimer();
      }
    }
  }

  release(call: object): void {
    if (this.#prober === call) this.#prober = undefined;
  }

  end(): void {
    this.isOver = true;
    this.wakeProber?.();
    this.#wake(Infinity);
  }

  #wake(count: number): void {
    for (const waiter of this.#waiters.dequeue(count)) {
      waiter.isDone = true;
      waiter.wake();
    }
    this.#restartTimer();
  }

  #restartTimer(): void {
    this.#timer?.cancel();
    this.#timer = this.#waiters.size === 0
      ? undefined
      : this.#clock.timer(STALLED_PROBE_MS, () => this.#wake(this.wakeProber === undefined ? 1 : 0));
  }
}

export interface OutageCause {
  readonly regionId: bigint;
  /** The error to report if the request times out. */
  readonly cause: unknown;
}

/** The current outages, by region. */
export class Outages {
  readonly #options: Pick<SenderOptions, "loader" | "regions" | "settings">;
  readonly #outages = new Map<bigint, Outage>();
  /** The regions to look up in PD, least recently polled first. */
  readonly #watched = new Map<Outage, Region>();
  #stopPolling: (() => void) | undefined;
  #polledAt = -Infinity;

  constructor(options: Pick<SenderOptions, "loader" | "regions" | "settings">) {
    this.#options = options;
  }

  get size(): number {
    return this.#outages.size;
  }

  /** Joins or begins a region's outage. The caller must {@linkcode Outages.leave} it. */
  join(regionId: bigint): Outage {
    const outage = this.#outages.get(regionId) ?? new Outage(this.#options.settings.environment.clock);
    this.#outages.set(regionId, outage);
    outage.members++;
    return outage;
  }

  leave(regionId: bigint, outage: Outage): void {
    if (--outage.members === 0 && !outage.isOver) this.#outages.delete(regionId);
  }

  /** Ends a region's outage, if it has one, and wakes every waiter. */
  end(regionId: bigint): void {
    this.#outages.get(regionId)?.end();
    this.#outages.delete(regionId);
  }

  /** Makes a prober wait until PD reports a leader on a reachable store, or it is time to probe again. */
  async watch(
    outage: Outage,
    { region, operation, cause }: {
      readonly region: Region;
      readonly operation: Operation;
      readonly cause: unknown;
    },
  ): Promise<void> {
    const until = new Promise<void>((resolve) => outage.wakeProber = resolve);
    const maxMs = Math.min(MAX_WATCH_MS, 2 * PROBE_INTERVAL_MS * this.size);
    this.#watched.set(outage, region);
    if (this.#stopPolling === undefined) this.#schedulePoll();
    try {
      await operation.backoffs.waitUntil("regionMiss", cause, { until, maxMs, regionId: region.id });
    } finally {
      outage.wakeProber = undefined;
      this.#watched.delete(outage);
      if (this.#watched.size === 0) {
        this.#stopPolling?.();
        this.#stopPolling = undefined;
      }
    }
  }

  #schedulePoll(): void {
    const { clock } = this.#options.settings.environment;
    const controller = new AbortController();
    const poll = async (): Promise<void> => {
      this.#polledAt = clock.now();
      // A failure is reported in the `region-load` event, and the probers do not depend on PD.
      await this.#poll(controller.signal).catch(() => {});
      if (!controller.signal.aborted) this.#schedulePoll();
    };
    const delayMs = this.#polledAt + PROBE_INTERVAL_MS - clock.now();
    const timer = runDetached(() => clock.timer(Math.max(0, delayMs), () => void poll()));
    this.#stopPolling = (): void => {
      timer.cancel();
      controller.abort();
    };
  }

  async #poll(signal: AbortSignal): Promise<void> {
    const { loader, regions } = this.#options;
    const page = [...this.#watched].slice(0, MAX_POLLED_REGIONS);
    for (const [outage, region] of page) {
      this.#watched.delete(outage);
      this.#watched.set(outage, region);
    }
    const ranges = page.map(([, { start }]) => start).sort(compareBytes)
      .filter((start, index, starts) =>
        index === 0 || compareBytes(starts[index - 1] as Uint8Array, start) < 0
      )
      .map((start) => ({ start, end: keyAfter(start) }));
    const loaded = await loader.byRanges(ranges, ranges.length, {
      signal,
      leaderOnly: false,
      missReason: "no-leader",
    });
    // An insert invalidates the region that it replaces.
    for (const region of loaded.regions) {
      if (region.leader.store.liveness === "reachable") regions.insert(region);
    }
    for (const [outage, region] of page) if (!region.isValid) outage.wakeProber?.();
  }
}

/** The longest pause between shared probes: half of the longest backoff of a request that retries alone. */
export const PROBE_INTERVAL_MS = 250;
const MIN_PROBE_INTERVAL_MS = 10;
/** Longer than an election, so that the probes add less than one request for each waiter. */
const PROBE_PERIOD_PER_CALL_MS = 25_000;
const STALLED_PROBE_MS = 400;
const MAX_WATCH_MS = 4_000;
const MAX_POLLED_REGIONS = 1_024;
