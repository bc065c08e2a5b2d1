// SPDX-License-Identifier: Apache-2.0
// The metadata that the clients of one `streamTransport()` share.

import assert from "node:assert/strict";
import { test } from "node:test";
import { type Client, connect, type ConnectOptions, type Timestamp, type Transaction } from "../../mod.ts";
import { systemClock, systemRandom } from "../../src/async/time/clock.ts";
import { fault, Playground } from "../../src/playground/mod.ts";
import { streamTransport } from "../../src/rpc/edge/mod.ts";
import { MetadataCache } from "../../src/rpc/metadata_cache.ts";
import { ManualClock } from "../../src/testing/manual_clock.ts";
import { socketDialer } from "../helpers/transports.ts";

async function put(cluster: Playground, value: string, keyspace?: string): Promise<void> {
  await using client = await connect(cluster, { keyspace });
  await client.transaction((txn) => txn.put("key", value));
}

/**
 * Opens clients that share one transport. Their timers run in real time, but cached metadata ages only
 * through `skip()`.
 */
interface SharedTransport {
  open(pd: readonly string[], options?: ConnectOptions): Promise<Client>;
  skip(ms: number): void;
  /** Reads with a new client, and returns the value and the PD methods that it called, except `Tso`. */
  read(pd: readonly string[], options?: ConnectOptions): Promise<{ value: string; methods: string[] }>;
}

function sharedTransport(): SharedTransport {
  let now = 0;
  const clock = { ...systemClock, now: () => now, wallNow: () => now };
  const shared = { transport: streamTransport(socketDialer), environment: { clock, random: systemRandom } };
  const open = (pd: readonly string[], options?: ConnectOptions) => connect(pd, { ...shared, ...options });
  return {
    open,
    skip: (ms: number) => now += ms,
    read: async (pd, options) => {
      const methods = new Set<string>();
      const client = await open(pd, {
        ...options,
        observe: (event) => void (event.type === "rpc" && event.peer === "pd" && methods.add(event.method)),
      });
      const value = await client.transaction((txn) => txn.get("key")).finally(() => client.close());
      methods.delete("Tso");
      return { value: new TextDecoder().decode(value), methods: [...methods].sort() };
    },
  };
}

const TXN = { dataMode: "txn", ports: {} } as const;
const COLD = {
  value: "1",
  methods: ["BatchScanRegions", "GetAllStores", "GetClusterInfo", "GetGCState", "GetMembers"],
};
const WARM = { value: "1", methods: ["GetMembers"] };

test("later clients of a shared transport fetch only the PD members until the cached metadata is 10 seconds old", async () => {
  await using cluster = await Playground.start(TXN);
  await put(cluster, "1");
  const { read, skip } = sharedTransport();
  assert.deepEqual(await read(cluster.pdAddresses), COLD);
  skip(9_999);
  assert.deepEqual(await read(cluster.pdAddresses), WARM);
  skip(1);
  assert.deepEqual(await read(cluster.pdAddresses), COLD);
  assert.deepEqual(await sharedTransport().read(cluster.pdAddresses), COLD);
});

for (const changes of [["split"], ["transferLeader"], ["split", "transferLeader"]] as const) {
  test(`after ${changes.join(" and ")}, a client recovers from stale shared regions, and the next client reloads them from PD`, async () => {
    await using cluster = await Playground.start({ ...TXN, stores: 3 });
    await put(cluster, "1");
    const { read } = sharedTransport();
    await read(cluster.pdAddresses);
    for (const change of changes) await cluster[change]("k");
    await put(cluster, "2");
    const { value, methods } = await read(cluster.pdAddresses);
    assert.equal(value, "2");
    assert.ok(!methods.includes("BatchScanRegions"), "the client started with the stale regions");
    assert.deepEqual(await read(cluster.pdAddresses), {
      value: "2",
      methods: ["BatchScanRegions", ...WARM.methods],
    });
    assert.deepEqual(await read(cluster.pdAddresses), { ...WARM, value: "2" });
  });
}

for (const change of ["readdressStore", "stopStore"] as const) {
  test(`after ${change}(), a client recovers from stale shared store metadata, and the next client reloads it from PD`, async () => {
    await using cluster = await Playground.start({ ...TXN, stores: 3 });
    await put(cluster, "1");
    const { read, open } = sharedTransport();
    await read(cluster.pdAddresses);
    await using admin = await open(cluster.pdAddresses);
    await cluster[change]((await admin.pd.region("key"))?.leader?.storeId ?? assert.fail("no leader"));
    const { value, methods } = await read(cluster.pdAddresses);
    assert.equal(value, "1");
    assert.ok(!methods.includes("GetAllStores"), "the client started with the stale stores");
    assert.deepEqual(await read(cluster.pdAddresses), COLD);
  });
}

test("a later client scans, batch-reads and writes across the shared regions without loading any", async () => {
  await using cluster = await Playground.start(TXN);
  const keys = ["a", "b", "c", "d", "e", "f"];
  for (const key of keys.slice(1)) await cluster.split(key);
  const { read, open } = sharedTransport();
  await read(cluster.pdAddresses);
  const loads: string[] = [];
  const observe: ConnectOptions["observe"] = (event) =>
    void (event.type === "region-load" && loads.push(event.reason));
  const run = async <T>(body: (txn: Transaction) => Promise<T> | T): Promise<T> => {
    await using client = await open(cluster.pdAddresses, { observe });
    return await client.transaction(body);
  };
  await run((txn) => keys.forEach((key) => txn.put(key, key)));
  assert.equal((await run((txn) => txn.batchGet(keys))).size, keys.length);
  for (const reverse of [false, true]) {
    const entries = await run((txn) => txn.scan({}, { reverse }).toArray());
    assert.deepEqual(
      entries.map(({ key }) => new TextDecoder().decode(key)),
      reverse ? keys.toReversed() : keys,
    );
  }
  assert.deepEqual(loads, []);
});

test("later clients skip the RPC that PD 8.5 lacks, and reload both of its safe points after 2 seconds", async () => {
  await using cluster = await Playground.start({ ...TXN, version: "8.5" });
  await put(cluster, "1");
  const { read, skip } = sharedTransport();
  assert.ok((await read(cluster.pdAddresses)).methods.includes("GetGCState"));
  skip(1_999);
  assert.deepEqual(await read(cluster.pdAddresses), WARM);
  skip(1);
  assert.deepEqual((await read(cluster.pdAddresses)).methods, ["Get", "GetGCSafePoint", "GetMembers"]);
});

test("after StoreNotMatch, the next client reloads the shared stores from PD", async () => {
  await using cluster = await Playground.start(TXN);
  await put(cluster, "1");
  const { read } = sharedTransport();
  await read(cluster.pdAddresses);
  cluster.faults.add({ method: "KvGet", times: 1 }, fault.storeNotMatch(99n));
  assert.equal((await read(cluster.pdAddresses)).value, "1");
  assert.ok((await read(cluster.pdAddresses)).methods.includes("GetAllStores"));
});

test("after a PD failover, a client loads the metadata from the new leader", async () => {
  await using cluster = await Playground.start({ ...TXN, pdMembers: 3 });
  await put(cluster, "1");
  const { read } = sharedTransport();
  await read(cluster.pdAddresses);
  const formerLeader = cluster.pdLeader ?? assert.fail("no leader");
  await cluster.transferPdLeader();
  await cluster.stopPd(formerLeader);
  assert.deepEqual(await read(cluster.pdAddresses), COLD);
  assert.deepEqual(await read(cluster.pdAddresses), WARM);
});

test("a different cluster at the same PD address does not reuse the cached metadata", async () => {
  const { read } = sharedTransport();
  await using first = await Playground.start({ ...TXN, clusterId: 1n });
  await put(first, "old");
  const { pdAddresses } = first;
  await read(pdAddresses);
  await first.close();
  const pdPort = Number(pdAddresses[0]?.split(":").at(-1));
  await using second = await Playground.start({ ...TXN, clusterId: 2n, ports: { pdPort } });
  await put(second, "1");
  assert.deepEqual(await read(pdAddresses), COLD);
});

for (const option of ["addressMap", "resolveAddress"] as const) {
  test(`cloned clusters that differ only in "${option}" do not share metadata`, async () => {
    const { read } = sharedTransport();
    await using original = await Playground.start(TXN);
    await put(original, "1");
    const { pdAddresses } = original;
    const pdPort = Number(pdAddresses[0]?.split(":").at(-1));
    const routeOf = (name: string): ConnectOptions =>
      option === "addressMap"
        ? { addressMap: { [name]: `127.0.0.1:${pdPort}` } }
        : { resolveAddress: (address) => address === name ? `127.0.0.1:${pdPort}` : undefined };
    await read(["original:2379"], routeOf("original:2379"));
    await original.close();
    // The clone has the same cluster ID and advertises the same URL.
    await using clone = await Playground.start({ ...TXN, ports: { pdPort } });
    await put(clone, "1");
    assert.deepEqual(await read(["clone:2379"], routeOf("clone:2379")), COLD);
  });
}

test("shared store metadata does not overwrite a newer store address that the client has loaded", async () => {
  await using cluster = await Playground.start({ ...TXN, stores: 1 });
  await put(cluster, "1");
  const { read, open } = sharedTransport();
  await read(cluster.pdAddresses);
  const states: string[] = [];
  await using client = await open(cluster.pdAddresses, {
    observe: (event) => void (event.type === "store" && states.push(event.state)),
  });
  await cluster.readdressStore((await client.pd.stores())[0]?.id ?? assert.fail("no store"));
  await client.warmUp();
  await client.transaction((txn) => txn.put("key", "2"));
  assert.deepEqual(states, []);
});

test("keyspaces share cached stores but not regions or safe points, and a disabled keyspace is rejected immediately", async () => {
  await using cluster = await Playground.start({ ...TXN, apiVersion: "v2" });
  const { read, open } = sharedTransport();
  for (const keyspace of ["a", "b"]) {
    await cluster.createKeyspace(keyspace);
    await put(cluster, keyspace, keyspace);
  }
  await read(cluster.pdAddresses, { keyspace: "a" });
  const uncachedMethods = ["GetClusterInfo", "GetMembers", "LoadKeyspace"];
  assert.deepEqual(await read(cluster.pdAddresses, { keyspace: "a" }), {
    value: "a",
    methods: uncachedMethods,
  });
  assert.deepEqual(await read(cluster.pdAddresses, { keyspace: "b" }), {
    value: "b",
    methods: ["BatchScanRegions", "GetGCState", ...uncachedMethods].sort(),
  });
  await using admin = await open(cluster.pdAddresses, { keyspace: "b" });
  await admin.pd.keyspaces.setState((await admin.pd.keyspaces.getEnabled("a")).id, "disabled");
  await assert.rejects(read(cluster.pdAddresses, { keyspace: "a" }), { kind: "keyspace-not-found" });
});

const OLD_READS: Readonly<Record<string, (client: Client, ts: Timestamp) => Promise<unknown>>> = {
  "a snapshot": async (client, ts) => await (await client.snapshot({ ts })).get("key"),
  "a transaction": async (client, startTs) => {
    await using txn = await client.begin({ startTs });
    return await txn.get("key");
  },
  "a snapshot after a current read": async (client, ts) => {
    await client.transaction((txn) => txn.get("key"));
    return await (await client.snapshot({ ts })).scan({}).toArray();
  },
};

for (const [name, readAt] of Object.entries(OLD_READS)) {
  test(`${name} of a new client sees a safe point that advanced after an earlier client loaded it`, async () => {
    await using cluster = await Playground.start(TXN);
    await put(cluster, "1");
    await using admin = await connect(cluster);
    const ts = await admin.pd.timestamp();
    const { read, open } = sharedTransport();
    await read(cluster.pdAddresses);
    await admin.gc(await admin.pd.timestamp(), { waitMs: 0 });
    await using client = await open(cluster.pdAddresses);
    await assert.rejects(readAt(client, ts), { kind: "snapshot-too-old" });
  });
}

test("a shared safe point expires by the age of its load, not of the client that borrowed it", async () => {
  await using cluster = await Playground.start({ ...TXN, version: "8.5" });
  await put(cluster, "1");
  await using admin = await connect(cluster);
  const { read, open, skip } = sharedTransport();
  await read(cluster.pdAddresses);
  skip(1_000);
  await using client = await open(cluster.pdAddresses);
  const snapshot = await client.snapshot();
  await admin.gc(await admin.pd.timestamp(), { waitMs: 0 });
  skip(4_000);
  await assert.rejects(snapshot.get("key"), { kind: "snapshot-too-old" });
});

test("a client that modifies the PD members it received does not affect the next client", async () => {
  await using cluster = await Playground.start(TXN);
  const { open } = sharedTransport();
  for (let round = 0; round < 2; round++) {
    await using client = await open(cluster.pdAddresses);
    const [member] = await client.pd.members();
    assert.deepEqual((member?.clientUrls as string[]).splice(0), [`http://${cluster.pdAddresses[0]}`]);
  }
});

test("MetadataCache keeps the latest 32 records and does not share a record between clocks", () => {
  const [cache, clock] = [new MetadataCache(), new ManualClock()];
  const records = Array.from({ length: 33 }, (_, index) => cache.get(`${index}`, clock));
  assert.equal(cache.get("1", clock), records[1]);
  assert.notEqual(cache.get("0", clock), records[0]);
  assert.notEqual(cache.get("32", new ManualClock()), records[32]);
});
