// SPDX-License-Identifier: Apache-2.0

import type { Clock } from "./clock.ts";

/**
 * Splits CPU-bound work into time slices, so that it does not block the event loop. On a fake clock, the work
 * runs in one slice.
 */
export class TimeSlicer {
  readonly #clock: Clock;
  /**
   * End time of the current slice. Set lazily at the first clock read, so that short work never reads the
   * clock.
   */
  #sliceEnd: number | undefined;
  #steps = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Whether the slice has expired. Cheap enough to call after every small step: it reads the clock only every
   * `STEPS_PER_CLOCK_READ` steps.
   */
  isExpired(steps = 1): boolean {
    this.#steps += steps;
    if (this.#steps < STEPS_PER_CLOCK_READ) return false;
    this.#steps = 0;
    if (this.#clock.turn === undefined) return false;
    const now = this.#clock.now();
    return now >= (this.#sliceEnd ??= now + SLICE_MS);
  }

  /** Yields to the event loop and starts the next slice. */
  async next(): Promise<void> {
    await new Promise<void>((resolve) =>
      this.#clock.turn === undefined ? resolve() : this.#clock.turn(resolve)
    );
    this.#sliceEnd = this.#clock.now() + SLICE_MS;
  }
}

/** An array, or a promise of one if encoding took more than one slice. */
export type EncodedItems<E> = E[] | Promise<E[]>;

/**
 * Encodes the caller's items in time slices. The first slice runs synchronously: its errors are thrown, and
 * if it finishes the work, no promise is created.
 *
 * Only arrays, maps and sets are sliced. Other iterables, such as generators, may reuse their items, so they
 * are encoded synchronously.
 */
export function encodeAll<T, E>(items: Iterable<T>, encode: (item: T) => E, clock: Clock): EncodedItems<E> {
  if (!Array.isArray(items) && !(items instanceof Map) && !(items instanceof Set)) {
    return Array.from(items, (item) => encode(item));
  }
  const list: readonly T[] = [...items];
  const timeSlicer = new TimeSlicer(clock);
  const encoded: E[] = [];
  const encodeSlice = (): boolean => {
    while (encoded.length < list.length) {
      encoded.push(encode(list[encoded.length] as T));
      if (timeSlicer.isExpired()) return encoded.length === list.length;
    }
    return true;
  };
  if (encodeSlice()) return encoded;
  // The caller may reuse its buffers as soon as the call returns, so encode synchronously up to the last item
  // that contains a byte array.
  const lastBytesIndex = list.findLastIndex(containsBytes);
  while (encoded.length <= lastBytesIndex) encoded.push(encode(list[encoded.length] as T));
  const pendingResult = (async () => {
    do await timeSlicer.next(); while (!encodeSlice());
    return encoded;
  })();
  // The caller may fail before it awaits this promise.
  pendingResult.catch(() => {});
  return pendingResult;
}

/** Whether the item is a byte array, or a `[key, value]` pair or `{ key, value }` entry that contains one. */
function containsBytes(item: unknown): boolean {
  if (typeof item !== "object" || item === null) return false;
  if (Array.isArray(item)) return item.some(ArrayBuffer.isView);
  const { key, value } = item as { readonly key?: unknown; readonly value?: unknown };
  return ArrayBuffer.isView(item) || ArrayBuffer.isView(key) || ArrayBuffer.isView(value);
}

/** Short enough to keep the event loop responsive, and much longer than the cost of yielding. */
const SLICE_MS = 4;
/** A clock read costs as much as a few steps, so it is amortized over this many. */
const STEPS_PER_CLOCK_READ = 16;
