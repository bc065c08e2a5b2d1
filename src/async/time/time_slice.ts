// SPDX-License-Identifier: Apache-2.0

import type { Clock } from "./clock.ts";

/**
 * Keeps long work from holding up everybody else in the process: it goes on in slices, and between two of
 * them timers, sockets and other calls have their turn.
 *
 * On a clock that stands still unless it is moved there is no time to share, and the work is one slice.
 */
export class Pace {
  readonly #clock: Clock;
  /** Set at the first check: most work is done before the second. */
  #until: number | undefined;
  #steps = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Whether the slice is over. To be asked after each of many small steps: mostly it only counts them. */
  isOver(steps = 1): boolean {
    this.#steps += steps;
    if (this.#steps < STEPS) return false;
    this.#steps = 0;
    if (this.#clock.turn === undefined) return false;
    const now = this.#clock.now();
    return now >= (this.#until ??= now + SLICE_MS);
  }

  /** Lets others have their turn, and begins the next slice. */
  async next(): Promise<void> {
    await new Promise<void>((resolve) =>
      this.#clock.turn === undefined ? resolve() : this.#clock.turn(resolve)
    );
    this.#until = this.#clock.now() + SLICE_MS;
  }
}

/** A list, or the promise of one that takes long to make. */
export type Encoded<E> = E[] | Promise<E[]>;

/**
 * Encodes what a caller has given, in slices, the first of them at once. What fails there is thrown, what fails
 * later rejects; a list that is done in one slice needs no promise.
 *
 * Only what is there for good can wait for its slice. What else can be iterated, such as a generator, may be
 * another one by then, and is encoded at once.
 */
export function encodeAll<T, E>(items: Iterable<T>, encode: (item: T) => E, clock: Clock): Encoded<E> {
  if (!Array.isArray(items) && !(items instanceof Map) && !(items instanceof Set)) {
    return Array.from(items, (item) => encode(item));
  }
  const list: readonly T[] = [...items];
  const pace = new Pace(clock);
  const encoded: E[] = [];
  const goOn = (): boolean => {
    while (encoded.length < list.length) {
      encoded.push(encode(list[encoded.length] as T));
      if (pace.isOver()) return encoded.length === list.length;
    }
    return true;
  };
  if (goOn()) return encoded;
  // The caller may reuse its bytes as soon as the call returns.
  const last = list.findLastIndex(holdsBytes);
  while (encoded.length <= last) encoded.push(encode(list[encoded.length] as T));
  const rest = (async () => {
    do await pace.next(); while (!goOn());
    return encoded;
  })();
  // Whoever called may fail before it comes to wait for this.
  rest.catch(() => {});
  return rest;
}

/** Whether a key, a `[key, value]` pair or a `{ key, value }` entry is or has a byte array. */
function holdsBytes(item: unknown): boolean {
  if (typeof item !== "object" || item === null) return false;
  if (Array.isArray(item)) return item.some(ArrayBuffer.isView);
  const { key, value } = item as { readonly key?: unknown; readonly value?: unknown };
  return ArrayBuffer.isView(item) || ArrayBuffer.isView(key) || ArrayBuffer.isView(value);
}

/** Shorter than what anybody notices, and far longer than a turn of the loop costs. */
const SLICE_MS = 4;
/** Reading the clock takes as long as a few of the steps. */
const STEPS = 16;
