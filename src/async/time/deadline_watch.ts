// SPDX-License-Identifier: Apache-2.0

import type { Clock, Timer } from "./clock.ts";

/**
 * One timer for the earliest of many deadlines. Most calls finish long before their deadline, so a timer per
 * call would be wasted.
 */
export class DeadlineWatch {
  readonly #clock: Clock;
  readonly #expire: (now: number) => number;
  #timer: Timer | undefined;
  #at = Infinity;
  #isPaused = false;

  /** `expire` fails the expired calls and returns the earliest remaining deadline. */
  constructor(clock: Clock, expire: (now: number) => number) {
    this.#clock = clock;
    this.#expire = expire;
  }

  /** Ensures that the timer fires no later than `at`. */
  watch(at: number): void {
    if (this.#isPaused) this.#timer?.keepAlive?.(true);
    this.#isPaused = false;
    if (at >= this.#at) return;
    this.#timer?.cancel();
    this.#at = at;
    this.#timer = this.#clock.timer(at - this.#clock.now(), this.#fire);
  }

  /**
   * Unreferences the timer while no call is pending. Keeping it saves a sequential caller one timer per call.
   */
  pause(): void {
    if (this.#timer?.keepAlive === undefined) return this.stop();
    this.#timer.keepAlive(false);
    this.#isPaused = true;
  }

  stop(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    this.#at = Infinity;
  }

  readonly #fire = (): void => {
    this.#timer = undefined;
    this.#at = Infinity;
    this.watch(this.#expire(this.#clock.now()));
  };
}
