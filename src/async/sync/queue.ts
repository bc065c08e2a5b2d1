// SPDX-License-Identifier: Apache-2.0

export interface QueueOptions<T> {
  /** Maximum buffered size, in items or in the unit of `sizeOf`. Unlimited by default. */
  readonly capacity?: number | undefined;
  readonly sizeOf?: ((item: T) => number) | undefined;
  /** Called once if the consumer exits early, to stop the producer. */
  readonly onReturn?: (() => void) | undefined;
}

/**
 * A bounded queue from callback producers to one `for await` consumer. Items pushed before `close()` or
 * `fail()` are still delivered.
 */
export class Queue<T> implements AsyncIterableIterator<T> {
  readonly #capacity: number;
  readonly #sizeOf: (item: T) => number;
  readonly #onReturn: (() => void) | undefined;
  #items: T[] = [];
  #size = 0;
  #end: { readonly error?: unknown; readonly isError: boolean } | undefined;
  #waitingReads: (() => void)[] = [];

  constructor(options: QueueOptions<T> = {}) {
    this.#capacity = options.capacity ?? Infinity;
    this.#sizeOf = options.sizeOf ?? (() => 1);
    this.#onReturn = options.onReturn;
  }

  /** The buffered size, in the unit of `capacity`. */
  get size(): number {
    return this.#size;
  }

  get isClosed(): boolean {
    return this.#end !== undefined;
  }

  /**
   * Enqueues an item; returns false if the queue is closed or full. An empty queue accepts an item of any
   * size.
   */
  push(item: T): boolean {
    if (this.#end !== undefined) return false;
    const size = this.#sizeOf(item);
    if (this.#items.length > 0 && this.#size + size > this.#capacity) return false;
    this.#items.push(item);
    this.#size += size;
    this.#wake();
    return true;
  }

  /** Ends the iteration after the buffered items. */
  close(): void {
    this.#finish({ isError: false });
  }

  /** Makes the iteration throw after the buffered items. */
  fail(error: unknown): void {
    this.#finish({ error, isError: true });
  }

  async next(): Promise<IteratorResult<T, undefined>> {
    for (;;) {
      if (this.#items.length > 0) {
        const item = this.#items.shift() as T;
        this.#size -= this.#sizeOf(item);
        return { done: false, value: item };
      }
      const end = this.#end;
      if (end !== undefined) {
        // The error is thrown once; later calls return `done`.
        this.#end = { isError: false };
        if (end.isError) throw end.error;
        return { done: true, value: undefined };
      }
      await new Promise<void>((resolve) => {
        this.#waitingReads.push(resolve);
      });
    }
  }

  return(): Promise<IteratorResult<T, undefined>> {
    const isEarly = this.#end === undefined || this.#items.length > 0;
    this.#items = [];
    this.#size = 0;
    this.#end = { isError: false };
    this.#wake();
    if (isEarly) this.#onReturn?.();
    return Promise.resolve({ done: true, value: undefined });
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  #finish(end: { readonly error?: unknown; readonly isError: boolean }): void {
    if (this.#end !== undefined) return;
    this.#end = end;
    this.#wake();
  }

  #wake(): void {
    const waiting = this.#waitingReads;
    this.#waitingReads = [];
    for (const wake of waiting) wake();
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
  let ahead = read(iterator);
  // True only while suspended at `yield`. A source that ended or failed needs no cleanup.
  let isYielding = false;
  try {
    for (;;) {
      const result = await ahead;
      if (result.done === true) return;
      ahead = read(iterator);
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

function read<T>(iterator: AsyncIterator<T>): Promise<IteratorResult<T>> {
  const next = iterator.next();
  // Avoid an unhandled rejection; the error is thrown when the caller reaches this item.
  next.catch(() => {});
  return next;
}
