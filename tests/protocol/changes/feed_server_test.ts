// SPDX-License-Identifier: Apache-2.0
// The emulator's CDC service, modeled on TiKV's `components/cdc`.

import assert from "node:assert/strict";
import { test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { ChangeDataRequest_DeregisterSchema, Event_LogType, type Event_Row } from "../../../gen/cdcpb_pb.ts";
import { utf8Decode } from "../../../src/bytes/utf8.ts";
import { fault } from "../../../src/playground/mod.ts";
import { openFeed } from "../../helpers/feeds.ts";
import { startVirtualCluster, type VirtualCluster } from "../../helpers/virtual_cluster.ts";

function format({ type, key, value, oldValue }: Event_Row): string {
  const name = Object.entries(Event_LogType).find(([, number]) => number === type)?.[0];
  return `${name} ${utf8Decode(key)} ${utf8Decode(oldValue)}>${utf8Decode(value)}`;
}

async function put(
  { clock, client }: VirtualCluster,
  pairs: Readonly<Record<string, string>>,
): Promise<void> {
  await clock.run(client.transaction((txn) => {
    for (const [key, value] of Object.entries(pairs)) txn.put(key, value);
  }));
}

test("a feed starts with an incremental scan, newest version first, then streams live changes", async () => {
  await using fixture = await startVirtualCluster();
  const { clock, cluster } = fixture;
  await put(fixture, { a: "1" });
  await put(fixture, { a: "2", b: "1" });
  const feed = openFeed(cluster);
  feed.register("a");
  await clock.advance(10);
  assert.deepEqual(feed.rows.map(format), [
    "COMMITTED a 1>2",
    "COMMITTED a >1",
    "COMMITTED b >1",
    "INITIALIZED  >",
  ]);
  await put(fixture, { b: "2" });
  await clock.advance(10);
  assert.equal(format(feed.rows.at(-1) as Event_Row), "COMMITTED b 1>2");
  assert.equal(feed.resolved.length, 0);
  await clock.advance(1_000);
  const lastCommitTs = feed.rows.at(-1)?.commitTs ?? 0n;
  assert.ok((feed.resolved.at(-1)?.ts ?? 0n) > lastCommitTs);
  assert.equal(feed.resolved.at(-1)?.requestId, 1n);
});

test("a PREWRITE row has the old and new values, and its COMMIT row has no old value", async () => {
  await using fixture = await startVirtualCluster();
  const { clock, cluster, client } = fixture;
  await clock.run(cluster.split("m"));
  await put(fixture, { a: "1" });
  const feed = openFeed(cluster, { storeId: cluster.regionOf("a").leader?.storeId });
  feed.register("a");
  await clock.advance(10);
  const txn = await clock.run(client.begin({ mode: "pessimistic" }));
  await clock.run(txn.getForUpdate("a"));
  txn.put("a", "2");
  txn.put("z", "x".repeat(300));
  await clock.run(txn.commit());
  await clock.advance(1_010);
  assert.deepEqual(feed.rows.slice(2).map(format), ["PREWRITE a 1>2", "COMMIT a >2"]);
  assert.equal(feed.rows[2]?.startTs, txn.startTs);
});

test("a prewrite lock keeps the resolved timestamp at the lock's startTs until the commit", async () => {
  await using fixture = await startVirtualCluster();
  const { clock, cluster, client } = fixture;
  const feed = openFeed(cluster, { storeId: cluster.regionOf("a").leader?.storeId });
  feed.register("a");
  await clock.advance(10);
  cluster.faults.add({ method: "KvCommit" }, fault.delay(2_500));
  const txn = await clock.run(client.begin({ commit: "2pc" }));
  txn.put("a", "1");
  const commit = txn.commit();
  await clock.advance(2_400);
  // A heartbeat rewrites the lock, so the store sends the PREWRITE row again.
  assert.deepEqual(new Set(feed.rows.slice(1).map(format)), new Set(["PREWRITE a >1"]));
  assert.deepEqual(feed.resolved.map(({ ts }) => ts), [txn.startTs, txn.startTs]);
  await clock.run(commit);
  await clock.advance(1_010);
  assert.ok(txn.commitTs !== undefined && (feed.resolved.at(-1)?.ts ?? 0n) > txn.commitTs);
});

test("splits and merges end a subscription with EpochNotMatch, and leader transfers with NotLeader", async () => {
  await using fixture = await startVirtualCluster();
  const { clock, cluster } = fixture;
  const storeId = cluster.regionOf("a").leader?.storeId;
  const feed = openFeed(cluster, { storeId });
  feed.register("a");
  await clock.advance(10);
  await cluster.split("m");
  await clock.advance(10);
  feed.register("a");
  feed.register("z");
  await clock.advance(10);
  await cluster.merge("m");
  await clock.advance(10);
  feed.register("a");
  await clock.advance(10);
  await cluster.transferLeader("a");
  await clock.advance(10);
  feed.register("a");
  await clock.advance(10);
  assert.deepEqual(feed.errors.map(({ name }) => name), [
    "epochNotMatch",
    "epochNotMatch",
    "epochNotMatch",
    "notLeader",
    "notLeader",
  ]);
});

test("invalid registrations are rejected, and an unparsable TiCDC version gets no resolved timestamps", async () => {
  await using fixture = await startVirtualCluster();
  const { clock, cluster } = fixture;
  const storeId = cluster.regionOf("a").leader?.storeId;
  const feed = openFeed(cluster, { storeId });
  feed.register("a");
  feed.register("a");
  feed.register("a", { requestId: 2n });
  feed.register("a", { requestId: 3n, header: { clusterId: 1n, ticdcVersion: "8.5.0" } });
  feed.register("a", { requestId: 4n, kvApi: 2 });
  feed.register("a", { requestId: 5n, regionId: 99n });
  feed.send({
    requestId: 2n,
    request: { case: "deregister", value: create(ChangeDataRequest_DeregisterSchema) },
  });
  await clock.advance(10);
  assert.deepEqual(feed.errors.map(({ requestId, name }) => `${requestId} ${name}`), [
    "1 duplicateRequest",
    "3 clusterIdMismatch",
    "4 compatibility",
    "5 regionNotFound",
    "2 regionNotFound",
  ]);
  const badVersionFeed = openFeed(cluster, { storeId, version: "v8.5.0" });
  badVersionFeed.register("a");
  const badFeatureFeed = openFeed(cluster, { storeId, metadata: { features: "stream-multiplexing,speed" } });
  await clock.advance(2_000);
  assert.equal(badVersionFeed.rows.length, 1);
  assert.equal(badVersionFeed.resolved.length, 0);
  assert.equal(badFeatureFeed.status?.code, 12);
  assert.equal(badFeatureFeed.status?.message, "speed");
});

test("a short raw key crashes an API V1 store that has a feed on its region", async () => {
  await using fixture = await startVirtualCluster();
  const { clock, cluster, client } = fixture;
  const feed = openFeed(cluster, { storeId: cluster.regionOf("a").leader?.storeId });
  feed.register("a");
  await clock.advance(10);
  await clock.run(client.raw.put("a-long-key", "1"));
  assert.equal(cluster.crashes.length, 0);
  await clock.run(client.raw.put("short", "1").catch(() => {}));
  assert.equal(cluster.crashes.length > 0, true);
});

test("setFeedFaults() delays scans, freezes resolved timestamps, injects errors and validates rates", async () => {
  await using fixture = await startVirtualCluster();
  const { clock, cluster } = fixture;
  const feed = openFeed(cluster, { storeId: cluster.regionOf("a").leader?.storeId });
  await put(fixture, { a: "1", b: "1" });
  cluster.setFeedFaults({ scanMs: 100 });
  feed.register("a");
  await clock.advance(40);
  await put(fixture, { c: "1" });
  await clock.advance(200);
  assert.deepEqual(feed.rows.map(format).at(-1), "INITIALIZED  >");
  assert.ok(feed.rows.map(format).indexOf("COMMITTED c >1") < 3);
  cluster.setFeedFaults({ freezes: 1 });
  await clock.advance(3_000);
  assert.equal(feed.resolved.length, 0);
  cluster.setFeedFaults({ busy: 1 });
  feed.register("a", { requestId: 2n });
  await clock.advance(10);
  const errors = (): string[] => feed.errors.map(({ requestId, name }) => `${requestId} ${name}`);
  assert.deepEqual(errors(), ["2 serverIsBusy"]);
  cluster.setFeedFaults({ congestions: 1 });
  await clock.advance(1_000);
  assert.deepEqual(errors(), ["2 serverIsBusy", "1 congested"]);
  assert.throws(() => cluster.setFeedFaults({ busy: 2 }), RangeError);
});
