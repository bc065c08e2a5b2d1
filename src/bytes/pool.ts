// SPDX-License-Identifier: Apache-2.0

import { concatBytes, copyBytes, copyInto, IS_ALLOCATION_CHEAP } from "./concat.ts";

/**
 * Encodes a prefix and an ASCII string into a pooled block, for use during one call. Returns undefined if the
 * string is long or not ASCII.
 *
 * The bytes are never overwritten, but retain their whole block, so do not return them to users. Allocating
 * an array per key would dominate the cost of handling it (1 µs in Deno).
 */
export function pooledBytes(prefix: Uint8Array, text: string): Uint8Array | undefined {
  const prefixLength = prefix.length;
  const length = prefixLength + text.length;
  if (length > MAX_TEXT_BYTES) return undefined;
  const start = reserve(length);
  for (let i = 0; i < prefixLength; i++) block[start + i] = prefix[i] as number;
  for (let i = 0; i < text.length; i++) {
    const code = text.charCodeAt(i);
    if (code > 0x7f) return undefined;
    block[start + prefixLength + i] = code;
  }
  usedBytes += length;
  return new Uint8Array(blockBuffer, start, length);
}

/**
 * Concatenates a prefix and bytes in a pooled block. Allocates a new array instead if the result is large or
 * allocation is cheaper in this runtime.
 */
export function pooledCopy(prefix: Uint8Array, bytes: Uint8Array): Uint8Array {
  const length = prefix.length + bytes.length;
  if (prefix.length === 0 && (length > MAX_COPY_BYTES || IS_ALLOCATION_CHEAP)) return copyBytes(bytes);
  if (length > MAX_COPY_BYTES) return concatBytes(prefix, bytes);
  const start = reserve(length);
  copyInto(block, start, prefix);
  copyInto(block, start + prefix.length, bytes);
  usedBytes += length;
  return new Uint8Array(blockBuffer, start, length);
}

/** Allocates `length` bytes from a pooled block, or a new array if `length` exceeds `MAX_ARRAY_BYTES`. */
export function pooledArray(length: number): Uint8Array {
  if (length > MAX_ARRAY_BYTES) return new Uint8Array(length);
  const start = reserve(length);
  usedBytes += length;
  return new Uint8Array(blockBuffer, start, length);
}

/** Like {@linkcode pooledArray}, for zeroed 32-bit integers. */
export function pooledInt32Array(length: number): Int32Array<ArrayBuffer> {
  const bytes = length * Int32Array.BYTES_PER_ELEMENT;
  if (bytes > MAX_ARRAY_BYTES || IS_ALLOCATION_CHEAP) return new Int32Array(length);
  usedBytes = (usedBytes + 3) & ~3;
  const start = reserve(bytes);
  usedBytes += bytes;
  // `pooledBytes()` leaves bytes behind when it gives up.
  return new Int32Array(blockBuffer, start, length).fill(0);
}

/** Returns the offset of `length` free bytes in the block. */
function reserve(length: number): number {
  if (usedBytes + length >= block.length) {
    blockBuffer = new ArrayBuffer(BLOCK_BYTES);
    block = new Uint8Array(blockBuffer);
    usedBytes = 0;
  }
  return usedBytes;
}

const BLOCK_BYTES = 8 * 1024;
const MAX_ARRAY_BYTES = 4 * 1024;
const MAX_COPY_BYTES = 2 * 1024;
const MAX_TEXT_BYTES = 256;
// Cached because `block.buffer` is a call into the engine.
let blockBuffer = new ArrayBuffer(0);
let block = new Uint8Array(blockBuffer);
let usedBytes = 0;
