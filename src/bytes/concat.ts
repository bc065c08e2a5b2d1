// SPDX-License-Identifier: Apache-2.0

/** The empty key: the smallest key, and the unbounded end of a range. */
export const EMPTY: Uint8Array = new Uint8Array(0);

/**
 * Whether allocating a short array is cheaper than creating a view. JavaScriptCore stores short arrays
 * inline, so a view costs twice as much as an allocation; in V8 a view costs a tenth as much.
 */
export const IS_ALLOCATION_CHEAP: boolean = "Bun" in globalThis;

/** Up to this length, a new array is cheaper than a view. */
export const MAX_CHEAP_BYTES: number = IS_ALLOCATION_CHEAP ? 512 : -1;

export function concatBytes(...parts: readonly Uint8Array[]): Uint8Array {
  return joinBytes(parts);
}

/** Like {@linkcode concatBytes}, without the limit on the number of arguments. */
export function joinBytes(parts: readonly Uint8Array[]): Uint8Array {
  let length = 0;
  for (const part of parts) length += part.length;
  const result = new Uint8Array(length);
  let offset = 0;
  for (const part of parts) {
    result.set(part, offset);
    offset += part.length;
  }
  return result;
}

/** Copies into a plain `Uint8Array`. `slice()` would share memory with a Node `Buffer`. */
export function copyBytes(bytes: Uint8Array): Uint8Array {
  const { length } = bytes;
  if (length > 0 && length <= MAX_ALLOCATING_LOOP_BYTES) return copyRange(bytes, 0, length);
  // Faster than allocating and calling `set()`, which would zero the memory first.
  return new Uint8Array(bytes);
}

/** Copies a part of an array. Unless the part is short, the array must not be a `Buffer`. */
export function copyRange(bytes: Uint8Array, offset: number, length: number): Uint8Array {
  if (length > MAX_ALLOCATING_LOOP_BYTES) return bytes.slice(offset, offset + length);
  const copy = new Uint8Array(length);
  for (let i = 0; i < length; i++) copy[i] = bytes[offset + i] as number;
  return copy;
}

/** Copies `bytes` into `target` at an offset. For short inputs, a loop is faster than `set()`. */
export function copyInto(target: Uint8Array, offset: number, bytes: Uint8Array): void {
  const length = bytes.length;
  if (length > MAX_LOOP_BYTES) target.set(bytes, offset);
  else for (let i = 0; i < length; i++) target[offset + i] = bytes[i] as number;
}

const MAX_LOOP_BYTES = 32;
/** Up to this length, a loop is faster than `slice()` or the copying constructor. */
const MAX_ALLOCATING_LOOP_BYTES = 48;
