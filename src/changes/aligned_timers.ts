// SPDX-License-Identifier: Apache-2.0

import type { Clock, Environment, Timer } from "../async/time/clock.ts";

/**
 * Timers aligned to common ticks, so that the requests of many feeds coalesce. Each client has a random phase
 * offset.
 */
export class AlignedTimers {
  readonly #clock: Clock;
  readonly #phase: number;
  readonly #buckets = new Map<number, { readonly timer: Timer; readonly callbacks: Set<() => void> }>();

  constructor({ clock, random }: Environment) {
    this.#clock = clock;
    this.#phase = Math.floor(random.next() * 60_000);
  }

  /**
   * Returns the next multiple of `stepMs`, shifted by the client's phase offset, that is more than `minMs`
   * from now.
   */
  nextTick(stepMs: number, minMs: number = stepMs / 2): number {
    return (Math.floor((this.#clock.now() + minMs + this.#phase) / stepMs) + 1) * stepMs - this.#phase;
  }

  scheduleAt(time: number, callback: () => void): Timer {
    const bucket = this.#buckets.get(time) ?? {
      callbacks: new Set<() => void>(),
      timer: this.#clock.timer(Math.max(0, time - this.#clock.now()), (): void => {
        this.#buckets.delete(time);
        for (const bucketCallback of bucket.callbacks) bucketCallback();
      }),
    };
    this.#buckets.set(time, bucket);
    bucket.callbacks.add(callback);
    return {
      cancel: () => {
        bucket.callbacks.delete(callback);
        if (bucket.callbacks.size > 0 || this.#buckets.get(time) !== bucket) return;
        bucket.timer.cancel();
        this.#buckets.delete(time);
      },
    };
  }
}
