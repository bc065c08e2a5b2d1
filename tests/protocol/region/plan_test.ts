// SPDX-License-Identifier: Apache-2.0
// Store selection and safety checks of plans, on the emulator.

import assert from "node:assert/strict";
import { test } from "node:test";
import { type Client, connect, type ConnectOptions, Rpc } from "../../../mod.ts";
import { Op } from "../../../gen/kvrpcpb_pb.ts";
import { utf8Encode } from "../../../src/bytes/utf8.ts";
import { fault, Playground, type PlaygroundOptions } from "../../../src/playground/mod.ts";
import { rejectsKind } from "../../helpers/error_kind.ts";

const key = utf8Encode;
const EMPTY = new Uint8Array();

interface Fixture extends AsyncDisposable {
  readonly cluster: Playground;
  readonly client: Client;
}

async function start(options: PlaygroundOptions = {}, client: ConnectOptions = {}): Promise<Fixture> {
  const cluster = await Playground.start({ stores: 3, ...options });
  const connectedClient = await connect(cluster, client);
  return {
    cluster,
    client: connectedClient,
    async [Symbol.asyncDispose](): Promise<void> {
      await connectedClient.close();
      await cluster.close();
    },
  };
}

test("[KV-012] [TXN-182] toStores() includes offline stores and skips TiFlash", async () => {
  await using fixture = await start({ stores: 4 });
  const { cluster, client } = fixture;
  cluster.retireStore(2n);
  cluster.labelStore(3n, { engine: "tiflash" });
  await client.plan(Rpc.unsafeDestroyRange, { startKey: key("a"), endKey: key("b") }).toStores().run();
  const storeIds = [1, 2, 3, 4].filter((id) => cluster.calls.get("UnsafeDestroyRange", `store-${id}`) > 0);
  assert.deepEqual(storeIds, [1, 2, 4]);
});

test("toStores() fails if one store is unreachable", async () => {
  await using fixture = await start();
  const { cluster, client } = fixture;
  await cluster.stopStore(2n);
  const plan = client.plan(Rpc.getStoreSafeTS, {}).toStores();
  await rejectsKind(plan.run({ timeoutMs: 1_000 }), "connection", "timeout");
});

test("[KV-012] UnsafeDestroyRange with an empty bound is rejected, because it crashes TiKV", async () => {
  await using fixture = await start();
  const { cluster, client } = fixture;
  for (const range of [{ startKey: key("a"), endKey: EMPTY }, { startKey: EMPTY, endKey: key("b") }, {}]) {
    await rejectsKind(client.plan(Rpc.unsafeDestroyRange, range).toStores().run(), "misuse");
  }
  assert.equal(cluster.calls.get("UnsafeDestroyRange"), 0);
});

test("a custom command copied from a built-in RPC is subject to the same safety checks", async () => {
  await using fixture = await start();
  const { cluster, client } = fixture;
  const { name, path, batchTag, hasContext, isWrite, isIdempotent, encode, decode } = Rpc.unsafeDestroyRange;
  const customCommand = { name, path, batchTag, hasContext, isWrite, isIdempotent, encode, decode };
  await rejectsKind(client.plan(customCommand, { startKey: key("a") }).toStores().run(), "misuse");
  assert.equal(cluster.calls.get("UnsafeDestroyRange"), 0);
  await client.plan(customCommand, { startKey: key("a"), endKey: key("b") }).toStores().run();
  assert.equal(cluster.calls.get("UnsafeDestroyRange"), 3);
});

test("[KV-012] UnsafeDestroyRange is rejected for an API V1 raw range that TiKV would misread", async () => {
  await using fixture = await start();
  const { cluster, client } = fixture;
  const destroy = (startKey: string, endKey: string): Promise<unknown> =>
    client.plan(Rpc.unsafeDestroyRange, { startKey: key(startKey), endKey: key(endKey) }).toStores().run();
  await client.raw.put("tenant/42/a", "1");
  await rejectsKind(destroy("tenant/42/", "tenant/420"), "unsupported");
  assert.equal(cluster.calls.get("UnsafeDestroyRange"), 0);
  await destroy("t", "u");

  const other = await start();
  await other.client.transaction((txn) => txn.put("tenant/42/a", "1"));
  const range = { startKey: key("tenant/42/"), endKey: key("tenant/420") };
  await other.client.plan(Rpc.unsafeDestroyRange, range).toStores().run();
  assert.equal(await (await other.client.snapshot()).get("tenant/42/a"), undefined);
  await other[Symbol.asyncDispose]();
});

test("RawGetKeyTTL is never sent to API V1 stores without TTL", async () => {
  for (const apiVersion of [1, "v1ttl"] as const) {
    await using fixture = await start({ apiVersion: "v1" }, { apiVersion });
    const { cluster, client } = fixture;
    await client.raw.put("k", "v");
    const plan = client.plan(Rpc.rawGetKeyTTL, {}).toKeys(["k"], ([first = EMPTY]) => ({ key: first }));
    await rejectsKind(plan.retryRegionErrors().run(), "unsupported");
    await rejectsKind(client.raw.ttl("k"), "unsupported");
    assert.equal(cluster.calls.get("RawGetKeyTTL"), 0);
  }
});

test("[KV-012] on API V2, UnsafeDestroyRange affects only the client's data mode", async () => {
  await using fixture = await start({ apiVersion: "v2" });
  const { cluster, client } = fixture;
  const other = await connect(cluster);
  await client.transaction((txn) => txn.put("user/1", "Ada"));
  await other.raw.put("user/1", "raw");
  await client.plan(Rpc.unsafeDestroyRange, { startKey: key("user/"), endKey: key("user0") }).toStores()
    .run();
  assert.equal(await (await client.snapshot()).get("user/1"), undefined);
  assert.deepEqual(await other.raw.get("user/1"), key("raw"));

  await client.raw.put("user/2", "raw");
  const mixedModePlan = client.plan(Rpc.unsafeDestroyRange, { startKey: key("user/"), endKey: key("user0") });
  await rejectsKind(mixedModePlan.toStores().run(), "misuse");
  await other.close();
});

test("[KS-003] the keyspace with the highest ID supports unbounded scans and deletes", async () => {
  await using fixture = await start({ apiVersion: "v2" });
  const { cluster } = fixture;
  cluster.createKeyspace("last", { id: 0xff_ffff });
  const lastKeyspaceClient = await connect(cluster, { keyspace: "last" });
  await lastKeyspaceClient.raw.batchPut([["a", "1"], ["b", "2"]]);
  assert.deepEqual(await lastKeyspaceClient.raw.scanKeys({}).toArray(), [key("a"), key("b")]);
  assert.deepEqual(await lastKeyspaceClient.raw.scanKeys({}, { reverse: true }).toArray(), [
    key("b"),
    key("a"),
  ]);
  await lastKeyspaceClient.raw.deleteRange({});
  assert.deepEqual(await lastKeyspaceClient.raw.scanKeys({}).toArray(), []);
  await lastKeyspaceClient.transaction((txn) => txn.put("a", "1"));
  assert.equal((await (await lastKeyspaceClient.snapshot()).scan({}).toArray()).length, 1);
  await lastKeyspaceClient.close();
});

test("a plan for an RPC that TiKV has removed fails as unsupported", async () => {
  await using fixture = await start();
  const { client } = fixture;
  const plans = [
    client.plan(Rpc.kvGC, { safePoint: 1n }).toRegionsOf({}, () => ({})),
    client.plan(Rpc.physicalScanLock, { maxTs: 1n }).toStores(),
  ];
  for (const plan of plans) {
    assert.match(
      (await rejectsKind(plan.run(), "unsupported")).message,
      /only old TiKV versions support this request/,
    );
  }
});

test("a plan fails if a response has an error string", async () => {
  await using fixture = await start();
  const { cluster, client } = fixture;
  cluster.faults.add(
    { method: "UnsafeDestroyRange", storeId: 2n },
    fault.requestError("gc worker is too busy"),
  );
  const plan = client.plan(Rpc.unsafeDestroyRange, { startKey: key("a"), endKey: key("b") }).toStores();
  assert.match((await rejectsKind(plan.run(), "server", "undetermined")).message, /gc worker is too busy/);
});

test("a prewrite with an invalid mutation op is not sent", async () => {
  await using fixture = await start({}, { dataMode: "txn" });
  const { cluster, client } = fixture;
  const startVersion = await client.pd.timestamp();
  const plan = client.plan(Rpc.kvPrewrite, { startVersion, primaryLock: key("k") }).toKeys(
    ["k"],
    ([first = EMPTY]) => ({
      mutations: [{ op: Op.Rollback, key: first }],
    }),
  );
  await rejectsKind(plan.run(), "misuse");
  assert.equal(cluster.calls.get("KvPrewrite"), 0);
});
