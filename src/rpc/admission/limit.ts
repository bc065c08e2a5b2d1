// SPDX-License-Identifier: Apache-2.0
// The size of a limited window, and the check that the limit lowers the latency. An instance lasts for one overload.
// See `docs/contributing/admission.md`.

import type { Backlog } from "./backlog.ts";
import type { Budget } from "./budget.ts";
import { DrainSchedule } from "./drain_schedule.ts";
import type { Estimator } from "./estimator.ts";
import type { FormerLoad } from "./former_load.ts";
import type { OtherLane } from "./other_lane.ts";
import { HEADROOM, MIN_OPEN_SIZE, NOISE } from "./thresholds.ts";
import { Trial } from "./trial.ts";

/** Above the longest usual round trip. */
export const MAX_TARGET_MS = 600;

export interface LimitDeps {
  readonly estimator: Estimator;
  readonly budget: Budget;
  readonly otherLane: OtherLane;
  readonly formerLoad: FormerLoad;
}

export class Limit {
  /** The maximum of the estimator's rate. It decays only while the latency exceeds the target. */
  rate: number;
  readonly trial: Trial = new Trial();
  readonly #drains = new DrainSchedule();
  readonly #estimator: Estimator;
  readonly #budget: Budget;
  readonly #otherLane: OtherLane;
  readonly #formerLoad: FormerLoad;
  /** Whether other clients have taken a part of the former load's share. */
  #hasLostShare = false;
  /** The latency that yielding has not lowered. A drain resets it to 0. */
  #adoptedMs: number;
  /** The estimator's latency, without the changes that its jitter explains. */
  #latencyMs: number;
  #isDraining = false;
  /** Whether a request has timed out since the last drain began. */
  #hasTimedOut = false;
  /** When the latency last met the target. */
  #metAt = 0;
  /** The highest `rate` since the latency was last below the target, or since the last drain or adoption. */
  #highestRate: number;
  /** Whether the store has since been saturated at a lower rate, as it is when writes follow cheap reads. */
  #isRateOutdated = false;
  /** Since when the latency has stayed the same, and the estimator's rate at that time. */
  readonly #level = { at: 0, latencyMs: 0, rate: 0 };

  constructor({ estimator, budget, otherLane, formerLoad }: LimitDeps, now: number, adoptedMs = 0) {
    this.#estimator = estimator;
    this.#budget = budget;
    this.#otherLane = otherLane;
    this.#formerLoad = formerLoad;
    this.#adoptedMs = adoptedMs;
    this.rate = this.#highestRate = estimator.rate;
    this.#latencyMs = estimator.latencyMs;
    this.#restart(now);
  }

  /** Whether it has found a latency that yielding does not lower. */
  get hasAdopted(): boolean {
    return this.#adoptedMs > this.#estimator.floorMs;
  }

  /** The square root favors small windows, so that the shares of equal clients converge. */
  get size(): number {
    if (this.#isDraining) return this.rate * (this.#baseMs + (this.#targetMs - this.#baseMs) * DRAINED_QUEUE);
    const size = this.rate * this.#targetMs;
    // On a distant link, the target leaves little time for the queue that the square roots of all clients add.
    const spare = this.rate * Math.max(0, this.#budget.ms - this.#targetMs) * SPARE_SHARE;
    return size + Math.min(Math.sqrt(size), spare + 1 / 2);
  }

  /** Records an interval, and returns whether the limit was a mistake. The latency has then become the base. */
  onInterval(now: number): boolean {
    const { latencyMs, jitterMs, floorMs, rate, intervalMs } = this.#estimator;
    const { ms: budgetMs } = this.#budget;
    this.trial.observe(this.#estimator);
    this.#latencyMs = Math.min(Math.max(this.#latencyMs, latencyMs - jitterMs), latencyMs + jitterMs);
    // Requests that were faster than the base by chance do not prove a higher rate.
    const provenRate = rate * Math.min(1, latencyMs / Math.min(this.#baseMs, this.#latencyMs));
    const decay = Math.exp(-intervalMs / budgetMs);
    this.rate = Math.max(provenRate, latencyMs < this.#targetMs ? this.rate : this.rate * decay);
    this.#adoptedMs = Math.min(this.#adoptedMs, this.#latencyMs);
    this.#highestRate = Math.max(this.rate, latencyMs < this.#targetMs ? 0 : this.#highestRate);
    this.#isRateOutdated = this.rate < this.#highestRate &&
      (this.#isRateOutdated || (this.#isOwnQueueDraining && this.#estimator.isMixed));
    this.#hasLostShare ||= this.#formerLoad.hasLostShare(this.rate, latencyMs);
    if (this.#meetsTarget) {
      if (this.#adoptedMs <= floorMs) this.#drains.onTargetMet();
      this.#restart(now);
      return false;
    }
    if (this.trial.hasFailed || this.#hasYieldedInVain) this.#adopt(now);
    else if (this.#isChanging) this.#startLevel(now);
    return this.trial.hasFailed;
  }

  onTimeout(sentAt: number): void {
    this.trial.onTimeout(sentAt, this.#estimator);
    this.#hasTimedOut = true;
  }

  /** Tests whether a latency above the floor's target is a queue. */
  drainIfDue(backlog: Backlog, now: number, wallNow: number): void {
    const { latencyMs, intervalMs } = this.#estimator;
    const { hasAdopted } = this;
    const budgetMs = this.#sharedBudgetMs;
    this.#drains.observe(backlog, latencyMs, hasAdopted);
    const isAboveTarget = hasAdopted || now - this.#metAt > budgetMs;
    if (this.#isInBriefDrain || !isAboveTarget || !this.#drains.isDue(budgetMs, intervalMs, wallNow)) return;
    this.#adoptedMs = 0;
    this.#highestRate = this.rate;
    this.#restart(now);
    this.#isDraining = true;
    this.#hasTimedOut = false;
  }

  /** A drain is only a brief test, unless a timeout suggests that the store's queue is still too long. */
  get #isInBriefDrain(): boolean {
    return this.#isDraining && !this.#hasTimedOut;
  }

  /** The two lanes of a store must aim at the same queue, and drain it together. */
  get #sharedBudgetMs(): number {
    return Math.min(this.#budget.ms, this.#otherLane.budgetMs);
  }

  /** The latency that this limit does not try to remove. */
  get #baseMs(): number {
    return Math.max(this.#estimator.floorMs, this.#otherLane.queueMs, this.#adoptedMs);
  }

  /** The latency at which the window aims. */
  get #targetMs(): number {
    const { ms: budgetMs } = this.#budget;
    const baseMs = this.#baseMs;
    // Unlike their bases, the distance gives the clients of a store the same queue to aim at.
    const distanceMs = Math.max(
      this.#estimator.distanceMs(),
      this.#estimator.slowLinkMs,
      this.#otherLane.queueMs,
    );
    const nearMs = Math.min(distanceMs, baseMs) + targetQueueMs(this.#sharedBudgetMs);
    const halfwayMs = baseMs < budgetMs ? (baseMs + budgetMs) / 2 : Infinity;
    return Math.max(Math.min(Math.max(nearMs, baseMs * HEADROOM), halfwayMs), this.#regainingMs);
  }

  /** The target that regains a lost share; otherwise 0. It keeps a reserve, because the store may have become slower. */
  get #regainingMs(): number {
    const { latencyMs } = this.#formerLoad;
    const maxMs = this.#sharedBudgetMs / HEADROOM;
    return this.#hasLostShare && latencyMs < maxMs ? Math.min(latencyMs * HEADROOM, maxMs) : 0;
  }

  /**
   * Whether the limit must defend its highest rate. A small window regains it by its square root, and that of a store
   * which serves far out of order may have been a brief peak.
   */
  get #defendsRate(): boolean {
    const { latencyMs, jitterMs } = this.#estimator;
    return this.#highestRate * this.#targetMs > MIN_OPEN_SIZE && jitterMs < latencyMs / 2;
  }

  /** A latency slightly above the target is usual. However, one that is no queue keeps shrinking a large window. */
  get #meetsTarget(): boolean {
    const isShrinking = this.#defendsRate && (this.#isDraining || this.rate * NOISE < this.#highestRate);
    return this.#estimator.latencyMs < this.#targetMs * (isShrinking ? 1 : NOISE);
  }

  /** Whether a queue is draining, or a client that has joined is filling it and will soon yield too. */
  get #isChanging(): boolean {
    const latencyMs = this.#latencyMs;
    return latencyMs * NOISE < this.#level.latencyMs || latencyMs > this.#level.latencyMs * HEADROOM;
  }

  /** Whether sending less has lowered the latency, and has hardly lowered the rate. */
  get #isOwnQueueDraining(): boolean {
    const { latencyMs, rate } = this.#level;
    return this.#latencyMs * NOISE < latencyMs && this.#estimator.rate * Math.sqrt(NOISE) > rate;
  }

  /** Whether sending less has only cost throughput, so that the latency is not the client's own queue. */
  get #hasYieldedInVain(): boolean {
    const { latencyMs, rate, sentAt } = this.#estimator;
    const maxRoundTrips = this.#isInBriefDrain ? 2 * DRAIN_ROUND_TRIPS : MAX_YIELD_ROUND_TRIPS;
    const hasWaited = (!this.#isChanging && sentAt > this.#level.at + DRAIN_ROUND_TRIPS * latencyMs) ||
      sentAt > this.#metAt + maxRoundTrips * latencyMs;
    return hasWaited && (this.#isDraining || rate < this.#highestRate / 2);
  }

  #adopt(now: number): void {
    // A latency that has outgrown an adopted one is a growing queue, in which a higher rate would cause timeouts.
    const hasGrown = this.hasAdopted;
    this.#estimator.adoptBase();
    this.#adoptedMs = this.#latencyMs;
    if (this.#isDraining) this.#drains.onDrainFailed(this.#adoptedMs);
    if (this.#isInBriefDrain) {
      // The window gets its rate back, but no headroom, because all clients that have drained return at once.
      this.rate = Math.max(this.rate, this.#highestRate * this.#baseMs / this.#targetMs);
    } else if (!hasGrown && !this.#isRateOutdated && this.#defendsRate) {
      // A large window would not regain what it has yielded before the next drain.
      this.rate = this.#highestRate;
    }
    this.#highestRate = this.rate;
    this.#restart(now);
  }

  #restart(now: number): void {
    this.#isDraining = false;
    this.#metAt = now;
    this.#startLevel(now);
  }

  #startLevel(now: number): void {
    this.#level.at = now;
    this.#level.latencyMs = this.#latencyMs;
    this.#level.rate = this.#estimator.rate;
    this.#estimator.markBase();
  }
}

/** The queue that a limited window keeps in a nearby store. */
function targetQueueMs(budgetMs: number): number {
  return Math.min(budgetMs * TARGET, MAX_TARGET_MS);
}

const TARGET = 0.22;
const SPARE_SHARE = 1 / 8;
const DRAINED_QUEUE = 0.4;
const DRAIN_ROUND_TRIPS = 1.5;
const MAX_YIELD_ROUND_TRIPS = 10;
