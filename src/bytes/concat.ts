// SPDX-License-Identifier: Apache-2.0

/** No bytes: the smallest key, and the unbounded end of a range. It has no element to change. */
export const EMPTY: Uint8Array = new Uint8Array(0);

/** Short arrays are within their objects in JavaScriptCore, where a view costs twice as much; in V8 a tenth. */
export const HAS_CHEAP_ARRAYS: boolean = "Bun" in globalThis;

/** All parts one after the other, in bytes of their own. */
export function concatBytes(...parts: readonly Uint8Array[]): Uint8Array {
  return joinBytes(parts);
}

/** As {@linkcode concatBytes}, for more parts than a function can have arguments. */
export function joinBytes(parts: readonly Uint8Array[]): Uint8Array {
  let length = 0;
  for (const part of parts) length += part.length;
  const whole = new Uint8Array(length);
  let at = 0;
  for (const part of parts) {
    whole.set(part, at);
    at += part.length;
  }
  return whole;
}

/**
 * The same content in a plain `Uint8Array` of its own.
 *
 * Unlike `slice()`, which on a Node `Buffer` shares the memory, it always copies.
 */
export function copyBytes(bytes: Uint8Array): Uint8Array {
  // The constructor does not zero the memory first.
  return new Uint8Array(bytes);
}

/** Writes bytes into others. For a few bytes, a loop is faster than `set()`. */
export function copyInto(target: Uint8Array, at: number, bytes: Uint8Array): void {
  const length = bytes.length;
  if (length > LONGEST_LOOP) target.set(bytes, at);
  else for (let i = 0; i < length; i++) target[at + i] = bytes[i] as number;
}

const LONGEST_LOOP = 32;
