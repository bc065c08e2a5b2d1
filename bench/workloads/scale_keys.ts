// SPDX-License-Identifier: Apache-2.0

const encoder = new TextEncoder();

/** Returns the start key of a region of `scale_server.ts`. */
export function regionKey(index: number): Uint8Array {
  return encoder.encode(`user/${String(index).padStart(11, "0")}`);
}
