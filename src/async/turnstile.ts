// SPDX-License-Identifier: Apache-2.0

import { type Clock, microtask } from "./time/clock.ts";

/**
 * Lets those who come one after the other go on at once, and of very many who come together only the first:
 * the others follow in later turns, in their order. What ten thousand calls begin with would otherwise keep
 * everybody else waiting, the answers to the first of them included.
 *
 * On a clock that stands still unless it is moved all go on at once.
 */
export class Turnstile {
  readonly #clock: Clock;
  #waiting: (() => void)[] = [];
  /** Who came since the program last came to the end of what it did in one go. */
  #together = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Undefined for those who need not wait. */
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

/** More than most programs ever do; they take a few milliseconds. */
const MOST_TOGETHER = 1_024;
const MOST_IN_TURN = 512;
