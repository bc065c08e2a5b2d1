// SPDX-License-Identifier: Apache-2.0

export interface TrackedCall {
  /** The name used in errors, such as `"txn.get"`. */
  readonly name: string;
  /** Whether it runs a user callback, which cannot be cancelled. */
  readonly hasCallback?: boolean | undefined;
  /** The names of its nested calls. */
  readonly nested?: readonly string[] | undefined;
}

/**
 * Tracks a transaction's in-flight calls. A commit is rejected while any is pending, and their rejections are
 * marked as handled when the transaction ends.
 */
export class TransactionCalls {
  /** A doubly linked list, in order of start. */
  #first: RunningCall | undefined;
  #last: RunningCall | undefined;

  get isIdle(): boolean {
    return this.#first === undefined;
  }

  /** The distinct names of the in-flight calls, excluding nested calls. */
  get names(): readonly string[] {
    const running = [...this.#running()];
    const names = new Set(running.map(({ name }) => name));
    for (const { nested = [] } of running) for (const nestedName of nested) names.delete(nestedName);
    return [...names];
  }

  begin<T>(call: TrackedCall, work: () => Promise<T>): Promise<T> {
    const running = new RunningCall(call, this.#last);
    if (this.#last === undefined) this.#first = running;
    else this.#last.next = running;
    this.#last = running;
    return running.promise = this.#finish(running, work);
  }

  /**
   * Suppresses unhandled rejections of the in-flight calls, because another error reports the failure.
   * Awaiting them still throws.
   */
  detach(): void {
    if (this.isIdle) return;
    for (const { promise } of this.#running()) promise?.catch(() => {});
  }

  /** Waits for the in-flight calls, except those that run user callbacks. */
  async settled(): Promise<void> {
    const promises = Array.from(
      this.#running(),
      ({ promise, hasCallback }) => hasCallback ? undefined : promise,
    );
    await Promise.allSettled(promises);
  }

  async #finish<T>(running: RunningCall, work: () => Promise<T>): Promise<T> {
    try {
      return await work();
    } finally {
      const { previous, next } = running;
      if (previous === undefined) this.#first = next;
      else previous.next = next;
      if (next === undefined) this.#last = previous;
      else next.previous = previous;
      running.previous = running.next = undefined;
    }
  }

  *#running(): Generator<RunningCall> {
    for (let call = this.#first; call !== undefined; call = call.next) yield call;
  }
}

class RunningCall implements TrackedCall {
  readonly name: string;
  readonly hasCallback: boolean;
  readonly nested: readonly string[] | undefined;
  promise: Promise<unknown> | undefined;
  previous: RunningCall | undefined;
  next: RunningCall | undefined;

  constructor({ name, hasCallback = false, nested }: TrackedCall, previous: RunningCall | undefined) {
    this.name = name;
    this.hasCallback = hasCallback;
    this.nested = nested;
    this.previous = previous;
  }
}
