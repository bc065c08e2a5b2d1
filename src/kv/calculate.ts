// SPDX-License-Identifier: Apache-2.0

import type { Calculation } from "./request.ts";
import { ENCODING, type KvData, packU64, unpackU64 } from "./row.ts";
import { decodeV8 } from "./v8_read.ts";
import { encodeV8 } from "./v8_write.ts";

/** Applies a sum, min or max mutation. For a missing key the result is the operand. */
export function calculate(current: KvData | undefined, calculation: Calculation): KvData {
  const { type, value } = calculation;
  if (type === "sum" && value.encoding === ENCODING.v8) return sumV8(current, calculation);
  if (value.encoding !== ENCODING.u64) throw mismatch(type, "with an operand that is not a KvU64");
  const operand = unpackU64(value.data);
  if (current === undefined) return packU64(operand);
  if (current.encoding !== ENCODING.u64) throw mismatch(type, "on a value that is not a KvU64");
  const before = unpackU64(current.data);
  if (type === "sum") return packU64(BigInt.asUintN(64, before + operand));
  return packU64((type === "min") === (operand < before) ? operand : before);
}

function sumV8(current: KvData | undefined, { value, min, max, isClamped }: Calculation): KvData {
  const operand = numeric(value);
  const bounds = [min, max].map((data) =>
    data === undefined || data.length === 0 ? undefined : numeric({ encoding: ENCODING.v8, data })
  );
  if (bounds.some((bound) => bound !== undefined && typeof bound !== typeof operand)) {
    throw mismatch("sum", "with bounds of another type than the operand");
  }
  if (current === undefined) return packNumeric(operand);
  if (current.encoding === ENCODING.u64) {
    const isPlain = typeof operand === "bigint" && BigInt.asUintN(64, operand) === operand &&
      bounds.every((bound) => bound === undefined);
    if (!isPlain) throw mismatch("sum", "on a KvU64 with a number or with bounds");
    return packU64(BigInt.asUintN(64, unpackU64(current.data) + operand));
  }
  const before = numeric(current);
  let sum: number | bigint;
  if (typeof before === "bigint" && typeof operand === "bigint") sum = before + operand;
  else if (typeof before === "number" && typeof operand === "number") sum = before + operand;
  else throw mismatch("sum", `of a ${typeof before} and a ${typeof operand}`);
  const [low, high] = bounds;
  const inside = low !== undefined && sum < low ? low : high !== undefined && sum > high ? high : sum;
  if (!Object.is(inside, sum) && isClamped !== true) {
    throw new RangeError(`Sum is out of bounds: the result would be ${sum}`);
  }
  return packNumeric(inside);
}

function numeric({ encoding, data }: KvData): number | bigint {
  const value = encoding === ENCODING.v8 ? decodeV8(data) : undefined;
  if (typeof value === "number" || typeof value === "bigint") return value;
  throw mismatch("sum", "with a value that is neither a number nor a bigint");
}

function packNumeric(value: number | bigint): KvData {
  return { encoding: ENCODING.v8, data: encodeV8(value) };
}

function mismatch(type: string, why: string): TypeError {
  return new TypeError(`Invalid "${type}" ${why}`);
}
