// SPDX-License-Identifier: Apache-2.0

/**
 * The `Deno.Kv` API backed by TiKV, for every runtime. {@linkcode openKv} opens a database.
 *
 * The storage format is stable, so other programs can read and write it:
 *
 * - Entries use the `@tikv/client/expiry` format, with the default prefix `kv/`. Keys are encoded with
 *   `codec.tuple()`, as in the KV Connect protocol.
 * - The value is an encoding byte, an 8-byte versionstamp and the data. Encoding 1 is V8 serialization, 2 an
 *   integer in 8 bytes, little endian, and 3 raw bytes.
 * - A versionstamp is a PD timestamp taken during the transaction, followed by two zero bytes. A write that starts
 *   after another has finished has the greater one. Concurrent writes to different keys may have either order.
 * - Queue messages are stored under `queue/` + the database's prefix.
 *
 * @example Write, list and check
 * ```ts
 * import assert from "node:assert/strict";
 * import { connect } from "@tikv/client";
 * import { openKv } from "@tikv/client/kv";
 *
 * const client = await connect("http://127.0.0.1:2379");
 * const kv = openKv(client);
 * await kv.set(["users", "ada"], { city: "London" });
 * for await (const { key, value } of kv.list({ prefix: ["users"] })) console.log(key, value);
 *
 * const ada = await kv.get(["users", "ada"]);
 * await kv.set(["users", "ada"], { city: "Paris" });
 * const late = await kv.atomic().check(ada).set(ada.key, { city: "Rome" }).commit();
 * assert.equal(late.ok, false);
 * kv.close();
 * await client.close();
 * ```
 *
 * @module
 */

export { openKv } from "./kv.ts";
export type {
  AtomicCheck,
  AtomicOperation,
  Kv,
  KvCommitError,
  KvCommitResult,
  KvConsistencyLevel,
  KvEnqueueOptions,
  KvEntry,
  KvEntryMaybe,
  KvKey,
  KvKeyPart,
  KvListIterator,
  KvListOptions,
  KvListSelector,
  KvMutation,
  OpenKvOptions,
} from "./types.ts";
export { KvU64 } from "./u64.ts";
