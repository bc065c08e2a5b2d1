// SPDX-License-Identifier: Apache-2.0
// The last load that a store sustained without a limit. A fixed number of callers replaces each rejected call, and so
// looks like a lasting overload. Only its past shows that all of its calls could succeed.

import type { Estimator } from "./estimator.ts";
import { HEADROOM, NOISE } from "./thresholds.ts";

export class SteadyState {
  #pending = 0;
  #latencyMs = 0;
  /** The mean of the previous half period, and the sums of the current one, weighted by time. */
  #previousPending = 0;
  #sums = { ms: 0, pending: 0, latency: 0 };

  /** Whether about as many requests are pending as then, and the store is no slower. */
  matches(pending: number, latencyMs: number): boolean {
    return pending * HEADROOM > this.#pending && pending < this.#pending * HEADROOM &&
      latencyMs < this.#latencyMs * NOISE;
  }

  /** Records an interval. The load is steady if it is the same in both halves of a period. */
  observe({ intervalMs, latencyMs }: Estimator, pending: number, periodMs: number): void {
    // The lane was idle.
    if (intervalMs > periodMs / 2) return this.interrupt();
    const sums = this.#sums;
    sums.ms += intervalMs;
    sums.pending += pending * intervalMs;
    sums.latency += latencyMs * intervalMs;
    if (sums.ms < periodMs / 2) return;
    const mean = sums.pending / sums.ms;
    if (Math.abs(mean - this.#previousPending) < mean * STEADY) {
      this.#pending = mean;
      this.#latencyMs = sums.latency / sums.ms;
    }
    this.interrupt();
    this.#previousPending = mean;
  }

  /** Discards the current measurement, after a timeout, a rejection or a limit. */
  interrupt(): void {
    this.#previousPending = 0;
    this.#sums = { ms: 0, pending: 0, latency: 0 };
  }
}

const STEADY = 0.05;
