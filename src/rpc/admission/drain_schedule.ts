// SPDX-License-Identifier: Apache-2.0
// When a limit tests whether a latency is a queue. See `docs/contributing/admission.md`.

import type { Backlog } from "./backlog.ts";
import { FALL_RATIO, NOISE } from "./thresholds.ts";

/**
 * Clients that share a queue can drain it only together, and one that does not take part gets what the others yield.
 * The periods are therefore aligned to the wall clock, and are powers of two, so that different ones coincide.
 */
export class DrainSchedule {
  /** The drains that have ended in an adoption since the latency was last low, and what the last one adopted. */
  #failures = 0;
  #failedMs = 0;
  #isWorthwhile = false;
  #hasLostCalls = false;
  #highestPending = 0;
  /** The lowest latency since the limit began, or since a drain last failed. */
  #lowestMs = Infinity;

  /** Records an interval of the limit. */
  observe(backlog: Backlog, latencyMs: number, hasAdopted: boolean): void {
    const { pending, isShedding, hasRejected, isLivelocked } = backlog;
    if (latencyMs < this.#failedMs * FALL_RATIO) this.#failures = 0;
    this.#hasLostCalls ||= hasRejected || isLivelocked;
    this.#highestPending = Math.max(this.#highestPending, pending);
    this.#lowestMs = Math.min(this.#lowestMs, latencyMs);
    // A job that is working off its backlog may need the time that a drain would cost.
    const isCatchingUp = !this.#hasLostCalls && pending * NOISE <= this.#highestPending;
    // Limits that adopt each other's queue keep raising it, and the one with the largest share may lose no calls.
    const hasRisen = hasAdopted && this.#lowestMs < latencyMs * FALL_RATIO;
    this.#isWorthwhile = !isCatchingUp && (isShedding || isLivelocked || hasRisen);
  }

  onDrainFailed(adoptedMs: number): void {
    this.#failedMs = adoptedMs;
    this.#failures++;
    this.#lowestMs = Infinity;
  }

  onTargetMet(): void {
    this.#failures = 0;
  }

  /** Whether to drain after the interval that ends at `wallNow`. */
  isDue(budgetMs: number, intervalMs: number, wallNow: number): boolean {
    const budgets = this.#failures >= CONFIRMING_DRAINS ? CONFIRMED_PERIOD_BUDGETS : DRAIN_PERIOD_BUDGETS;
    const periodMs = 2 ** Math.ceil(Math.log2(budgetMs * budgets));
    return this.#isWorthwhile && wallNow % periodMs < intervalMs;
  }
}

const DRAIN_PERIOD_BUDGETS = 4;
const CONFIRMING_DRAINS = 2;
const CONFIRMED_PERIOD_BUDGETS = 16;
