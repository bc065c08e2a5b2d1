// SPDX-License-Identifier: Apache-2.0

import { type Clock, microtask } from "./time/clock.ts";

/**
 * Admission control for bursts. Sequential calls pass immediately; in a large burst, the excess is admitted
 * in later event loop turns, in FIFO order. Otherwise, starting ten thousand calls would block all I/O,
 * including the responses to the first of them. Disabled on a fake clock.
 */
export class BurstLimiter {
  readonly #clock: Clock;
  #waiting: (() => void)[] = [];
  /** Calls since the last microtask checkpoint. */
  #burstSize = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Returns a promise only if the caller must wait. */
  enter(): Promise<void> | undefined {
    if (this.#clock.turn === undefined) return undefined;
    if (this.#burstSize++ === 0) microtask(() => this.#burstSize = 0);
    if (this.#burstSize <= MAX_BURST && this.#waiting.length === 0) return undefined;
    if (this.#waiting.length === 0) this.#clock.turn(this.#admit);
    return new Promise((resolve) => this.#waiting.push(resolve));
  }

  readonly #admit = (): void => {
    for (const resolve of this.#waiting.splice(0, ADMITTED_PER_TURN)) resolve();
    if (this.#waiting.length > 0) this.#clock.turn?.(this.#admit);
  };
}

/** More than most programs start at a time; starting them takes a few milliseconds. */
const MAX_BURST = 1_024;
const ADMITTED_PER_TURN = 512;
