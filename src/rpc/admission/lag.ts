// SPDX-License-Identifier: Apache-2.0
// Detects a store that is falling behind a load that it used to sustain. See `docs/contributing/admission.md`.

import type { Estimator } from "./estimator.ts";
import { HEADROOM, NOISE, PEAK_DEVIATIONS } from "./thresholds.ts";

export class Lag {
  /** Stays set until the store keeps up again. */
  isFallingBehind = false;
  /** Since when a queue has been filling. */
  #fillingSince = Infinity;
  #growingIntervals = 0;
  #latencyMs = 0;

  /**
   * Records an interval.
   * @param keepsUp whether the store has no queue, or a steady one
   */
  observe(estimator: Estimator, keepsUp: boolean, budgetMs: number, now: number): void {
    const { latencyMs } = estimator;
    this.#growingIntervals = latencyMs > this.#latencyMs && isGrowing(estimator)
      ? this.#growingIntervals + 1
      : 0;
    this.#latencyMs = latencyMs;
    // A store that serves out of order is too noisy to show a steady growth. However, a latency step that calls survive
    // raises the requests in flight for less than a budget.
    if (keepsUp || !isFilling(estimator)) this.#fillingSince = now;
    const hasGrown = this.#growingIntervals >= GROWING_INTERVALS || now - this.#fillingSince > budgetMs;
    // A late batch of responses can raise the base for an interval, although the queue still grows.
    if (keepsUp) this.isFallingBehind &&= isFilling(estimator);
    else this.isFallingBehind ||= hasGrown;
  }
}

/** Whether more requests arrive than are served. */
function isFilling({ inFlight, load }: Estimator): boolean {
  return inFlight > load * NOISE + PEAK_DEVIATIONS * Math.sqrt(load);
}

/** Only in a queue does the load explain the latency while the requests in flight increase. */
function isGrowing(estimator: Estimator): boolean {
  const { rate, usualRate } = estimator;
  return isFilling(estimator) && rate < usualRate * HEADROOM && usualRate < rate * HEADROOM;
}

const GROWING_INTERVALS = 3;
