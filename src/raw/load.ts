// SPDX-License-Identifier: Apache-2.0
// Bulk loading from a possibly unbounded source, with backpressure.

import { isPromise } from "../async/runtime.ts";
import * as schema from "../config/schema.ts";
import type { PutOptions } from "./options.ts";

/** The progress of {@linkcode RawView.load}. */
export interface LoadProgress {
  /** The number of entries written, counted contiguously from the start of the source. */
  readonly entries: number;
  /** The total size of their keys and values in bytes. */
  readonly bytes: number;
}

/** Options of {@linkcode RawView.load}. */
export interface LoadOptions extends PutOptions {
  /** Called after each batch. An exception aborts the load. */
  readonly onProgress?: ((progress: LoadProgress) => void) | undefined;
}

interface EncodedEntry {
  readonly key: Uint8Array;
  readonly value: { readonly length: number };
}

export interface LoadJob<T, E extends EncodedEntry> {
  readonly source: AsyncIterable<T> | Iterable<T>;
  /** Throws if the entry is invalid. */
  readonly encode: (entry: T) => E;
  /** Writes a batch. The next batch is read concurrently. */
  readonly write: (entries: readonly E[]) => Promise<void>;
  readonly onProgress: ((progress: LoadProgress) => void) | undefined;
  /** Aborts the load, even while it waits for the source. */
  readonly signal: AbortSignal | undefined;
}

export function checkLoadOptions(options: LoadOptions | undefined): void {
  if (options !== undefined) LOAD_SCHEMA.ofCall(options);
}

/**
 * Writes batches sequentially, so the last of duplicate keys wins and the reported progress is always a
 * prefix of the source.
 */
export async function loadEntries<T, E extends EncodedEntry>(job: LoadJob<T, E>): Promise<LoadProgress> {
  return await new Loader(job).run();
}

class Loader<T, E extends EncodedEntry> {
  readonly #job: LoadJob<T, E>;
  readonly #source: AsyncIterator<T> | Iterator<T>;
  readonly #failure: Promise<never>;
  #fail: (error: unknown) => void = () => {};
  #isFinished = false;
  /** Whether the source's `next()` is pending. */
  #isWaiting = false;
  #entries: E[] = [];
  #bytes = 0;
  #progress: LoadProgress = { entries: 0, bytes: 0 };
  #pendingWrite: Promise<void> | undefined;

  constructor(job: LoadJob<T, E>) {
    this.#job = job;
    this.#source = iteratorOf(job.source);
    this.#failure = new Promise((_, reject) => this.#fail = reject);
  }

  async run(): Promise<LoadProgress> {
    const { signal } = this.#job;
    // An in-flight write is aborted by the same signal, and its error reports whether it is undetermined.
    const onAbort = (): void => {
      if (this.#pendingWrite === undefined) this.#fail(signal?.reason);
    };
    signal?.addEventListener("abort", onAbort);
    try {
      if (signal?.aborted) throw signal.reason;
      return await Promise.race([this.#failure, this.#pump()]);
    } catch (error) {
      this.#isFinished = true;
      // Not awaited: the source's `return()` may never settle.
      void closeSource(this.#source);
      // Wait for the in-flight write, so that it is ordered before the caller's next write.
      await this.#pendingWrite?.catch(() => {});
      throw error;
    } finally {
      this.#isFinished = true;
      signal?.removeEventListener("abort", onAbort);
    }
  }

  async #pump(): Promise<LoadProgress> {
    for (;;) {
      const nextResult = this.#source.next();
      const { done, value } = isPromise(nextResult) ? await this.#awaitNext(nextResult) : nextResult;
      if (done === true || this.#isFinished) break;
      const entry = this.#job.encode(value);
      this.#entries.push(entry);
      this.#bytes += entry.key.length + entry.value.length;
      while (this.#isFull && !this.#isFinished) {
        this.#flush();
        // Backpressure: stop reading until the previous batch is written.
        if (this.#isFull) await this.#pendingWrite;
      }
    }
    while (this.#pendingWrite !== undefined || this.#entries.length > 0) {
      this.#flush();
      await this.#pendingWrite;
      if (this.#isFinished) break;
    }
    return this.#progress;
  }

  get #isFull(): boolean {
    return this.#bytes >= BATCH_BYTES || this.#entries.length >= BATCH_ENTRIES;
  }

  /** Flushes a partial batch instead of waiting for a slow source to fill it. */
  async #awaitNext(nextResult: Promise<IteratorResult<T>>): Promise<IteratorResult<T>> {
    this.#isWaiting = true;
    this.#flush();
    try {
      return await nextResult;
    } finally {
      this.#isWaiting = false;
    }
  }

  /** Starts writing the buffered entries, unless a write is in flight. */
  #flush(): void {
    if (this.#pendingWrite !== undefined || this.#entries.length === 0 || this.#isFinished) return;
    const [entries, bytes] = [this.#entries, this.#bytes];
    this.#entries = [];
    this.#bytes = 0;
    this.#pendingWrite = this.#write(entries, bytes);
    // Fail immediately, even while waiting for the source.
    this.#pendingWrite.catch(this.#fail);
  }

  async #write(entries: readonly E[], bytes: number): Promise<void> {
    await this.#job.write(entries);
    this.#pendingWrite = undefined;
    if (this.#job.signal?.aborted) throw this.#job.signal.reason;
    const { entries: count, bytes: size } = this.#progress;
    this.#progress = { entries: count + entries.length, bytes: size + bytes };
    this.#job.onProgress?.(this.#progress);
    if (this.#isWaiting) this.#flush();
  }
}

function iteratorOf<T>(source: AsyncIterable<T> | Iterable<T>): AsyncIterator<T> | Iterator<T> {
  return Symbol.asyncIterator in source ? source[Symbol.asyncIterator]() : source[Symbol.iterator]();
}

async function closeSource(source: AsyncIterator<unknown> | Iterator<unknown>): Promise<void> {
  try {
    await source.return?.();
  } catch {
    // The load has already failed, and the caller receives that error.
  }
}

const LOAD_SCHEMA = schema.call<LoadOptions, Pick<LoadOptions, "ttlSeconds">>({
  ttlSeconds: schema.any(),
  onProgress: schema.callback(),
});
// Each batch is split by region into concurrent requests of 16 KiB.
const BATCH_BYTES = 1024 * 1024;
const BATCH_ENTRIES = 8_192;
