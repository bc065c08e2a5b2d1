// SPDX-License-Identifier: Apache-2.0
// The only place that decides what messages, logs and spans show of users' keys; `reveal` is `revealKeys`.
// Redaction happens when a message is built, because errors also leave through events, causes and stack traces.

import { hex } from "./hex.ts";

/**
 * A key as messages, logs and spans show it.
 *
 * Unless `reveal` is set it tells the length only; otherwise hex, cut after 32 bytes.
 */
export function shortKey(key: Uint8Array, reveal: boolean): string {
  const unit = key.length === 1 ? "byte" : "bytes";
  if (!reveal) return `<redacted> (${key.length} ${unit})`;
  if (key.length <= SHOWN_BYTES) return key.length === 0 ? "(empty)" : hex(key);
  return `${hex(key.subarray(0, SHOWN_BYTES))}... (${key.length} ${unit})`;
}

/** The message of a `KeyExistsError`. */
export function keyExistsMessage(key: Uint8Array, reveal: boolean): string {
  const hint = reveal ? "" : '; set "revealKeys" to show keys in messages';
  return `Key ${shortKey(key, reveal)} already exists${hint}`;
}

/** A store's error string, which has keys in forms that differ between versions: only its name is shown. */
export function shortText(text: string, reveal: boolean): string {
  const end = reveal ? -1 : text.search(/[{["]/);
  return end < 0 ? text : `${text.slice(0, end).trimEnd()} ...`;
}

/** Something that contains keys and cannot be shortened. */
export function ifRevealed<T>(value: T, reveal: boolean | undefined): T | undefined {
  return reveal === true ? value : undefined;
}

const SHOWN_BYTES = 32;
