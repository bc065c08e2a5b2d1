// SPDX-License-Identifier: Apache-2.0
// Redacts user keys in messages, logs and spans; `reveal` is the `revealKeys` option. Messages are redacted
// when built, because errors also escape through events, causes and stack traces.

import { hex } from "./hex.ts";

/** Formats a key as its length or, if `reveal` is set, as hex truncated to 32 bytes. */
export function redactKey(key: Uint8Array, reveal: boolean): string {
  const unit = key.length === 1 ? "byte" : "bytes";
  if (!reveal) return `<redacted> (${key.length} ${unit})`;
  if (key.length <= MAX_REVEALED_BYTES) return key.length === 0 ? "(empty)" : hex(key);
  return `${hex(key.subarray(0, MAX_REVEALED_BYTES))}... (${key.length} ${unit})`;
}

export function keyExistsMessage(key: Uint8Array, reveal: boolean): string {
  const hint = reveal ? "" : '; set "revealKeys" to show keys in messages';
  return `Key ${redactKey(key, reveal)} already exists${hint}`;
}

/** Truncates a TiKV error string to its name. The rest may contain keys, in formats that vary by version. */
export function redactText(text: string, reveal: boolean): string {
  const end = reveal ? -1 : text.search(/[{["]/);
  return end < 0 ? text : `${text.slice(0, end).trimEnd()} ...`;
}

/** Omits a value that contains keys and cannot be partially redacted. */
export function ifRevealed<T>(value: T, reveal: boolean | undefined): T | undefined {
  return reveal === true ? value : undefined;
}

const MAX_REVEALED_BYTES = 32;
