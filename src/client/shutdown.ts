// SPDX-License-Identifier: Apache-2.0

import { Canceler } from "../async/sync/canceler.ts";
import type { Clock, Timer } from "../async/time/clock.ts";
import { Deadline } from "../async/time/deadline.ts";
import type { InFlightCalls } from "../async/operation/in_flight_calls.ts";

export interface ShutdownOptions {
  readonly clock: Clock;
  readonly running: InFlightCalls;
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
  readonly #drainTimeout = new Canceler();
  readonly #closeTimeout = new Canceler();
  #closePromise: Promise<void> | undefined;
  #isClosed = false;

  constructor(options: ShutdownOptions) {
    this.#options = options;
  }

  /** A timeout of 0 skips the drain. */
  close(timeoutMs: number): Promise<void> {
    this.#options.running.close();
    if (!this.#isClosed) {
      this.#abortAfter(timeoutMs * DRAIN_FRACTION, this.#drainTimeout);
      this.#abortAfter(timeoutMs, this.#closeTimeout);
    }
    return this.#closePromise ??= this.#close();
  }

  async #close(): Promise<void> {
    const { clock, running, end } = this.#options;
    try {
      await running.drain(clock, this.#drainTimeout.signal);
      await end(new Deadline(clock, Infinity, this.#closeTimeout.signal));
    } finally {
      this.#isClosed = true;
      for (const timer of this.#timers) timer.cancel();
      this.#timers.clear();
    }
  }

  #abortAfter(ms: number, controller: Canceler): void {
    if (ms <= 0) controller.abort();
    else if (ms < Infinity) this.#timers.add(this.#options.clock.timer(ms, () => controller.abort()));
  }
}

/**
 * The fraction of the close timeout spent draining calls. The rest is for background rollbacks and secondary
 * commits.
 */
const DRAIN_FRACTION = 0.75;
