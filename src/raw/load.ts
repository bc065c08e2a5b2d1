// SPDX-License-Identifier: Apache-2.0
// Entries of a source that may be endless: read as fast as the stores take them.

import { isPromise } from "../async/is_promise.ts";
import * as schema from "../config/schema.ts";
import type { PutOptions } from "./options.ts";

/** What {@linkcode RawView.load} has written so far. */
export interface LoadProgress {
  /** Number of source entries written, with no gaps. */
  readonly entries: number;
  /** Bytes of their keys and values. */
  readonly bytes: number;
}

/** Options of {@linkcode RawView.load}. */
export interface LoadOptions extends PutOptions {
  /** Called after each batch. An exception aborts the load. */
  readonly onProgress?: ((progress: LoadProgress) => void) | undefined;
}

/** What a source becomes when it is written. */
interface Sized {
  readonly key: Uint8Array;
  readonly value: { readonly length: number };
}

/** A source, and where it goes. */
export interface Load<T, E extends Sized> {
  readonly source: AsyncIterable<T> | Iterable<T>;
  /** Makes what is written of an entry; throws for one that cannot be. */
  readonly encode: (entry: T) => E;
  /** Writes a batch; the next one is read meanwhile. */
  readonly write: (entries: readonly E[]) => Promise<void>;
  readonly onProgress: ((progress: LoadProgress) => void) | undefined;
  /** Ends the load at once, also while the source is waited for. */
  readonly signal: AbortSignal | undefined;
}

/** Checks the options of a load at once. */
export function checkLoadOptions(options: LoadOptions | undefined): void {
  if (options !== undefined) LOAD.ofCall(options);
}

/**
 * Writes a source in batches, one after the other, so that the last of equal keys counts and what is written
 * is always the beginning of the source.
 */
export async function loadEntries<T, E extends Sized>(load: Load<T, E>): Promise<LoadProgress> {
  return await new Loader(load).run();
}

class Loader<T, E extends Sized> {
  readonly #load: Load<T, E>;
  readonly #source: AsyncIterator<T> | Iterator<T>;
  readonly #failed: Promise<never>;
  #fail: (error: unknown) => void = () => {};
  #isOver = false;
  /** The source has been asked, and has not answered yet. */
  #isWaiting = false;
  #entries: E[] = [];
  #bytes = 0;
  #written: LoadProgress = { entries: 0, bytes: 0 };
  #writing: Promise<void> | undefined;

  constructor(load: Load<T, E>) {
    this.#load = load;
    this.#source = iteratorOf(load.source);
    this.#failed = new Promise((_, reject) => this.#fail = reject);
  }

  async run(): Promise<LoadProgress> {
    const { signal } = this.#load;
    // A write that is under way ends by the same signal, and says whether it may have happened.
    const onAbort = (): void => {
      if (this.#writing === undefined) this.#fail(signal?.reason);
    };
    signal?.addEventListener("abort", onAbort);
    try {
      if (signal?.aborted) throw signal.reason;
      return await Promise.race([this.#failed, this.#pump()]);
    } catch (error) {
      this.#isOver = true;
      // Nobody waits for a source that may never answer.
      void leave(this.#source);
      // But for what is being written: nothing of it may come after what the caller does next.
      await this.#writing?.catch(() => {});
      throw error;
    } finally {
      this.#isOver = true;
      signal?.removeEventListener("abort", onAbort);
    }
  }

  async #pump(): Promise<LoadProgress> {
    for (;;) {
      const step = this.#source.next();
      const { done, value } = isPromise(step) ? await this.#answerOf(step) : step;
      if (done === true || this.#isOver) break;
      const entry = this.#load.encode(value);
      this.#entries.push(entry);
      this.#bytes += entry.key.length + entry.value.length;
      while (this.#isFull && !this.#isOver) {
        this.#flush();
        // What is read stays in memory until it is written, so no more is read.
        if (this.#isFull) await this.#writing;
      }
    }
    while (this.#writing !== undefined || this.#entries.length > 0) {
      this.#flush();
      await this.#writing;
      if (this.#isOver) break;
    }
    return this.#written;
  }

  get #isFull(): boolean {
    return this.#bytes >= BATCH_BYTES || this.#entries.length >= BATCH_ENTRIES;
  }

  /** A slow source is not waited for to fill a batch. */
  async #answerOf(step: Promise<IteratorResult<T>>): Promise<IteratorResult<T>> {
    this.#isWaiting = true;
    this.#flush();
    try {
      return await step;
    } finally {
      this.#isWaiting = false;
    }
  }

  /** Begins to write what there is, unless something is being written. */
  #flush(): void {
    if (this.#writing !== undefined || this.#entries.length === 0 || this.#isOver) return;
    const [entries, bytes] = [this.#entries, this.#bytes];
    this.#entries = [];
    this.#bytes = 0;
    this.#writing = this.#write(entries, bytes);
    // At once, also while the source is waited for.
    this.#writing.catch(this.#fail);
  }

  async #write(entries: readonly E[], bytes: number): Promise<void> {
    await this.#load.write(entries);
    this.#writing = undefined;
    if (this.#load.signal?.aborted) throw this.#load.signal.reason;
    const { entries: count, bytes: size } = this.#written;
    this.#written = { entries: count + entries.length, bytes: size + bytes };
    this.#load.onProgress?.(this.#written);
    if (this.#isWaiting) this.#flush();
  }
}

function iteratorOf<T>(source: AsyncIterable<T> | Iterable<T>): AsyncIterator<T> | Iterator<T> {
  return Symbol.asyncIterator in source ? source[Symbol.asyncIterator]() : source[Symbol.iterator]();
}

async function leave(source: AsyncIterator<unknown> | Iterator<unknown>): Promise<void> {
  try {
    await source.return?.();
  } catch {
    // The load has failed before; that is what the caller is told.
  }
}

const LOAD = schema.call<LoadOptions, Pick<LoadOptions, "ttlSeconds">>({
  ttlSeconds: schema.any(),
  onProgress: schema.callback(),
});
// A batch is cut by region and into requests of 16 KiB, several of which are under way.
const BATCH_BYTES = 1024 * 1024;
const BATCH_ENTRIES = 8_192;
