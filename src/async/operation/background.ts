// SPDX-License-Identifier: Apache-2.0

import type { Deadline } from "../time/deadline.ts";
import type { Idleness } from "../time/idle_detector.ts";

/** Work that goes on after the call that started it: it is waited for, or ended, at close. */
export class Background {
  readonly #controller = new AbortController();
  readonly #onError: (name: string, error: unknown) => void;
  readonly #idleness: Idleness | undefined;
  #size = 0;
  /** Those who wait until nothing runs; no more begins by then. */
  readonly #onNone: (() => void)[] = [];
  #isClosed = false;

  /**
   * @param onError receives failures, except those caused by `close()`
   * @param idleness is held while work runs
   */
  constructor(onError: (name: string, error: unknown) => void, idleness?: Idleness) {
    this.#idleness = idleness;
    this.#onError = onError;
  }

  /** Aborted when work has to end. */
  get signal(): AbortSignal {
    return this.#controller.signal;
  }

  /** How many pieces of work run. */
  get size(): number {
    return this.#size;
  }

  /** Starts work; false, and no work, when this is closed. */
  start(name: string, work: (signal: AbortSignal) => Promise<void>): boolean {
    if (this.#isClosed) return false;
    this.#size++;
    this.#idleness?.hold();
    void this.#run(name, work).then(() => {
      this.#idleness?.release();
      if (--this.#size === 0) { for (const resolve of this.#onNone) resolve(); }
    });
    return true;
  }

  /** Ends loops at once without waiting: for work that never ends by itself. */
  abort(): void {
    this.#isClosed = true;
    this.#controller.abort();
  }

  /**
   * Takes no more work and waits for what runs. At the deadline it is aborted, and waited for
   * without limit, because work that was told to end does. Idempotent.
   */
  async close(deadline: Deadline): Promise<void> {
    this.#isClosed = true;
    const stop = deadline.onExpired("finish background work", () => this.#controller.abort());
    if (this.#size > 0) await new Promise<void>((resolve) => void this.#onNone.push(resolve));
    stop();
    this.#controller.abort();
  }

  async #run(name: string, work: (signal: AbortSignal) => Promise<void>): Promise<void> {
    const { signal } = this.#controller;
    try {
      await work(signal);
    } catch (error) {
      if (!signal.aborted) this.#onError(name, error);
    }
  }
}
