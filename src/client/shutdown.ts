// SPDX-License-Identifier: Apache-2.0

import type { Clock, Timer } from "../async/time/clock.ts";
import { Deadline } from "../async/time/deadline.ts";
import type { Running } from "../async/operation/in_flight_calls.ts";

export interface ShutdownOptions {
  readonly clock: Clock;
  readonly running: Running;
  /** Cancels the remaining calls and releases all resources. Background work may run until the deadline. */
  readonly end: (deadline: Deadline) => Promise<void>;
}

/**
 * Graceful shutdown: rejects new calls, drains those in flight, and then tears down the client, all within
 * one timeout. A later `close()` can shorten it.
 */
export class Shutdown {
  readonly #options: ShutdownOptions;
  readonly #timers = new Set<Timer>();
  /** Aborted when the drain period ends. */
  readonly #callsAreLate = new AbortController();
  /** Aborted when the whole timeout ends. */
  readonly #allIsLate = new AbortController();
  #closing: Promise<void> | undefined;
  #isOver = false;

  constructor(options: ShutdownOptions) {
    this.#options = options;
  }

  /** A timeout of 0 skips the drain. */
  close(timeoutMs: number): Promise<void> {
    this.#options.running.shut();
    if (!this.#isOver) {
      this.#abortIn(timeoutMs * SHARE_OF_CALLS, this.#callsAreLate);
      this.#abortIn(timeoutMs, this.#allIsLate);
    }
    return this.#closing ??= this.#close();
  }

  async #close(): Promise<void> {
    const { clock, running, end } = this.#options;
    try {
      await running.none(clock, this.#callsAreLate.signal);
      await end(new Deadline(clock, Infinity, this.#allIsLate.signal));
    } finally {
      this.#isOver = true;
      for (const timer of this.#timers) timer.cancel();
      this.#timers.clear();
    }
  }

  #abortIn(ms: number, controller: AbortController): void {
    if (ms <= 0) controller.abort();
    else if (ms < Infinity) this.#timers.add(this.#options.clock.timer(ms, () => controller.abort()));
  }
}

/** The remaining time is for background rollbacks and secondary commits. */
const SHARE_OF_CALLS = 0.75;
