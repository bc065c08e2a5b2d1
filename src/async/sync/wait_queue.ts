// SPDX-License-Identifier: Apache-2.0

export interface QueueEntry {
  /** Set when the wait has completed, timed out or been canceled. */
  readonly isDone: boolean;
}

/**
 * A FIFO queue of waiters, from which finished ones are removed lazily.
 *
 * Not a `Set`: when V8 rehashes one, the old table points to the new one. One dead table in the old
 * generation would retain all later tables and their waiters until the next full GC.
 */
export class WaitQueue<Waiter extends QueueEntry> {
  #waiters: Waiter[] = [];
  #doneCount = 0;

  get size(): number {
    return this.#waiters.length - this.#doneCount;
  }

  add(waiter: Waiter): void {
    this.#waiters.push(waiter);
  }

  /** Must be called after a queued waiter sets `isDone`. */
  recordDone(): void {
    if (++this.#doneCount * 2 > this.#waiters.length) this.#compact();
  }

  /** Removes and returns up to `limit` waiters from the front. */
  dequeue(limit: number): Waiter[] {
    if (this.#doneCount > 0) this.#compact();
    if (this.#waiters.length > limit) return this.#waiters.splice(0, limit);
    const waiters = this.#waiters;
    this.#waiters = [];
    return waiters;
  }

  /** Returns taken waiters to the front of the queue. */
  requeue(waiters: readonly Waiter[]): void {
    this.#waiters = [...waiters, ...this.#waiters];
    this.#compact();
  }

  *[Symbol.iterator](): IterableIterator<Waiter> {
    for (const waiter of this.#waiters) if (!waiter.isDone) yield waiter;
  }

  #compact(): void {
    this.#waiters = this.#waiters.filter(({ isDone }) => !isDone);
    this.#doneCount = 0;
  }
}
