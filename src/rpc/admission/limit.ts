// SPDX-License-Identifier: Apache-2.0
// The size of a limited window, and the check that the limit lowers the latency. An instance lasts for one overload.
// See `docs/contributing/admission.md`.

import type { Budget } from "./budget.ts";
import type { Estimator } from "./estimator.ts";
import { HEADROOM, NOISE } from "./thresholds.ts";
import { FALL_RATIO, type Variation } from "./variation.ts";

/** Above the longest usual round trip. */
export const MAX_TARGET_MS = 600;

export class Limit {
  /** The maximum of the estimator's rate. It decays only while the latency exceeds the target. */
  rate: number;
  /** Whether the latency has fallen since this limit began, as it does in an overload but not after a latency step. */
  isEffective = false;
  readonly #estimator: Estimator;
  readonly #budget: Budget;
  readonly #variation: Variation;
  readonly #firstBaseMs: number;
  #highestMs = 0;
  /** When the latency last fell or was near the target, and the rate before the window began to shrink. */
  readonly #mark = { at: 0, latencyMs: 0, rate: 0 };
  /** Set while the target ignores the base: since when, and the base at that time. */
  #retest: { readonly at: number; readonly baseMs: number } | undefined;
  #hasRetested = false;
  #retestBudgets = RETEST_BUDGETS;

  constructor(estimator: Estimator, budget: Budget, variation: Variation, now: number) {
    this.#estimator = estimator;
    this.#budget = budget;
    this.#variation = variation;
    this.rate = estimator.rate;
    this.#firstBaseMs = estimator.baseMs;
    this.#setMark(now);
  }

  /** The square root favors small windows, so that the shares of equal clients converge. */
  get size(): number {
    // To a client that has joined an overload, a retest of the others also looks like a varying latency.
    const peakRate = this.#retest === undefined || this.#estimator.hasSettled ? this.#variation.peakRate : 0;
    // The window keeps the store busy in the troughs of a varying latency, unless a peak would then miss the budget.
    const varyingSize = Math.min(
      peakRate * this.#shortTargetMs,
      this.rate * this.#budget.ms * VARYING_TARGET,
    );
    const size = Math.max(this.rate * this.#targetMs, varyingSize);
    return size + Math.sqrt(size);
  }

  onInterval(now: number): void {
    const { latencyMs, baseMs, load, rate, sentAt, intervalMs } = this.#estimator;
    const mark = this.#mark;
    this.#highestMs = Math.max(this.#highestMs, latencyMs);
    this.isEffective ||= latencyMs < this.#highestMs * FALL_RATIO;
    const decay = Math.exp(-intervalMs / Math.min(this.#budget.ms / 2, latencyMs));
    this.rate = Math.max(rate, latencyMs < this.#targetMs ? this.rate : this.rate * decay);
    const retest = this.#retest;
    const isOverdue = retest !== undefined && now - retest.at > this.#budget.ms * RETEST_BUDGETS;
    // A base that does not fall may be the distance. Any target below it would then keep the window small.
    const isUnreachable = retest !== undefined && baseMs > this.#targetMs &&
      (isOverdue || baseMs * NOISE > this.#firstBaseMs);
    const hasYielded = rate < mark.rate / 2 || (retest !== undefined && load <= LEAST_LOAD) ||
      (isUnreachable && (isOverdue || this.size > load));
    if (!isUnreachable && latencyMs < this.#targetMs * HEADROOM) this.#setMark(now);
    else if (latencyMs * NOISE < mark.latencyMs) this.#setMark(now, mark.rate);
    else if (hasYielded && sentAt > mark.at + DRAIN_ROUND_TRIPS * latencyMs) {
      // Sending less has only cost throughput, so this latency is not the client's own queue.
      this.#estimator.adoptBase();
      // A distant client needs more than one period to regain its rate.
      const isDistance = retest !== undefined && baseMs * NOISE > retest.baseMs &&
        latencyMs < Math.min(retest.baseMs * NOISE, MAX_TARGET_MS);
      this.#retestBudgets = RETEST_BUDGETS * (isDistance ? RETEST_BUDGETS : 1);
      this.endRetest();
      this.rate = Math.max(this.rate, mark.rate);
      this.#setMark(now);
    }
  }

  /**
   * Ignores the base until it is adopted again, if calls fail with it. Clients that take each other's queue for their
   * base can find that out only by yielding together. The periods are therefore aligned to the wall clock, and are
   * powers of two, so that different ones coincide.
   */
  retestIfDue(isShedding: boolean, now: number, wallNow: number): void {
    if (this.#targetMs === this.#shortTargetMs) return;
    const { latencyMs, baseMs, intervalMs } = this.#estimator;
    const periodMs = 2 ** Math.ceil(Math.log2(this.#budget.ms * this.#retestBudgets));
    const isDue = isShedding && (!this.#hasRetested || wallNow % periodMs < intervalMs);
    if (!isDue && latencyMs <= this.#budget.ms * NOISE) return;
    this.#retest = { at: now, baseMs };
    this.#hasRetested = true;
    this.#setMark(now);
  }

  endRetest(): void {
    this.#retest = undefined;
  }

  /** The latency at which the window aims. */
  get #targetMs(): number {
    const baseMs = this.#retest !== undefined ? 0 : this.#estimator.baseMs;
    const halfwayMs = baseMs < this.#budget.ms ? (baseMs + this.#budget.ms) / 2 : Infinity;
    return Math.max(this.#shortTargetMs, Math.min(baseMs * HEADROOM, halfwayMs));
  }

  /** The target of a nearby store. */
  get #shortTargetMs(): number {
    return Math.min(this.#budget.ms * TARGET, MAX_TARGET_MS);
  }

  #setMark(now: number, rate: number = this.rate): void {
    this.#mark.at = now;
    this.#mark.latencyMs = this.#estimator.latencyMs;
    this.#mark.rate = rate;
    this.#estimator.markBase();
  }
}

const TARGET = 0.22;
const VARYING_TARGET = 0.7;
const DRAIN_ROUND_TRIPS = 1.5;
const LEAST_LOAD = 3;
const RETEST_BUDGETS = 4;
