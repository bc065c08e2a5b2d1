// SPDX-License-Identifier: Apache-2.0
// The last load that a store sustained without a limit. A fixed number of callers replaces each rejected call, and so
// looks like a lasting overload. Only its past shows that all of its calls could succeed.

import type { Estimator } from "./estimator.ts";
import { HEADROOM, NOISE } from "./thresholds.ts";

/** The means of half a period, weighted by time. */
export interface MeanLoad {
  readonly pending: number;
  readonly latencyMs: number;
}

export class SteadyState {
  #load = NO_LOAD;
  /** The previous half period, and the sums of the current one. */
  #previous = NO_LOAD;
  #sums = { ms: 0, pending: 0, latency: 0 };

  /** Whether about as many requests are pending as then, and the store is no slower. */
  matches(pending: number, latencyMs: number): boolean {
    const load = this.#load;
    return pending * HEADROOM > load.pending && pending < load.pending * HEADROOM &&
      latencyMs < load.latencyMs * NOISE;
  }

  /** Records an interval. If it completes a period, returns both halves. The load is steady if they are the same. */
  observe(
    { intervalMs, latencyMs }: Estimator,
    pending: number,
    periodMs: number,
  ): readonly [MeanLoad, MeanLoad] | undefined {
    const sums = this.#sums;
    sums.ms += intervalMs;
    sums.pending += pending * intervalMs;
    sums.latency += latencyMs * intervalMs;
    if (sums.ms < periodMs / 2) return undefined;
    const first = this.#previous;
    this.interrupt();
    // The lane was idle.
    if (intervalMs > periodMs / 2) return undefined;
    const second = this.#previous = { pending: sums.pending / sums.ms, latencyMs: sums.latency / sums.ms };
    if (first === NO_LOAD) return undefined;
    if (Math.abs(second.pending - first.pending) < second.pending * STEADY) this.#load = second;
    return [first, second];
  }

  /** Discards the current measurement, after a timeout, a rejection or a limit. */
  interrupt(): void {
    this.#previous = NO_LOAD;
    this.#sums = { ms: 0, pending: 0, latency: 0 };
  }
}

const NO_LOAD: MeanLoad = { pending: 0, latencyMs: 0 };
/** Loads that differ by less than this part are the same. */
export const STEADY = 0.05;
