// SPDX-License-Identifier: Apache-2.0

import { prefixEnd } from "../bytes/key_range.ts";
import { asBytes, describeType, utf8Decode, utf8Encode } from "../bytes/utf8.ts";
import { TikvError } from "../errors.ts";
import type { KeyCodec, PrefixKeyCodec } from "./codec.ts";

/** The identity codec for bytes. It does not copy in either direction. */
export const bytes: PrefixKeyCodec<Uint8Array> = /* @__PURE__ */ Object.freeze({
  ordered: true,
  encode: assertBytes,
  decode: (encoded: Uint8Array) => encoded,
  rangeOfPrefix: (prefix: Uint8Array) => {
    const start = assertBytes(prefix);
    return { start, end: prefixEnd(start) };
  },
});

/**
 * Strings as UTF-8. Keys sort by code point. A lone surrogate is a `TypeError`; malformed bytes are a `codec`
 * error.
 */
export const utf8: PrefixKeyCodec<string> = /* @__PURE__ */ Object.freeze({
  ordered: true,
  encode: encodeString,
  decode: utf8Decode,
  rangeOfPrefix: (prefix: string) => {
    const start = encodeString(prefix);
    return { start, end: prefixEnd(start) };
  },
});

/** Integers from 0 to 2^64 - 1 in 8 bytes, big endian. */
export const uint64: KeyCodec<bigint> = /* @__PURE__ */ Object.freeze({
  ordered: true,
  encode: (value: bigint) => {
    assertBigInt(value, 0n, 2n ** 64n - 1n);
    return encodeFixed64((view) => view.setBigUint64(0, value));
  },
  decode: (encoded: Uint8Array) => viewOf(encoded, 8).getBigUint64(0),
});

/** Integers from -2^63 to 2^63 - 1 in 8 bytes, big endian, with the sign bit flipped. */
export const int64: KeyCodec<bigint> = /* @__PURE__ */ Object.freeze({
  ordered: true,
  encode: (value: bigint) => {
    assertBigInt(value, -(2n ** 63n), 2n ** 63n - 1n);
    return encodeFixed64((view) => view.setBigInt64(0, value ^ SIGN_BIT));
  },
  decode: (encoded: Uint8Array) => viewOf(encoded, 8).getBigInt64(0) ^ SIGN_BIT,
});

/**
 * Numbers as order-preserving IEEE 754 doubles in 8 bytes: the sign bit is flipped, and for negative numbers
 * all other bits too. -0 sorts before 0, and `NaN` last.
 */
export const float64: KeyCodec<number> = /* @__PURE__ */ Object.freeze({
  ordered: true,
  encode: (value: number) => {
    if (typeof value !== "number") throw typeError(value, "a number");
    return encodeFixed64((view) => setOrderedFloat64(view, 0, value));
  },
  decode: (encoded: Uint8Array) => getOrderedFloat64(viewOf(encoded, 8), 0),
});

/** `false` and `true` as a byte 0 or 1. */
export const boolean: KeyCodec<boolean> = /* @__PURE__ */ Object.freeze({
  ordered: true,
  encode: (value: boolean) => {
    if (typeof value !== "boolean") throw typeError(value, "a boolean");
    return Uint8Array.of(value ? 1 : 0);
  },
  decode: (encoded: Uint8Array) => {
    const byte = viewOf(encoded, 1).getUint8(0);
    if (byte > 1) throw new TikvError("codec", `Cannot decode a boolean: byte 0x${byte.toString(16)}`);
    return byte === 1;
  },
});

/** Writes a double as 8 bytes that sort in numeric order. */
export function setOrderedFloat64(view: DataView, offset: number, value: number): void {
  // Canonicalizes NaN, whose payload bits vary between engines, so that equal keys have equal bytes.
  if (Number.isNaN(value)) view.setBigInt64(offset, NAN_BITS);
  else view.setFloat64(offset, value);
  const bits = view.getBigInt64(offset);
  view.setBigInt64(offset, bits < 0n ? ~bits : bits ^ SIGN_BIT);
}

/** Reverses {@linkcode setOrderedFloat64}. */
export function getOrderedFloat64(view: DataView, offset: number): number {
  const bits = view.getBigInt64(offset);
  const scratch = new DataView(new ArrayBuffer(8));
  scratch.setBigInt64(0, bits < 0n ? bits ^ SIGN_BIT : ~bits);
  return scratch.getFloat64(0);
}

function encodeString(value: string): Uint8Array {
  if (typeof value !== "string") throw typeError(value, "a string");
  return utf8Encode(value);
}

function assertBytes(value: Uint8Array): Uint8Array {
  const result = asBytes(value);
  if (result === undefined) throw typeError(value, "a Uint8Array");
  return result;
}

function assertBigInt(value: bigint, min: bigint, max: bigint): void {
  if (typeof value !== "bigint") throw typeError(value, "a bigint");
  if (value < min || value > max) {
    throw new RangeError(`Cannot encode ${value} in 8 bytes: expected ${min} to ${max}`);
  }
}

function encodeFixed64(write: (view: DataView) => void): Uint8Array {
  const view = new DataView(new ArrayBuffer(8));
  write(view);
  return new Uint8Array(view.buffer);
}

function viewOf(encoded: Uint8Array, length: number): DataView {
  if (encoded.length !== length) {
    throw new TikvError("codec", `Cannot decode the value: ${encoded.length} bytes, expected ${length}`);
  }
  return new DataView(encoded.buffer, encoded.byteOffset, length);
}

function typeError(value: unknown, expected: string): TypeError {
  return new TypeError(`Cannot encode ${describeType(value)}: expected ${expected}`);
}

const SIGN_BIT = -(2n ** 63n);
const NAN_BITS = 0x7ff8n << 48n;
