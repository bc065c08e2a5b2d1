// SPDX-License-Identifier: Apache-2.0

import type { Clock } from "./time/clock.ts";

/**
 * A point in time whose age is never underestimated. The monotonic clock may stop while the machine is
 * suspended or frozen, so the wall clock is checked too. That clock can jump, so use the age only where an
 * overestimate is harmless, such as to refresh a cache.
 */
export class Instant {
  readonly #clock: Clock;
  readonly #at: number;
  readonly #wallAt: number;

  /** Captures the current time. */
  constructor(clock: Clock) {
    this.#clock = clock;
    this.#at = clock.now();
    this.#wallAt = clock.wallNow();
  }

  get ageMs(): number {
    return Math.max(this.#clock.now() - this.#at, this.#clock.wallNow() - this.#wallAt - WALL_STEP_MS);
  }
}

/** Tolerance for the wall clock's millisecond resolution and routine adjustments. */
const WALL_STEP_MS = 1_000;
