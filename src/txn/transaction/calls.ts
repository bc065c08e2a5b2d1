// SPDX-License-Identifier: Apache-2.0

export interface TrackedCall {
  /** The name used in errors, such as `"txn.get"`. */
  readonly name: string;
  /** Whether it runs a user callback, which cannot be cancelled. */
  readonly isUsers?: boolean | undefined;
  /** The names of its nested calls. */
  readonly parts?: readonly string[] | undefined;
}

interface RunningCall extends TrackedCall {
  promise: Promise<unknown> | undefined;
}

/**
 * Tracks a transaction's in-flight calls, so that commit can reject while one is pending and none becomes an
 * unhandled rejection when the transaction ends.
 */
export class TransactionCalls {
  readonly #running = new Set<RunningCall>();

  get isIdle(): boolean {
    return this.#running.size === 0;
  }

  /** The distinct names of the in-flight calls, excluding nested calls. */
  get names(): readonly string[] {
    const names = new Set(Array.from(this.#running, ({ name }) => name));
    for (const { parts = [] } of this.#running) for (const part of parts) names.delete(part);
    return [...names];
  }

  begin<T>(call: TrackedCall, work: () => Promise<T>): Promise<T> {
    const running: RunningCall = { ...call, promise: undefined };
    this.#running.add(running);
    const promise = this.#finish(running, work);
    running.promise = promise;
    return promise;
  }

  /**
   * Suppresses unhandled rejections of the in-flight calls, because another error reports the failure.
   * Awaiting them still throws.
   */
  detach(): void {
    for (const { promise } of this.#running) promise?.catch(() => {});
  }

  /** Waits for the in-flight calls, except those that run user callbacks. */
  async settled(): Promise<void> {
    const ends = Array.from(this.#running, ({ promise, isUsers }) => isUsers === true ? undefined : promise);
    await Promise.allSettled(ends);
  }

  async #finish<T>(running: RunningCall, work: () => Promise<T>): Promise<T> {
    try {
      return await work();
    } finally {
      this.#running.delete(running);
    }
  }
}
