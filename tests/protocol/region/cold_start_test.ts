// SPDX-License-Identifier: Apache-2.0
// Counts the sequential round trips from `connect()` to the first result, on a network with a fixed latency in
// virtual time.

import assert from "node:assert/strict";
import { test } from "node:test";
import { type Client, connect, type ConnectOptions, type Transport } from "../../../mod.ts";
import { fault, ManualClock, Playground } from "../../../src/playground/mod.ts";
import { rejectsKind } from "../../helpers/error_kind.ts";

const LATENCY_MS = 100;

/** Delays every response by one round trip. */
function withLatency(inner: Transport, clock: ManualClock): Transport {
  const afterLatency = (callback: () => void): void => void clock.timer(LATENCY_MS, callback);
  return {
    unary: (...call) => inner.unary(...call).finally(() => new Promise<void>(afterLatency)),
    stream: (endpoint, path, handlers, options) =>
      inner.stream(endpoint, path, {
        onMessage(message): void {
          const copy = message.slice();
          afterLatency(() => handlers.onMessage(copy));
        },
        onClose: (status) => afterLatency(() => handlers.onClose(status)),
      }, options),
    connect: (endpoint, deadline) => inner.connect(endpoint, deadline),
    closeAddress: (address, version) => inner.closeAddress(address, version),
    close: () => inner.close(),
  };
}

interface ColdStart {
  readonly mode: "raw" | "txn";
  readonly keyspace?: string;
  /** Passes `expectClusterId`. */
  readonly hasClusterId?: boolean;
  /** Selects the PD addresses to connect to; the first member is the leader. */
  readonly seeds?: (members: readonly string[]) => readonly string[];
  readonly prepare?: (cluster: Playground) => unknown;
  readonly read: (client: Client) => Promise<unknown>;
}

async function roundTrips(
  { mode, keyspace, hasClusterId, seeds, prepare, read }: ColdStart,
): Promise<number> {
  const clock = new ManualClock();
  await using cluster = await Playground.start({
    clock,
    dataMode: mode,
    stores: 3,
    pdMembers: 3,
    apiVersion: keyspace ? "v2" : "v1",
  });
  if (keyspace !== undefined) cluster.createKeyspace("app");
  await prepare?.(cluster);
  const { pd, transport, environment } = cluster.connectOptions();
  const options: ConnectOptions = {
    transport: withLatency(transport, clock),
    environment,
    keyspace,
    dataMode: mode,
    expectClusterId: hasClusterId ? cluster.clusterId : undefined,
  };
  const run = async (): Promise<number> => {
    const start = clock.now();
    await using client = await connect(seeds?.(pd) ?? pd, options);
    await read(client);
    return Math.round((clock.now() - start) / LATENCY_MS);
  };
  return await clock.run(run(), 60_000);
}

async function splitInto(cluster: Playground, regions: number): Promise<void> {
  for (let i = 1; i < regions; i++) await cluster.split(`k${String(i).padStart(3, "0")}`);
}

const rawGet: ColdStart["read"] = (client) => client.raw.get("z");
const txnGet: ColdStart["read"] = (client) => client.transaction((txn) => txn.get("z"));

const WITH_CLUSTER_ID: ColdStart = { mode: "txn", keyspace: "app", hasClusterId: true, read: txnGet };

const COLD_STARTS: Readonly<Record<string, readonly [number, ColdStart]>> = {
  "a raw get among 200 regions": [3, {
    mode: "raw",
    prepare: (cluster) => splitInto(cluster, 200),
    read: rawGet,
  }],
  "a transactional get among 128 regions": [3, {
    mode: "txn",
    prepare: (cluster) => splitInto(cluster, 128),
    read: txnGet,
  }],
  "a snapshot scan": [3, {
    mode: "txn",
    read: async (client) => await (await client.snapshot()).scan({}).toArray(),
  }],
  "a transactional get beyond the first 128 regions": [4, {
    mode: "txn",
    prepare: (cluster) => splitInto(cluster, 129),
    read: txnGet,
  }],
  "a transactional get beyond the first 128 regions, concurrent with warmUp()": [3, {
    mode: "txn",
    prepare: (cluster) => splitInto(cluster, 200),
    read: (client) => Promise.all([client.warmUp({ ranges: [{ prefix: "z" }] }), txnGet(client)]),
  }],
  "a raw get in a keyspace with expectClusterId": [3, { ...WITH_CLUSTER_ID, mode: "raw", read: rawGet }],
  "a transactional get in a keyspace with expectClusterId": [3, WITH_CLUSTER_ID],
  "a get in a keyspace with expectClusterId, given only PD followers": [4, {
    ...WITH_CLUSTER_ID,
    seeds: (members) => members.slice(1),
  }],
  "a get in a keyspace with expectClusterId, after one failed LoadKeyspace": [4, {
    ...WITH_CLUSTER_ID,
    seeds: (members) => members.slice(0, 1),
    prepare: (cluster) => cluster.faults.add({ method: "LoadKeyspace", times: 1 }, fault.grpcStatus()),
  }],
  "a raw get in a keyspace": [4, { mode: "raw", keyspace: "app", read: rawGet }],
  "a transactional get in a keyspace": [4, { mode: "txn", keyspace: "app", read: txnGet }],
};

for (const [name, [expected, start]] of Object.entries(COLD_STARTS)) {
  test(`connect() and ${name} take ${expected} round trips`, async () => {
    assert.equal(await roundTrips(start), expected);
  });
}

for (const method of ["GetAllStores", "BatchScanRegions"]) {
  test(`the first read succeeds if the prefetch with ${method} keeps failing`, async () => {
    const prepare: ColdStart["prepare"] = (cluster) =>
      cluster.faults.add({ method, times: 1_000 }, fault.dropRequest());
    assert.ok(await roundTrips({ mode: "txn", prepare, read: txnGet }) > 3);
  });
}

test("connect() with expectClusterId rejects an unknown keyspace", async () => {
  await rejectsKind(roundTrips({ ...WITH_CLUSTER_ID, keyspace: "other" }), "keyspace-not-found");
});

test("connect() with a keyspace rejects a cluster whose ID differs from expectClusterId", async () => {
  await using cluster = await Playground.start({ apiVersion: "v2" });
  const { pd, transport } = cluster.connectOptions();
  const options = { transport, keyspace: "DEFAULT", expectClusterId: cluster.clusterId + 1n };
  await rejectsKind(connect(pd, options), "cluster-mismatch");
});
