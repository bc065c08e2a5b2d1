// SPDX-License-Identifier: Apache-2.0

import { concatBytes, copyBytes, copyInto, HAS_CHEAP_ARRAYS } from "./concat.ts";

/**
 * Makes the bytes of a prefix and an ASCII text, for the time of one call. They share blocks of memory with those of
 * other calls: they stay as they are, but one that is kept keeps a block, and a caller should not get them. An array of
 * its own for each key costs more than the rest of what is done with it, a microsecond in Deno.
 *
 * Undefined for other texts and for long ones.
 */
export function briefBytes(prefix: Uint8Array, text: string): Uint8Array | undefined {
  const from = prefix.length;
  const length = from + text.length;
  if (length > LONGEST) return undefined;
  const start = reserve(length);
  for (let i = 0; i < from; i++) block[start + i] = prefix[i] as number;
  for (let i = 0; i < text.length; i++) {
    const code = text.charCodeAt(i);
    if (code > 0x7f) return undefined;
    block[start + from + i] = code;
  }
  used += length;
  return new Uint8Array(memory, start, length);
}

/** Copies a prefix and bytes into the same blocks; uses a new array if they are long, or where that is cheaper. */
export function briefCopy(prefix: Uint8Array, bytes: Uint8Array): Uint8Array {
  const length = prefix.length + bytes.length;
  if (prefix.length === 0 && (length > LONGEST_COPY || HAS_CHEAP_ARRAYS)) return copyBytes(bytes);
  if (length > LONGEST_COPY) return concatBytes(prefix, bytes);
  const start = reserve(length);
  copyInto(block, start, prefix);
  copyInto(block, start + prefix.length, bytes);
  used += length;
  return new Uint8Array(memory, start, length);
}

/** Returns `length` bytes of the same blocks for the caller to fill; a long array has its own memory. */
export function briefArray(length: number): Uint8Array {
  if (length > LONGEST_ARRAY) return new Uint8Array(length);
  const start = reserve(length);
  used += length;
  return new Uint8Array(memory, start, length);
}

/** Returns the offset of `length` free bytes in the block. */
function reserve(length: number): number {
  if (used + length >= block.length) {
    memory = new ArrayBuffer(BLOCK_BYTES);
    block = new Uint8Array(memory);
    used = 0;
  }
  return used;
}

const BLOCK_BYTES = 8 * 1024;
const LONGEST_ARRAY = 4 * 1024;
const LONGEST_COPY = 2 * 1024;
const LONGEST = 256;
// `block.buffer` is a call into the engine.
let memory = new ArrayBuffer(0);
let block = new Uint8Array(memory);
let used = 0;
