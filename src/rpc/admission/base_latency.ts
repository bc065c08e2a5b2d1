// SPDX-License-Identifier: Apache-2.0
// The part of a flow's latency that this client cannot lower by sending less: the distance, slow requests, and the
// queue of clients that do not yield. See `docs/contributing/admission.md`.

import { FALL_RATIO, HEADROOM, SETTLED_INTERVALS } from "./thresholds.ts";

/** What a flow measured in one interval. */
export interface Measurement {
  readonly latencyMs: number;
  readonly load: number;
  /** The longest time without a response while those requests were pending. */
  readonly pauseMs: number;
}

/** See `Estimator`. */
export interface StoreHistory {
  readonly usualRate: number;
  readonly floorMs: number;
}

export class BaseLatency {
  /** Never above the latest latency. */
  ms: number = Infinity;
  /** The highest latency since `mark()`. */
  #highestMs = 0;
  /** See `adopt()`, and for how many intervals the latency has been far below that. */
  #adoptedMs = 0;
  #lowIntervals = 0;
  #previousRate = 0;
  /** The latency when it last changed, and the least load since then. */
  readonly #level = { latencyMs: 0, load: 0 };

  /**
   * Follows the latency down. If `mayRise`, also follows a rise that the load does not explain. Under a limit, the load
   * says nothing, because it changes whenever clients trade shares of the same queue.
   */
  observe(
    { latencyMs, load, pauseMs }: Measurement,
    { usualRate, floorMs }: StoreHistory,
    mayRise: boolean,
  ): void {
    const level = this.#level;
    const distanceMs = Math.min(floorMs, this.ms);
    const isStep = pauseMs > (latencyMs - distanceMs) * STEP_PAUSE;
    // The requests that were on the link before a step are part of the load, but not of any queue.
    const linkMs = isStep && latencyMs > level.latencyMs * HEADROOM ? distanceMs : 0;
    const ownMs = Math.max(0, load / Math.max(usualRate, this.#previousRate) - linkMs);
    if (mayRise && ownMs < (latencyMs - linkMs) / 2) {
      // A step also pauses the responses, and too low a base would make the rest of it look like a queue.
      const steppedMs = isStep ? level.latencyMs + pauseMs : 0;
      this.ms = Math.max(this.ms, latencyMs - ownMs, Math.min(steppedMs, latencyMs));
    }
    if (latencyMs > level.latencyMs * FLAT || latencyMs * FLAT < level.latencyMs) {
      level.latencyMs = latencyMs;
      level.load = load;
    }
    level.load = Math.min(level.load, load);
    if (mayRise && load > 2 * (level.load + 1)) this.ms = level.latencyMs;
    this.#lowIntervals = latencyMs < this.#adoptedMs * FALL_RATIO ? this.#lowIntervals + 1 : 0;
    if (this.#lowIntervals >= SETTLED_INTERVALS) this.#adoptedMs = 0;
    this.ms = Math.min(Math.max(this.ms, this.#adoptedMs), latencyMs);
    this.#highestMs = Math.max(this.#highestMs, latencyMs);
    this.#previousRate = load / latencyMs;
  }

  /** Lets the next `observe()` follow the latency up to one that the load has not caused. */
  include(latencyMs: number): void {
    this.ms = Math.max(this.ms, latencyMs);
  }

  forgetAdopted(): void {
    this.#adoptedMs = 0;
  }

  mark(): void {
    this.#highestMs = 0;
  }

  /** Follows the latency up to the highest since `mark()`, until it has settled far below that. */
  adopt(): void {
    this.#adoptedMs = this.#highestMs;
    this.#lowIntervals = 0;
  }
}

const STEP_PAUSE = 0.4;
const FLAT = 1.08;
