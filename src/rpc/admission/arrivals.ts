// SPDX-License-Identifier: Apache-2.0
// Tells a *surge* of this client's calls from a slower store or link. Both raise the latency and the requests in
// flight, but only a surge raises the rate at which calls arrive. See `docs/contributing/admission.md`.

import { INTERVALS_PER_ROUND_TRIP, MEMORY_BUDGETS, NOISE } from "./thresholds.ts";

export class Arrivals {
  /** Moving means per millisecond. */
  #calls = 0;
  #requests = 0;
  /** The part of their period that follows the first request. They are too low by this factor. */
  #coverage = 0;
  #periodMs = 1;
  #decayedAt = Infinity;
  /** The call rate when the request that was served last was sent. */
  #servedCallRate = 0;
  /** The highest recent call rate that the store has sustained. */
  #sustainedCallRate = 0;

  get callRate(): number {
    return this.#corrected(this.#calls);
  }

  /** @param periodMs the time that a call has for all of its round trips */
  onRequest(isNewCall: boolean, periodMs: number, now: number): void {
    this.#decayedAt = Math.min(this.#decayedAt, now);
    // The requests of one millisecond share a `Math.exp()`.
    if (now - this.#decayedAt >= 1) this.#decay(now);
    this.#periodMs = Math.max(1, periodMs);
    const rate = 1 / this.#periodMs;
    this.#requests += rate;
    if (isNewCall) this.#calls += rate;
  }

  /** Records an interval, with the `callRate` at which its last request was sent. */
  onInterval(callRate: number, now: number): void {
    this.#servedCallRate = callRate;
    this.#decay(now);
  }

  /** Records that the store has kept up in that interval. A long one was a pause, which refutes no earlier rate. */
  onSustained(intervalMs: number): void {
    const periods = Math.min(intervalMs / this.#periodMs, 1 / INTERVALS_PER_ROUND_TRIP);
    const remembered = this.#sustainedCallRate * Math.exp(-periods / MEMORY_BUDGETS);
    this.#sustainedCallRate = Math.max(remembered, this.#servedCallRate);
  }

  /**
   * Returns the most requests that arrive by chance within a budget. Returns 0 during a surge, and if the store is
   * slower than chance explains: a light client can measure no higher rate than that of its own requests.
   */
  usualLoad(storeRate: number, budgetMs: number): number {
    const isSurge = this.callRate > this.#sustainedCallRate * NOISE;
    const load = this.#corrected(this.#requests) * budgetMs;
    return isSurge || load > randomPeak(storeRate * budgetMs) ? 0 : randomPeak(load);
  }

  #corrected(mean: number): number {
    return mean / Math.max(this.#coverage, MIN_COVERAGE);
  }

  #decay(now: number): void {
    const decay = Math.exp(Math.min(0, this.#decayedAt - now) / this.#periodMs);
    this.#decayedAt = now;
    this.#calls *= decay;
    this.#requests *= decay;
    this.#coverage = 1 - (1 - this.#coverage) * decay;
  }
}

/** The standard deviation of a Poisson count is its square root. */
function randomPeak(mean: number): number {
  return mean + PEAK_DEVIATIONS * Math.sqrt(mean);
}

const PEAK_DEVIATIONS = 2;
const MIN_COVERAGE = 1 / 3;
