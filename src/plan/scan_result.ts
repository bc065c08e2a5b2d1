// SPDX-License-Identifier: Apache-2.0

import { withCallerFrames } from "../async/operation/caller_frames.ts";

/** One page of scan results, with the cursor for the next page. */
export interface ScanPage<T> {
  /** The entries in scan order; fewer than `limit` only at the end of the range. */
  readonly items: T[];
  /** The {@linkcode ScanOptions.cursor} of the next page; `undefined` after the last one. */
  readonly cursor: string | undefined;
}

/**
 * Whether the next page is prefetched or read on demand. Reading on demand is cheaper, and just as fast if
 * the caller only collects the pages.
 */
export type PageTiming = "ahead" | "on-demand";

/** A lazy scan. Nothing is sent until the first entry is awaited, and each iteration rescans the range. */
export class ScanResult<T> implements AsyncIterable<T> {
  readonly #start: (timing: PageTiming) => AsyncGenerator<readonly T[], void, undefined>;
  readonly #readPage: (() => Promise<ScanPage<T>>) | undefined;
  readonly #readAll: (() => Promise<T[]>) | undefined;
  readonly #track: (<R>(work: () => Promise<R>) => Promise<R>) | undefined;

  /**
   * Created by the scan methods.
   *
   * @param start begins one pass over the range: prefetching one page, or reading on demand
   * @param parts `readPage` reads up to the limit; `readAll` is a faster `toArray()`; `run` wraps a call that
   * reads several pages, so that it is tracked as one
   */
  constructor(
    start: (timing: "ahead" | "on-demand") => AsyncGenerator<readonly T[], void, undefined>,
    parts: {
      readonly readPage?: (() => Promise<ScanPage<T>>) | undefined;
      readonly readAll?: (() => Promise<T[]>) | undefined;
      readonly run?: (<R>(work: () => Promise<R>) => Promise<R>) | undefined;
    } = {},
  ) {
    this.#start = start;
    this.#readPage = parts.readPage;
    this.#readAll = parts.readAll;
    this.#track = parts.run;
  }

  /** Iterates over entries, prefetching the next page. Leaving the loop cancels the prefetch. */
  [Symbol.asyncIterator](): AsyncIterableIterator<T> {
    return new EntryIterator(this.pages());
  }

  /** Iterates over non-empty pages of at most `batchSize` entries, one per request. */
  pages(): AsyncGenerator<readonly T[], void, undefined> {
    return new PageIterator(this.#start("ahead"));
  }

  /** Reads everything into memory. Give the scan a `limit` unless the range is known to be small. */
  toArray(): Promise<T[]> {
    return this.#run(this.#readAll ?? (() => collect(this.#start("on-demand"), (page) => page)));
  }

  /**
   * Returns up to `limit` entries and a cursor for the next page. The cursor is a URL-safe string; anyone who
   * has it can decode the last key.
   *
   * @example Pagination
   * ```ts
   * import assert from "node:assert/strict";
   * import { codec, connect } from "@tikv/client";
   *
   * const client = await connect("http://127.0.0.1:2379");
   * const posts = client.raw.sub("post/", { key: codec.uint64, value: codec.utf8 });
   * await posts.batchPut([[1n, "one"], [2n, "two"], [3n, "three"]]);
   * const newest = (cursor?: string | null) =>
   *   posts.scanKeys({}, { reverse: true, limit: 2, cursor }).toPage();
   * const first = await newest(new URL("http://localhost/posts").searchParams.get("cursor"));
   * assert.deepEqual(first.items, [3n, 2n]);
   * assert.deepEqual(await newest(first.cursor), { items: [1n], cursor: undefined });
   * await client.close();
   * ```
   */
  toPage(): Promise<ScanPage<T>> {
    return this.#run(async () => {
      const readPage = this.#readPage;
      if (readPage === undefined) throw new TypeError("Cannot read one page: this scan has no cursors");
      return await readPage();
    });
  }

  /**
   * Transforms the scan page by page, which allows batched lookups. Entries that `change` drops are not
   * replaced, so a page can be shorter than the limit.
   */
  mapPages<U>(change: (page: readonly T[]) => readonly U[] | Promise<readonly U[]>): ScanResult<U> {
    const start = this.#start;
    const readPage = this.#readPage;
    return new ScanResult((timing) => mapEach(start(timing), change), {
      run: this.#track,
      readPage: readPage && (async () => {
        const { items, cursor } = await readPage();
        return { items: [...await change(items)], cursor };
      }),
    });
  }

  /**
   * Returns the tracked promise itself, not a derived one, so that a transaction can suppress its unhandled
   * rejection.
   */
  #run<R>(work: () => Promise<R>): Promise<R> {
    const runWithCallerFrames = async (): Promise<R> => {
      try {
        return await work();
      } catch (error) {
        throw withCallerFrames(error);
      }
    };
    return this.#track === undefined ? runWithCallerFrames() : this.#track(runWithCallerFrames);
  }
}

/** Maps and concatenates pages. */
export async function collect<T, U>(
  pages: AsyncIterable<readonly T[]>,
  change: (page: readonly T[]) => readonly U[],
): Promise<U[]> {
  let results: U[] | undefined;
  for await (const page of pages) {
    if (results === undefined) results = change(page).slice();
    else for (const entry of change(page)) results.push(entry);
  }
  return results ?? [];
}

/**
 * Maps pages and drops empty results. Declared at the top level: for a generator function created per call,
 * V8 allocates a hidden class in the old generation, which retains the call's state until the next full GC.
 */
export async function* mapEach<T, U>(
  pages: AsyncIterable<readonly T[]>,
  change: (page: readonly T[]) => readonly U[] | Promise<readonly U[]>,
): AsyncGenerator<readonly U[], void, undefined> {
  for await (const page of pages) {
    const mappedPage = await change(page);
    if (mappedPage.length > 0) yield mappedPage;
  }
}

/**
 * Adds the consumer's stack frames to errors. Not a generator, because not every runtime has async stack
 * traces through generators.
 */
class PageIterator<T> implements AsyncGenerator<readonly T[], void, undefined> {
  readonly #source: AsyncGenerator<readonly T[], void, undefined>;

  constructor(source: AsyncGenerator<readonly T[], void, undefined>) {
    this.#source = source;
  }

  async next(): Promise<IteratorResult<readonly T[], void>> {
    try {
      return await this.#source.next();
    } catch (error) {
      throw withCallerFrames(error);
    }
  }

  return(): Promise<IteratorResult<readonly T[], void>> {
    return this.#source.return();
  }

  throw(error: unknown): Promise<IteratorResult<readonly T[], void>> {
    return this.#source.throw(error);
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.return();
  }
}

/**
 * Iterates over the entries of pages. Not a generator, so that a buffered entry costs only one resolved
 * promise.
 */
class EntryIterator<T> implements AsyncIterableIterator<T> {
  readonly #pages: AsyncGenerator<readonly T[], void, undefined>;
  #page: readonly T[] = [];
  #index = 0;
  #pendingRead: Promise<unknown> = Promise.resolve();

  constructor(pages: AsyncGenerator<readonly T[], void, undefined>) {
    this.#pages = pages;
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  next(): Promise<IteratorResult<T>> {
    if (this.#index < this.#page.length) {
      return Promise.resolve({ done: false, value: this.#page[this.#index++] as T });
    }
    const next = this.#nextAfter(this.#pendingRead);
    this.#pendingRead = next;
    return next;
  }

  async return(): Promise<IteratorResult<T>> {
    this.#page = [];
    this.#index = 0;
    await this.#pages.return();
    return { done: true, value: undefined };
  }

  /** Serializes page reads when the caller does not await the previous `next()`. */
  async #nextAfter(previousRead: Promise<unknown>): Promise<IteratorResult<T>> {
    try {
      await previousRead;
    } catch {
      // The previous `next()` has already rejected with this error.
    }
    return await this.#nextPage();
  }

  async #nextPage(): Promise<IteratorResult<T>> {
    while (this.#index >= this.#page.length) {
      const { done, value } = await this.#pages.next();
      if (done === true) return { done: true, value: undefined };
      this.#page = value;
      this.#index = 0;
    }
    return { done: false, value: this.#page[this.#index++] as T };
  }
}
