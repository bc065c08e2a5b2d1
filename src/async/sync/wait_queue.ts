// SPDX-License-Identifier: Apache-2.0

/** An entry of a {@linkcode WaitQueue}. */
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
  #all: Waiter[] = [];
  #done = 0;

  /** Number of pending waiters. */
  get size(): number {
    return this.#all.length - this.#done;
  }

  add(waiter: Waiter): void {
    this.#all.push(waiter);
  }

  /** Must be called after a queued waiter sets `isDone`. */
  noteDone(): void {
    if (++this.#done * 2 > this.#all.length) this.#compact();
  }

  /** Removes and returns up to `limit` waiters from the front. */
  take(limit: number): Waiter[] {
    if (this.#done > 0) this.#compact();
    if (this.#all.length > limit) return this.#all.splice(0, limit);
    const all = this.#all;
    this.#all = [];
    return all;
  }

  /** Returns taken waiters to the front of the queue. */
  putBack(waiters: readonly Waiter[]): void {
    this.#all = [...waiters, ...this.#all];
    this.#compact();
  }

  *[Symbol.iterator](): IterableIterator<Waiter> {
    for (const waiter of this.#all) if (!waiter.isDone) yield waiter;
  }

  #compact(): void {
    this.#all = this.#all.filter(({ isDone }) => !isDone);
    this.#done = 0;
  }
}
