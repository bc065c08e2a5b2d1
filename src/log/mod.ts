// SPDX-License-Identifier: Apache-2.0

/**
 * An ordered, append-only log with no single contended key. Transactions append entries atomically with their
 * other writes, and readers resume from a position that stays valid after GC. {@linkcode defineLog} declares
 * one.
 *
 * The storage format, version 1, with big-endian integers:
 *
 * - `prefix` + byte 0 is the header: a byte 1, and `windowMs` in 4 bytes.
 * - `prefix` + byte 1, if present, holds the position of the last trimmed entry.
 * - `prefix` + byte 2 + a position is an entry: a byte 1, and the encoded value.
 * - A position has 12 bytes: the maximum commit timestamp of the entry's transaction (8 bytes), and the index
 *   of the append within that transaction (4 bytes). The API returns positions in lowercase hex.
 *
 * Another client can read the log by scanning, at a snapshot timestamp `T`, the entries whose position starts
 * with a timestamp up to `T`. To append, it must commit at or before that timestamp.
 *
 * @example Append an event together with the write that it describes
 * ```ts
 * import assert from "node:assert/strict";
 * import { codec, connect } from "@tikv/client";
 * import { defineLog } from "@tikv/client/log";
 *
 * const outbox = defineLog({ prefix: "outbox/", value: codec.json<{ order: string }>() });
 * const client = await connect("http://127.0.0.1:2379");
 * await client.transaction((txn) => {
 *   txn.put("order/1", "tea");
 *   outbox.in(txn).append({ order: "1" });
 * });
 * for await (const { value } of outbox.follow(client)) {
 *   assert.deepEqual(value, { order: "1" });
 *   break;
 * }
 * await client.close();
 * ```
 *
 * @experimental
 * @module
 */

export { defineLog } from "./definition.ts";
export { LogDecodeError, LogTrimmedError } from "./errors.ts";
export type {
  Log,
  LogClient,
  LogEntry,
  LogFollowOptions,
  LogHandover,
  LogHandoverOptions,
  LogOptions,
  LogReadOptions,
  LogTrimOptions,
  LogWriter,
} from "./types.ts";
