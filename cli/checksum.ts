// SPDX-License-Identifier: Apache-2.0

import type { Entry } from "../mod.ts";
import { crc64 } from "../src/bytes/crc64.ts";

/** Adds entries to a range checksum as TiKV computes it: an XOR of CRC-64s, independent of order. */
export function addToChecksum(checksum: bigint, entries: readonly Entry[]): bigint {
  return entries.reduce((sum, { key, value }) => sum ^ crc64(value, crc64(key)), checksum);
}
