// SPDX-License-Identifier: Apache-2.0
// Measures the queue in front of a new request: how many requests it holds, how long it takes, and how fast it
// drains. See `docs/contributing/admission.md`.

import type { Descriptor } from "../commands/descriptor.ts";
import { Arrivals } from "./arrivals.ts";
import { Flow, type Sample } from "./flow.ts";
import { Saturation } from "./saturation.ts";
import { INTERVALS_PER_ROUND_TRIP } from "./thresholds.ts";

/** The estimates are updated once per interval. Each flow counts in proportion to its recent requests in flight. */
export class Estimator {
  readonly arrivals: Arrivals = new Arrivals();
  /** See `LaneDeps`. */
  readonly distanceMs: () => number;
  inFlight = 0;
  /** The means of the requests that were last served; see `Sample`. */
  latencyMs = 0;
  load = 0;
  sentAt = 0;
  /** Responses per millisecond, by Little's law. It is too low for a round trip after a latency step. */
  rate = 0;
  /** The median of the recent intervals' responses per millisecond. A latency step does not change it. */
  usualRate = 0;
  intervalMs = 0;
  /** The mean of the flows' base latencies. It is 0 before the first response. */
  baseMs = 0;
  /** The lowest base that has lasted for two round trips of an open window. */
  settledBaseMs: number = Infinity;
  /** Since when the window has been limited; `Infinity` while it is not. */
  limitedAt: number = Infinity;
  /** When the store last responded, even with an error. */
  respondedAt: number = -Infinity;
  /** By priority, with holes. */
  readonly #saturations: (Saturation | undefined)[] = [];
  /** By priority and kind, with holes. */
  readonly #flows: (Flow | undefined)[] = [];
  #startedAt = -Infinity;
  /** The slowest recent request. */
  readonly #peak = { latencyMs: 0, load: 1, at: -Infinity };
  /** The responses per millisecond of the latest intervals, oldest first. */
  readonly #rates: number[] = Array(INTERVALS_PER_ROUND_TRIP).fill(0);

  constructor(distanceMs: () => number) {
    this.distanceMs = distanceMs;
  }

  /** Until then, the base may be the queue of an overload that this client has joined. */
  get hasSettled(): boolean {
    return this.settledBaseMs < Infinity;
  }

  /** The latency that is known not to be a queue. */
  get floorMs(): number {
    return Math.min(this.hasSettled ? this.settledBaseMs : this.distanceMs(), this.baseMs);
  }

  /** The higher estimate, because a client that is unsure admits. */
  get drainRate(): number {
    return Math.max(this.rate, this.usualRate);
  }

  /** The latency of a new request, if the requests in flight are all in the store's queue. */
  get expectedMs(): number {
    return (this.inFlight + 1) / this.drainRate;
  }

  /** Like `expectedMs`, which is too high if much of the latency is base and does not grow with the load. */
  get scaledMs(): number {
    const queueMs = (this.latencyMs - this.baseMs) * (this.inFlight + 1) / this.load;
    return Math.min(this.expectedMs, this.baseMs + queueMs);
  }

  /** Like `expectedMs`, which is too low if other clients refill the store's queue as this one's requests drain. */
  get sharedMs(): number {
    return Math.min(this.latencyMs, (this.inFlight + 1) / this.rate);
  }

  /** The latency of the slowest recent request, scaled down as the queue drains. */
  get highestMs(): number {
    return this.#peak.latencyMs * Math.min(1, (this.inFlight + 1) / this.#peak.load);
  }

  /** TiKV queues reads apart from writes, and by priority. Writes of data wait for Raft, and most locks do not. */
  flow({ isWrite, cost: { writesData } }: Descriptor<unknown, unknown>, priority = 0): Flow {
    const hasLockWaits = isWrite && !writesData;
    const index = priority * 3 + (hasLockWaits ? 2 : writesData ? 1 : 0);
    const flow = this.#flows[index] ??= new Flow(hasLockWaits, writesData);
    if (!isWrite) this.#saturations[priority] ??= new Saturation(flow);
    if (writesData) flow.lockFlow ??= this.#flows[priority * 3 + 2];
    return flow;
  }

  /** Counts a request, and returns its sequence number. */
  onSent(flow: Flow, now: number): number {
    this.inFlight++;
    return flow.onSent(now);
  }

  /** Ends a request that is not a straggler. */
  onEnded(sample: Sample): void {
    this.inFlight--;
    sample.flow.onEnded(sample);
  }

  /** See `BaseLatency`. */
  markBase(): void {
    for (const flow of this.#flows) flow?.base.mark();
  }

  /** Takes effect with the next interval. */
  adoptBase(): void {
    for (const flow of this.#flows) flow?.base.adopt();
  }

  /** Measures a request after `onEnded()`. Returns whether that completed an interval. */
  onServed(sample: Sample, budgetMs: number, now: number): boolean {
    const latencyMs = Math.max(now - sample.sentAt, MIN_LATENCY_MS);
    const { flow } = sample;
    flow.onServed(sample, latencyMs, sample.sentAt > this.limitedAt, now);
    this.inFlight -= flow.dropStragglers(flow, latencyMs, now) +
      (flow.lockFlow?.dropStragglers(flow, latencyMs, now) ?? 0);
    const peak = this.#peak;
    if (latencyMs >= peak.latencyMs || now - peak.at > PEAK_MS) {
      peak.latencyMs = latencyMs;
      peak.load = sample.load;
      peak.at = now;
    }
    if (now - this.#startedAt < Math.max(this.latencyMs / INTERVALS_PER_ROUND_TRIP, MIN_INTERVAL_MS)) {
      return false;
    }
    this.intervalMs = now - this.#startedAt;
    this.#startedAt = now;
    this.arrivals.onInterval(sample.callRate, now);
    this.#measureFlows(budgetMs, now);
    this.#measureMeans();
    this.#measureUsualRate();
    return true;
  }

  #measureFlows(budgetMs: number, now: number): void {
    for (const saturation of this.#saturations) saturation?.observe(this.intervalMs, budgetMs, now);
    for (const flow of this.#flows) {
      flow?.measure();
      if (flow === undefined || flow.load === 0) continue;
      const latencyMs = Math.max(flow.latencyMs, flow.waitedMs(now));
      const isSaturated = flow.writesData &&
        this.#saturations.some((reads) => reads?.explains(latencyMs, now));
      if (isSaturated) flow.latencyMs = latencyMs;
      if (flow.served > 0) flow.base.observe(flow, this, !isSaturated && flow.sentAt <= this.limitedAt);
    }
  }

  #measureMeans(): void {
    let [weight, latencyMs, baseMs, load, sentAt, serviceMs] = [0, 0, 0, 0, 0, 0];
    for (const flow of this.#flows) {
      if (flow === undefined || flow.load === 0) continue;
      // Most of the pending lock requests may be waiting for a lock, so only the served ones count.
      const maxCount = flow.hasLockWaits ? flow.served * INTERVALS_PER_ROUND_TRIP : Infinity;
      const isSlowWrite = flow.writesData &&
        this.#saturations.some((reads) => reads?.isSeparateQueue(flow.latencyMs));
      const count = flow.weigh(Math.min(flow.peak, maxCount), this.intervalMs, isSlowWrite);
      weight += count;
      baseMs += count * flow.base.ms;
      latencyMs += count * flow.latencyMs;
      load += count * flow.load;
      sentAt += count * flow.sentAt;
      serviceMs += count * flow.latencyMs / flow.load;
    }
    this.latencyMs = latencyMs / weight;
    this.baseMs = baseMs / weight;
    this.load = load / weight;
    this.sentAt = sentAt / weight;
    this.rate = weight / serviceMs;
  }

  /** The responses of a faster flow count less, as its requests do in `inFlight`. */
  #measureUsualRate(): void {
    let responses = 0;
    for (const flow of this.#flows) {
      if (flow === undefined) continue;
      responses += flow.served * Math.min(1, flow.latencyMs / this.latencyMs);
      flow.startInterval();
    }
    this.#rates.shift();
    this.#rates.push(responses / this.intervalMs);
    this.usualRate = this.#rates.toSorted((a, b) => a - b)[this.#rates.length >> 1] ?? 0;
  }
}

const MIN_INTERVAL_MS = 5;
const MIN_LATENCY_MS = 0.1;
const PEAK_MS = 2_000;
