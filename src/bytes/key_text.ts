// SPDX-License-Identifier: Apache-2.0

import { type KeyInput, toBytes, utf8Encode } from "./utf8.ts";

/**
 * Converts a key to a string with one character per byte, for use as a `Map` key.
 *
 * `TextDecoder` treats "latin1" as windows-1252, which is also injective and ASCII-compatible, so an ASCII
 * string needs no conversion.
 */
export function contentOf(key: KeyInput): string {
  if (typeof key === "string") return isAscii(key) ? key : textOf(utf8Encode(key));
  return textOf(toBytes(key));
}

export function isAscii(text: string): boolean {
  for (let i = 0; i < text.length; i++) {
    if (text.charCodeAt(i) > 0x7f) return false;
  }
  return true;
}

function textOf(key: Uint8Array): string {
  // Two to four times as fast as the decoder in V8, and half as fast in JavaScriptCore.
  return key.length <= SHORT_KEY_BYTES
    ? Reflect.apply(String.fromCharCode, undefined, key)
    : LATIN1.decode(key);
}

const LATIN1 = new TextDecoder("latin1");
const SHORT_KEY_BYTES = 128;
