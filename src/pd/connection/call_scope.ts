// SPDX-License-Identifier: Apache-2.0

import { onAborted } from "../../async/sync/abort.ts";
import { Canceler } from "../../async/sync/canceler.ts";
import { Deadline } from "../../async/time/deadline.ts";
import { onResponseOverdue } from "../../async/time/pending_io.ts";
import { TikvError } from "../../errors.ts";

/** Tracks in-flight PD calls, so that `close()` can cancel them. */
export class CallScope {
  readonly #controllers = new Set<Canceler>();
  #isClosed = false;

  get isClosed(): boolean {
    return this.#isClosed;
  }

  get size(): number {
    return this.#controllers.size;
  }

  throwIfClosed(): void {
    if (this.#isClosed) throw closedError();
  }

  /**
   * Runs `work` with a deadline that is also aborted on close. Settles by that deadline even if the work
   * ignores it, but while `hasSentWrite()`, only after a response that has arrived is read.
   */
  async run<T>(
    deadline: Deadline,
    action: string,
    work: (deadline: Deadline) => Promise<T>,
    hasSentWrite: () => boolean = () => false,
  ): Promise<T> {
    this.throwIfClosed();
    deadline.throwIfExpired(action);
    const { signal, release } = this.track(deadline.token);
    const scopedDeadline = new Deadline(deadline.clock, deadline.at, signal, deadline.startedAt);
    let stop: (() => void) | undefined;
    try {
      return await new Promise<T>((resolve, reject) => {
        work(scopedDeadline).then(resolve, reject);
        stop = onResponseOverdue(scopedDeadline, { action, isSent: hasSentWrite }, reject);
      });
    } finally {
      stop?.();
      release();
    }
  }

  /** Returns a signal for long-running work, which is aborted with the caller's signal or on close. */
  track(signal: AbortSignal | undefined): { readonly signal: AbortSignal; readonly release: () => void } {
    this.throwIfClosed();
    const controller = new Canceler();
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

  /** Fails all in-flight and future calls with `closed`. Idempotent. */
  close(): void {
    this.#isClosed = true;
    // Each call gets a separate error, because its context is added in place.
    for (const controller of [...this.#controllers]) controller.abort(closedError());
    this.#controllers.clear();
  }
}

function closedError(): TikvError {
  return new TikvError("closed", "Cannot call PD: the client is closed");
}
