// SPDX-License-Identifier: Apache-2.0

import type { Clock } from "./clock.ts";

/** An interruptible sleep for a single polling loop. */
export class Sleeper {
  readonly #clock: Clock;
  readonly #background: boolean;
  #interrupt: (() => void) | undefined;
  #isWoken = false;

  /** With `background`, a wait does not keep the process alive. */
  constructor(clock: Clock, { background = false }: { readonly background?: boolean } = {}) {
    this.#clock = clock;
    this.#background = background;
  }

  /** Sleeps until the timeout, {@linkcode Sleeper.wake} or an abort. Returns whether it was woken. */
  async wait(ms: number, signal?: AbortSignal): Promise<boolean> {
    if (!this.#isWoken && signal?.aborted !== true) {
      const { promise, resolve } = Promise.withResolvers<void>();
      const done = this.#interrupt = (): void => resolve();
      const timer = ms === Infinity
        ? undefined
        : this.#clock.timer(ms, done, { background: this.#background });
      signal?.addEventListener("abort", done);
      await promise;
      timer?.cancel();
      signal?.removeEventListener("abort", done);
    }
    const isWoken = this.#isWoken;
    this.#isWoken = false;
    return isWoken;
  }

  /** Ends the current wait. If there is none, the next wait returns immediately. */
  wake(): void {
    this.#isWoken = true;
    this.#interrupt?.();
  }
}
