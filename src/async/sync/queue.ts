// SPDX-License-Identifier: Apache-2.0

/** An unbounded queue from callback producers to one `for await` consumer. */
export class Queue<T> implements AsyncIterableIterator<T> {
  #items: T[] = [];
  #isClosed = false;
  #waitingReads: (() => void)[] = [];

  /** Enqueues an item; returns false if the queue is closed. */
  push(item: T): boolean {
    if (this.#isClosed) return false;
    this.#items.push(item);
    this.#wake();
    return true;
  }

  /** Ends the iteration after the buffered items. */
  close(): void {
    this.#isClosed = true;
    this.#wake();
  }

  async next(): Promise<IteratorResult<T, undefined>> {
    for (;;) {
      if (this.#items.length > 0) return { done: false, value: this.#items.shift() as T };
      if (this.#isClosed) return { done: true, value: undefined };
      await new Promise<void>((resolve) => {
        this.#waitingReads.push(resolve);
      });
    }
  }

  return(): Promise<IteratorResult<T, undefined>> {
    this.#items = [];
    this.close();
    return Promise.resolve({ done: true, value: undefined });
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  #wake(): void {
    const waiters = this.#waitingReads;
    this.#waitingReads = [];
    for (const wake of waiters) wake();
  }
}

/**
 * Reads one item ahead, so that the next read overlaps with the caller's work.
 *
 * If the caller exits early, `stop` is called to cancel the read in flight, and then the source is closed.
 */
export async function* prefetch<T>(
  source: AsyncIterable<T>,
  stop?: () => void,
): AsyncGenerator<T, void, undefined> {
  const iterator = source[Symbol.asyncIterator]();
  let nextResult = startRead(iterator);
  // True only while suspended at `yield`. A source that ended or failed needs no cleanup.
  let isYielding = false;
  try {
    for (;;) {
      const result = await nextResult;
      if (result.done === true) return;
      nextResult = startRead(iterator);
      isYielding = true;
      yield result.value;
      isYielding = false;
    }
  } finally {
    if (isYielding) {
      stop?.();
      await iterator.return?.();
    }
  }
}

function startRead<T>(iterator: AsyncIterator<T>): Promise<IteratorResult<T>> {
  const next = iterator.next();
  // Avoid an unhandled rejection; the error is thrown when the caller reaches this item.
  next.catch(() => {});
  return next;
}
