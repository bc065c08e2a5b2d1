// SPDX-License-Identifier: Apache-2.0

/**
 * Live queries: {@linkcode live} reruns a read-only callback whenever its read set changes, and yields each
 * result.
 *
 * @example Follow the number of open tickets
 * ```ts
 * import assert from "node:assert/strict";
 * import { connect } from "@tikv/client";
 * import { live } from "@tikv/client/live";
 *
 * const client = await connect("http://127.0.0.1:2379");
 * const open = { prefix: "open/" };
 * const counts = [];
 * for await (const { value } of live(client, open, (reader) => reader.count(open))) {
 *   if (counts.push(value) === 2) break;
 *   await client.transaction((txn) => txn.put("open/1", "The printer is on fire"));
 * }
 * assert.deepEqual(counts, [0, 1]);
 * await client.close();
 * ```
 *
 * @experimental
 * @module
 */

export { live } from "./live.ts";
export type { LiveOptions } from "./live.ts";
export type { LiveResult } from "./shared_query.ts";
