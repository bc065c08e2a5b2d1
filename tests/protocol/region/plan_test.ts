// SPDX-License-Identifier: Apache-2.0
// Plans against the embedded cluster: which stores they ask, and what they must not do to them.

import assert from "node:assert/strict";
import { test } from "node:test";
import { type Client, connect, type ConnectOptions, Rpc } from "../../../mod.ts";
import { Op } from "../../../gen/kvrpcpb_pb.ts";
import { utf8Encode } from "../../../src/bytes/utf8.ts";
import { fault, Playground, type PlaygroundOptions } from "../../../src/playground/mod.ts";
import { rejectsKind } from "../../helpers/error_kind.ts";

const key = utf8Encode;
const EMPTY = new Uint8Array();

interface Scene extends AsyncDisposable {
  readonly cluster: Playground;
  readonly client: Client;
}

async function scene(options: PlaygroundOptions = {}, client: ConnectOptions = {}): Promise<Scene> {
  const cluster = await Playground.start({ stores: 3, ...options });
  const connected = await connect(cluster, client);
  return {
    cluster,
    client: connected,
    async [Symbol.asyncDispose](): Promise<void> {
      await connected.close();
      await cluster.close();
    },
  };
}

test("[KV-012] [TXN-182] a plan for stores asks those that are being removed too, but none of TiFlash", async () => {
  await using stage = await scene({ stores: 4 });
  const { cluster, client } = stage;
  cluster.retireStore(2n);
  cluster.labelStore(3n, { engine: "tiflash" });
  await client.plan(Rpc.unsafeDestroyRange, { startKey: key("a"), endKey: key("b") }).toStores().run();
  const asked = [1, 2, 3, 4].filter((id) => cluster.calls.get("UnsafeDestroyRange", `store-${id}`) > 0);
  assert.deepEqual(asked, [1, 2, 4]);
});

test("a plan for stores fails when one of them cannot be asked", async () => {
  await using stage = await scene();
  const { cluster, client } = stage;
  await cluster.stopStore(2n);
  const plan = client.plan(Rpc.getStoreSafeTS, {}).toStores();
  await rejectsKind(plan.run({ timeoutMs: 1_000 }), "connection", "timeout");
});

test("[KV-012] a range is destroyed only between two keys: without one of them stores end their process", async () => {
  await using stage = await scene();
  const { cluster, client } = stage;
  for (const range of [{ startKey: key("a"), endKey: EMPTY }, { startKey: EMPTY, endKey: key("b") }, {}]) {
    await rejectsKind(client.plan(Rpc.unsafeDestroyRange, range).toStores().run(), "misuse");
  }
  assert.equal(cluster.calls.get("UnsafeDestroyRange"), 0);
});

test("a command built from the public properties keeps the guard of its RPC", async () => {
  await using stage = await scene();
  const { cluster, client } = stage;
  const { name, path, batchTag, hasContext, isWrite, isIdempotent, encode, decode } = Rpc.unsafeDestroyRange;
  const own = { name, path, batchTag, hasContext, isWrite, isIdempotent, encode, decode };
  await rejectsKind(client.plan(own, { startKey: key("a") }).toStores().run(), "misuse");
  assert.equal(cluster.calls.get("UnsafeDestroyRange"), 0);
  await client.plan(own, { startKey: key("a"), endKey: key("b") }).toStores().run();
  assert.equal(cluster.calls.get("UnsafeDestroyRange"), 3);
});

test("[KV-012] raw data of API version 1 is not destroyed where stores would misread the range", async () => {
  await using stage = await scene();
  const { cluster, client } = stage;
  const destroy = (startKey: string, endKey: string): Promise<unknown> =>
    client.plan(Rpc.unsafeDestroyRange, { startKey: key(startKey), endKey: key(endKey) }).toStores().run();
  await client.raw.put("tenant/42/a", "1");
  await rejectsKind(destroy("tenant/42/", "tenant/420"), "unsupported");
  assert.equal(cluster.calls.get("UnsafeDestroyRange"), 0);
  await destroy("t", "u");

  const other = await scene();
  await other.client.transaction((txn) => txn.put("tenant/42/a", "1"));
  const range = { startKey: key("tenant/42/"), endKey: key("tenant/420") };
  await other.client.plan(Rpc.unsafeDestroyRange, range).toStores().run();
  assert.equal(await (await other.client.snapshot()).get("tenant/42/a"), undefined);
  await other[Symbol.asyncDispose]();
});

test("a plan for a TTL never reaches stores of plain API version 1", async () => {
  for (const apiVersion of [1, "v1ttl"] as const) {
    await using stage = await scene({ apiVersion: "v1" }, { apiVersion });
    const { cluster, client } = stage;
    await client.raw.put("k", "v");
    const plan = client.plan(Rpc.rawGetKeyTTL, {}).toKeys(["k"], ([first = EMPTY]) => ({ key: first }));
    await rejectsKind(plan.retryRegionErrors().run(), "unsupported");
    await rejectsKind(client.raw.ttl("k"), "unsupported");
    assert.equal(cluster.calls.get("RawGetKeyTTL"), 0);
  }
});

test("[KV-012] with API version 2 a range of the client's own kind of data is destroyed", async () => {
  await using stage = await scene({ apiVersion: "v2" });
  const { cluster, client } = stage;
  const other = await connect(cluster);
  await client.transaction((txn) => txn.put("user/1", "Ada"));
  await other.raw.put("user/1", "raw");
  await client.plan(Rpc.unsafeDestroyRange, { startKey: key("user/"), endKey: key("user0") }).toStores()
    .run();
  assert.equal(await (await client.snapshot()).get("user/1"), undefined);
  assert.deepEqual(await other.raw.get("user/1"), key("raw"));

  await client.raw.put("user/2", "raw");
  const both = client.plan(Rpc.unsafeDestroyRange, { startKey: key("user/"), endKey: key("user0") });
  await rejectsKind(both.toStores().run(), "misuse");
  await other.close();
});

test("[KS-003] the last keyspace is read and emptied as a whole like any other", async () => {
  await using stage = await scene({ apiVersion: "v2" });
  const { cluster } = stage;
  cluster.createKeyspace("last", { id: 0xff_ffff });
  const last = await connect(cluster, { keyspace: "last" });
  await last.raw.batchPut([["a", "1"], ["b", "2"]]);
  assert.deepEqual(await last.raw.scanKeys({}).toArray(), [key("a"), key("b")]);
  assert.deepEqual(await last.raw.scanKeys({}, { reverse: true }).toArray(), [key("b"), key("a")]);
  await last.raw.deleteRange({});
  assert.deepEqual(await last.raw.scanKeys({}).toArray(), []);
  await last.transaction((txn) => txn.put("a", "1"));
  assert.equal((await (await last.snapshot()).scan({}).toArray()).length, 1);
  await last.close();
});

test("a plan for what no store does any more says so at once", async () => {
  await using stage = await scene();
  const { client } = stage;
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

test("a plan does not take a text that says that it failed for a result", async () => {
  await using stage = await scene();
  const { cluster, client } = stage;
  cluster.faults.add(
    { method: "UnsafeDestroyRange", storeId: 2n },
    fault.requestError("gc worker is too busy"),
  );
  const plan = client.plan(Rpc.unsafeDestroyRange, { startKey: key("a"), endKey: key("b") }).toStores();
  assert.match((await rejectsKind(plan.run(), "server", "undetermined")).message, /gc worker is too busy/);
});

test("a plan with a mutation that stores cannot read is not sent", async () => {
  await using stage = await scene({}, { dataMode: "txn" });
  const { cluster, client } = stage;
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
