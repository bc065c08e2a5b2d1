// SPDX-License-Identifier: Apache-2.0
// Persistent cluster changes are rejected if the client would have to guess the data mode or a field's
// meaning.

import assert from "node:assert/strict";
import { test } from "node:test";
import { connect, Rpc } from "../../../mod.ts";
import { utf8Encode } from "../../../src/bytes/utf8.ts";
import { Pd, v1Codec } from "../../../src/pd/mod.ts";
import { Playground } from "../../../src/playground/mod.ts";
import { rejectsKind } from "../../helpers/error_kind.ts";

for (const apiVersion of [1, 2] as const) {
  test(`pd.splitRegions() without a data mode is rejected unless the cluster has only raw data (API V${apiVersion})`, async () => {
    await using cluster = await Playground.start({ stores: 1, apiVersion });
    await using client = await connect(cluster);
    assert.match((await rejectsKind(client.pd.splitRegions(["m"]), "misuse")).message, /"dataMode"/);
    await using writer = await connect(cluster);
    await writer.raw.put("a", "1");
    for (const key of ["m", "n"]) {
      await client.pd.splitRegions([key]);
      assert.deepEqual((await writer.pd.region(key))?.start, utf8Encode(key));
    }
  });
}

test("a standalone Pd does not mistake PD's keyspace boundaries for transactional data", async () => {
  for (const [apiVersion, txnKey] of [[1], ["v1ttl"], [1, "z"], [2]] as const) {
    await using cluster = await Playground.start({ stores: 1, apiVersion });
    const { pd: addresses, transport } = cluster.connectOptions();
    await using pd = await Pd.connect(addresses, { transport });
    // A real PD creates these region boundaries for the default keyspace in every API version.
    await pd.with({ keys: v1Codec("txn") }).splitRegions(["x\0\0\0", "x\0\0\x01"]);
    await using client = await connect(cluster);
    if (txnKey !== undefined) await client.transaction((txn) => txn.put(txnKey, "1"));
    if (txnKey !== undefined || apiVersion === 2) await rejectsKind(pd.splitRegions(["m"]), "misuse");
    else assert.equal((await pd.splitRegions(["m"])).finishedPercentage, 100);
  }
});

test("pd.splitRegions() needs no data mode on API V1TTL stores, which do not support transactions", async () => {
  await using cluster = await Playground.start({ stores: 1, apiVersion: "v1ttl" });
  await using client = await connect(cluster, { apiVersion: 1 });
  await client.pd.splitRegions(["m"]);
  assert.deepEqual((await client.pd.region("m"))?.start, utf8Encode("m"));

  await using v2Cluster = await Playground.start({ stores: 1, apiVersion: 2 });
  await using mismatchedClient = await connect(v2Cluster, { apiVersion: 1 });
  await rejectsKind(mismatchedClient.pd.splitRegions(["m"]), "unsupported");
});

test("UnsafeDestroyRange in a keyspace is rejected while the data mode is unknown", async () => {
  await using cluster = await Playground.start({ stores: 1, apiVersion: 2 });
  await using client = await connect(cluster);
  const range = { startKey: utf8Encode("a"), endKey: utf8Encode("b") };
  await rejectsKind(client.plan(Rpc.unsafeDestroyRange, range).toStores().run(), "misuse");
});

test("unknown fields in rules, barriers and config changes are rejected", async () => {
  await using cluster = await Playground.start({ stores: 1, dataMode: "txn" });
  await using client = await connect(cluster);
  const { pd } = client;
  const rule = { group: "g", id: "r", range: { prefix: "a" }, role: "learner", count: 1 } as const;
  const ts = await pd.timestamp();
  const calls: Record<string, () => Promise<unknown>> = {
    labelConstraints: () => pd.placement.set({ ...rule, labelConstraints: [] } as never),
    value: () => pd.placement.set({ ...rule, constraints: [{ key: "a", op: "notIn", value: "b" } as never] }),
    ttl: () => pd.labels.set({ id: "l", labels: { a: "b" }, ranges: [{ prefix: "a" }], ttl: "1h" } as never),
    isGlobal: () => pd.safePoints.setBarrier({ name: "b", ts, ttlMs: 1_000, isGlobal: true } as never),
    payload: () => pd.config.store("/global/config", [{ name: "n", payload: Uint8Array.of(1) } as never]),
    scatter: () => pd.splitRegions(["a"], { scatter: "yes" as never }),
  };
  for (const [field, call] of Object.entries(calls)) {
    await assert.rejects(call(), { name: "TypeError", message: new RegExp(`"${field}"`) }, field);
  }
  // Values that PD returned can be written back.
  await pd.placement.set(rule);
  for (const placementRule of await pd.placement.list()) await pd.placement.set(placementRule);
  await pd.safePoints.setBarrier(await pd.safePoints.setBarrier({ name: "b", ts, ttlMs: 60_000 }));
});
