// SPDX-License-Identifier: Apache-2.0

import { type Clock, microtask } from "../../async/time/clock.ts";

/**
 * Schedules in-memory deliveries as microtasks, which are fast and, on a simulated clock, deterministic. A
 * request loop would then starve timers, so on the system clock it yields to the event loop every few
 * milliseconds.
 */
export class DeliveryScheduler {
  readonly #clock: Clock;
  #yieldedAt: number;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#yieldedAt = clock.now();
  }

  defer(deliver: () => void): void {
    const clock = this.#clock;
    if (clock.turn === undefined || clock.now() - this.#yieldedAt < YIELD_INTERVAL_MS) {
      microtask(deliver);
      return;
    }
    clock.turn(() => {
      this.#yieldedAt = clock.now();
      deliver();
    });
  }
}

/** Below the usual timer jitter. */
const YIELD_INTERVAL_MS = 4;
