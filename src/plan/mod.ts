// SPDX-License-Identifier: Apache-2.0

/**
 * Low-level access to store RPCs that have no client method, with the client's routing and retries. A plan
 * targets the regions of a range, the regions of given keys, or all stores. The client encodes and decodes
 * keys for the API version.
 *
 * @example Send a checksum request to each region of a range
 * ```ts
 * import assert from "node:assert/strict";
 * import { Rpc } from "@tikv/client/plan";
 * import { connect } from "@tikv/client";
 *
 * const client = await connect("http://127.0.0.1:2379");
 * await client.raw.batchPut([["user/1", "Ada"], ["user/2", "Bob"]]);
 * const total = await client.plan(Rpc.rawChecksum, { algorithm: 0 })
 *   .toRegionsOf({ prefix: "user/" }, ({ start, end }) => ({ ranges: [{ startKey: start, endKey: end }] }))
 *   .retryRegionErrors()
 *   .concurrency(16)
 *   .merge(0n, (total, response) => total + response.totalKvs)
 *   .run({ timeoutMs: 5_000 });
 * assert.equal(total, 2n);
 * await client.close();
 * ```
 *
 * @experimental
 * @module
 */

import type { CommandName } from "../rpc/commands/table.ts";
import { Rpc, type RpcCommands, type RpcName } from "./plan.ts";
import type { RangeStats } from "./range_run.ts";

export type {
  /** A store RPC. */
  Command,
  /** The name of a store RPC. */
  CommandName,
  Commands,
} from "../rpc/commands/table.ts";
export type { RpcCommands, RpcName } from "./plan.ts";
export {
  /** The store RPCs available to plans. */
  Rpc,
} from "./plan.ts";
export type {
  /** An immutable plan with a target. */
  Plan,
  /** A plan that has a request but no target yet. */
  PlanStart,
} from "./plan.ts";
export type {
  /** The progress of a range job. */
  RangeProgress,
  /** Options for `Ranges.run`. */
  RangeRunOptions,
  /** The work done by a task, for `RangeTask.count`. */
  RangeStats,
  /** The subrange handled by one invocation of the callback. */
  RangeTask,
} from "./range_run.ts";
export {
  /** A lazy scan. */
  ScanResult,
} from "./scan_result.ts";

/**
 * Kept for compatibility.
 * @deprecated Use {@linkcode RpcCommands}.
 */
export type KvCommands = RpcCommands;

/**
 * Kept for compatibility.
 * @deprecated Use {@linkcode RpcName}.
 */
export type KvName<C extends CommandName = CommandName> = RpcName<C>;

/**
 * Kept for compatibility.
 * @deprecated Use {@linkcode Rpc}.
 */
export const Kv: RpcCommands = Rpc;

/**
 * Kept for compatibility.
 * @deprecated Use {@linkcode RangeStats}.
 */
export type RangeTally = RangeStats;
