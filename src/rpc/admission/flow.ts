// SPDX-License-Identifier: Apache-2.0
// The requests that share one of a store's queues.

import { BaseLatency, type Measurement } from "./base_latency.ts";
import { Peaks } from "./peaks.ts";

/**
 * TiKV serves a queue only roughly in order: under load, a new request can overtake hundreds of others. A request
 * therefore stays in flight until it ends, unless it has been overtaken and is also much older than is typical. Such
 * a *straggler* waits for something other than the queue, such as a lock or a slow region.
 */
export class Flow implements Measurement {
  readonly hasLockWaits: boolean;
  readonly writesData: boolean;
  readonly base: BaseLatency = new BaseLatency();
  readonly peaks: Peaks = new Peaks();
  /** The pending requests, without the stragglers. */
  inFlight = 0;
  /** For writes of data, the other writes. Lock requests on one key overtake nothing, but commits overtake them. */
  lockFlow: Flow | undefined;
  /** The most requests in flight, and the number served, in the current interval. */
  peak = 0;
  served = 0;
  /** How much it counts in the lane's estimates; see `weigh()`. */
  #weight = 0;
  /** The means of the requests served in the latest interval that had any. `load` is 0 while the flow is idle. */
  latencyMs = 0;
  load = 0;
  sentAt = 0;
  /** The part of `load` that belonged to this flow, and the rate that follows from that part alone. */
  share = 1;
  ownRate = 0;
  /** The load of the request that was served last, and the part of that load that was served before it. */
  lastLoad = 0;
  provenLoad = 0;
  /** The rate at which this flow was served while that request was in flight. */
  provenRate = 0;
  /** The lowest latency since its load was last small or usual. The base can include this flow's own queue. */
  lightMs = 0;
  /**
   * The range of the latencies of requests that are sent together. It is measured by how far they overtake each other,
   * so a queue that grows or drains adds nothing.
   */
  jitterMs = 0;
  /** When the newest of the served requests was sent. */
  #newestSentAt = -Infinity;
  #typicalLogMs = 0;
  /** Some responses count only in part; see `onUnmeasured()`. */
  totalServed = 0;
  servedAt: number = -Infinity;
  pauseMs = 0;
  #pauseEndedAt = -Infinity;
  /** Since when it has had requests in flight. */
  #busySince = 0;
  #idleMs = 0;
  #latencySumMs = 0;
  #loadSum = 0;
  #ownLoadSum = 0;
  #sentAtSum = 0;
  #sequence = 0;
  /** The pending requests up to this sequence number are stragglers. */
  #lastStraggler = 0;
  /** The next requests to become stragglers: those sent by `at`, of which `count` are still pending. */
  readonly #cohort = { sequence: 0, at: -Infinity, count: 0 };

  constructor(hasLockWaits: boolean, writesData: boolean) {
    this.writesData = writesData;
    this.hasLockWaits = hasLockWaits;
  }

  get isRead(): boolean {
    return !this.writesData && !this.hasLockWaits;
  }

  /** A moving geometric mean, so that a minority of fast requests exposes a majority of slow ones. */
  get typicalMs(): number {
    return this.totalServed === 0 ? 0 : Math.exp(this.#typicalLogMs);
  }

  /** Since when it has had requests in flight without any being served. */
  get waitingSince(): number {
    return Math.max(this.#busySince, this.servedAt);
  }

  /** Counts a request, and returns its sequence number. */
  onSent(now: number): number {
    if (this.inFlight === 0) this.#busySince = now;
    this.peak = Math.max(this.peak, ++this.inFlight);
    return ++this.#sequence;
  }

  isStraggler({ sequence }: Sample): boolean {
    return sequence <= this.#lastStraggler;
  }

  /** Whether a request that ends now has overtaken most of those that were sent before it. */
  hasSkippedQueue({ servedBefore, flowLoad }: Sample): boolean {
    return 2 * (this.totalServed + 1 - servedBefore) < flowLoad;
  }

  /** Ends a request that is not a straggler. */
  onEnded({ sequence }: Sample): void {
    this.inFlight--;
    if (sequence <= this.#cohort.sequence) this.#cohort.count--;
  }

  /** Measures a request after `onEnded()`. */
  onServed(sample: Sample, latencyMs: number, wasLimited: boolean, now: number): void {
    const { sentAt, load, servedBefore, flowLoad } = sample;
    const pauseMs = now - Math.max(sentAt, this.servedAt);
    if (pauseMs > this.pauseMs || sentAt > this.#pauseEndedAt) {
      this.pauseMs = pauseMs;
      this.#pauseEndedAt = now;
    }
    this.#measureJitter(sample, latencyMs);
    this.servedAt = now;
    this.served++;
    this.#latencySumMs += latencyMs;
    // A request that has overtaken others did not wait for them, and would overstate the rate of a growing queue.
    // If no queue can be growing, the others are slow for their own reasons, and the window needs room for them.
    const allowance = wasLimited || latencyMs < 2 * this.base.ms ? SLOW_ALLOWANCE : 1;
    const servedShare = (++this.totalServed - servedBefore) / flowLoad;
    this.provenLoad = load * Math.min(1, servedShare);
    this.provenRate = flowLoad * Math.min(1, servedShare) / latencyMs;
    this.lastLoad = load * Math.min(1, servedShare * allowance);
    this.#loadSum += this.lastLoad;
    this.#ownLoadSum += this.lastLoad * (flowLoad / load);
    this.#sentAtSum += sentAt;
    const gain = this.totalServed === 1 ? 1 : Math.min(1 / 2, TYPICAL_GAIN / this.inFlight);
    this.#typicalLogMs += (Math.log(latencyMs) - this.#typicalLogMs) * gain;
  }

  /**
   * Records a response that gives no latency, because it has an error or has waited for a lock. Later requests have not
   * overtaken it. One that is faster than the others has skipped a part of the queue, and counts that much less.
   */
  onUnmeasured(sample: Sample, now: number): void {
    if (this.latencyMs === 0 || this.isStraggler(sample)) return;
    this.totalServed += Math.min(1, (now - sample.sentAt) / this.latencyMs);
  }

  /** What has explained its latency so far may have hidden a queue, and must not hide the next. */
  forgetPeaks(): void {
    this.base.forgetAdopted();
    this.peaks.clear();
  }

  /** Stops counting the requests that are much older than one that `flow` has just served, and returns their number. */
  dropStragglers(flow: Flow, latencyMs: number, now: number): number {
    const cohort = this.#cohort;
    const ageMs = (now - cohort.at) / STRAGGLER_AGE;
    if (ageMs <= latencyMs || ageMs <= flow.typicalMs) return 0;
    const stragglers = cohort.count;
    this.inFlight -= stragglers;
    this.#lastStraggler = cohort.sequence;
    cohort.sequence = this.#sequence;
    cohort.at = now;
    cohort.count = this.inFlight;
    return stragglers;
  }

  /** Updates the means. Those of a flow that only waits stay as they are, because TiKV responds in batches. */
  measure(): void {
    if (this.peak === 0 && this.#weight < 1) this.load = 0;
    if (this.served === 0) return;
    this.latencyMs = this.#latencySumMs / this.served;
    this.load = this.#loadSum / this.served;
    this.sentAt = this.#sentAtSum / this.served;
    this.share = this.#ownLoadSum / this.#loadSum;
    this.ownRate = this.#ownLoadSum / this.#latencySumMs;
  }

  /** How long its requests have waited without any being served. */
  waitedMs(now: number): number {
    return this.inFlight === 0 ? 0 : now - this.waitingSince;
  }

  /**
   * Updates and returns the weight. That of writes falls gradually, because transactions fill a window with reads
   * and writes in turns, and the rate of the reads alone would admit more than can commit.
   */
  weigh(count: number, intervalMs: number): number {
    this.#idleMs = this.peak > 0 ? 0 : this.#idleMs + intervalMs;
    if (!this.writesData || this.#idleMs > MAX_IDLE_MS) return this.#weight = count;
    const decay = Math.exp(-intervalMs / this.latencyMs / WEIGHT_ROUND_TRIPS);
    return this.#weight = Math.max(count, this.#weight * decay);
  }

  startInterval(): void {
    this.served =
      this.#latencySumMs =
      this.#loadSum =
      this.#ownLoadSum =
      this.#sentAtSum =
        0;
    this.peak = this.inFlight;
  }

  #measureJitter({ sentAt, flowLoad }: Sample, latencyMs: number): void {
    this.#newestSentAt = Math.max(this.#newestSentAt, sentAt);
    // The mean request is overtaken by half of the range.
    const changeMs = 2 * (this.#newestSentAt - sentAt) - this.jitterMs;
    // A few requests rarely overtake each other, whatever the jitter.
    const weight = changeMs > 0 ? 1 : Math.min(1, flowLoad / JITTER_LOAD);
    this.jitterMs += changeMs * weight * JITTER_GAIN;
    this.jitterMs = Math.min(this.jitterMs, 2 * Math.max(this.latencyMs, latencyMs));
  }
}

/** A request that was sent. */
export interface Sample {
  readonly flow: Flow;
  readonly sequence: number;
  readonly sentAt: number;
  /** The requests in flight in all flows when it was sent, including itself. */
  readonly load: number;
  /** Those of the store's other lane. */
  readonly otherLoad: number;
  /** Its flow's `inFlight` and `totalServed` at that time. */
  readonly flowLoad: number;
  readonly servedBefore: number;
  /** See `Arrivals`. */
  readonly callRate: number;
}

const STRAGGLER_AGE = 2;
const SLOW_ALLOWANCE = 2 * STRAGGLER_AGE;
const TYPICAL_GAIN = 4;
const JITTER_GAIN = 1 / 8;
const JITTER_LOAD = 128;
const WEIGHT_ROUND_TRIPS = 3;
const MAX_IDLE_MS = 1_000;
