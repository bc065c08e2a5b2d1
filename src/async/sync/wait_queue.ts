// SPDX-License-Identifier: Apache-2.0

/** Somebody in a {@linkcode WaitingLine}. */
export interface InLine {
  /** Waits no more: what was waited for has come, or there was no time left. */
  readonly isDone: boolean;
}

/**
 * Those who wait, in their order; who is done leaves by itself.
 *
 * Not a `Set`: when V8 makes room in one, the table before it refers to the new one. So one dead table among the old
 * objects keeps all tables after it, and with them everybody who has ever waited, until the next full collection.
 */
export class WaitingLine<Waiter extends InLine> {
  #all: Waiter[] = [];
  #done = 0;

  /** How many wait. */
  get size(): number {
    return this.#all.length - this.#done;
  }

  add(waiter: Waiter): void {
    this.#all.push(waiter);
  }

  /** Somebody in it is done. */
  noteDone(): void {
    if (++this.#done * 2 > this.#all.length) this.#tidy();
  }

  /** The first ones, who are not in it any more. */
  take(most: number): Waiter[] {
    if (this.#done > 0) this.#tidy();
    if (this.#all.length > most) return this.#all.splice(0, most);
    const all = this.#all;
    this.#all = [];
    return all;
  }

  /** Puts those who had been taken before the others. */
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
