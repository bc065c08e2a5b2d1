// SPDX-License-Identifier: Apache-2.0

import { TikvError } from "../errors.ts";

/** A key or raw value: bytes, or a string that is encoded as UTF-8. */
export type KeyInput = Uint8Array | string;

/**
 * The UTF-8 bytes of a string.
 *
 * A lone surrogate has no UTF-8 form and would come back as another string: it is a `TypeError`.
 */
export function utf8Encode(text: string): Uint8Array {
  const length = text.length;
  if (length <= SHORT) {
    const bytes = new Uint8Array(length);
    let i = 0;
    for (; i < length; i++) {
      const code = text.charCodeAt(i);
      if (code > 0x7f) break;
      bytes[i] = code;
    }
    if (i === length) return bytes;
  }
  assertWellFormed(text);
  return ENCODER.encode(text);
}

/** Refuses what has no UTF-8 form. */
export function assertWellFormed(text: string): void {
  if (text.isWellFormed()) return;
  throw new TypeError("Cannot encode the string as UTF-8: it contains a lone surrogate");
}

/** The string of UTF-8 bytes; malformed bytes are a `codec` error. A byte order mark is kept. */
export function utf8Decode(bytes: Uint8Array): string {
  try {
    return DECODER.decode(bytes);
  } catch (cause) {
    throw new TikvError("codec", `Cannot decode ${bytes.length} bytes as UTF-8: they are malformed`, {
      cause,
    });
  }
}

/** The bytes of a key; bytes are returned as they are, not copied. */
export function toBytes(input: KeyInput): Uint8Array {
  return toBytesOr(input, "a Uint8Array or a string");
}

/** The same, with an error that says what else was expected. */
export function toBytesOr(input: KeyInput, expected: string): Uint8Array {
  if (typeof input === "string") return utf8Encode(input);
  const bytes = asBytes(input);
  if (bytes !== undefined) return bytes;
  throw new TypeError(`Cannot use ${nameOf(input)} as bytes: expected ${expected}`);
}

/**
 * The value if it is bytes, and undefined if it is not. A `Uint8Array` of another realm (vm contexts,
 * some test runners) is bytes too, and comes back as one of this realm over the same memory:
 * `instanceof` knows those of its own realm only.
 */
export function asBytes(value: unknown): Uint8Array | undefined {
  if (value instanceof Uint8Array) {
    // It would pass for an empty value, or for the unbounded end of a range.
    if (value.length === 0 && (value.buffer as { detached?: boolean }).detached === true) {
      throw new TypeError("Uint8Array is detached: its buffer was transferred");
    }
    return value;
  }
  if (!ArrayBuffer.isView(value) || Object.prototype.toString.call(value) !== "[object Uint8Array]") {
    return undefined;
  }
  return new Uint8Array(value.buffer, value.byteOffset, value.byteLength);
}

/** Says what a value of the wrong type is, without showing its content. */
export function nameOf(value: unknown): string {
  if (value === null || value === undefined) return String(value);
  if (typeof value !== "object") return `a ${typeof value}`;
  const name = value.constructor?.name;
  return name === undefined || name === "" ? "an object" : `an object of class "${name}"`;
}

// Up to here a loop beats the call into the engine's encoder.
const SHORT = 48;

const ENCODER = new TextEncoder();
const DECODER = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });
