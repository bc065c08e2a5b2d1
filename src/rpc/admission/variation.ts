// SPDX-License-Identifier: Apache-2.0
// Detects a latency that varies whatever the client sends. Its peaks look like a queue, and no base explains them,
// because a base follows the troughs. Unlike a queue, it also falls while the load stays the same.

import type { Estimator } from "./estimator.ts";
import { INTERVALS_PER_ROUND_TRIP, MEMORY_BUDGETS, NEGLIGIBLE } from "./thresholds.ts";

/** A fall to this part of a latency is more than noise. */
export const FALL_RATIO = 0.6;

export class Variation {
  /** The highest recent rate while the latency varies, and otherwise 0. */
  peakRate = 0;
  #highestRate = 0;
  #fellAt = -Infinity;
  /** The intervals of the last round trip, oldest first. */
  readonly #intervals: Pick<Estimator, "latencyMs" | "load">[] = [];

  /**
   * Records an interval.
   * @param isCongested whether there is other evidence of a queue
   */
  observe(
    { latencyMs, load, rate, intervalMs }: Estimator,
    isCongested: boolean,
    budgetMs: number,
    now: number,
  ): void {
    const negligibleMs = budgetMs * NEGLIGIBLE;
    const memoryMs = budgetMs * MEMORY_BUDGETS;
    // One fast response of an idle store says little about the rate that it can sustain.
    const provenRate = rate * Math.min(1, latencyMs / negligibleMs);
    this.#highestRate = Math.max(provenRate, this.#highestRate * Math.exp(-intervalMs / memoryMs));
    for (const earlier of this.#intervals) {
      const explainedMs = earlier.latencyMs * Math.min(1, load / earlier.load);
      if (latencyMs < (explainedMs - negligibleMs) * FALL_RATIO) this.#fellAt = now;
    }
    if (this.#intervals.push({ latencyMs, load }) > INTERVALS_PER_ROUND_TRIP) this.#intervals.shift();
    this.peakRate = !isCongested && now - this.#fellAt < memoryMs ? this.#highestRate : 0;
  }
}
