// SPDX-License-Identifier: Apache-2.0

import { nonPretenuredArray } from "../../bytes/pretenure.ts";

export interface QueueEntry {
  /** Set when the wait has completed, timed out or been canceled. */
  readonly isDone: boolean;
}

/**
 * A FIFO queue of waiters, from which finished ones are removed lazily. Adding and removing a waiter take
 * amortized constant time.
 *
 * Not a `Set`: when V8 rehashes one, the old table points to the new one. One dead table in the old
 * generation would retain all later tables and their waiters until the next full GC.
 */
export class WaitQueue<Waiter extends QueueEntry> {
  /** The slots before `#head` are empty. */
  #waiters: (Waiter | undefined)[] = nonPretenuredArray();
  #head = 0;
  #size = 0;

  get size(): number {
    return this.#size;
  }

  add(waiter: Waiter): void {
    this.#waiters.push(waiter);
    this.#size++;
  }

  /** Must be called after a queued waiter sets `isDone`. */
  recordDone(): void {
    this.#size--;
    // Waiters that come and go one at a time need no compaction.
    if (this.#waiters.at(-1)?.isDone === true) this.#waiters.pop();
    this.#compactIfSparse();
  }

  /** Removes and returns up to `limit` waiters from the front. */
  dequeue(limit: number): Waiter[] {
    const taken: Waiter[] = [];
    while (taken.length < limit && this.#head < this.#waiters.length) {
      const waiter = this.#waiters[this.#head];
      this.#waiters[this.#head++] = undefined;
      if (isWaiting(waiter)) taken.push(waiter);
    }
    this.#size -= taken.length;
    this.#compactIfSparse();
    return taken;
  }

  /** Returns taken waiters to the front of the queue. Takes linear time. */
  requeue(waiters: readonly Waiter[]): void {
    this.#reset([...waiters, ...this.#waiters]);
  }

  *[Symbol.iterator](): IterableIterator<Waiter> {
    for (const waiter of this.#waiters) if (isWaiting(waiter)) yield waiter;
  }

  #compactIfSparse(): void {
    if (this.#size * 2 < this.#waiters.length) this.#reset(this.#waiters);
  }

  #reset(waiters: readonly (Waiter | undefined)[]): void {
    this.#waiters = waiters.filter(isWaiting);
    this.#head = 0;
    this.#size = this.#waiters.length;
  }
}

function isWaiting<Waiter extends QueueEntry>(waiter: Waiter | undefined): waiter is Waiter {
  return waiter !== undefined && !waiter.isDone;
}
