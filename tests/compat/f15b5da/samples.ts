// SPDX-License-Identifier: Apache-2.0
// The values that record.ts stored and the tests expect to read back.

import { fileURLToPath } from "node:url";

/** Raw entries: a TTL that has expired since the recording, one that outlives these tests, and none. */
export const RAW_ENTRIES: readonly { key: string; value: string; ttlSeconds?: number }[] = [
  { key: "raw/century", value: "C:\\x41\\ thé", ttlSeconds: 100 * 365 * 86_400 },
  { key: "raw/forever", value: "" },
  { key: "raw/minute", value: "gone", ttlSeconds: 60 },
];

/** The path of a recorded file. */
export function fixture(name: string): string {
  return fileURLToPath(new URL(`data/${name}`, import.meta.url));
}
