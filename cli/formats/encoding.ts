// SPDX-License-Identifier: Apache-2.0
// Parses and formats keys and values for the command line.

import { escapeBytes } from "../../src/bytes/escaped.ts";
import { hex, parseHex } from "../../src/bytes/hex.ts";
import { utf8Decode, utf8Encode } from "../../src/bytes/utf8.ts";

/** A value of `--keys` or `--values`. */
export type NamedEncoding = "utf8" | "hex" | "escaped";

/**
 * The text representation of keys or values.
 *
 * Keys default to `typed`: `\xNN` is a byte, and any other backslash is literal. Values default to `text`:
 * input is literal, and output that is not UTF-8 is `escaped`.
 */
export type TextEncoding = "typed" | "text" | NamedEncoding;

export const ENCODINGS: readonly NamedEncoding[] = ["utf8", "hex", "escaped"];

export function parseBytes(text: string, encoding: TextEncoding): Uint8Array {
  switch (encoding) {
    case "hex":
      if (text.length % 2 === 0 && !/[^0-9a-fA-F]/.test(text)) return parseHex(text);
      throw new TypeError(`${quoteForMessage(text)} is not valid hex: expected two hex digits per byte`);
    case "escaped":
    case "typed":
      return unescapeBytes(text, encoding);
    default:
      return utf8Encode(text);
  }
}

export function formatBytes(bytes: Uint8Array, encoding: TextEncoding): string {
  switch (encoding) {
    case "hex":
      return hex(bytes);
    case "escaped":
      return escapeBytes(bytes);
    case "typed":
      return formatTyped(bytes);
    case "text":
      return tryDecodeUtf8(bytes) ?? escapeBytes(bytes);
    default:
      return utf8Decode(bytes);
  }
}

/** Like {@linkcode formatBytes}, but escapes line breaks and control characters in the `text` encoding. */
export function formatInline(bytes: Uint8Array, encoding: TextEncoding): string {
  return formatBytes(bytes, encoding === "text" ? "typed" : encoding);
}

/** Returns undefined for invalid UTF-8. */
export function tryDecodeUtf8(bytes: Uint8Array): string | undefined {
  try {
    return DECODER.decode(bytes);
  } catch {
    // The caller falls back to escapes.
    return undefined;
  }
}

/** Replaces control characters, line breaks and bidirectional marks by `\xNN`, for output to a terminal. */
export function escapeUnprintable(text: string): string {
  return text.replace(UNPRINTABLE, (character) => escapeBytes(utf8Encode(character)));
}

/** Quotes, truncates and escapes user input for an error message. */
export function quoteForMessage(text: string): string {
  return `"${escapeUnprintable(text.length <= 80 ? text : `${text.slice(0, 80)}…`)}"`;
}

/** Decodes in place: one value can hold millions of escapes. */
function unescapeBytes(text: string, encoding: "escaped" | "typed"): Uint8Array {
  const bytes = utf8Encode(text);
  if (!text.includes("\\")) return bytes;
  let length = 0;
  for (let pos = 0; pos < bytes.length; pos++) {
    let byte = bytes[pos] as number;
    if (byte === BACKSLASH) {
      const escaped = bytes[pos + 1] === 0x78
        ? 16 * hexDigit(bytes[pos + 2]) + hexDigit(bytes[pos + 3])
        : NaN;
      if (!Number.isNaN(escaped)) {
        byte = escaped;
        pos += 3;
      } else if (encoding === "escaped" && bytes[++pos] !== BACKSLASH) {
        throw new TypeError(
          `Invalid escape at byte ${pos - 1} of ${quoteForMessage(text)}: expected \\\\ or \\xNN`,
        );
      }
    }
    bytes[length++] = byte;
  }
  return bytes.slice(0, length);
}

/** The value of a hex digit, or NaN. */
export function hexDigit(code: number = 0): number {
  if (code >= 0x30 && code <= 0x39) return code - 0x30;
  const lower = code | 0x20;
  return lower >= 0x61 && lower <= 0x66 ? lower - 0x57 : NaN;
}

/** The inverse of {@linkcode unescapeBytes} for the `typed` encoding. */
function formatTyped(bytes: Uint8Array): string {
  const text = tryDecodeUtf8(bytes);
  if (text !== undefined) {
    return escapeUnprintable(text.replace(ESCAPE_LOOKALIKE, "\\x5c"));
  }
  let result = "";
  bytes.forEach((byte, pos) => {
    const isPlainBackslash = byte === BACKSLASH && !isHexEscape(bytes.subarray(pos, pos + 4));
    result += isPlainBackslash ? "\\" : byte === BACKSLASH ? "\\x5c" : escapeBytes(Uint8Array.of(byte));
  });
  return result;
}

function isHexEscape(bytes: Uint8Array): boolean {
  return /^\\x[0-9a-fA-F]{2}$/.test(String.fromCharCode(...bytes));
}

const BACKSLASH = 0x5c;
const ESCAPE_LOOKALIKE = /\\(?=x[0-9a-fA-F]{2})/g;
/** Control characters, line separators, bidirectional marks and the BOM. */
const UNPRINTABLE = /[\p{Cc}\p{Zl}\p{Zp}\u200e\u200f\u202a-\u202e\u2066-\u2069\ufeff]/gu;
const DECODER = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });
