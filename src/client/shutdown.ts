// SPDX-License-Identifier: Apache-2.0

import type { Clock, Timer } from "../async/time/clock.ts";
import { Deadline } from "../async/time/deadline.ts";
import type { Running } from "../async/operation/in_flight_calls.ts";

/** Options of a new {@linkcode Shutdown}. */
export interface ShutdownOptions {
  readonly clock: Clock;
  readonly running: Running;
  /** Ends what still runs, and everything else; work in the background has until the deadline. */
  readonly end: (deadline: Deadline) => Promise<void>;
}

/**
 * The end of a client: nothing new begins, what runs may finish, and then everything is ended. Both have to fit
 * the time that is given. Whoever closes again with less time makes it shorter.
 */
export class Shutdown {
  readonly #options: ShutdownOptions;
  readonly #timers = new Set<Timer>();
  /** Aborted when calls have had their time. */
  readonly #callsAreLate = new AbortController();
  /** Aborted when everything has. */
  readonly #allIsLate = new AbortController();
  #closing: Promise<void> | undefined;
  #isOver = false;

  constructor(options: ShutdownOptions) {
    this.#options = options;
  }

  /** Closes within the time; 0 is at once. */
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

/** The rest is for locks that are taken away, and for commits of keys that nobody waits for. */
const SHARE_OF_CALLS = 0.75;
