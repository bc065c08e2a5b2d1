// SPDX-License-Identifier: Apache-2.0

import { withCallerFrames } from "../async/operation/caller_frames.ts";
import type { InFlightCalls } from "../async/operation/in_flight_calls.ts";

/** In Cloudflare Workers, rejects use outside the request that created the client. */
export type ScopeGuard = Pick<InFlightCalls, "assertInScope">;

/** An endless stream of items. */
export interface ItemSource<T> {
  next(): Promise<T>;
  /** Releases the source. A pending `next()` rejects. */
  close(): Promise<void>;
}

/** An async iterator that opens its source on the first `next()`. */
export class LazyIterator<S, T> implements AsyncIterableIterator<T> {
  readonly #guard: ScopeGuard;
  readonly #open: (signal: AbortSignal) => Promise<ItemSource<S>>;
  readonly #abortController = new AbortController();
  readonly #map: (item: S) => T;
  #source: Promise<ItemSource<S>> | undefined;
  /** The previous `next()` call. Never rejects. */
  #previousCall: Promise<unknown> = Promise.resolve();
  #isDone = false;

  /** @param open opens the source; its signal aborts when the iterator is closed */
  constructor(guard: ScopeGuard, open: (signal: AbortSignal) => Promise<ItemSource<S>>, map: (item: S) => T) {
    this.#guard = guard;
    this.#open = open;
    this.#map = map;
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  /** Concurrent calls are serialized. */
  async next(): Promise<IteratorResult<T>> {
    // Check here rather than in `#next()`, where the error would also close the iterator for the Workers
    // request that owns it.
    this.#guard.assertInScope();
    const next = this.#previousCall.then(() => this.#next());
    this.#previousCall = next.catch(() => {});
    return await next;
  }

  async return(): Promise<IteratorResult<T>> {
    this.#guard.assertInScope();
    this.#isDone = true;
    this.#abortController.abort();
    // A failure to open was already reported by `next()`.
    const source = await this.#source?.catch(() => undefined);
    await source?.close();
    return DONE;
  }

  async #next(): Promise<IteratorResult<T>> {
    if (this.#isDone) return DONE;
    try {
      const source = await (this.#source ??= this.#open(this.#abortController.signal));
      return { done: false, value: this.#map(await source.next()) };
    } catch (error) {
      if (this.#isDone) return DONE;
      await this.return();
      throw withCallerFrames(error);
    }
  }
}

const DONE: { readonly done: true; readonly value: undefined } = { done: true, value: undefined };
