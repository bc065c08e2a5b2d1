// SPDX-License-Identifier: Apache-2.0

import { hex, parseHex } from "../../src/bytes/hex.ts";

/** The format version that is written. */
export const FORMAT_VERSION = 2;

/**
 * Serializes as compact format 2 JSON: timestamps and the cluster ID are decimal strings, and keys are hex.
 */
export function storedText(value: object): string {
  return JSON.stringify(value, function (this: Record<string, unknown>, name, converted: unknown): unknown {
    // Read the original field, because `Buffer.toJSON()` has already run.
    const field = this[name];
    return field instanceof Uint8Array ? hex(field) : typeof field === "bigint" ? String(field) : converted;
  });
}

/** Parses text whose checksum has been verified. */
export function parseStored<T>(text: string): T {
  return JSON.parse(text, (name, value) => {
    if (/^(?:ts|.*Ts|clusterId)$/.test(name)) return BigInt(value);
    return name === "start" || name === "end" || name === "prefix" ? parseHex(value) : value;
  });
}
