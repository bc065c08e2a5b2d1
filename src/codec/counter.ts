// SPDX-License-Identifier: Apache-2.0
// The arithmetic of `increment()`, for any codec of numbers or bigints.

import { describeType } from "../bytes/utf8.ts";
import type { ValueOf } from "./codec.ts";
import type { ValueIn } from "./coding.ts";

/** The result of an `update()` callback: the new value, or `undefined` to leave the key unchanged. */
export type Changed<V> = ValueIn<V> | undefined;

/** The counter type of a view: `bigint` or `number`, depending on its codec. */
export type CountOf<V> = Extract<ValueOf<V>, bigint | number>;

/**
 * Returns the increment: `delta`, or else 1 or 1n, whichever the codec accepts.
 *
 * @param encode the codec's encoder, which throws for an unsupported type
 */
export function resolveDelta(delta: unknown, encode: (value: never) => unknown): bigint | number {
  if (typeof delta === "bigint" || (typeof delta === "number" && Number.isFinite(delta))) return delta;
  if (delta !== undefined) {
    throw new TypeError(`Cannot increment by ${describeType(delta)}: expected a finite number`);
  }
  const [step, alternative] = [1n, 1].filter((candidate) => canEncode(candidate, encode));
  if (step === undefined) {
    throw new TypeError(
      "Cannot increment: the values of this view are not numbers, " +
        'expected a view with a codec such as "uint64"',
    );
  }
  if (alternative !== undefined) {
    throw new TypeError(
      "Cannot increment: the codec accepts both 1 and 1n, pass one of them as the second argument",
    );
  }
  return step;
}

/** A missing counter starts at zero. */
export function addToCounter(value: unknown, delta: bigint | number): bigint | number {
  if (value === undefined) return delta;
  if (typeof value === "bigint" && typeof delta === "bigint") return value + delta;
  if (typeof value !== "number" || typeof delta !== "number") {
    throw new TypeError(
      `Cannot add a ${typeof delta} to ${describeType(value)}: expected the same kind of number`,
    );
  }
  const sum = value + delta;
  // Above 2^53, adding 1 can leave a number unchanged, and increments would be lost silently.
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
    // The codec does not support this type.
    return false;
  }
}
