// SPDX-License-Identifier: Apache-2.0

import { type Clock, type Environment, systemEnvironment, type Timer } from "../../src/async/time/clock.ts";
import { until } from "./until.ts";

/** A real-time clock on which a test decides when a call's timeout expires, regardless of machine load. */
export class TimeoutClock implements Clock {
  /** The `environment` option of a client that uses this clock. */
  readonly environment: Environment;
  readonly #base: Clock;
  #offsetMs = 0;
  #pause: { readonly at: number; readonly timeoutMs: number; readonly deferred: Set<() => void> } | undefined;

  constructor({ clock, random }: Environment = systemEnvironment) {
    this.#base = clock;
    this.environment = { clock: this, random };
  }

  now(): number {
    return this.#pause?.at ?? this.#base.now() + this.#offsetMs;
  }

  wallNow(): number {
    return this.#base.wallNow();
  }

  timer(ms: number, callback: () => void, options?: { readonly background?: boolean }): Timer {
    const pause = this.#pause;
    // Shorter timers, such as backoffs, keep running. Rounding errors can shorten the timeout's own timer.
    if (pause === undefined || Math.round(ms) < pause.timeoutMs) {
      return this.#base.timer(ms, callback, options);
    }
    let timer: Timer | undefined;
    const start = (): void => {
      timer = this.#base.timer(Math.max(0, ms - pause.timeoutMs), callback, options);
    };
    pause.deferred.add(start);
    return {
      cancel(): void {
        pause.deferred.delete(start);
        timer?.cancel();
      },
    };
  }

  /** Starts a call with time paused, and advances time by `timeoutMs` as soon as `isReady()` returns true. */
  async expire<T>(
    call: () => Promise<T>,
    { timeoutMs, isReady }: { readonly timeoutMs: number; readonly isReady: () => boolean },
  ): Promise<T> {
    const pause = this.#pause = { at: this.now(), timeoutMs, deferred: new Set<() => void>() };
    let isSettled = false;
    const result = call().finally(() => isSettled = true);
    // The caller receives a rejection below.
    result.catch(() => {});
    try {
      await until(() => isSettled || isReady(), "the call is ready to time out");
    } finally {
      this.#offsetMs = Math.max(this.#offsetMs, pause.at + timeoutMs - this.#base.now());
      this.#pause = undefined;
      for (const start of pause.deferred) start();
    }
    return await result;
  }
}
