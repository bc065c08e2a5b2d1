// SPDX-License-Identifier: Apache-2.0

import { type Clock, type Environment, systemClock, type Timer } from "../../src/async/time/clock.ts";
import { SeededRandom } from "../../src/testing/seeded_random.ts";

/**
 * A clock on which only work takes time: each look at it is a millisecond later than the one before. So what
 * works in slices has as many of them on every machine, however fast it is.
 */
export class WorkClock implements Clock {
  #now = 0;
  /** How often somebody let others have their turn. */
  turns = 0;

  now(): number {
    return this.#now++;
  }

  wallNow(): number {
    return this.#now;
  }

  timer(ms: number, callback: () => void, options?: { readonly background?: boolean }): Timer {
    return systemClock.timer(ms, callback, options);
  }

  turn(callback: () => void): void {
    this.turns++;
    systemClock.turn?.(callback);
  }
}

/** An environment with such a clock. */
export function workEnvironment(): Environment & { readonly clock: WorkClock } {
  return { clock: new WorkClock(), random: new SeededRandom(1) };
}
