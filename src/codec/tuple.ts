// SPDX-License-Identifier: Apache-2.0

import { concatBytes, copyBytes } from "../bytes/concat.ts";
import { asBytes, describeType, utf8Decode, utf8Encode } from "../bytes/utf8.ts";
import { TikvError } from "../errors.ts";
import type { PrefixKeyCodec } from "./codec.ts";
import { getOrderedFloat64, setOrderedFloat64 } from "./scalars.ts";

/**
 * A tuple element. A `bigint` is encoded as an integer and a `number` as a double, so decoding preserves the
 * type.
 */
export type TupleItem = null | Uint8Array | string | bigint | number | boolean | readonly TupleItem[];

/** Any leading part of a tuple, from empty to complete. */
export type TuplePrefix<T extends readonly unknown[]> = T extends readonly [...infer Head, unknown]
  ? Readonly<T> | TuplePrefix<Head>
  : Readonly<T>;

/**
 * An order-preserving tuple encoding, byte-compatible with FoundationDB's tuple layer.
 *
 * Types sort as `null`, bytes, strings, nested tuples, integers, doubles, booleans. Tuples compare item by
 * item, and a prefix sorts first. Integers are limited to 255 bytes and nesting to 64 levels. `undefined` is
 * a `TypeError`.
 *
 * `T` is not validated at runtime. Unsupported type codes are a `codec` error.
 *
 * @see the list of type codes in FoundationDB's repository, `design/tuple.md`
 */
export function tuple<T extends readonly TupleItem[]>(): PrefixKeyCodec<T, TuplePrefix<T>> {
  return {
    ordered: true,
    encode: (value: T) => packTuple(value),
    // `T` is an unchecked assertion by the caller.
    decode: (encoded: Uint8Array) => new TupleReader(encoded).tuple() as readonly TupleItem[] as T,
    rangeOfPrefix: (prefix: TuplePrefix<T>) => {
      const start = packTuple(prefix);
      // prefixEnd(start) would include ["a\0"] in the range of ["a"], because its encoding continues with
      // 0xff.
      return { start, end: concatBytes(start, ESCAPE_BYTES) };
    },
  };
}

function packTuple(items: unknown): Uint8Array {
  if (!Array.isArray(items)) {
    throw new TypeError(`Cannot encode ${describeType(items)} as a tuple: expected an array`);
  }
  const out: number[] = [];
  // for-of, unlike forEach(), also visits the holes of a sparse array.
  for (const item of items) packItem(out, item, 0);
  return new Uint8Array(out);
}

function packItem(out: number[], item: unknown, depth: number): void {
  if (item === null) {
    out.push(NULL);
    if (depth > 0) out.push(ESCAPE);
  } else if (typeof item === "string") {
    packEscaped(out, STRING, utf8Encode(item));
  } else if (ArrayBuffer.isView(item)) {
    packEscaped(out, BYTES, asBytes(item) ?? throwUnsupported(item));
  } else if (typeof item === "bigint") {
    packInteger(out, item);
  } else if (typeof item === "number") {
    const view = new DataView(new ArrayBuffer(8));
    setOrderedFloat64(view, 0, item);
    out.push(DOUBLE, ...new Uint8Array(view.buffer));
  } else if (typeof item === "boolean") {
    out.push(item ? TRUE : FALSE);
  } else if (Array.isArray(item)) {
    if (depth >= MAX_DEPTH) {
      throw new RangeError(`Cannot encode the tuple: it is nested deeper than ${MAX_DEPTH}`);
    }
    out.push(NESTED);
    for (const nestedItem of item) packItem(out, nestedItem, depth + 1);
    out.push(END);
  } else {
    throwUnsupported(item);
  }
}

function throwUnsupported(item: unknown): never {
  throw new TypeError(`Cannot encode ${describeType(item)} in a tuple: expected ${ITEM_TYPES}`);
}

function packEscaped(out: number[], code: number, bytes: Uint8Array): void {
  out.push(code);
  for (const byte of bytes) {
    out.push(byte);
    if (byte === END) out.push(ESCAPE);
  }
  out.push(END);
}

// Negative integers store the one's complement of their magnitude, so that larger magnitudes sort first.
function packInteger(out: number[], value: bigint): void {
  const isNegative = value < 0n;
  const magnitude = bigIntToBytes(isNegative ? -value : value);
  const length = magnitude.length;
  if (length > MAX_INTEGER_BYTES) {
    throw new RangeError(
      `Cannot encode an integer of ${length} bytes: expected at most ${MAX_INTEGER_BYTES}`,
    );
  }
  const xorMask = isNegative ? 0xff : 0;
  if (length <= 8) out.push(isNegative ? INT_ZERO - length : INT_ZERO + length);
  else out.push(isNegative ? BIG_NEGATIVE : BIG_POSITIVE, length ^ xorMask);
  for (const byte of magnitude) out.push(byte ^ xorMask);
}

// Big endian, without leading zeros; no bytes for zero.
function bigIntToBytes(magnitude: bigint): Uint8Array {
  if (magnitude < 1n << 64n) {
    const bytes = new Uint8Array(8);
    new DataView(bytes.buffer).setBigUint64(0, magnitude);
    const first = bytes.findIndex((byte) => byte !== 0);
    return bytes.subarray(first < 0 ? 8 : first);
  }
  const digits = magnitude.toString(16);
  const bytes = new Uint8Array((digits.length + 1) >> 1);
  for (let i = bytes.length - 1, end = digits.length; i >= 0; i--, end -= 2) {
    bytes[i] = Number.parseInt(digits.slice(Math.max(end - 2, 0), end), 16);
  }
  return bytes;
}

/** Accepts only the canonical encoding that `packTuple()` writes, except for NaN payloads. */
class TupleReader {
  readonly #bytes: Uint8Array;
  #pos = 0;

  constructor(bytes: Uint8Array) {
    this.#bytes = bytes;
  }

  tuple(): TupleItem[] {
    const items: TupleItem[] = [];
    while (this.#pos < this.#bytes.length) items.push(this.#item(0));
    return items;
  }

  #item(depth: number): TupleItem {
    const offset = this.#pos;
    const code = this.#byte();
    switch (code) {
      case NULL:
        return null;
      case BYTES:
        return this.#escaped();
      case STRING:
        return utf8Decode(this.#escaped());
      case NESTED:
        return this.#nested(depth + 1);
      case BIG_NEGATIVE:
        return -this.#integer(this.#bigIntLength(0xff), 0xff);
      case BIG_POSITIVE:
        return this.#integer(this.#bigIntLength(0), 0);
      case DOUBLE: {
        const bytes = this.#readBytes(8);
        return getOrderedFloat64(new DataView(bytes.buffer, bytes.byteOffset, 8), 0);
      }
      case FALSE:
        return false;
      case TRUE:
        return true;
    }
    if (code >= INT_ZERO && code <= INT_ZERO + 8) return this.#integer(code - INT_ZERO, 0);
    if (code < INT_ZERO && code >= INT_ZERO - 8) return -this.#integer(INT_ZERO - code, 0xff);
    throw this.#malformed(`type code 0x${code.toString(16)} at byte ${offset}`);
  }

  #nested(depth: number): TupleItem[] {
    if (depth > MAX_DEPTH) throw this.#malformed(`it is nested deeper than ${MAX_DEPTH}`);
    const items: TupleItem[] = [];
    for (;;) {
      if (this.#bytes[this.#pos] !== END) {
        items.push(this.#item(depth));
      } else if (this.#bytes[this.#pos + 1] === ESCAPE) {
        this.#pos += 2;
        items.push(null);
      } else {
        this.#pos++;
        return items;
      }
    }
  }

  #escaped(): Uint8Array {
    const start = this.#pos;
    let escapes = 0;
    let end = this.#bytes.indexOf(END, start);
    while (end >= 0 && this.#bytes[end + 1] === ESCAPE) {
      escapes++;
      end = this.#bytes.indexOf(END, end + 2);
    }
    if (end < 0) throw this.#malformed(`unterminated byte string at byte ${start}`);
    this.#pos = end + 1;
    if (escapes === 0) return copyBytes(this.#bytes.subarray(start, end));
    const unescaped = new Uint8Array(end - start - escapes);
    for (let from = start, to = 0; to < unescaped.length; from++, to++) {
      const byte = this.#bytes[from] as number;
      unescaped[to] = byte;
      if (byte === END) from++;
    }
    return unescaped;
  }

  #bigIntLength(xorMask: number): number {
    const length = this.#byte() ^ xorMask;
    if (length <= 8) throw this.#malformed(`an integer of ${length} bytes has the code of a longer one`);
    return length;
  }

  #integer(length: number, xorMask: number): bigint {
    const bytes = this.#readBytes(length);
    if (length > 0 && bytes[0] === xorMask) throw this.#malformed("an integer has leading zeros");
    let value = 0n;
    for (const byte of bytes) value = (value << 8n) | BigInt(byte ^ xorMask);
    return value;
  }

  #byte(): number {
    const byte = this.#bytes[this.#pos];
    if (byte === undefined) throw this.#malformed("the last item is truncated");
    this.#pos++;
    return byte;
  }

  #readBytes(length: number): Uint8Array {
    const start = this.#pos;
    this.#pos += length;
    if (this.#pos > this.#bytes.length) throw this.#malformed("the last item is truncated");
    return this.#bytes.subarray(start, this.#pos);
  }

  #malformed(reason: string): TikvError {
    return new TikvError("codec", `Cannot decode a tuple of ${this.#bytes.length} bytes: ${reason}`);
  }
}

const NULL = 0x00;
const BYTES = 0x01;
const STRING = 0x02;
const NESTED = 0x05;
const BIG_NEGATIVE = 0x0b;
const INT_ZERO = 0x14; // plus or minus the number of bytes
const BIG_POSITIVE = 0x1d;
const DOUBLE = 0x21;
const FALSE = 0x26;
const TRUE = 0x27;

// A zero byte terminates bytes, strings and nested tuples. A zero byte in the content is followed by ESCAPE.
const END = 0x00;
const ESCAPE = 0xff;
const ESCAPE_BYTES: Uint8Array = Uint8Array.of(ESCAPE);

const MAX_INTEGER_BYTES = 255;
const MAX_DEPTH = 64;
const ITEM_TYPES = "null, a Uint8Array, string, bigint, number, boolean or array";
