// SPDX-License-Identifier: Apache-2.0
// The harness of the contract tests. A test declares the capabilities it needs and never checks which backend
// it runs on.

import assert from "node:assert/strict";
import { test } from "node:test";
import type { Client, ConnectOptions, KeyInput } from "../../mod.ts";
import { assertNoTimers, countingEnvironment } from "../helpers/leaks.ts";
import { sharding } from "../helpers/shard.ts";
import { TimeoutClock } from "../helpers/timeout_clock.ts";

/** Optional cluster capabilities and their meaning. */
export const CAPABILITIES = {
  "ttl": "entries can have a TTL",
  "plain-v1": "clients use API version 1 without TTL",
  "no-ttl": "API V1 stores without TTL support reject a TTL",
  "followers": "regions have more than one replica",
  "column-families": "there is more than one column family",
  "atomic": "compare-and-swap is linearizable",
  "checksum": "stores compute range checksums as TiKV does",
  "coprocessor": "coprocessor requests get a response, even if only an error",
  "keyspaces": "keyspaces can be created",
  "prefixes": "the first byte distinguishes raw and transactional keys",
  "no-prefixes": "keys have no prefixes",
  "transactions": "transactional requests are supported",
  "commit-ts": "reads return the commit timestamp",
  "no-commit-ts": "reads do not return the commit timestamp",
  "shared-locks": "keys can be locked in share mode",
  "change-feed": "stores support CDC (TiKV 7.5 or later)",
  "gc": "the GC safe point can be advanced",
  "new-pd": "PD has the RPCs of version 9: GC states, global barriers, keyspaces by ID",
  "old-pd": "PD lacks the RPCs of version 9",
  "batch-scan": "PD scans the regions of several ranges in one RPC",
  "api-v3": "stores can decode API version 3",
  "split": "regions can be split",
  "merge": "regions can be merged",
  "leaders": "leaders can be moved",
  "leaderless": "regions can be left without a leader",
  "stores": "stores can be stopped, started and moved to other addresses",
  "command-line": "the CLI can reach the cluster: it has sockets and needs no custom transport",
  "faults": "faults can be injected into individual calls",
  "own-cluster": "the cluster is exclusive to the test and starts empty",
} as const;

export type Capability = keyof typeof CAPABILITIES;

/** Cluster operations available to tests. Each is defined if the backend has the matching capability. */
export interface ClusterControl {
  split?(key: KeyInput): Promise<void>;
  merge?(key: KeyInput): Promise<void>;
  transferLeader?(key: KeyInput): Promise<void>;
  dropLeader?(key: KeyInput): Promise<void>;
  storeIds?(): readonly bigint[];
  stopStore?(id: bigint): Promise<void>;
  startStore?(id: bigint): Promise<void>;
  readdressStore?(id: bigint): Promise<void>;
  createKeyspace?(name: string, config?: Record<string, string>): Promise<void>;
  /** Injects a fault into calls of a method. The rule lasts until the cluster closes. */
  fail?(
    method: string,
    faultName: FaultName,
    options?: { readonly times?: number; readonly skip?: number },
  ): void;
  /** Returns the number of calls of a method. */
  calls?(method: string): number;
}

export type FaultName =
  | "drop-request"
  | "drop-response"
  | "cut"
  | "cut-executed"
  | "epoch-not-match"
  | "pad"
  | "corrupt";

export interface OpenCluster {
  readonly control: ClusterControl;
  /** The first argument of `connect()`. */
  readonly target: Parameters<typeof import("../../mod.ts").connect>[0];
  /** Options required to connect. */
  readonly options: ConnectOptions;
  /** Reports leaked RPCs and crashed stores, after all clients have closed. */
  leaks(): readonly string[];
  close(): Promise<void>;
}

/** The clients' keyspace in API V2. */
export function keyspaceOf({ options }: Pick<OpenCluster, "options">): string {
  return options.keyspace ?? "DEFAULT";
}

/** A kind of cluster that the suites run on. */
export interface Backend {
  readonly name: string;
  /** The data mode, which selects the suites. */
  readonly mode: "raw" | "txn";
  /** Missing capabilities, each with a reason. All others are assumed present. */
  readonly lacks: Readonly<Partial<Record<Capability, string>>>;
  /** Starts or connects to a cluster for one test. */
  open(): Promise<OpenCluster>;
}

export interface Fixture {
  readonly client: Client;
  readonly control: Required<ClusterControl>;
  /** A unique key prefix that isolates the test on a shared cluster. */
  readonly prefix: string;
  readonly cluster: OpenCluster;
  /** The clock of the test's clients. */
  readonly clock: TimeoutClock;
  /** Connects another client, which is closed when the test ends. */
  connect(options?: ConnectOptions): Promise<Client>;
}

export interface ContractOptions {
  readonly needs?: readonly Capability[];
  readonly client?: ConnectOptions;
}

/** Names of the skipped tests, grouped by reason. */
const omitted = new Map<string, string[]>();
const applied = new Set<string>();
const isInShard = sharding();
let nextPrefix = 0;
const runId = Math.floor(performance.timeOrigin + performance.now()).toString(36);

/** Registers a test unless the backend lacks a required capability. */
export function contract(
  backend: Backend,
  name: string,
  options: ContractOptions,
  body: (fixture: Fixture) => Promise<void>,
): void {
  const missing = (options.needs ?? []).find((capability) => backend.lacks[capability] !== undefined);
  const title = `${name} (${backend.name})`;
  if (missing !== undefined) {
    const reason = `${backend.name} lacks "${missing}": ${backend.lacks[missing]}`;
    omitted.set(reason, [...omitted.get(reason) ?? [], name]);
    return;
  }
  applied.add(name);
  if (isInShard()) test(title, () => runTest(backend, options, body));
}

/** Returns the tests that every backend so far has skipped, grouped by reason. */
export function omittedEverywhere(): [reason: string, names: string[]][] {
  return [...omitted].flatMap(([reason, omittedNames]): [string, string[]][] => {
    const names = omittedNames.filter((name) => !applied.has(name));
    return names.length === 0 ? [] : [[reason, names]];
  });
}

async function runTest(
  backend: Backend,
  options: ContractOptions,
  body: (fixture: Fixture) => Promise<void>,
): Promise<void> {
  const { connect } = await import("../../mod.ts");
  const cluster = await backend.open();
  const clients: Client[] = [];
  const clock = new TimeoutClock(cluster.options.environment);
  const environment = countingEnvironment(clock.environment);
  const open = async (overrides: ConnectOptions = {}): Promise<Client> => {
    const client = await connect(cluster.target, { ...cluster.options, environment, ...overrides });
    clients.push(client);
    return client;
  };
  try {
    const client = await open(options.client);
    const prefix = `t${runId}${nextPrefix++}/`;
    // `needs` has been checked, so every control that the test uses is defined.
    const control = cluster.control as Required<ClusterControl>;
    await body({ client, control, prefix, cluster, clock, connect: open });
    await Promise.all(clients.map((openClient) => openClient.close()));
    await assertNoTimers(environment);
    assert.deepEqual(cluster.leaks(), []);
  } finally {
    await Promise.all(clients.map((openClient) => openClient.close()));
    await cluster.close();
  }
}
