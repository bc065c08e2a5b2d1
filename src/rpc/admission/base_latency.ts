// SPDX-License-Identifier: Apache-2.0
// The part of the latency that this client cannot lower by sending less: the distance, slow requests, and the queue
// of clients that do not yield. See `docs/contributing/admission.md`.

import type { Estimator } from "./estimator.ts";

export class BaseLatency {
  /** Never above the current latency, and 0 before the first response. */
  ms = 0;
  readonly #estimator: Estimator;
  #lowestMs = Infinity;
  #intervalsAtLowest = 0;
  #previousRate = 0;
  #previousIntervalMs = 0;
  /** Where the latency stopped falling, although it is above the target of a limited window. */
  #plateau: Readonly<Record<"latencyMs" | "load" | "rate" | "at", number>> | undefined;
  #unlimitedAt = 0;

  constructor(estimator: Estimator) {
    this.#estimator = estimator;
  }

  /** Adapts to an interval without a limit. */
  observe(now: number): void {
    const { latencyMs } = this.#estimator;
    if (this.#lowestMs === Infinity) this.ms = latencyMs;
    this.#unlimitedAt = now;
    this.#plateau = undefined;
    this.#follow();
    if (latencyMs < this.#lowestMs * NOISE) this.#intervalsAtLowest++;
  }

  /**
   * Adapts to an interval with a limit. A latency that stays while the load halves is not this client's queue. In
   * that case, returns the rate that the limit has given up for nothing, and otherwise 0.
   */
  test(targetMs: number, now: number): number {
    this.#follow();
    const { latencyMs, load, rate, sentAt } = this.#estimator;
    const plateau = this.#plateau;
    // Near the target, a large window also shrinks while it hands its share to clients like this one.
    const shrinkage = latencyMs < targetMs * SHARED_QUEUE ? 4 : 2;
    if (latencyMs < targetMs * NOISE) this.#plateau = undefined;
    else if (
      !plateau || latencyMs * NOISE < plateau.latencyMs || latencyMs > plateau.latencyMs * NOISE ** 2
    ) {
      this.#plateau = { latencyMs, load, rate, at: now };
    } else if (load < Math.max(plateau.load / shrinkage, LEAST_LOAD) && sentAt > plateau.at + 2 * latencyMs) {
      this.ms = latencyMs;
      this.#plateau = undefined;
      return plateau.rate;
    }
    return 0;
  }

  /**
   * Drops a base that may be the queue of clients like this one. The lowest latency stays if it has recurred without
   * a limit, which it does not for a client that joins an overloaded store.
   */
  forget(): void {
    this.ms = this.#intervalsAtLowest >= SETTLED_INTERVALS ? this.#lowestMs : 0;
  }

  /** Follows the latency down, and up through a step: a latency that the requests in flight cannot explain. */
  #follow(): void {
    const { latencyMs, load, rate, usualRate, sentAt, intervalMs } = this.#estimator;
    const ownMs = load / Math.max(usualRate, this.#previousRate);
    if (ownMs < latencyMs / 2 && sentAt <= this.#unlimitedAt) {
      // A longer route also pauses the responses. Too low a base would make the rest of it look like a queue.
      const hasPaused = Math.max(intervalMs, this.#previousIntervalMs) > latencyMs / 2;
      this.ms = Math.max(this.ms, hasPaused ? latencyMs : latencyMs - ownMs);
    }
    this.#previousIntervalMs = intervalMs;
    if (latencyMs * NOISE < this.#lowestMs) this.#intervalsAtLowest = 0;
    this.#lowestMs = Math.min(this.#lowestMs, latencyMs);
    this.ms = Math.min(this.ms, latencyMs);
    this.#previousRate = rate;
  }
}

/** Latencies within this factor are equal. */
export const NOISE = 1.15;
const SETTLED_INTERVALS = 6;
const SHARED_QUEUE = 1.5;
const LEAST_LOAD = 3;
