// SPDX-License-Identifier: Apache-2.0
// Decides how many requests may be in flight to a store. The state and the size are computed anew from each
// interval's estimates. `docs/contributing/admission.md` gives the invariants and the reason for each constant.

import type { Clock } from "../../async/time/clock.ts";
import { BaseLatency, NOISE } from "./base_latency.ts";
import type { Estimator } from "./estimator.ts";
import type { Sample } from "./flow.ts";

/**
 * - `open`: there is no sign of a queue. Only a sudden burst waits, and briefly.
 * - `queued`: the store has a queue. It may grow, but stays below the budget.
 * - `limited`: the demand does not fit into the budget. The store's queue is kept near the target.
 * - `silent`: requests time out and there are no responses. Only probes are sent.
 */
export type WindowState = "open" | "queued" | "limited" | "silent";

/** The requests that the window has kept from the store. */
export interface Backlog {
  /** Those that wait, and those that were rejected recently. */
  readonly demand: number;
  readonly isShedding: boolean;
}

export class Window {
  /** The shortest time that a recent request could spend on one round trip. */
  budgetMs: number = MAX_BUDGET_MS;
  /** In `open`, the size that responses have proven harmless. In `queued` and `limited`, the limit. */
  size = 0;
  readonly base: BaseLatency;
  readonly #estimator: Estimator;
  readonly #clock: Clock;
  /** The state, apart from silence. */
  #level: Exclude<WindowState, "silent"> = "open";
  #isSilent = false;
  /** The shortest budget since `#budgetAt`, which replaces `budgetMs` after `QUIET_MS`. */
  #nextBudgetMs = MAX_BUDGET_MS;
  #budgetAt = -Infinity;
  /** The highest recent rate. */
  #bestRate = 0;
  /** When the demand last exceeded the capacity. */
  #excessAt = -Infinity;
  #openedAt = 0;
  #silenceEndedAt = -Infinity;
  /** When timeouts last corrected the window. Only requests sent since then show the effect. */
  #correctedAt = -Infinity;
  /** When the state was last confirmed, and when a request was last sent. */
  #confirmedAt = 0;
  #sentAt = 0;

  constructor(estimator: Estimator, clock: Clock) {
    this.#estimator = estimator;
    this.#clock = clock;
    this.base = new BaseLatency(estimator);
  }

  get state(): WindowState {
    return this.#isSilent ? "silent" : this.#level;
  }

  /**
   * Returns when the next request may be sent, unless a response makes room earlier.
   * @param waitingSince since when requests have been waiting without interruption
   * @param timeLeftMs the time that the request's call has for this round trip
   */
  nextSendAt(waitingSince: number, timeLeftMs: number): number {
    const { inFlight, latencyMs } = this.#estimator;
    if (this.#isSilent) return this.#sentAt + this.budgetMs / PROBES_PER_BUDGET;
    if (inFlight < this.size) return -Infinity;
    if (this.#level !== "open") return Infinity;
    // A burst waits for the first responses, which costs a round trip. The longer that is, the more is risked.
    const burstSize = Math.min(latencyMs * USUAL_RATE, this.budgetMs * LOWEST_RATE);
    // Even one at a time, a fast store serves this many in a small part of the budget.
    const serialSize = latencyMs > 0 ? Math.sqrt(this.budgetMs / latencyMs) : 0;
    const size = Math.max(this.size, MIN_OPEN_SIZE, burstSize, serialSize);
    if (inFlight < size) return -Infinity;
    const waitMs = Math.ceil(Math.log2((inFlight + 1) / size)) * timeLeftMs * NEGLIGIBLE;
    // A wait that ends before the first response can arrive protects nothing.
    return waitMs < latencyMs ? -Infinity : Math.max(waitingSince, this.#openedAt) + waitMs;
  }

  /** Like `nextSendAt()`, for a window that is full of requests that may be waiting for a lock. */
  nextSendBesideLockWaitsAt(): number {
    const { respondedAt, latencyMs, drainRate } = this.#estimator;
    return Math.max(respondedAt + latencyMs, this.#sentAt + 1 / drainRate);
  }

  /** Records a new request, ahead of which `waiting` others wait in the client. */
  onRequest(budgetMs: number, waiting: number, now: number): void {
    // A request that would be late without any queue is no reason to shorten the queue.
    if (budgetMs > this.base.ms) this.#addBudget(budgetMs, now);
    if (this.state === "open") return;
    const { latencyMs, respondedAt } = this.#estimator;
    if (waiting > 0) this.#isSilent ||= now - respondedAt > 2 * this.budgetMs;
    else if (now - this.#confirmedAt > QUIET_MS + Math.min(latencyMs, this.budgetMs)) {
      this.#isSilent = false;
      this.#level = "open";
      this.size = 0;
    }
  }

  /** Records that a request has left the client's queue, whether or not it was sent. */
  onWaited(now: number): void {
    this.#confirmedAt = now;
  }

  onSent(now: number): void {
    this.#sentAt = now;
  }

  /** Records any response, even an error of the store. */
  onResponse(now: number): void {
    if (!this.#isSilent) return;
    this.#isSilent = false;
    this.#silenceEndedAt = this.#openedAt = now;
  }

  /** Lets a burst grow with each response, because all of its responses may arrive within one interval. */
  onServed({ load, sentAt }: Sample, now: number): void {
    if (this.#level !== "open") return;
    this.size = Math.max(this.size, load * Math.min(MAX_GROWTH, this.#allowedMs / (now - sentAt)));
  }

  /** Records a request that timed out without any response from the store since it was sent. */
  onSilence(sample: Sample, now: number): void {
    if (this.#estimator.inFlight < MIN_OVERLOAD_REQUESTS) return;
    this.#isSilent = true;
    this.#confirmedAt = now;
    // A store that was slow before, or that goes silent whenever it gets the load, is overloaded and not frozen.
    const isRelapse = sample.sentAt - this.#silenceEndedAt < this.budgetMs * RETEST_BUDGETS;
    if (this.#isStrained || isRelapse) this.#cutBlindly(sample, now);
  }

  /** Records a request that timed out while the store responded to others, and its call's round trips. */
  onTimeout(sample: Sample, roundTrips: number, now: number): void {
    if (sample.sentAt < this.#silenceEndedAt) return;
    const estimator = this.#estimator;
    estimator.onTimeout(sample, now);
    estimator.countWaste(roundTrips);
    const isOverloaded = estimator.wasteRatio > MAX_WASTE && estimator.inFlight >= MIN_OVERLOAD_REQUESTS;
    if (isOverloaded && estimator.servedAt < sample.sentAt) this.#cutBlindly(sample, now);
  }

  /** Adapts to new estimates. */
  onInterval({ demand, isShedding }: Backlog, now: number): void {
    const { inFlight, latencyMs, load, rate, usualRate, intervalMs } = this.#estimator;
    const wasLimited = this.#level === "limited";
    const decay = Math.exp(-intervalMs / Math.min(this.budgetMs / 2, latencyMs * RATE_MEMORY));
    this.#bestRate = Math.max(rate, this.#bestRate * decay);
    if (wasLimited) this.#bestRate = Math.max(this.#bestRate, this.base.test(this.#targetMs, now));
    else this.base.observe(now);
    if (this.#isFailing || (wasLimited && isShedding && this.#isRetestDue)) {
      this.base.forget();
      this.#correctedAt = now;
    }
    if (inFlight + demand > this.#capacity * (wasLimited ? EXIT_RATIO : 1)) this.#excessAt = now;
    // TiKV's rate can triple for an interval. Lifting the limit then would send the whole backlog.
    const isExcessive = now - this.#excessAt <= (wasLimited && isShedding ? this.budgetMs : 0);
    const hasQueue = this.#hasQueue;
    const { budgetMs, base: { ms: baseMs } } = this;
    // A high base without a queue is a latency step, unless calls have already been rejected.
    const keepsLimit = wasLimited && baseMs < budgetMs * (isShedding ? 1 : TARGET);
    // A large burst is limited as soon as it doubles the latency, before it has filled the whole budget.
    const isBurst = !wasLimited && latencyMs > 2 * baseMs;
    if (isExcessive && (hasQueue || keepsLimit || isBurst)) {
      this.#level = "limited";
      // The square root favors small windows, so that the shares of equal clients converge.
      const size = this.#bestRate * this.#targetMs;
      this.size = size + Math.sqrt(size);
      return;
    }
    if (!hasQueue && this.#level !== "open") this.#openedAt = now;
    this.#level = hasQueue ? "queued" : "open";
    this.#confirmedAt = now;
    const grown = Math.min(rate * this.#allowedMs, Math.max(load * MAX_GROWTH, MIN_OPEN_SIZE));
    this.size = Math.max(grown, usualRate * this.#allowedMs, MIN_OVERLOAD_REQUESTS);
  }

  get #hasQueue(): boolean {
    const baseMs = this.base.ms;
    return this.#estimator.latencyMs > Math.max(baseMs * NOISE, baseMs + this.budgetMs * NEGLIGIBLE);
  }

  /** The requests that the store can serve within the budget. */
  get #capacity(): number {
    const { latencyMs, usualRate } = this.#estimator;
    const { budgetMs, base: { ms: baseMs } } = this;
    // Only the latency above the base grows with the load, so a larger load would have a higher rate.
    const scaledMs = budgetMs > baseMs ? latencyMs * (budgetMs - baseMs) / (latencyMs - baseMs) : 0;
    const ms = Math.min(Math.max(scaledMs, budgetMs), budgetMs * HEADROOM);
    return Math.max(Math.max(this.#bestRate, usualRate) * ms, MIN_OVERLOAD_REQUESTS);
  }

  /** The latency that a window allows before it is limited. A queue approaches the budget in steps. */
  get #allowedMs(): number {
    const { budgetMs } = this;
    const reserveMs = this.#level === "open"
      ? 0
      : Math.max(0, budgetMs - this.#estimator.latencyMs) * RESERVE;
    return Math.max(budgetMs - reserveMs, this.base.ms * HEADROOM);
  }

  /** The latency at which a limited window aims. */
  get #targetMs(): number {
    const { budgetMs, base: { ms: baseMs } } = this;
    const halfwayMs = baseMs < budgetMs ? (baseMs + budgetMs) / 2 : Infinity;
    return Math.max(Math.min(budgetMs * TARGET, MAX_TARGET_MS), Math.min(baseMs * HEADROOM, halfwayMs));
  }

  /** Whether calls fail with the current base, so that a smaller window has nothing to lose. */
  get #isFailing(): boolean {
    const { wasteRatio, latencyMs, sentAt } = this.#estimator;
    if (sentAt <= this.#correctedAt || !this.#isStrained) return false;
    const hasOvershot = latencyMs > this.budgetMs && this.base.ms * NOISE < this.budgetMs;
    return wasteRatio > MAX_WASTE || (this.#level === "limited" && hasOvershot);
  }

  get #isStrained(): boolean {
    return this.#estimator.latencyMs > this.budgetMs / 2;
  }

  /**
   * Clients that take each other's queue for their base can find that out only by yielding together. The periods are
   * therefore aligned to the wall clock, and are powers of two, so that different ones coincide.
   */
  get #isRetestDue(): boolean {
    const periodMs = 2 ** Math.ceil(Math.log2(this.budgetMs * RETEST_BUDGETS));
    return this.#hasQueue && this.#clock.wallNow() % periodMs < this.#estimator.intervalMs;
  }

  #addBudget(budgetMs: number, now: number): void {
    if (now - this.#budgetAt > QUIET_MS) {
      this.budgetMs = now - this.#budgetAt > 2 * QUIET_MS ? MAX_BUDGET_MS : this.#nextBudgetMs;
      this.#nextBudgetMs = MAX_BUDGET_MS;
      this.#budgetAt = now;
    }
    this.#nextBudgetMs = Math.min(this.#nextBudgetMs, budgetMs);
    this.budgetMs = Math.min(this.budgetMs, budgetMs);
  }

  /** Limits a window whose requests all time out, and so yield no estimates. Their latency is at least the budget. */
  #cutBlindly({ sentAt }: Sample, now: number): void {
    const { inFlight, rate } = this.#estimator;
    if (sentAt <= this.#correctedAt || rate === 0) return;
    this.base.forget();
    this.#level = "limited";
    this.size = Math.max(1, Math.min(this.size, inFlight) * TARGET);
    this.#confirmedAt = this.#correctedAt = now;
  }
}

const MIN_OPEN_SIZE = 32;
/** Requests per millisecond. */
const USUAL_RATE = 4;
const LOWEST_RATE = 0.05;
const NEGLIGIBLE = 0.04;
const MAX_GROWTH = 8;
const RESERVE = 0.45;
const TARGET = 0.235;
const MAX_TARGET_MS = 600;
const MAX_BUDGET_MS = 3_600_000;
const HEADROOM = 1.3;
const EXIT_RATIO = 0.55;
const RATE_MEMORY = 4;
const RETEST_BUDGETS = 4;
const MAX_WASTE = 0.7;
const MIN_OVERLOAD_REQUESTS = 8;
const PROBES_PER_BUDGET = 4;
const QUIET_MS = 1_000;
