// SPDX-License-Identifier: Apache-2.0

import { type Clock, type Environment, systemClock, type Timer } from "../../src/async/time/clock.ts";
import { SeededRandom } from "../../src/testing/seeded_random.ts";

/** A clock that advances 1 ms on every read, so time-sliced work yields equally often on every machine. */
export class WorkClock implements Clock {
  #now = 0;
  /** The number of yields to the event loop. */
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

export function workEnvironment(): Environment & { readonly clock: WorkClock } {
  return { clock: new WorkClock(), random: new SeededRandom(1) };
}
