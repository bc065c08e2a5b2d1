// SPDX-License-Identifier: Apache-2.0
// The subset of CBOR (RFC 8949) used by `codec.structured`, and the registered tags for JavaScript types.

/** The format version, stored as the first byte. It is also the CBOR integer 1. */
export const VERSION = 1;

/** The maximum nesting depth. Deeper nesting would overflow the stack in some runtimes. */
export const MAX_DEPTH = 1_000;

export const MAJOR = {
  unsigned: 0,
  negative: 1,
  bytes: 2,
  text: 3,
  array: 4,
  map: 5,
  tag: 6,
  simple: 7,
} as const;

export const SIMPLE = {
  false: 20,
  true: 21,
  null: 22,
  undefined: 23,
  half: 25,
  single: 26,
  double: 27,
} as const;

/** https://www.iana.org/assignments/cbor-tags */
export const TAG = {
  dateText: 0,
  date: 1,
  bigint: 2,
  negativeBigint: 3,
  /** An object serialized as its class name and constructor arguments. */
  object: 27,
  /** Marks a shared value. `reference` holds its index, counted from 0 in tag order. */
  shared: 28,
  reference: 29,
  /** Marks an `undefined` as a hole in a sparse array. */
  hole: 31,
  set: 258,
  map: 259,
  regExp: 21_066,
} as const;

/** RFC 8746, little-endian; a `Uint8Array` is a byte string without a tag. */
export const ARRAY_TAGS: Readonly<Record<string, number>> = {
  Uint8ClampedArray: 68,
  Uint16Array: 69,
  Uint32Array: 70,
  BigUint64Array: 71,
  Int8Array: 72,
  Int16Array: 77,
  Int32Array: 78,
  BigInt64Array: 79,
  Float16Array: 84,
  Float32Array: 85,
  Float64Array: 86,
};

/** The error classes common to all runtimes. Others decode as an `Error` with their `name`. */
export const ERRORS: Readonly<Record<string, ErrorConstructor>> = {
  Error,
  EvalError,
  RangeError,
  ReferenceError,
  SyntaxError,
  TypeError,
  URIError,
};

/** Swaps the bytes of each element on a big-endian CPU. */
export function toLittleEndian(
  bytes: Uint8Array,
  size: number,
  isLittleEndian: boolean = IS_LITTLE_ENDIAN,
): Uint8Array {
  if (isLittleEndian || size === 1) return bytes;
  const swapped = bytes.slice();
  for (let offset = 0; offset < swapped.length; offset += size) {
    swapped.subarray(offset, offset + size).reverse();
  }
  return swapped;
}

const IS_LITTLE_ENDIAN = new Uint8Array(Uint16Array.of(1).buffer)[0] === 1;
