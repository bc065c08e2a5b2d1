// SPDX-License-Identifier: Apache-2.0

import { onAborted } from "../../async/sync/abort.ts";
import { Deadline } from "../../async/time/deadline.ts";
import { TikvError } from "../../errors.ts";

/** The calls under way, so that closing can end them. */
export class CallScope {
  readonly #controllers = new Set<AbortController>();
  #isClosed = false;

  get isClosed(): boolean {
    return this.#isClosed;
  }

  /** How many calls run. */
  get size(): number {
    return this.#controllers.size;
  }

  /** Throws when the scope was closed. */
  throwIfClosed(): void {
    if (this.#isClosed) throw closedError();
  }

  /**
   * Runs `work` under a deadline that also ends when the scope closes, and settles then at the
   * latest, whatever the work does.
   */
  async run<T>(deadline: Deadline, what: string, work: (deadline: Deadline) => Promise<T>): Promise<T> {
    this.throwIfClosed();
    deadline.throwIfExpired(what);
    const { signal, release } = this.hold(deadline.signal);
    const inner = new Deadline(deadline.clock, deadline.at, signal, deadline.startedAt);
    try {
      return await inner.race(work(inner), what);
    } finally {
      release();
    }
  }

  /** A signal for work of any length: aborted with that of the caller, or when the scope closes. */
  hold(signal: AbortSignal | undefined): { readonly signal: AbortSignal; readonly release: () => void } {
    this.throwIfClosed();
    const controller = new AbortController();
    if (signal?.aborted) controller.abort(signal.reason);
    const stopListening = signal?.aborted === false
      ? onAborted(signal, () => controller.abort(signal.reason))
      : undefined;
    this.#controllers.add(controller);
    return {
      signal: controller.signal,
      release: () => {
        this.#controllers.delete(controller);
        stopListening?.();
      },
    };
  }

  /** Ends every call with a `closed` error and refuses new ones. Idempotent. */
  close(): void {
    this.#isClosed = true;
    // An error each: facts are added to it on its way out.
    for (const controller of [...this.#controllers]) controller.abort(closedError());
    this.#controllers.clear();
  }
}

function closedError(): TikvError {
  return new TikvError("closed", "Cannot call PD: the client is closed");
}
