// SPDX-License-Identifier: Apache-2.0

import { type Clock, microtask } from "./time/clock.ts";

/**
 * Admission control for bursts. Sequential calls pass immediately; in a large burst, the excess is admitted
 * in later event loop turns, in FIFO order. Otherwise, starting ten thousand calls would block all I/O,
 * including the responses to the first of them. Disabled on a fake clock.
 */
export class Turnstile {
  readonly #clock: Clock;
  #waiting: (() => void)[] = [];
  /** Calls since the last microtask checkpoint. */
  #together = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Returns a promise only if the caller must wait. */
  enter(): Promise<void> | undefined {
    if (this.#clock.turn === undefined) return undefined;
    if (this.#together++ === 0) microtask(() => this.#together = 0);
    if (this.#together <= MOST_TOGETHER && this.#waiting.length === 0) return undefined;
    if (this.#waiting.length === 0) this.#clock.turn(this.#letIn);
    return new Promise((resolve) => this.#waiting.push(resolve));
  }

  readonly #letIn = (): void => {
    for (const resolve of this.#waiting.splice(0, MOST_IN_TURN)) resolve();
    if (this.#waiting.length > 0) this.#clock.turn?.(this.#letIn);
  };
}

/** More than most programs start at a time; starting them takes a few milliseconds. */
const MOST_TOGETHER = 1_024;
const MOST_IN_TURN = 512;
