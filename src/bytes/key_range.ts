// SPDX-License-Identifier: Apache-2.0

import { compareBytes } from "./compare.ts";
import { concatBytes, copyBytes, EMPTY } from "./concat.ts";
import { redactKey } from "./redact.ts";
import { toBytesCopy } from "./ownership.ts";
import { describeType, type KeyInput } from "./utf8.ts";

/** The keys from `start` (inclusive) to `end` (exclusive). An empty bound is unbounded. */
export interface KeyRange {
  /** Inclusive lower bound. */
  readonly start: Uint8Array;
  /** Exclusive upper bound; empty if unbounded. */
  readonly end: Uint8Array;
}

/** All keys with a prefix. An empty prefix means every key. */
export interface PrefixInput<P = KeyInput> {
  /** The common prefix. */
  readonly prefix: P;
  /** Not allowed with a prefix. */
  readonly start?: never;
  /** Not allowed with a prefix. */
  readonly end?: never;
}

/** From `start` (inclusive, default: the first key) to `end` (exclusive, default: unbounded). */
export interface BoundsInput<B = KeyInput> {
  /** Inclusive. Defaults to the first key. */
  readonly start?: B | undefined;
  /** Exclusive. Unbounded if absent. */
  readonly end?: B | undefined;
  /** Not allowed with bounds. */
  readonly prefix?: never;
}

/** A range given as a prefix or as bounds. `{}` means every key. */
export type RangeInput = PrefixInput | BoundsInput;

/**
 * Ranges are created by spreading this object, because V8 may pretenure a plain literal but never a spread
 * copy.
 */
const RANGE_TEMPLATE: KeyRange = { start: EMPTY, end: EMPTY };

export const ALL_KEYS: KeyRange = Object.freeze({ start: EMPTY, end: EMPTY });

/**
 * Converts a range input to bounds, which are copies. Equal bounds are an empty range, unless both are empty.
 *
 * Throws a `RangeError` if `start` is after `end`, and a `TypeError` for an unknown field or a prefix
 * combined with bounds.
 */
export function toRange(input: RangeInput): KeyRange {
  if (isPrefixInput(input)) {
    const start = toBytesCopy(input.prefix);
    return { start, end: prefixEnd(start) };
  }
  const start = input.start === undefined ? EMPTY : toBytesCopy(input.start);
  const end = input.end === undefined ? EMPTY : toBytesCopy(input.end);
  return createRange(start, end);
}

/**
 * Validates the shape of a range input and returns whether it is a prefix.
 *
 * Rejects `{ prefix: undefined }`, so that an unset variable cannot select every key.
 */
export function isPrefixInput<P, B>(input: PrefixInput<P> | BoundsInput<B>): input is PrefixInput<P> {
  // Iterables (bytes, arrays, maps) have no range fields and would select every key.
  if (typeof input !== "object" || input === null || Symbol.iterator in input) {
    throw new TypeError(
      `Cannot use ${describeType(input)} as a range: expected { prefix } or { start, end }`,
    );
  }
  for (const field of Object.keys(input)) {
    if (field !== "prefix" && field !== "start" && field !== "end") {
      throw new TypeError(
        `Cannot use the range: unknown field "${field}", expected { prefix } or { start, end }`,
      );
    }
  }
  if (!("prefix" in input)) return false;
  if (input.start !== undefined || input.end !== undefined) {
    throw new TypeError("Cannot use the range: it has a prefix and bounds, expected one of them");
  }
  if (input.prefix === undefined) {
    throw new TypeError("Cannot use the range: its prefix is undefined, expected a prefix or { start, end }");
  }
  return true;
}

/** Creates a range. Throws a `RangeError` if `start` is after a bounded `end`. */
export function createRange(start: Uint8Array, end: Uint8Array): KeyRange {
  if (end.length > 0 && compareBytes(start, end) > 0) {
    const bounds = `start ${redactKey(start, false)}, end ${redactKey(end, false)}`;
    throw new RangeError(
      `Cannot use the range: start is after end: ${bounds}; "reverse" does not swap the bounds`,
    );
  }
  return { ...RANGE_TEMPLATE, start, end };
}

export function copyRange({ start, end }: KeyRange): KeyRange {
  return { start: copyBytes(start), end: copyBytes(end) };
}

/** The first key after all keys with this prefix; empty (unbounded) if there is none. */
export function prefixEnd(prefix: Uint8Array): Uint8Array {
  let length = prefix.length;
  while (length > 0 && prefix[length - 1] === 0xff) length--;
  const end = new Uint8Array(length);
  end.set(prefix.subarray(0, length));
  if (length > 0) end[length - 1] = (end[length - 1] as number) + 1;
  return end;
}

/**
 * Returns the immediate successor of a key.
 *
 * @example Resume after the last key read
 * ```ts
 * import assert from "node:assert/strict";
 * import { connect, keyAfter } from "@tikv/client";
 *
 * const client = await connect("http://127.0.0.1:2379");
 * await client.transaction((txn) => {
 *   for (const key of ["a", "b", "c"]) txn.put(key, "1");
 * });
 * const snapshot = await client.snapshot();
 * const first = await snapshot.scanKeys({ start: "a" }, { limit: 2 }).toArray();
 * const last = first.at(-1) ?? new Uint8Array(0);
 * const rest = await snapshot.scanKeys({ start: keyAfter(last) }).toArray();
 * assert.deepEqual(rest, [new TextEncoder().encode("c")]);
 * await client.close();
 * ```
 */
export function keyAfter(key: Uint8Array): Uint8Array {
  const next = new Uint8Array(key.length + 1);
  next.set(key);
  return next;
}

/** Prepends `prefix` to both bounds. An unbounded end becomes the end of the prefix. */
export function prefixRange(prefix: Uint8Array, range: KeyRange): KeyRange {
  return {
    start: concatBytes(prefix, range.start),
    end: range.end.length === 0 ? prefixEnd(prefix) : concatBytes(prefix, range.end),
  };
}

/** Returns whether the key is in [start, end). */
export function contains(range: KeyRange, key: Uint8Array): boolean {
  return compareBytes(range.start, key) <= 0 && (range.end.length === 0 || compareBytes(key, range.end) < 0);
}

/**
 * Returns whether an exclusive end key is in (start, end]. An empty key is unbounded, so only an unbounded
 * range contains it.
 */
export function containsByEnd(range: KeyRange, key: Uint8Array): boolean {
  if (key.length === 0) return range.end.length === 0;
  return compareBytes(range.start, key) < 0 && (range.end.length === 0 || compareBytes(key, range.end) <= 0);
}

/** Compares exclusive end keys. An empty one is unbounded and sorts last. */
export function compareEnds(a: Uint8Array, b: Uint8Array): number {
  if (a.length === 0 || b.length === 0) return b.length - a.length;
  return compareBytes(a, b);
}

export function isEmptyRange(range: KeyRange): boolean {
  return range.end.length > 0 && compareBytes(range.start, range.end) >= 0;
}

/** Returns the intersection, or `undefined` if it is empty. */
export function intersect(a: KeyRange, b: KeyRange): KeyRange | undefined {
  const start = compareBytes(a.start, b.start) >= 0 ? a.start : b.start;
  const end = compareEnds(a.end, b.end) <= 0 ? a.end : b.end;
  const intersection = { ...RANGE_TEMPLATE, start, end };
  return isEmptyRange(intersection) ? undefined : intersection;
}

/** Returns whether every key of `inner` is in `outer`. */
export function covers(outer: KeyRange, inner: KeyRange): boolean {
  if (isEmptyRange(inner)) return true;
  return compareBytes(outer.start, inner.start) <= 0 && compareEnds(inner.end, outer.end) <= 0;
}

/** Returns sorted, disjoint, non-empty ranges with the same keys. */
export function mergeRanges(ranges: readonly KeyRange[]): KeyRange[] {
  const sorted = ranges.filter((range) => !isEmptyRange(range)).sort((a, b) =>
    compareBytes(a.start, b.start)
  );
  const merged: KeyRange[] = [];
  for (const { start, end } of sorted) {
    const last = merged.at(-1);
    if (last === undefined || (last.end.length > 0 && compareBytes(last.end, start) < 0)) {
      merged.push({ start, end });
    } else if (compareEnds(end, last.end) > 0) merged[merged.length - 1] = { start: last.start, end };
  }
  return merged;
}
