// SPDX-License-Identifier: Apache-2.0
// The rate that a store reaches in the troughs of a latency that varies whatever the client sends.

import type { Estimator } from "./estimator.ts";
import { MEMORY_BUDGETS, NEGLIGIBLE } from "./thresholds.ts";

export class Variation {
  /** The highest recent rate while the latency varies, and otherwise 0. */
  peakRate = 0;
  #highestRate = 0;

  /**
   * Records an interval.
   * @param isCongested whether there is other evidence of a queue
   */
  observe(
    { latencyMs, rate, intervalMs, fellAt }: Estimator,
    isCongested: boolean,
    budgetMs: number,
    now: number,
  ): void {
    const memoryMs = budgetMs * MEMORY_BUDGETS;
    // One fast response of an idle store says little about the rate that it can sustain.
    const provenRate = rate * Math.min(1, latencyMs / (budgetMs * NEGLIGIBLE));
    this.#highestRate = Math.max(provenRate, this.#highestRate * Math.exp(-intervalMs / memoryMs));
    this.peakRate = !isCongested && now - fellAt < memoryMs ? this.#highestRate : 0;
  }
}
