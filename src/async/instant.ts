// SPDX-License-Identifier: Apache-2.0

import type { Clock } from "./time/clock.ts";

/**
 * A moment whose age is not taken for less than it is. While a machine sleeps, or is kept frozen by who runs it,
 * the clock that never goes back may stand still; the wall clock shows it. As that may be corrected by any time, an
 * age is for those who ask anew when something is old, and lose nothing by it.
 */
export class Instant {
  readonly #clock: Clock;
  readonly #at: number;
  readonly #wallAt: number;

  /** The present one. */
  constructor(clock: Clock) {
    this.#clock = clock;
    this.#at = clock.now();
    this.#wallAt = clock.wallNow();
  }

  get ageMs(): number {
    return Math.max(this.#clock.now() - this.#at, this.#clock.wallNow() - this.#wallAt - WALL_STEP_MS);
  }
}

/** Below that the wall clock says nothing: it counts in whole milliseconds, and is corrected a little all the time. */
const WALL_STEP_MS = 1_000;
