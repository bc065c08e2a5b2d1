// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../../mod.ts";
import { PD } from "../../../gen/pdpb_pb.ts";
import { ManualClock, Playground } from "../../../src/playground/mod.ts";
import { GRPC } from "../../../src/rpc/grpc_status.ts";
import { bytes, text, unary } from "../../helpers/gen_client.ts";

const INFINITE_TTL = 2n ** 63n - 1n;

const callsOf = (cluster: Playground) => {
  const { transport, pd: [address = ""] } = cluster.connectOptions();
  const header = { clusterId: cluster.clusterId };
  return {
    state: () => unary(transport, address, PD.method.getGCState, { header }),
    safePoint: async () => (await unary(transport, address, PD.method.getGCSafePoint, { header })).safePoint,
    collect: async (safePoint: bigint) =>
      (await unary(transport, address, PD.method.updateGCSafePoint, { header, safePoint })).newSafePoint,
    update: async (id: string, safePoint: bigint, TTL = INFINITE_TTL) => {
      const request = { header, serviceId: bytes(id), safePoint, TTL };
      const response = await unary(transport, address, PD.method.updateServiceGCSafePoint, request);
      return [text(response.serviceId), response.minSafePoint];
    },
  };
};

test("a version 8.5 playground reports 8.5.7 and supports neither GetGCState nor the router service", async () => {
  await using cluster = await Playground.start({ version: "8.5", services: {} });
  await using client = await connect(cluster);
  assert.deepEqual((await client.pd.members()).map(({ version }) => version), [""]);
  assert.deepEqual(await client.pd.http("GET", "/pd/api/v1/version"), { version: "v8.5.7" });
  assert.deepEqual((await client.pd.stores()).map(({ version }) => version), ["8.5.7"]);
  await assert.rejects(callsOf(cluster).state(), { code: GRPC.UNIMPLEMENTED });
  assert.ok(cluster.services.servers().every(({ kind }) => kind !== "router"));
  await assert.rejects(Playground.start({ version: "8.5", services: { routers: 1 } }), RangeError);
  await assert.rejects(Playground.start({ version: "8.1" as never }), /expected one of 8.5, latest/);
});

test("PD 8.5 stores the gc_worker safe point even if another service blocks it, and ignores updates below the minimum", async () => {
  const clock = new ManualClock();
  await using cluster = await Playground.start({ version: "8.5", clock });
  const { update, collect } = callsOf(cluster);
  await update("backup", 10n, 5n);
  assert.deepEqual(await update("gc_worker", 50n), ["backup", 10n]);
  await clock.advance(6_000);
  assert.deepEqual(await update("gc_worker", 20n), ["gc_worker", 50n]);
  assert.deepEqual([await collect(70n), await collect(60n)], [70n, 70n]);
});

test("PD 8.5 normalizes a service ID as a path", async () => {
  await using cluster = await Playground.start({ version: "8.5" });
  const { update, collect, safePoint } = callsOf(cluster);
  await update("../outside", 10n);
  await update("./a/", 20n);
  assert.deepEqual(await update("gc_worker", 50n), ["./a/", 20n]);
  assert.deepEqual(await update("a", 0n, 0n), ["gc_worker", 50n]);
  await collect(50n);
  await update("..", 60n);
  await assert.rejects(safePoint(), /ParseUint/);
  await update("..", 0n, 0n);
  assert.equal(await safePoint(), 0n);
});

test("PD 8.5 shares resource groups between keyspaces", async () => {
  await using cluster = await Playground.start({ version: "8.5", apiVersion: 2, keyspaces: ["a", "b"] });
  await using a = await connect(cluster, { keyspace: "a" });
  await a.pd.resourceGroups.add("reports", { unitsPerSecond: 1_000 });
  await using b = await connect(cluster, { keyspace: "b" });
  assert.equal((await b.pd.resourceGroups.get("reports"))?.unitsPerSecond, 1_000);
});
