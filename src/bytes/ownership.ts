// SPDX-License-Identifier: Apache-2.0
// Copies at the boundary of the public API; the rule is in docs/guides/data.md#buffer-ownership.

import { copyBytes } from "./concat.ts";
import { asBytes, type KeyInput, toBytes } from "./utf8.ts";

/** Like `toBytes()`, but the result never shares memory with the input. */
export function toOwnBytes(input: KeyInput): Uint8Array {
  return typeof input === "string" ? toBytes(input) : copyBytes(toBytes(input));
}

/**
 * Returns a new array for an empty one, which may be the shared `EMPTY`. If the caller transferred `EMPTY`,
 * it would be detached for every client.
 */
export function unshareEmpty(bytes: Uint8Array): Uint8Array {
  return bytes.length === 0 ? new Uint8Array(0) : bytes;
}

/** Deep-copies a tree of arrays, records and bytes, such as a protobuf message. */
export function copyTree<T>(tree: T): T {
  if (typeof tree !== "object" || tree === null) return tree;
  const bytes = asBytes(tree);
  if (bytes !== undefined) return copyBytes(bytes) as T;
  if (Array.isArray(tree)) return tree.map(copyTree) as T;
  const copy = Object.create(Object.getPrototypeOf(tree));
  for (const [name, field] of Object.entries(tree)) copy[name] = copyTree(field);
  return copy;
}

/**
 * Makes a transfer of a block throw, as Node does for its `Buffer` pool. Otherwise transferring one view would
 * silently empty the others. Does nothing in a runtime without that facility.
 */
export function pinBlock(block: ArrayBuffer): ArrayBuffer {
  (pin ??= loadMarkUntransferable())(block);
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

let pin: ((block: ArrayBuffer) => void) | undefined;
