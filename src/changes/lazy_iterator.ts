// SPDX-License-Identifier: Apache-2.0

import { withCallerFrames } from "../async/operation/caller_frames.ts";
import type { Running } from "../async/operation/in_flight_calls.ts";

/** Rejects use from another Worker request than the client's. */
export type ScopeGuard = Pick<Running, "assertInScope">;

/** What is read one by one until it is closed. */
export interface Source<T> {
  next(): Promise<T>;
  /** Ends what was begun. A call that waits rejects. */
  close(): Promise<void>;
}

/** Reads a source that never ends by itself, which is opened by the first call. */
export class LazyIterator<S, T> implements AsyncIterableIterator<T> {
  readonly #guard: ScopeGuard;
  readonly #open: (leaving: AbortSignal) => Promise<Source<S>>;
  readonly #leaving = new AbortController();
  readonly #map: (item: S) => T;
  #source: Promise<Source<S>> | undefined;
  /** Never rejects. */
  #last: Promise<unknown> = Promise.resolve();
  #isOver = false;

  /** @param open is told by the signal that nobody waits for the source any more */
  constructor(guard: ScopeGuard, open: (leaving: AbortSignal) => Promise<Source<S>>, map: (item: S) => T) {
    this.#guard = guard;
    this.#open = open;
    this.#map = map;
  }

  [Symbol.asyncIterator](): this {
    return this;
  }

  /** One after the other, also when the caller does not wait for the item before. */
  async next(): Promise<IteratorResult<T>> {
    // Outside `#next()`, whose errors would end the iteration for its owner too.
    this.#guard.assertInScope();
    const next = this.#last.then(() => this.#next());
    this.#last = next.catch(() => {});
    return await next;
  }

  async return(): Promise<IteratorResult<T>> {
    this.#guard.assertInScope();
    this.#isOver = true;
    this.#leaving.abort();
    // One that could not be opened has told so.
    const source = await this.#source?.catch(() => undefined);
    await source?.close();
    return OVER;
  }

  async #next(): Promise<IteratorResult<T>> {
    if (this.#isOver) return OVER;
    try {
      const source = await (this.#source ??= this.#open(this.#leaving.signal));
      return { done: false, value: this.#map(await source.next()) };
    } catch (error) {
      if (this.#isOver) return OVER;
      await this.return();
      throw withCallerFrames(error);
    }
  }
}

const OVER: { readonly done: true; readonly value: undefined } = { done: true, value: undefined };
