// SPDX-License-Identifier: Apache-2.0
// Decides whether the lowest latency of a lane is that of a slow store, or the queue of an overload that the client has
// joined. See `docs/contributing/admission.md`.

import { HEADROOM, isQueued } from "./thresholds.ts";

export class LowestLatency {
  #ms = 0;
  #highestRate = 0;
  /** The interval with the highest rate of those near the lowest latency. */
  readonly #busiest = { latencyMs: 0, rate: 0 };
  /** The highest rate when the latency settled. */
  #settledRate: number | undefined;

  /** It is `Infinity` unless the latency has settled. */
  get settledMs(): number {
    return this.#settledRate === undefined ? Infinity : this.#ms;
  }

  /** Records an interval, with the mean of its flows' lowest latencies. */
  observe(latencyMs: number, lowestMs: number, rate: number): void {
    const busiest = this.#busiest;
    this.#ms = lowestMs;
    this.#highestRate = Math.max(this.#highestRate, rate);
    if (busiest.latencyMs > lowestMs * HEADROOM) busiest.rate = 0;
    if (latencyMs < lowestMs * HEADROOM && rate > busiest.rate) {
      busiest.latencyMs = latencyMs;
      busiest.rate = rate;
    }
    // If the store recovers or other clients leave, a limit fills the freed time with its own queue. Only its rate changes.
    if (rate > (this.#settledRate ?? Infinity) * HEADROOM) this.#settledRate = undefined;
  }

  /** Records a latency that a limit could not lower. Behind the queue of other clients, only a low rate stays near it. */
  onAdopted(latencyMs: number, budgetMs: number): void {
    if (isQueued(latencyMs, this.#ms, budgetMs) || 2 * this.#busiest.rate <= this.#highestRate) return;
    this.#settledRate = this.#highestRate;
  }
}
