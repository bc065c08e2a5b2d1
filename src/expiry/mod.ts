// SPDX-License-Identifier: Apache-2.0

/**
 * TTLs for transactional data. {@linkcode defineExpiring} declares expiring entries with a prefix, codecs, an
 * expiry index, and a sweeper that deletes expired entries.
 *
 * The storage format is stable:
 *
 * - An entry's key is `prefix` + the encoded key. Its value begins with a byte 0 when it does not expire, or
 *   with a byte 1 and the expiry time in Unix milliseconds in 8 bytes, big endian. The encoded value follows.
 * - The index has a key for each entry that expires: `indexPrefix`, a shard byte (0 to 15), the time in 8
 *   bytes as above, rounded up to 30 seconds, and the entry's key without `prefix`. Its value is one byte, 1.
 *   The shard byte is the sum of the bytes of that key, modulo 16, which avoids a write hotspot.
 * - An index key may be stale, so a sweeper checks the entry's expiry time before deleting it.
 *
 * @example Sessions that expire after half an hour
 * ```ts
 * import assert from "node:assert/strict";
 * import { codec, connect } from "@tikv/client";
 * import { defineExpiring } from "@tikv/client/expiry";
 *
 * const sessions = defineExpiring({
 *   prefix: "session/",
 *   key: codec.utf8,
 *   value: codec.json<{ user: string }>(),
 * });
 *
 * const client = await connect("http://127.0.0.1:2379");
 * const sweeper = sessions.startSweeper(client);
 * await client.transaction((txn) => {
 *   sessions.in(txn).put("s1", { user: "ada" }, { ttlMs: 1_800_000 });
 * });
 * assert.deepEqual(await sessions.in(await client.snapshot()).get("s1"), { user: "ada" });
 * await sweeper.close();
 * await client.close();
 * ```
 *
 * @module
 */

import type { SnapshotClient } from "./types.ts";

export { defineExpiring } from "./definition.ts";
export type {
  Expiring,
  ExpiringOptions,
  ExpiringReader,
  ExpiringScanOptions,
  ExpiringViews,
  ExpiringWriter,
  ExpiryOptions,
  SnapshotClient,
  SweepClient,
  Sweeper,
  SweeperOptions,
  SweepOptions,
  SweepResult,
} from "./types.ts";

/**
 * Kept for compatibility.
 * @deprecated Use {@linkcode SnapshotClient}.
 */
export type NewestClient = SnapshotClient;
