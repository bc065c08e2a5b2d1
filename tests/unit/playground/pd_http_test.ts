// SPDX-License-Identifier: Apache-2.0
// The playground's PD HTTP API, called over the in-memory network.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Deadline } from "../../../src/async/time/deadline.ts";
import { parseBigJson } from "../../../src/bytes/big_json.ts";
import { hex } from "../../../src/bytes/hex.ts";
import { encodeBytes } from "../../../src/bytes/memcomparable.ts";
import { PD } from "../../../gen/pdpb_pb.ts";
import { Tikv } from "../../../gen/tikvpb_pb.ts";
import { ManualClock, Playground } from "../../../src/playground/mod.ts";
import { bytes, contextFor, leaderAddress, text, unary } from "../../helpers/gen_client.ts";

const clock = new ManualClock();

interface HttpResponse {
  readonly status: number;
  // deno-lint-ignore no-explicit-any -- each endpoint returns a different JSON shape
  readonly body: any;
}

/** Calls a PD member; `request` is a method and a path, such as `GET stores`. */
async function http(cluster: Playground, request: string, body?: unknown, member = 0): Promise<HttpResponse> {
  const { transport, pd } = cluster.connectOptions();
  const [method, path] = request.split(" ");
  const response = await transport.unary(
    { address: pd[member] ?? "", kind: "pd" },
    `${method} /pd/api/${path?.startsWith("v2/") ? path : `v1/${path}`}`,
    bytes(body === undefined ? "" : JSON.stringify(body)),
    { deadline: Deadline.never(clock) },
  );
  const json = text(response.message);
  const status = Number(response.trailers["http-status"]);
  return { status, body: json.startsWith("404") ? json : parseBigJson(json) };
}

async function assertStatus(
  status: number,
  cluster: Playground,
  request: string,
  body?: unknown,
): Promise<void> {
  assert.equal((await http(cluster, request, body)).status, status, request);
}

/** Encodes a key as memcomparable hex, the format of placement rules in a transactional cluster. */
function encodeRuleKey(key: string): string {
  return hex(encodeBytes(bytes(key)));
}

test("every PD member returns the current leader, and an unknown path returns 404", async () => {
  await using cluster = await Playground.start({ pdMembers: 3, clock });
  for (const member of [0, 1, 2]) {
    const { body } = await http(cluster, "GET members", undefined, member);
    assert.equal(body.header.cluster_id, cluster.clusterId);
    assert.equal(body.leader.name, cluster.pdLeader);
  }
  await assertStatus(404, cluster, "GET nothing");
  await assertStatus(404, cluster, "POST members");
});

test("regions are found by ID, key and store, with approximate key counts and sizes", async () => {
  await using cluster = await Playground.start({ stores: 3, dataMode: "raw", clock });
  await cluster.split("m");
  const { transport } = cluster.connectOptions();
  const region = cluster.regionOf("x");
  const context = contextFor(region);
  const value = new Uint8Array(3 << 20);
  await unary(transport, leaderAddress(cluster, region), Tikv.method.rawPut, {
    context,
    key: bytes("x"),
    value,
  });
  const { body: regionInfo } = await http(cluster, "GET region/key/x");
  assert.deepEqual(
    [
      BigInt(regionInfo.id),
      regionInfo.start_key,
      regionInfo.end_key,
      regionInfo.approximate_keys,
      regionInfo.approximate_size,
    ],
    [region.id, "6D", "", 1, 4],
  );
  assert.deepEqual((await http(cluster, `GET region/id/${region.id}`)).body, regionInfo);
  assert.deepEqual((await http(cluster, "GET region/key/78?format=hex")).body, regionInfo);
  assert.equal((await http(cluster, "GET regions/store/1")).body.count, 2);
  assert.deepEqual((await http(cluster, "GET regions/key?key=n&end_key=")).body.regions, [regionInfo]);
  const { body: stats } = await http(cluster, "GET stats/region?start_key=&end_key=");
  assert.deepEqual([stats.count, stats.empty_count, stats.storage_keys, stats.storage_size], [2, 1, 1, 5]);
  await assertStatus(404, cluster, "GET region/id/999");
  await assertStatus(400, cluster, "GET region/id/x");
});

test("hot regions reflect the last minute's reads and writes, per store", async () => {
  await using cluster = await Playground.start({ stores: 3, dataMode: "raw", clock });
  const { transport } = cluster.connectOptions();
  const region = cluster.regionOf("k");
  const address = leaderAddress(cluster, region);
  const context = contextFor(region);
  for (let i = 0; i < 6; i++) {
    await unary(transport, address, Tikv.method.rawPut, {
      context,
      key: bytes("k"),
      value: new Uint8Array(99),
    });
  }
  await unary(transport, address, Tikv.method.rawGet, { context, key: bytes("k") });
  const hotRegions = async (kind: string) => (await http(cluster, `GET hotspot/regions/${kind}`)).body;
  const leader = String(region.leader?.storeId);
  const { as_leader: leaderStats, as_peer: peerStats } = await hotRegions("write");
  const [regionStats] = leaderStats[leader].statistics;
  assert.deepEqual([BigInt(regionStats.region_id), regionStats.flow_bytes, regionStats.flow_query], [
    region.id,
    10,
    0.1,
  ]);
  assert.deepEqual(
    Object.values(peerStats).map((store) => (store as { regions_count: number }).regions_count),
    [
      1,
      1,
      1,
    ],
  );
  assert.equal((await hotRegions("read")).as_leader[leader].statistics.length, 1);
  await clock.advance(60_000);
  assert.equal((await hotRegions("write")).as_leader[leader].statistics.length, 0);
});

test("a store reports its labels and region count, and its labels can be changed", async () => {
  await using cluster = await Playground.start({ stores: 3, clock });
  await http(cluster, "POST store/1/label", { zone: "a", disk: "fast" });
  await http(cluster, "DELETE store/1/label", "disk");
  const { body: { store, status } } = await http(cluster, "GET store/1");
  assert.deepEqual(store.labels, [{ key: "host", value: "store-1" }, { key: "zone", value: "a" }]);
  assert.deepEqual([store.state_name, status.region_count], ["Up", 1]);
  await assertStatus(404, cluster, "GET store/99");
});

test("placement rules are ordered by group, and every key must stay covered by a rule", async () => {
  await using cluster = await Playground.start({ stores: 3, clock });
  const rule = {
    group_id: "own",
    id: "one",
    start_key: encodeRuleKey("a"),
    end_key: encodeRuleKey("b"),
    role: "learner",
    count: 1,
  };
  await http(cluster, "POST config/rule", rule);
  await http(cluster, "POST config/rule_group", { id: "own", index: -1 });
  const ids = async () => (await http(cluster, "GET config/rules")).body.map(({ id }: { id: string }) => id);
  assert.deepEqual(await ids(), ["one", "default"]);
  assert.deepEqual((await http(cluster, "GET config/placement-rule/own")).body, {
    group_id: "own",
    group_index: -1,
    group_override: false,
    rules: [rule],
  });
  assert.deepEqual((await http(cluster, "GET config/rule_groups")).body, [{ id: "own", index: -1 }, {
    id: "pd",
  }]);
  await assertStatus(500, cluster, "DELETE config/rule/pd/default");
  assert.deepEqual(await ids(), ["one", "default"]);
  await assertStatus(400, cluster, "POST config/rule", { ...rule, count: 0 });
  await assertStatus(400, cluster, "POST config/rule", { ...rule, start_key: "61" });
  await http(cluster, "POST config/rules/batch", [
    { group_id: "own", id: "o", action: "del", delete_by_id_prefix: true },
  ]);
  assert.deepEqual(await ids(), ["default"]);
  await assertStatus(404, cluster, "GET config/rule/own/one");
});

test("a region label rule applies only to regions that it covers entirely", async () => {
  await using cluster = await Playground.start({ dataMode: "raw", clock });
  await cluster.split("b");
  await cluster.split("c");
  const data = [{ start_key: "61", end_key: "63" }];
  const rule = { id: "x", index: 0, labels: [{ key: "use", value: "log" }], rule_type: "key-range", data };
  await http(cluster, "POST config/region-label/rule", rule);
  const labels = async (key: string) =>
    (await http(cluster, `GET region/id/${cluster.regionOf(key).id}/labels`)).body;
  assert.deepEqual(await labels("b"), [{ key: "use", value: "log" }]);
  assert.deepEqual(await labels("a"), []);
  await assertStatus(400, cluster, "POST config/region-label/rule", { ...rule, data: [] });
  await http(cluster, "PATCH config/region-label/rules", { sets: null, deletes: ["x"] });
  assert.deepEqual((await http(cluster, "GET config/region-label/rules")).body, []);
  await assertStatus(404, cluster, "DELETE config/region-label/rule/x");
});

test("merge-region, transfer-leader and transfer-peer operators take effect immediately, and a finished operator can be queried", async () => {
  await using cluster = await Playground.start({ stores: 4, replicas: 3, dataMode: "raw", clock });
  for (const key of ["b", "c"]) await cluster.split(key);
  const idOf = (key: string) => cluster.regionOf(key).id;
  const merge = (source: bigint, target: bigint) => ({
    name: "merge-region",
    source_region_id: Number(source),
    target_region_id: Number(target),
  });
  await assertStatus(500, cluster, "POST operators", merge(idOf("a"), idOf("c")));
  const target = idOf("c");
  await http(cluster, "POST operators", merge(idOf("b"), target));
  assert.equal(idOf("b"), target);
  assert.match((await http(cluster, `GET operators/${target}`)).body, /SUCCESS.*admin-merge-region/);
  const region_id = Number(target);
  await http(cluster, "POST operators", { name: "transfer-leader", region_id, to_store_id: 3 });
  assert.equal(cluster.regionOf("c").leader?.storeId, 3n);
  await http(cluster, "POST operators", {
    name: "transfer-peer",
    region_id,
    from_store_id: 1,
    to_store_id: 4,
  });
  assert.deepEqual(cluster.regionOf("c").peers.map(({ storeId }) => storeId).sort(), [2n, 3n, 4n]);
  await assertStatus(400, cluster, "POST operators", { name: "nonsense" });
  await assertStatus(500, cluster, "POST operators", { name: "transfer-leader", region_id, to_store_id: 1 });
});

test("config items can be set by name or by section, and unknown ones are rejected", async () => {
  await using cluster = await Playground.start({ clock });
  await http(cluster, "POST config", { "schedule.merge-schedule-limit": 5, "max-replicas": 2 });
  assert.equal((await http(cluster, "GET config/schedule")).body["merge-schedule-limit"], 5);
  assert.equal((await http(cluster, "GET config/replicate")).body["max-replicas"], 2);
  await assertStatus(400, cluster, "POST config", { "no-such": 1 });
  await assertStatus(400, cluster, "POST config", { "schedule.no-such": 1 });
});

test("[TST-002] region buckets are reported over HTTP and gRPC", async () => {
  await using cluster = await Playground.start({ dataMode: "raw", clock });
  await cluster.split("m");
  await cluster.splitBuckets("a", ["c", "f", "z"]);
  const { body } = await http(cluster, "GET region/key/a");
  assert.deepEqual([body.buckets, body.bucket_version], [["", "63", "66", "6D"], 1]);
  const { transport, pd: [address = ""] } = cluster.connectOptions();
  const header = { clusterId: cluster.clusterId };
  const request = { header, regionKey: bytes("a"), needBuckets: true };
  const { buckets } = await unary(transport, address, PD.method.getRegion, request);
  assert.deepEqual(buckets?.keys.map(text), ["", "c", "f", "m"]);
  assert.equal(
    (await unary(transport, address, PD.method.getRegion, { ...request, needBuckets: false })).buckets,
    undefined,
  );
});

test("keyspaces can be created over HTTP in any API version, and invalid requests are rejected", async () => {
  for (const apiVersion of ["v1", "v2"] as const) {
    await using cluster = await Playground.start({ apiVersion, clock });
    const regions = cluster.regions().length;
    const config = { gc_management_type: "keyspace_level" };
    const { status, body } = await http(cluster, "POST v2/keyspaces", { name: "orders", config });
    assert.deepEqual([status, body.name, body.state, body.config], [200, "orders", "ENABLED", config]);
    assert.deepEqual((await http(cluster, "GET v2/keyspaces/orders")).body, body);
    assert.equal(cluster.regions().length > regions, apiVersion === "v2", "keys begin with keyspaces in V2");
    for (const name of ["orders", "DEFAULT", "a b", "", "x".repeat(21)]) {
      await assertStatus(500, cluster, "POST v2/keyspaces", { name });
    }
    for (
      const invalidBody of [[], 7, { name: 7 }, { name: "x", config: { a: 1 } }, { name: "x", config: [] }]
    ) {
      await assertStatus(400, cluster, "POST v2/keyspaces", invalidBody);
    }
    await assertStatus(500, cluster, "GET v2/keyspaces/x");
  }
});
