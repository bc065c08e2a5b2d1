// SPDX-License-Identifier: Apache-2.0
// Defensive copies at the public API boundary; see docs/guides/data.md#buffer-ownership.

import { copyBytes } from "./concat.ts";
import { asBytes, type KeyInput, toBytes } from "./utf8.ts";

/** Like `toBytes()`, but the result never shares memory with the input. */
export function toBytesCopy(input: KeyInput): Uint8Array {
  return typeof input === "string" ? toBytes(input) : copyBytes(toBytes(input));
}

/**
 * Replaces an empty array with a new one, because it may be the shared `EMPTY`. If a caller transferred the
 * buffer of `EMPTY`, it would be detached for every client.
 */
export function unshareEmpty(bytes: Uint8Array): Uint8Array {
  return bytes.length === 0 ? new Uint8Array(0) : bytes;
}

/** Deep-copies a tree of arrays, records and bytes, such as a protobuf message. */
export function deepCopy<T>(value: T): T {
  if (typeof value !== "object" || value === null) return value;
  const bytes = asBytes(value);
  if (bytes !== undefined) return copyBytes(bytes) as T;
  if (Array.isArray(value)) return value.map(deepCopy) as T;
  const copy = Object.create(Object.getPrototypeOf(value));
  for (const [name, field] of Object.entries(value)) copy[name] = deepCopy(field);
  return copy;
}

/**
 * Marks a shared block as untransferable, as Node does for its `Buffer` pool. Transferring one view's buffer
 * would silently detach all other views. Does nothing if the runtime lacks `markAsUntransferable`.
 */
export function markUntransferable(block: ArrayBuffer): ArrayBuffer {
  (markImpl ??= loadMarkUntransferable())(block);
  return block;
}

function loadMarkUntransferable(): (block: ArrayBuffer) => void {
  try {
    const { markAsUntransferable } = globalThis.process.getBuiltinModule("node:worker_threads");
    markAsUntransferable(new ArrayBuffer(0));
    return markAsUntransferable;
  } catch {
    // The function is missing, or a stub that throws.
    return () => {};
  }
}

let markImpl: ((block: ArrayBuffer) => void) | undefined;
