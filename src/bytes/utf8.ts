// SPDX-License-Identifier: Apache-2.0

import { TikvError } from "../errors.ts";

/** A key or raw value: bytes, or a string that is encoded as UTF-8. */
export type KeyInput = Uint8Array | string;

/** Encodes a string as UTF-8. Throws a `TypeError` for a lone surrogate, which would not round-trip. */
export function utf8Encode(text: string): Uint8Array {
  const length = text.length;
  if (length <= MAX_LOOP_LENGTH) {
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

export function assertWellFormed(text: string): void {
  if (text.isWellFormed()) return;
  throw new TypeError("Cannot encode the string as UTF-8: it contains a lone surrogate");
}

/** Decodes UTF-8, keeping a byte order mark. Throws a `codec` error for malformed input. */
export function utf8Decode(bytes: Uint8Array): string {
  try {
    return DECODER.decode(bytes);
  } catch (cause) {
    throw new TikvError("codec", `Cannot decode ${bytes.length} bytes as UTF-8: they are malformed`, {
      cause,
    });
  }
}

/** Converts a key to bytes. A `Uint8Array` is not copied. */
export function toBytes(input: KeyInput): Uint8Array {
  return toBytesExpecting(input, "a Uint8Array or a string");
}

/** Like {@linkcode toBytes}, with a custom description of the expected type in its error. */
export function toBytesExpecting(input: KeyInput, expected: string): Uint8Array {
  if (typeof input === "string") return utf8Encode(input);
  const bytes = asBytes(input);
  if (bytes !== undefined) return bytes;
  throw new TypeError(`Cannot use ${describeType(input)} as bytes: expected ${expected}`);
}

/**
 * Returns the value if it is a `Uint8Array`, otherwise undefined. An array from another realm (vm contexts,
 * some test runners) fails `instanceof`, so it is rewrapped without copying.
 */
export function asBytes(value: unknown): Uint8Array | undefined {
  if (value instanceof Uint8Array) {
    // A detached array would be mistaken for an empty value or an unbounded range end.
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

/** Describes a value's type for an error message, without revealing its content. */
export function describeType(value: unknown): string {
  if (value === null || value === undefined) return String(value);
  if (typeof value !== "object") return `a ${typeof value}`;
  const name = value.constructor?.name;
  return name === undefined || name === "" ? "an object" : `an object of class "${name}"`;
}

// Up to this length, a loop is faster than `TextEncoder`.
const MAX_LOOP_LENGTH = 48;

const ENCODER = new TextEncoder();
const DECODER = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });
