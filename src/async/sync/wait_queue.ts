// SPDX-License-Identifier: Apache-2.0

/** An entry of a {@linkcode WaitQueue}. */
export interface InLine {
  /** Set when the wait has completed, timed out or been canceled. */
  readonly isDone: boolean;
}

/**
 * A FIFO queue of waiters, from which finished ones are removed lazily.
 *
 * Not a `Set`: when V8 rehashes one, the old table points to the new one. One dead table in the old
 * generation would retain all later tables and their waiters until the next full GC.
 */
export class WaitingLine<Waiter extends InLine> {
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
    if (++this.#done * 2 > this.#all.length) this.#tidy();
  }

  /** Removes and returns up to `limit` waiters from the front. */
  take(most: number): Waiter[] {
    if (this.#done > 0) this.#tidy();
    if (this.#all.length > most) return this.#all.splice(0, most);
    const all = this.#all;
    this.#all = [];
    return all;
  }

  /** Returns taken waiters to the front of the queue. */
  putBack(waiters: readonly Waiter[]): void {
    this.#all = [...waiters, ...this.#all];
    this.#tidy();
  }

  *[Symbol.iterator](): IterableIterator<Waiter> {
    for (const waiter of this.#all) if (!waiter.isDone) yield waiter;
  }

  #tidy(): void {
    this.#all = this.#all.filter(({ isDone }) => !isDone);
    this.#done = 0;
  }
}
