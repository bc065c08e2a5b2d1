// SPDX-License-Identifier: Apache-2.0
// Behind the queue of other clients, a light client measures only its own arrival rate. A random dip in that rate must
// not make the next peak look like an overload.

import { MEMORY_BUDGETS } from "./thresholds.ts";

/** See `Estimator`. */
interface Estimates {
  readonly rate: number;
  readonly latencyMs: number;
  readonly load: number;
}

export class ProvenRate {
  /** The highest recent rate, lowered as far as the latency has risen since then. */
  rate = 0;
  readonly #peak = { rate: 0, latencyMs: 0, at: -Infinity };

  /** Records an interval. */
  observe({ rate, latencyMs, load }: Estimates, budgetMs: number, now: number): void {
    const peak = this.#peak;
    const provenRate = peak.rate * Math.min(1, peak.latencyMs / latencyMs);
    if (provenRate > rate && now - peak.at <= budgetMs * MEMORY_BUDGETS) {
      // Random arrivals explain only about two standard deviations of the load.
      this.rate = Math.min(provenRate, rate + 2 * Math.sqrt(load) / latencyMs);
      return;
    }
    this.rate = peak.rate = rate;
    peak.latencyMs = latencyMs;
    peak.at = now;
  }
}
