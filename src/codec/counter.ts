// SPDX-License-Identifier: Apache-2.0
// Counters: values that are numbers, whichever codec keeps them.

import { nameOf } from "../bytes/utf8.ts";
import type { ValueOf } from "./codec.ts";
import type { ValueIn } from "./coding.ts";

/** What an `update()` callback returns: the new value, or `undefined` to leave the key as it is. */
export type Changed<V> = ValueIn<V> | undefined;

/** The counter type of a view: `bigint` or `number`, depending on its codec. */
export type CountOf<V> = Extract<ValueOf<V>, bigint | number>;

/**
 * What a counter grows by: what was given, or one, in the kind of number that the codec takes.
 *
 * @param encode the codec's, which refuses what it cannot keep
 */
export function stepOf(by: unknown, encode: (value: never) => unknown): bigint | number {
  if (typeof by === "bigint" || (typeof by === "number" && Number.isFinite(by))) return by;
  if (by !== undefined) throw new TypeError(`Cannot increment by ${nameOf(by)}: expected a finite number`);
  const [one, other] = [1n, 1].filter((kind) => canEncode(kind, encode));
  if (one === undefined) {
    throw new TypeError(
      "Cannot increment: the values of this view are not numbers, " +
        'expected a view with a codec such as "uint64"',
    );
  }
  if (other !== undefined) {
    throw new TypeError(
      "Cannot increment: the codec accepts both 1 and 1n, pass one of them as the second argument",
    );
  }
  return one;
}

/** What a counter is after a step; the first step begins at zero. */
export function countUp(value: unknown, by: bigint | number): bigint | number {
  if (value === undefined) return by;
  if (typeof value === "bigint" && typeof by === "bigint") return value + by;
  if (typeof value !== "number" || typeof by !== "number") {
    throw new TypeError(`Cannot add a ${typeof by} to ${nameOf(value)}: expected the same kind of number`);
  }
  const sum = value + by;
  // Beyond it a number stays what it is when one is added, and the counter would stand still unseen.
  if (Number.isInteger(sum) && !Number.isSafeInteger(sum)) {
    throw new RangeError(`Cannot increment to ${sum}: numbers are only exact up to 2^53, expected a bigint`);
  }
  return sum;
}

function canEncode(value: bigint | number, encode: (value: never) => unknown): boolean {
  try {
    encode(value as never);
    return true;
  } catch {
    // That it is refused is the answer.
    return false;
  }
}
