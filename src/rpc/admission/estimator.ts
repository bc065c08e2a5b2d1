// SPDX-License-Identifier: Apache-2.0
// Measures the queue in front of a new request: how many requests it holds, how long it takes, and how fast it
// drains. See `docs/contributing/admission.md`.

import type { Descriptor } from "../commands/descriptor.ts";
import { Arrivals } from "./arrivals.ts";
import { Flow, type Sample } from "./flow.ts";
import {
  HEADROOM,
  INTERVALS_PER_ROUND_TRIP,
  isQueued,
  isSlowToMeasure,
  MIN_OPEN_SIZE,
  MIN_OVERLOAD_REQUESTS,
  SETTLED_INTERVALS,
} from "./thresholds.ts";

/** The estimates are updated once per interval. Each flow counts in proportion to its recent requests in flight. */
export class Estimator {
  readonly arrivals: Arrivals = new Arrivals();
  /** See `LaneDeps`. */
  readonly distanceMs: () => number;
  readonly #pdLatencyMs: () => number;
  /** The round trip of a link that has become slower for both PD and this store, and otherwise 0. */
  slowLinkMs = 0;
  /** Whether the store has been faster than PD since PD became slow. */
  #isOnlyPdSlow = false;
  inFlight = 0;
  /** The means of the requests that were last served; see `Sample`. */
  latencyMs = 0;
  load = 0;
  sentAt = 0;
  /** See `Flow`. */
  jitterMs = 0;
  /**
   * Responses per millisecond, by Little's law, times `OtherLane.shareGrowth()`. It is too low for a round trip after
   * a latency step.
   */
  rate = 0;
  /** The median of the recent intervals' responses per millisecond. A latency step does not change it. */
  usualRate = 0;
  intervalMs = 0;
  /** The mean of the flows' base latencies. It is 0 before the first response. */
  baseMs = 0;
  /** The latency of the reads and lock requests as a part of `latencyMs` while they bypass the writes; otherwise 1. */
  readWeight = 1;
  /** Whether the reads bypass the writes, even if the lock requests do not, as under a write quota. */
  hasFastReads = false;
  /** Whether the reads show that the latency of the writes is a queue. */
  isSaturated = false;
  /** Since when the window has been limited; `Infinity` while it is not. */
  limitedAt: number = Infinity;
  /** When the store last responded, even with an error. */
  respondedAt: number = -Infinity;
  /** By priority and kind, with holes. */
  readonly #flows: (Flow | undefined)[] = [];
  /** The lowest base of any two round trips without a queue. */
  #settledBaseMs = Infinity;
  /** The latest consecutive intervals without a queue, and their lowest base. */
  readonly #unqueued = { intervals: 0, baseMs: Infinity };
  #lowestReadMs = Infinity;
  #startedAt = -Infinity;
  /** The responses per millisecond of the latest intervals, oldest first. */
  readonly #rates: number[] = Array(INTERVALS_PER_ROUND_TRIP).fill(0);

  constructor(distanceMs: () => number, pdLatencyMs: () => number) {
    this.distanceMs = distanceMs;
    this.#pdLatencyMs = pdLatencyMs;
  }

  /** The latency that is known not to be a queue. An unsettled base may be that of an overload that this client joined. */
  get floorMs(): number {
    const lowestMs = this.#settledBaseMs < Infinity ? this.#settledBaseMs : this.distanceMs();
    return Math.min(Math.max(lowestMs, this.slowLinkMs), this.baseMs);
  }

  /** The latency of a new request, if the requests in flight are all in the store's queue. */
  get expectedMs(): number {
    return (this.inFlight + 1) / this.rate;
  }

  /** Like `expectedMs`, which is too high if much of the latency is base and does not grow with the load. */
  get scaledMs(): number {
    return Math.min(this.expectedMs, this.latencyAt(this.inFlight + 1));
  }

  /** The lower of the latest latency and `expectedMs`. */
  get leastMs(): number {
    return Math.min(this.latencyMs, this.expectedMs);
  }

  /** Whether it has had several kinds of requests, so that its rate depends on their mix. */
  get isMixed(): boolean {
    return this.#flows.filter((flow) => flow !== undefined).length > 1;
  }

  /**
   * Whether the load is too light to tell a queue from a latency that varies, and a mistake would be costly. Such a load
   * has a low rate, and a window of that size would take many slow round trips to grow.
   */
  mayBeNoise(budgetMs: number): boolean {
    // The base of a larger load may be the queue of an overload that this client has joined.
    const unqueuedMs = this.inFlight < MIN_OVERLOAD_REQUESTS ? this.baseMs : this.floorMs;
    return this.load < MIN_OPEN_SIZE && this.latencyMs <= 2 * unqueuedMs &&
      isSlowToMeasure(unqueuedMs, budgetMs);
  }

  /** The latency at another load, if only the part above the base grows with it. */
  latencyAt(load: number): number {
    return this.baseMs + (this.latencyMs - this.baseMs) * load / this.load;
  }

  /** Whether reads with this latency neither wait in the lane's queue nor compete with it for CPU time. */
  isBypassedBy(readMs: number, budgetMs: number): boolean {
    // PD can be farther away than the store.
    const delayMs = readMs - Math.min(readMs, this.#lowestReadMs, this.distanceMs());
    return isQueued(this.latencyMs, readMs + delayMs * BYPASS_RATIO, budgetMs);
  }

  /** TiKV queues reads apart from writes, and by priority. Writes of data wait for Raft, and most locks do not. */
  flow({ isWrite, cost: { writesData } }: Descriptor<unknown, unknown>, priority = 0): Flow {
    const hasLockWaits = isWrite && !writesData;
    const index = priority * 3 + (hasLockWaits ? 2 : writesData ? 1 : 0);
    const flow = this.#flows[index] ??= new Flow(hasLockWaits, writesData);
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

  /** Records an interval. The lowest base counts, because that of a client which joins an overload keeps rising. */
  settleBase(isUnqueued: boolean): void {
    const run = this.#unqueued;
    run.intervals = isUnqueued ? run.intervals + 1 : 0;
    run.baseMs = isUnqueued ? Math.min(run.baseMs, this.baseMs) : Infinity;
    if (run.intervals >= SETTLED_INTERVALS) this.#settledBaseMs = Math.min(this.#settledBaseMs, run.baseMs);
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
    // The first writes of a burst of transactions are few, but can wait behind all of its reads.
    const isLight = !this.arrivals.isSurge ||
      (sample.flowLoad < MIN_OVERLOAD_REQUESTS && !isQueued(this.latencyMs, this.baseMs, budgetMs));
    if (isLight || latencyMs < flow.lightMs) flow.lightMs = latencyMs;
    this.inFlight -= flow.dropStragglers(flow, latencyMs, now) +
      (flow.lockFlow?.dropStragglers(flow, latencyMs, now) ?? 0);
    if (now - this.#startedAt < Math.max(this.latencyMs / INTERVALS_PER_ROUND_TRIP, MIN_INTERVAL_MS)) {
      return false;
    }
    this.intervalMs = now - this.#startedAt;
    this.#startedAt = now;
    this.arrivals.onInterval(sample.callRate, now);
    this.#measureFlows(budgetMs, now);
    this.#measureMeans();
    this.#measureReadWeight(budgetMs);
    this.#measureUsualRate();
    return true;
  }

  #measureFlows(budgetMs: number, now: number): void {
    this.isSaturated = false;
    for (const flow of this.#flows) flow?.measure();
    this.#measureLink(budgetMs);
    for (const flow of this.#flows) {
      if (flow === undefined || flow.totalServed === 0 || flow.load + flow.inFlight === 0) continue;
      const latencyMs = Math.max(flow.latencyMs, flow.waitedMs(now));
      // Without a measured load, a few writes would stand for the rate of the whole lane.
      const hasLoad = flow.load > 0 || flow.peak >= MIN_OVERLOAD_REQUESTS;
      const isSaturated = flow.writesData && hasLoad && this.#haveReadsQueued(latencyMs, budgetMs, now);
      if (isSaturated) {
        flow.latencyMs = latencyMs;
        flow.load ||= 1;
        this.isSaturated = true;
      }
      if (flow.served === 0) continue;
      flow.peaks.observe(flow, budgetMs, now);
      if (!isSaturated) flow.base.include(flow.peaks.recurringMs(this.inFlight) * HEADROOM);
      flow.base.observe(flow, this, !isSaturated && flow.sentAt <= this.limitedAt);
    }
  }

  /** A slow link delays every response of both PD and the store, so one faster interval disproves it. */
  #measureLink(budgetMs: number): void {
    const pdMs = this.#pdLatencyMs();
    this.slowLinkMs = 0;
    if (!isQueued(pdMs, this.distanceMs(), budgetMs)) {
      this.#isOnlyPdSlow = false;
      return;
    }
    const flows = this.#flows.filter((flow): flow is Flow => flow !== undefined && flow.served > 0);
    this.#isOnlyPdSlow ||= flows.some(({ latencyMs }) => latencyMs * HEADROOM < pdMs);
    if (this.#isOnlyPdSlow) return;
    this.slowLinkMs = pdMs;
    for (const { base } of flows) base.include(pdMs);
  }

  /**
   * TiKV responds to writes late and in batches, so their queue looks like a latency step. However, a slow disk leaves
   * the reads alone, whereas a surge that uses up the store's CPU time queues them too.
   */
  #haveReadsQueued(writeMs: number, budgetMs: number, now: number): boolean {
    return this.arrivals.isSurge &&
      this.#flows.some((flow) =>
        flow?.isRead === true && now - flow.servedAt < budgetMs && flow.latencyMs * HEADROOM < writeMs &&
        isQueued(flow.latencyMs, flow.base.ms, budgetMs)
      );
  }

  #measureMeans(): void {
    let [weight, latencyMs, jitterMs, baseMs, load, sentAt, serviceMs] = [0, 0, 0, 0, 0, 0, 0];
    for (const flow of this.#flows) {
      if (flow === undefined || flow.load === 0) continue;
      // Most of the pending lock requests may be waiting for a lock, so only the served ones count.
      const maxCount = flow.hasLockWaits ? flow.served * INTERVALS_PER_ROUND_TRIP : Infinity;
      const count = flow.weigh(Math.min(flow.peak, maxCount), this.intervalMs);
      weight += count;
      baseMs += count * flow.base.ms;
      latencyMs += count * flow.latencyMs;
      jitterMs += count * flow.jitterMs;
      load += count * flow.load;
      sentAt += count * flow.sentAt;
      serviceMs += count * flow.latencyMs / flow.load;
    }
    this.latencyMs = latencyMs / weight;
    this.jitterMs = jitterMs / weight;
    this.baseMs = baseMs / weight;
    this.load = load / weight;
    this.sentAt = sentAt / weight;
    this.rate = weight / serviceMs;
  }

  /** Reads that were sent before the latest writes and served earlier say nothing, because a shared queue may have grown. */
  #measureReadWeight(budgetMs: number): void {
    let [readMs, lockMs] = [0, 0];
    for (const flow of this.#flows) {
      if (flow === undefined || flow.writesData) continue;
      const hasOvertaken = flow.sentAt > this.sentAt + MIN_LATENCY_MS;
      if (flow.served === 0 && !hasOvertaken) continue;
      if (flow.isRead) readMs = Math.max(readMs, flow.latencyMs);
      else lockMs = Math.max(lockMs, flow.latencyMs);
    }
    const ms = Math.max(readMs, lockMs);
    if (ms === 0) return;
    this.#lowestReadMs = Math.min(this.#lowestReadMs, ms);
    this.readWeight = this.isBypassedBy(ms, budgetMs) ? ms / this.latencyMs : 1;
    if (readMs > 0) this.hasFastReads = this.isBypassedBy(readMs, budgetMs);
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

/** Reads that compete with the writes for CPU time wait for a larger part of their queue than one in this many. */
const BYPASS_RATIO = 16;
const MIN_INTERVAL_MS = 5;
const MIN_LATENCY_MS = 0.1;
