// SPDX-License-Identifier: Apache-2.0

import { Canceler } from "../sync/canceler.ts";
import type { Deadline } from "../time/deadline.ts";
import type { IdleDetector } from "../time/idle_detector.ts";

/** Tracks tasks that outlive the call that started them, so that `close()` can drain or cancel them. */
export class Background {
  readonly #controller = new Canceler();
  readonly #onError: (name: string, error: unknown) => void;
  readonly #idleDetector: IdleDetector | undefined;
  #size = 0;
  /** Resolvers of the `close()` calls that wait for the last task. */
  readonly #onDrained: (() => void)[] = [];
  #isClosed = false;

  /**
   * @param onError receives failures, except those caused by `close()`
   * @param idleDetector keeps the client from becoming idle while a task runs
   */
  constructor(onError: (name: string, error: unknown) => void, idleDetector?: IdleDetector) {
    this.#idleDetector = idleDetector;
    this.#onError = onError;
  }

  /** Aborted to cancel the running tasks. */
  get signal(): AbortSignal {
    return this.#controller.signal;
  }

  get isClosed(): boolean {
    return this.#isClosed;
  }

  get size(): number {
    return this.#size;
  }

  /** Starts a task. Returns false without running it if closed. */
  start(name: string, work: (signal: AbortSignal) => Promise<void>): boolean {
    if (this.#isClosed) return false;
    this.#size++;
    this.#idleDetector?.hold();
    void this.#run(name, work).then(() => {
      this.#idleDetector?.release();
      if (--this.#size === 0) { for (const resolve of this.#onDrained) resolve(); }
    });
    return true;
  }

  /** Cancels all tasks without waiting; for loops that never finish. */
  abort(): void {
    this.#isClosed = true;
    this.#controller.abort();
  }

  /**
   * Rejects new tasks and drains the running ones. At the deadline it aborts them, and then waits for them to
   * exit. Idempotent.
   */
  async close(deadline: Deadline): Promise<void> {
    this.#isClosed = true;
    if (this.#size > 0) {
      const stop = deadline.onExpired("finish background work", () => this.abort());
      await new Promise<void>((resolve) => void this.#onDrained.push(resolve));
      stop();
    }
    this.abort();
  }

  async #run(name: string, work: (signal: AbortSignal) => Promise<void>): Promise<void> {
    const { signal } = this;
    try {
      await work(signal);
    } catch (error) {
      if (!signal.aborted) this.#onError(name, error);
    }
  }
}
