// SPDX-License-Identifier: Apache-2.0

import { type Clock, microtask } from "../../async/time/clock.ts";

/**
 * Schedules in-memory deliveries as microtasks, which are fast and, on a simulated clock, deterministic. A
 * request loop would then starve timers, so on the system clock it yields to the event loop every few
 * milliseconds.
 */
export class Turns {
  readonly #clock: Clock;
  #turnedAt: number;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#turnedAt = clock.now();
  }

  defer(deliver: () => void): void {
    const clock = this.#clock;
    if (clock.turn === undefined || clock.now() - this.#turnedAt < LONGEST_MS) {
      microtask(deliver);
      return;
    }
    clock.turn(() => {
      this.#turnedAt = clock.now();
      deliver();
    });
  }
}

/** Below the usual timer jitter. */
const LONGEST_MS = 4;
