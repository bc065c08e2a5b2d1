// SPDX-License-Identifier: Apache-2.0

import type { Clock, Environment, Timer } from "../async/time/clock.ts";

/** Timers that fire together, so that the requests of many feeds coalesce. The jitter is per client. */
export class AlignedTimers {
  readonly #clock: Clock;
  readonly #phase: number;
  readonly #due = new Map<number, { readonly timer: Timer; readonly callbacks: Set<() => void> }>();

  constructor({ clock, random }: Environment) {
    this.#clock = clock;
    this.#phase = Math.floor(random.next() * 60_000);
  }

  /** Returns the first time on a grid of `stepMs` that is more than `minMs` from now. */
  next(stepMs: number, minMs: number = stepMs / 2): number {
    return (Math.floor((this.#clock.now() + minMs + this.#phase) / stepMs) + 1) * stepMs - this.#phase;
  }

  at(time: number, callback: () => void): Timer {
    const due = this.#due.get(time) ?? {
      callbacks: new Set<() => void>(),
      timer: this.#clock.timer(Math.max(0, time - this.#clock.now()), (): void => {
        this.#due.delete(time);
        for (const each of due.callbacks) each();
      }),
    };
    this.#due.set(time, due);
    due.callbacks.add(callback);
    return {
      cancel: () => {
        due.callbacks.delete(callback);
        if (due.callbacks.size > 0 || this.#due.get(time) !== due) return;
        due.timer.cancel();
        this.#due.delete(time);
      },
    };
  }
}
