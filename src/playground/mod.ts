// SPDX-License-Identifier: Apache-2.0

/**
 * An in-process emulator of TiKV and PD, with fault injection, for tests and experiments. It serves the real
 * protocol over an in-memory network or TCP. Data is kept in memory, and can be persisted in a `dataDir` for
 * development.
 *
 * @example Start a cluster of three stores and split it
 * ```ts
 * import { Playground } from "@tikv/client/playground";
 * import assert from "node:assert/strict";
 *
 * const cluster = await Playground.start({ stores: 3 });
 * await cluster.split("m");
 * assert.equal(cluster.regions().length, 2);
 * await cluster.close();
 * ```
 *
 * @module
 */

import type { FeedFaults } from "./feed/faults.ts";
import type { ApiVersionName } from "./state/api_version.ts";

export { Playground } from "./playground.ts";
export type {
  KeyOptions,
  PlaygroundConnectOptions,
  PlaygroundOptions,
  PlaygroundPorts,
  PlaygroundServices,
  PlaygroundTls,
} from "./options.ts";
export { ServiceControl } from "./services.ts";
export type { ElectionOptions } from "./services.ts";
export type { KeyspaceGroup, ServiceKind, ServiceServer } from "./state/services.ts";
export { fault } from "./fault.ts";
export type { FaultExecution } from "./fault.ts";
export type {
  FaultEffect,
  FaultMatch,
  FaultPlan,
  FaultRule,
  Faults,
  FaultTarget,
  RegionErrorInit,
} from "./faults.ts";
export type { FeedFaults } from "./feed/faults.ts";
export type { ApiVersionName } from "./state/api_version.ts";
export type {
  CallCounts,
  ClusterLimits,
  ClusterMode,
  MemberState,
  PlaygroundVersion,
  StoreState,
} from "./state/cluster.ts";
export type { Capacity } from "./state/work_queue.ts";
export type { Keyspace } from "./state/keyspaces.ts";
export type { MaxTsAction } from "./state/max_ts_limit.ts";
export type { CrashAction, StoreCrash } from "./errors.ts";
export type { Peer, PeerRole, Region } from "./state/regions.ts";
export type { KeyInput } from "../bytes/utf8.ts";
export type { ApiVersionInput } from "../types.ts";
export { MemoryNetwork } from "../rpc/memory/transport.ts";
export type { LinkState, MemoryLink, MemoryNetworkOptions } from "../rpc/memory/transport.ts";
export { ManualClock } from "../testing/manual_clock.ts";
export { SeededRandom } from "../testing/seeded_random.ts";

/**
 * Kept for compatibility.
 * @deprecated Use {@linkcode FeedFaults}.
 */
export type FeedTrouble = FeedFaults;

/**
 * Kept for compatibility.
 * @deprecated Use {@linkcode ApiVersionName}.
 */
export type ApiVersion = ApiVersionName;
