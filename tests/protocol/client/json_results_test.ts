// SPDX-License-Identifier: Apache-2.0
// Results support JSON.stringify(): 64-bit integers become strings and bytes become hex.

import assert from "node:assert/strict";
import { test } from "node:test";
import {
  type ClientEvent,
  codec,
  type CommitInfo,
  connect,
  KeySet,
  ReadDetails,
  Rpc,
  TransactionDetails,
} from "../../../mod.ts";
import { fault, Playground } from "../../../src/playground/mod.ts";

function viaJson(value: unknown): unknown {
  return JSON.parse(JSON.stringify(value));
}

test("JSON.stringify() serializes health, stores, members, regions and their nested objects", async () => {
  await using cluster = await Playground.start({ stores: 3 });
  await using client = await connect(cluster);
  const health = await client.health();
  const [store] = health.stores;
  assert.equal(typeof store?.id, "bigint");
  assert.deepEqual(viaJson({ health }), {
    health: {
      pd: { isReachable: true, leader: health.pd.leader, members: 1 },
      stores: health.stores.map((storeHealth) => ({ ...storeHealth, id: String(storeHealth.id) })),
      cachedRegions: health.cachedRegions,
      cachedRegionBytes: health.cachedRegionBytes,
    },
  });
  assert.deepEqual(viaJson(health.stores.slice(0, 1)), [{ ...store, id: String(store?.id) }]);
  const [first] = await client.pd.stores();
  assert.deepEqual(viaJson(first), { ...first, id: String(first?.id), labels: { host: "store-1" } });
  const members = await client.pd.members();
  assert.deepEqual(viaJson(members), members.map((member) => ({ ...member, id: String(member.id) })));
  await client.raw.get("a");
  await client.pd.splitRegions(["m"]);
  const region = await client.pd.region("a");
  const { end, peers, id } = viaJson(region) as Record<string, unknown>;
  assert.deepEqual([end, id], ["6d", String(region?.id)]);
  assert.deepEqual(peers, viaJson(region?.peers));
  assert.deepEqual(viaJson(region?.leader), {
    ...region?.leader,
    id: String(region?.leader?.id),
    storeId: String(region?.leader?.storeId),
  });
});

test("JSON.stringify() serializes batch read results as arrays of entries", async () => {
  await using cluster = await Playground.start();
  await using client = await connect(cluster, { dataMode: "txn" });
  const codecs = { key: codec.utf8, value: codec.json<{ age: number }>() };
  await client.transaction((txn) => txn.sub("user/", codecs).put("ada", { age: 36 }));
  const snapshot = await client.snapshot();
  assert.deepEqual(viaJson(await snapshot.sub("user/", codecs).batchGet(["ada", "bob"])), [["ada", {
    age: 36,
  }]]);
  assert.deepEqual(viaJson(await snapshot.sub("user/").batchGet(["ada"])), [[
    "616461",
    "7b22616765223a33367d",
  ]]);
  assert.deepEqual(viaJson(new KeySet(["a"])), ["61"]);
});

test("toJSON is not enumerable and does not affect equality or structuredClone()", async () => {
  await using cluster = await Playground.start();
  await using client = await connect(cluster);
  const [store] = await client.pd.stores();
  assert.ok(store !== undefined);
  assert.deepEqual(store, { ...store });
  assert.deepEqual(structuredClone(store), store);
  assert.ok(!Object.keys(store).includes("toJSON"));
});

test("JSON.stringify() serializes the results of transactions, snapshots, locks and plans", async () => {
  await using cluster = await Playground.start();
  await using client = await connect(cluster, { dataMode: "txn" });
  const infos: CommitInfo[] = [];
  const details = new TransactionDetails();
  const txn = await client.begin({ details, onCommit: (info) => infos.push(info) });
  await txn.get("a");
  txn.put("a", "1");
  const result = await txn.commit();
  const commitTs = String(result.commitTs);
  assert.deepEqual(viaJson(result), { commitTs, path: result.path });
  assert.deepEqual([(viaJson(infos) as CommitInfo[])[0]?.commitTs], [commitTs]);
  const outcome = await client.locks.outcome({ startTs: txn.startTs, primary: "a" });
  assert.deepEqual(viaJson(outcome), { state: "committed", commitTs });
  const gcResult = await client.gc({ keepMs: 0 }, { waitMs: 0 });
  const safePoint = String(gcResult.safePoint);
  assert.deepEqual(viaJson(gcResult), { safePoint, locks: 0, regions: 1 });
  const state = { txnSafePoint: safePoint, gcSafePoint: safePoint, barriers: [] };
  assert.deepEqual(viaJson(await client.pd.safePoints.state()), state);
  const reads = new ReadDetails();
  const snapshot = await client.snapshot({ details: reads });
  assert.deepEqual(viaJson(await snapshot.getVersioned("a")), { value: "31", commitTs });
  assert.deepEqual((viaJson(reads) as ReadDetails).requests, viaJson(Object.fromEntries(reads.requests)));
  const { requests, attempts, reads: txnReads } = viaJson(details) as Record<string, Record<string, unknown>>;
  assert.equal(attempts, 1);
  assert.deepEqual(Object.keys(requests ?? {}), ["KvPrewrite"]);
  assert.deepEqual(txnReads?.["scan"], {
    processedVersions: "0",
    processedBytes: "0",
    totalVersions: "0",
    blockReads: "0",
    blockReadBytes: "0",
    blockCacheHits: "0",
    skippedKeys: "0",
    skippedDeletes: "0",
  });
  const responses = await client.plan(Rpc.mvccGetByKey, {})
    .toKeys(["a"], ([key = new Uint8Array(0)]) => ({ key })).run();
  assert.match(JSON.stringify(responses), new RegExp(commitTs));
});

test("[REG-058] [REG-061] [OBS-006] [OBS-052] JSON.stringify() serializes every observer event", async () => {
  await using cluster = await Playground.start({ stores: 3 });
  const lines: string[] = [];
  const events: ClientEvent[] = [];
  await using client = await connect(cluster, {
    observe: (event) => {
      events.push(event);
      lines.push(JSON.stringify(event));
    },
  });
  cluster.faults.add({ method: "RawGet", times: 1 }, fault.staleCommand());
  await client.raw.get("a");
  assert.equal(lines.length, events.length);
  const retry = events.findIndex((event) => event.type === "retry");
  const { regionId, storeId, ...otherFields } = events[retry] as ClientEvent & { readonly type: "retry" };
  assert.deepEqual(JSON.parse(lines[retry] ?? "{}"), {
    ...otherFields,
    regionId: String(regionId),
    storeId: String(storeId),
  });
});
