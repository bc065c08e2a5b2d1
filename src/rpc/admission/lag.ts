// SPDX-License-Identifier: Apache-2.0
// Detects a store that is falling behind a load that it used to sustain. See `docs/contributing/admission.md`.

import type { Estimator } from "./estimator.ts";
import {
  HEADROOM,
  MIN_OVERLOAD_REQUESTS,
  NEGLIGIBLE,
  NOISE,
  PEAK_DEVIATIONS,
  SILENT_SHARE,
} from "./thresholds.ts";

export interface LagInterval {
  /** Whether the store has no queue, or a steady one. */
  readonly keepsUp: boolean;
  /** The requests that are in flight or wait in the client. */
  readonly pending: number;
}

export class Lag {
  /** Stays set until the store keeps up again. */
  isFallingBehind = false;
  /** Since when a queue has been filling; `Infinity` while it is not. */
  #fillingSince = Infinity;
  #growingIntervals = 0;
  #latencyMs = 0;
  /** How often the latency and the load have risen together since the latency last fell, and to what. */
  #climb = { steps: 0, latencyMs: 0, load: 0 };

  /** Records an interval. */
  observe(estimator: Estimator, { keepsUp, pending }: LagInterval, budgetMs: number, now: number): void {
    const { latencyMs, inFlight, load } = estimator;
    this.#growingIntervals = latencyMs > this.#latencyMs && isGrowing(estimator)
      ? this.#growingIntervals + 1
      : 0;
    this.#latencyMs = latencyMs;
    this.#observeClimb(estimator, budgetMs);
    // A store that serves out of order is too noisy to show a steady growth. However, a latency step that calls survive
    // raises the requests in flight for less than a budget.
    this.#fillingSince = !keepsUp && isFilling(inFlight, load) ? Math.min(this.#fillingSince, now) : Infinity;
    const hasGrown = this.#growingIntervals >= GROWING_INTERVALS || now - this.#fillingSince > budgetMs;
    // A late batch of responses can raise the base for an interval, although the backlog still grows.
    if (keepsUp) this.isFallingBehind &&= isFilling(pending, load);
    else this.isFallingBehind ||= hasGrown;
  }

  /**
   * Records a timeout in a store that has a queue. A mild overload grows too slowly for `observe()` to tell it from
   * chance, or from a neighbor that will stop in time.
   */
  onTimeout({ latencyMs, inFlight, respondedAt }: Estimator, budgetMs: number, now: number): void {
    const isServing = now - respondedAt < budgetMs * SILENT_SHARE;
    this.isFallingBehind ||= isServing && this.#climb.steps >= CLIMB_STEPS &&
      latencyMs * HEADROOM > budgetMs &&
      inFlight >= MIN_OVERLOAD_REQUESTS;
  }

  #observeClimb({ latencyMs, load }: Estimator, budgetMs: number): void {
    const last = this.#climb;
    if (latencyMs * HEADROOM < last.latencyMs || latencyMs < budgetMs * NEGLIGIBLE) {
      this.#climb = { steps: 0, latencyMs, load };
    } else if (latencyMs > last.latencyMs * NOISE && load > last.load) {
      this.#climb = { steps: last.steps + 1, latencyMs, load };
    }
  }
}

/** Whether more requests arrive than are served. */
function isFilling(requests: number, load: number): boolean {
  return requests > load * NOISE + PEAK_DEVIATIONS * Math.sqrt(load);
}

/** Only in a queue does the load explain the latency while the requests in flight increase. */
function isGrowing({ inFlight, load, rate, usualRate }: Estimator): boolean {
  return isFilling(inFlight, load) && rate < usualRate * HEADROOM && usualRate < rate * HEADROOM;
}

const GROWING_INTERVALS = 3;
const CLIMB_STEPS = 5;
