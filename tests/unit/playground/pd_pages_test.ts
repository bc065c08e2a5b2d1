// SPDX-License-Identifier: Apache-2.0
// What PD serves over plain HTTP, asked for over the network in memory.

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

interface Answer {
  readonly status: number;
  // deno-lint-ignore no-explicit-any -- JSON of many forms, of which each test reads a little
  readonly body: any;
}

/** Asks a member of PD; `request` is such as `GET stores`. */
async function ask(cluster: Playground, request: string, body?: unknown, member = 0): Promise<Answer> {
  const { transport, pd } = cluster.connectOptions();
  const [method, path] = request.split(" ");
  const reply = await transport.unary(
    { address: pd[member] ?? "", kind: "pd" },
    `${method} /pd/api/${path?.startsWith("v2/") ? path : `v1/${path}`}`,
    bytes(body === undefined ? "" : JSON.stringify(body)),
    { deadline: Deadline.never(clock) },
  );
  const json = text(reply.message);
  const status = Number(reply.trailers["http-status"]);
  return { status, body: json.startsWith("404") ? json : parseBigJson(json) };
}

async function refusedWith(
  status: number,
  cluster: Playground,
  request: string,
  body?: unknown,
): Promise<void> {
  assert.equal((await ask(cluster, request, body)).status, status, request);
}

/** A key as placement rules have it, where the cluster has transactions. */
function bound(key: string): string {
  return hex(encodeBytes(bytes(key)));
}

test("every member answers for the leader, and a path that is not there is 404", async () => {
  await using cluster = await Playground.start({ pdMembers: 3, clock });
  for (const member of [0, 1, 2]) {
    const { body } = await ask(cluster, "GET members", undefined, member);
    assert.equal(body.header.cluster_id, cluster.clusterId);
    assert.equal(body.leader.name, cluster.pdLeader);
  }
  await refusedWith(404, cluster, "GET nothing");
  await refusedWith(404, cluster, "POST members");
});

test("regions are found by id, key and store, and have the keys and bytes that are in them", async () => {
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
  const { body: found } = await ask(cluster, "GET region/key/x");
  assert.deepEqual(
    [BigInt(found.id), found.start_key, found.end_key, found.approximate_keys, found.approximate_size],
    [region.id, "6D", "", 1, 4],
  );
  assert.deepEqual((await ask(cluster, `GET region/id/${region.id}`)).body, found);
  assert.deepEqual((await ask(cluster, "GET region/key/78?format=hex")).body, found);
  assert.equal((await ask(cluster, "GET regions/store/1")).body.count, 2);
  assert.deepEqual((await ask(cluster, "GET regions/key?key=n&end_key=")).body.regions, [found]);
  const { body: stats } = await ask(cluster, "GET stats/region?start_key=&end_key=");
  assert.deepEqual([stats.count, stats.empty_count, stats.storage_keys, stats.storage_size], [2, 1, 1, 5]);
  await refusedWith(404, cluster, "GET region/id/999");
  await refusedWith(400, cluster, "GET region/id/x");
});

test("what was written and read within a minute is hot, on the stores that had the work", async () => {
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
  const hot = async (kind: string) => (await ask(cluster, `GET hotspot/regions/${kind}`)).body;
  const leader = String(region.leader?.storeId);
  const { as_leader: led, as_peer: all } = await hot("write");
  const [seen] = led[leader].statistics;
  assert.deepEqual([BigInt(seen.region_id), seen.flow_bytes, seen.flow_query], [region.id, 10, 0.1]);
  assert.deepEqual(Object.values(all).map((store) => (store as { regions_count: number }).regions_count), [
    1,
    1,
    1,
  ]);
  assert.equal((await hot("read")).as_leader[leader].statistics.length, 1);
  await clock.advance(60_000);
  assert.equal((await hot("write")).as_leader[leader].statistics.length, 0);
});

test("stores tell their labels and their share, and take new labels", async () => {
  await using cluster = await Playground.start({ stores: 3, clock });
  await ask(cluster, "POST store/1/label", { zone: "a", disk: "fast" });
  await ask(cluster, "DELETE store/1/label", "disk");
  const { body: { store, status } } = await ask(cluster, "GET store/1");
  assert.deepEqual(store.labels, [{ key: "host", value: "store-1" }, { key: "zone", value: "a" }]);
  assert.deepEqual([store.state_name, status.region_count], ["Up", 1]);
  await refusedWith(404, cluster, "GET store/99");
});

test("placement rules are kept in order with their groups, and some rule always covers every key", async () => {
  await using cluster = await Playground.start({ stores: 3, clock });
  const rule = {
    group_id: "own",
    id: "one",
    start_key: bound("a"),
    end_key: bound("b"),
    role: "learner",
    count: 1,
  };
  await ask(cluster, "POST config/rule", rule);
  await ask(cluster, "POST config/rule_group", { id: "own", index: -1 });
  const ids = async () => (await ask(cluster, "GET config/rules")).body.map(({ id }: { id: string }) => id);
  assert.deepEqual(await ids(), ["one", "default"]);
  assert.deepEqual((await ask(cluster, "GET config/placement-rule/own")).body, {
    group_id: "own",
    group_index: -1,
    group_override: false,
    rules: [rule],
  });
  assert.deepEqual((await ask(cluster, "GET config/rule_groups")).body, [{ id: "own", index: -1 }, {
    id: "pd",
  }]);
  await refusedWith(500, cluster, "DELETE config/rule/pd/default");
  assert.deepEqual(await ids(), ["one", "default"]);
  await refusedWith(400, cluster, "POST config/rule", { ...rule, count: 0 });
  await refusedWith(400, cluster, "POST config/rule", { ...rule, start_key: "61" });
  await ask(cluster, "POST config/rules/batch", [
    { group_id: "own", id: "o", action: "del", delete_by_id_prefix: true },
  ]);
  assert.deepEqual(await ids(), ["default"]);
  await refusedWith(404, cluster, "GET config/rule/own/one");
});

test("rules that label regions count for those that they cover whole", async () => {
  await using cluster = await Playground.start({ dataMode: "raw", clock });
  await cluster.split("b");
  await cluster.split("c");
  const data = [{ start_key: "61", end_key: "63" }];
  const rule = { id: "x", index: 0, labels: [{ key: "use", value: "log" }], rule_type: "key-range", data };
  await ask(cluster, "POST config/region-label/rule", rule);
  const labels = async (key: string) =>
    (await ask(cluster, `GET region/id/${cluster.regionOf(key).id}/labels`)).body;
  assert.deepEqual(await labels("b"), [{ key: "use", value: "log" }]);
  assert.deepEqual(await labels("a"), []);
  await refusedWith(400, cluster, "POST config/region-label/rule", { ...rule, data: [] });
  await ask(cluster, "PATCH config/region-label/rules", { sets: null, deletes: ["x"] });
  assert.deepEqual((await ask(cluster, "GET config/region-label/rules")).body, []);
  await refusedWith(404, cluster, "DELETE config/region-label/rule/x");
});

test("operators merge neighbours, move leaders and peers at once, and are remembered", async () => {
  await using cluster = await Playground.start({ stores: 4, replicas: 3, dataMode: "raw", clock });
  for (const key of ["b", "c"]) await cluster.split(key);
  const idOf = (key: string) => cluster.regionOf(key).id;
  const merge = (source: bigint, target: bigint) => ({
    name: "merge-region",
    source_region_id: Number(source),
    target_region_id: Number(target),
  });
  await refusedWith(500, cluster, "POST operators", merge(idOf("a"), idOf("c")));
  const target = idOf("c");
  await ask(cluster, "POST operators", merge(idOf("b"), target));
  assert.equal(idOf("b"), target);
  assert.match((await ask(cluster, `GET operators/${target}`)).body, /SUCCESS.*admin-merge-region/);
  const region_id = Number(target);
  await ask(cluster, "POST operators", { name: "transfer-leader", region_id, to_store_id: 3 });
  assert.equal(cluster.regionOf("c").leader?.storeId, 3n);
  await ask(cluster, "POST operators", {
    name: "transfer-peer",
    region_id,
    from_store_id: 1,
    to_store_id: 4,
  });
  assert.deepEqual(cluster.regionOf("c").peers.map(({ storeId }) => storeId).sort(), [2n, 3n, 4n]);
  await refusedWith(400, cluster, "POST operators", { name: "nonsense" });
  await refusedWith(500, cluster, "POST operators", { name: "transfer-leader", region_id, to_store_id: 1 });
});

test("settings change by name or section, and those that are not there cannot", async () => {
  await using cluster = await Playground.start({ clock });
  await ask(cluster, "POST config", { "schedule.merge-schedule-limit": 5, "max-replicas": 2 });
  assert.equal((await ask(cluster, "GET config/schedule")).body["merge-schedule-limit"], 5);
  assert.equal((await ask(cluster, "GET config/replicate")).body["max-replicas"], 2);
  await refusedWith(400, cluster, "POST config", { "no-such": 1 });
  await refusedWith(400, cluster, "POST config", { "schedule.no-such": 1 });
});

test("[TST-002] a region that was cut into buckets tells them, over HTTP and gRPC", async () => {
  await using cluster = await Playground.start({ dataMode: "raw", clock });
  await cluster.split("m");
  await cluster.splitBuckets("a", ["c", "f", "z"]);
  const { body } = await ask(cluster, "GET region/key/a");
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

test("a keyspace is made over HTTP, whatever the API version, and its mistakes are told", async () => {
  for (const apiVersion of ["v1", "v2"] as const) {
    await using cluster = await Playground.start({ apiVersion, clock });
    const regions = cluster.regions().length;
    const config = { gc_management_type: "keyspace_level" };
    const { status, body } = await ask(cluster, "POST v2/keyspaces", { name: "orders", config });
    assert.deepEqual([status, body.name, body.state, body.config], [200, "orders", "ENABLED", config]);
    assert.deepEqual((await ask(cluster, "GET v2/keyspaces/orders")).body, body);
    assert.equal(cluster.regions().length > regions, apiVersion === "v2", "keys begin with keyspaces in V2");
    for (const name of ["orders", "DEFAULT", "a b", "", "x".repeat(21)]) {
      await refusedWith(500, cluster, "POST v2/keyspaces", { name });
    }
    for (const wrong of [[], 7, { name: 7 }, { name: "x", config: { a: 1 } }, { name: "x", config: [] }]) {
      await refusedWith(400, cluster, "POST v2/keyspaces", wrong);
    }
    await refusedWith(500, cluster, "GET v2/keyspaces/x");
  }
});
