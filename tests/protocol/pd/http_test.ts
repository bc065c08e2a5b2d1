// SPDX-License-Identifier: Apache-2.0
// PD's HTTP-only APIs.

import assert from "node:assert/strict";
import { test } from "node:test";
import { type Client, connect } from "../../../mod.ts";
import type { ClientEvent } from "../../../src/observe/events.ts";
import { PdHttpError } from "../../../src/pd/mod.ts";
import { fault, ManualClock, Playground, type PlaygroundOptions } from "../../../src/playground/mod.ts";
import { GRPC } from "../../../src/rpc/grpc_status.ts";
import { hasKind } from "../../helpers/error_kind.ts";

async function withCluster(
  work: (client: Client, cluster: Playground) => Promise<void>,
  { dataMode: mode = "txn", ...options }: PlaygroundOptions = {},
): Promise<void> {
  await using cluster = await Playground.start({ stores: 3, dataMode: mode, ...options });
  await using client = await connect(cluster, { dataMode: mode });
  await work(client, cluster);
}

const STORES = "/pd/api/v1/stores";

test("[PD-080] http() follows a PD leader change", async () => {
  await withCluster(async (client, cluster) => {
    const count = async () => (await client.pd.http("GET", STORES) as { count: number }).count;
    assert.equal(await count(), 3);
    const before = cluster.pdLeader ?? "";
    await cluster.stopPd(before);
    assert.equal(await count(), 3);
    assert.notEqual(cluster.pdLeader, before);
  }, { pdMembers: 3 });
});

test("[PD-080] http() retries an unavailable PD but not a 404", async () => {
  await withCluster(async ({ pd }, cluster) => {
    const method = `GET ${STORES}`;
    cluster.faults.add({ method, times: 2 }, fault.grpcStatus(GRPC.UNAVAILABLE));
    await pd.http("GET", STORES);
    assert.equal(cluster.calls.get(method), 3);
    const notFoundError = { kind: "server", status: 404, message: /PD returned 404: .*store 99 not found/ };
    await assert.rejects(pd.http("GET", "/pd/api/v1/store/99"), notFoundError);
    assert.equal(cluster.calls.get("GET /pd/api/v1/store/{id}"), 1);
    await assert.rejects(pd.http("GET", "/pd/api/v9/stores"), (error) => {
      assert.ok(error instanceof PdHttpError);
      assert.deepEqual([error.kind, error.status], ["unsupported", 404]);
      return true;
    });
    cluster.faults.add({ method, times: 1 }, fault.corrupt());
    await assert.rejects(pd.http("GET", STORES), hasKind("protocol"));
  });
});

test("[PD-080] rpc events use the route template, without keys or region IDs", async () => {
  const methods: string[] = [];
  await using cluster = await Playground.start();
  const observe = (event: ClientEvent): void => void (event.type === "rpc" && methods.push(event.method));
  const client = await connect(cluster, { observe });
  const region = "/pd/api/v1/region";
  for (
    const path of [`${region}/key/secret`, `${region}/id/1`, `${region}/id/1/labels`, `${STORES}?key=secret`]
  ) {
    await client.pd.http("GET", path).catch(() => {});
  }
  assert.deepEqual([...new Set(methods.filter((method) => method.startsWith("GET /")))], [
    `GET ${region}/key/{key}`,
    `GET ${region}/id/{id}`,
    `GET ${region}/id/{id}/labels`,
    `GET ${STORES}`,
  ]);
  await client.close();
});

test("[PD-080] a lost response makes a POST undetermined and a GET time out", async () => {
  const clock = new ManualClock();
  await using cluster = await Playground.start({ clock });
  const client = await clock.run(connect(cluster, { timeoutMs: 5_000 }));
  const { pd } = client;
  const path = "/pd/api/v1/config";
  for (const method of ["GET", "POST"]) {
    cluster.faults.add({ method: `${method} ${path}` }, fault.dropResponse());
  }
  await assert.rejects(clock.run(pd.http("GET", path)), hasKind("timeout"));
  const change = pd.http("POST", path, { body: { "max-replicas": 2 } });
  await assert.rejects(clock.run(change), hasKind("undetermined"));
  await clock.run(client.close());
});

test("[PD-080] http() rejects an invalid method, path or option before sending", async () => {
  await withCluster(async ({ pd }) => {
    await assert.rejects(pd.http("get", STORES), RangeError);
    for (const path of ["stores", "", "/a b", "/a\r\nb", "/ä", undefined as never]) {
      await assert.rejects(pd.http("GET", path), TypeError, path);
    }
    await assert.rejects(pd.http("GET", STORES, { boddy: 1 } as never), TypeError);
    await assert.rejects(pd.hotRegions("both" as never), RangeError);
    await assert.rejects(pd.mergeRegions(1 as never, 2n), TypeError);
  });
});

test("[PD-081] hotRegions() returns the hot regions, hottest first", async () => {
  await withCluster(async (client, cluster) => {
    await cluster.split("m");
    assert.deepEqual(await client.pd.hotRegions("write"), []);
    await client.raw.put("a", "x".repeat(59));
    for (let i = 0; i < 6; i++) await client.raw.put("z", "x".repeat(99));
    const [first, second, ...rest] = await client.pd.hotRegions("write");
    const { id, leader } = cluster.regionOf("z");
    assert.deepEqual({ ...first }, {
      regionId: id,
      storeId: leader?.storeId,
      bytesPerSecond: 10,
      keysPerSecond: 0.1,
      queriesPerSecond: 0.1,
    });
    assert.deepEqual([second?.regionId, second?.bytesPerSecond, rest], [cluster.regionOf("a").id, 1, []]);
    assert.deepEqual(await client.pd.hotRegions("read"), []);
  }, { dataMode: "raw" });
});

for (const apiVersion of ["v1", "v2"] as const) {
  test(`[PD-081] placement rules and region labels use the client's key encoding (${apiVersion})`, async () => {
    await withCluster(async ({ pd }) => {
      const range = { start: new TextEncoder().encode("b"), end: new TextEncoder().encode("c") };
      const constraints = [{ key: "disk", op: "in", values: ["ssd"] }] as const;
      const rule = { group: "own/a", id: "%1", role: "learner", count: 1, constraints } as const;
      await pd.placement.set({ ...rule, range: { prefix: "b" } });
      const rules = await pd.placement.list();
      assert.deepEqual(rules.map(({ id }) => id), ["%1", "default"]);
      assert.deepEqual({ ...rules[0] }, { ...rule, range, index: 0, override: false, locationLabels: [] });
      assert.deepEqual(rules[1]?.range, { start: new Uint8Array(0), end: new Uint8Array(0) });
      await pd.placement.delete(rule.group, rule.id);
      await pd.placement.delete(rule.group, rule.id);
      assert.equal((await pd.placement.list()).length, 1);
      await assert.rejects(pd.placement.set({ ...rule, range, count: 0 }), hasKind("misuse"));
      await assert.rejects(pd.placement.delete("pd", "default"), hasKind("server"));

      await pd.labels.set({ id: "x/y", labels: { schedule: "deny" }, ranges: [{ prefix: "b" }] });
      const labels = new Map([["schedule", "deny"]]);
      assert.deepEqual((await pd.labels.list()).map((labelRule) => ({ ...labelRule })), [
        { id: "x/y", index: 0, labels, ranges: [range] },
      ]);
      assert.deepEqual([await pd.labels.delete("x/y"), await pd.labels.delete("x/y")], [true, false]);
    }, { apiVersion });
  });
}

test("[PD-081] mergeRegions() and transferLeader() create operators, and operator() returns their status", async () => {
  await withCluster(async ({ pd }, cluster) => {
    await cluster.split("b");
    await cluster.split("c");
    const [left, middle, right] = ["a", "b", "c"].map((key) => cluster.regionOf(key).id);
    assert.ok(left !== undefined && middle !== undefined && right !== undefined);
    await assert.rejects(pd.mergeRegions(left, right), { kind: "server", message: /not adjacent/ });
    await pd.mergeRegions(middle, left);
    assert.equal(cluster.regionOf("b").id, left);
    const { description, status } = await pd.operator(left) ?? {};
    assert.deepEqual([description, status], ["admin-merge-region", "success"]);
    await pd.transferLeader(left, 3n);
    assert.equal(cluster.regionOf("b").leader?.storeId, 3n);
  });
});
