// SPDX-License-Identifier: Apache-2.0
// Detects a store that is falling behind a load that it used to sustain. Until requests time out, its growing queue
// looks exactly like a rising latency that will stop in time. See `docs/contributing/admission.md`.

import type { Estimator } from "./estimator.ts";
import {
  HEADROOM,
  INTERVALS_PER_ROUND_TRIP,
  MIN_OVERLOAD_REQUESTS,
  NOISE,
  PEAK_DEVIATIONS,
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
  /** The share of the latest requests that timed out, since the store last kept up. */
  #timeoutShare = 0;

  /** Records an interval. */
  observe(estimator: Estimator, { keepsUp, pending }: LagInterval, budgetMs: number, now: number): void {
    const { latencyMs, inFlight, load, arrivals } = estimator;
    this.#growingIntervals = latencyMs > this.#latencyMs && isGrowing(estimator)
      ? this.#growingIntervals + 1
      : 0;
    this.#latencyMs = latencyMs;
    // A store that serves out of order is too noisy to show a steady growth. However, a latency step that calls survive
    // raises the requests in flight for less than a budget.
    this.#fillingSince = !keepsUp && isFilling(inFlight, load) ? Math.min(this.#fillingSince, now) : Infinity;
    const hasGrown = this.#growingIntervals >= GROWING_INTERVALS || now - this.#fillingSince > budgetMs;
    if (keepsUp) {
      this.#timeoutShare = 0;
      // A late batch of responses can raise the base for an interval, although the backlog still grows.
      this.isFallingBehind &&= isFilling(pending, load);
    } else this.isFallingBehind ||= hasGrown && arrivals.hasRisen;
  }

  onServed(inFlight: number): void {
    if (this.#timeoutShare > 0) this.#timeoutShare *= 1 - gainOf(inFlight);
  }

  /** Records a timeout in a store that has a queue. */
  onTimeout(inFlight: number): void {
    this.#timeoutShare += (1 - this.#timeoutShare) * gainOf(inFlight);
    this.isFallingBehind ||= this.#timeoutShare > TIMEOUT_SHARE && inFlight >= MIN_OVERLOAD_REQUESTS;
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

/** Averages over the requests of about one interval. */
function gainOf(inFlight: number): number {
  return 1 / Math.max(inFlight / INTERVALS_PER_ROUND_TRIP, MIN_OVERLOAD_REQUESTS);
}

const GROWING_INTERVALS = 3;
const TIMEOUT_SHARE = 1 / 4;
