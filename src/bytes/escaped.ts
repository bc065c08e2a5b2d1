// SPDX-License-Identifier: Apache-2.0

import { utf8Encode } from "./utf8.ts";

/** Escapes bytes for display: keeps printable ASCII, doubles backslashes and writes other bytes as `\xNN`. */
export function escapeBytes(bytes: Uint8Array): string {
  let text = "";
  for (const byte of bytes) {
    if (byte === BACKSLASH) text += "\\\\";
    else if (byte >= 0x20 && byte <= 0x7e) text += String.fromCharCode(byte);
    else text += `\\x${byte.toString(16).padStart(2, "0")}`;
  }
  return text;
}

/**
 * The inverse of {@linkcode escapeBytes}. Also accepts unescaped characters, as UTF-8, so that keys can be
 * typed by hand. Throws a `TypeError` for an escape other than `\\` or `\xNN`.
 */
export function parseEscaped(text: string): Uint8Array {
  const plain = utf8Encode(text);
  const bytes = new Uint8Array(plain.length);
  let length = 0;
  for (let i = 0; i < plain.length; i++) {
    let byte = plain[i] as number;
    if (byte === BACKSLASH) {
      const digits = /^\\(?:\\|x([0-9a-fA-F]{2}))/.exec(asciiAt(plain, i));
      if (digits === null) {
        throw new TypeError(`Cannot parse "${text}": expected "\\\\" or "\\xNN" after byte ${i}`);
      }
      if (digits[1] !== undefined) byte = Number.parseInt(digits[1], 16);
      i += digits[0].length - 1;
    }
    bytes[length++] = byte;
  }
  return bytes.slice(0, length);
}

function asciiAt(bytes: Uint8Array, start: number): string {
  return String.fromCharCode(...bytes.subarray(start, start + 4));
}

const BACKSLASH = 0x5c;
