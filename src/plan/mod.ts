// SPDX-License-Identifier: Apache-2.0

/**
 * Plans send RPCs that have no client method to the regions of a range, the regions of given keys, or all
 * stores, with the client's routing and retries. The client encodes and decodes keys for the API version.
 *
 * @example Send a checksum request to each region of a range
 * ```ts
 * import assert from "node:assert/strict";
 * import { Kv } from "@tikv/client/plan";
 * import { connect } from "@tikv/client";
 *
 * const client = await connect("http://127.0.0.1:2379");
 * await client.raw.batchPut([["user/1", "Ada"], ["user/2", "Bob"]]);
 * const total = await client.plan(Kv.rawChecksum, { algorithm: 0 })
 *   .toRegionsOf({ prefix: "user/" }, ({ start, end }) => ({ ranges: [{ startKey: start, endKey: end }] }))
 *   .retryRegionErrors()
 *   .concurrency(16)
 *   .merge(0n, (total, reply) => total + reply.totalKvs)
 *   .run({ timeoutMs: 5_000 });
 * assert.equal(total, 2n);
 * await client.close();
 * ```
 *
 * @experimental
 * @module
 */

export type { Command, CommandName, Commands } from "../rpc/commands/table.ts";
export type { RpcCommands as KvCommands, RpcName as KvName } from "./kv.ts";
export { Rpc as Kv } from "./kv.ts";
export type { Plan, PlanStart } from "./plan.ts";
export type { RangeProgress, RangeRunOptions, RangeStats as RangeTally, RangeTask } from "./range_run.ts";
export { ScanResult } from "./scan_result.ts";
