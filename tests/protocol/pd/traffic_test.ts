// SPDX-License-Identifier: Apache-2.0
// PD traffic of GC barriers and resource groups, and barrier races.

import assert from "node:assert/strict";
import { test } from "node:test";
import { type Client, connect, type ConnectOptions } from "../../../mod.ts";
import { fault, ManualClock, Playground } from "../../../src/playground/mod.ts";
import { rejectsKind } from "../../helpers/error_kind.ts";
// Preloaded, because a dynamic import takes real time, during which virtual time must not pass.
import "../../../src/changes/feed_streams.ts";
import "../../../src/changes/reader.ts";

async function withClock(
  work: (client: Client, cluster: Playground, sleep: (ms: number) => Promise<void>) => Promise<void>,
  options: ConnectOptions = {},
): Promise<void> {
  const clock = new ManualClock();
  await using cluster = await Playground.start({ stores: 1, dataMode: "txn", clock, seed: 1 });
  const sleep = (ms: number): Promise<void> => new Promise((resolve) => void clock.timer(ms, resolve));
  const client = await clock.run(connect(cluster, options));
  try {
    await clock.run(work(client, cluster, sleep), 7_200_000);
  } finally {
    await clock.run(client.close());
  }
}

const NO_WAIT = { waitMs: 0 };

test("300 change feeds share one GC barrier and a few GetGCState requests", () =>
  withClock(async (client, { calls }) => {
    const feeds = Array.from(
      { length: 300 },
      (_, i) => client.changes({ prefix: `a${i}` })[Symbol.asyncIterator](),
    );
    await Promise.all(feeds.map((feed) => feed.next()));
    for (const feed of feeds) await feed.return?.();
    assert.deepEqual([calls.get("SetGCBarrier"), calls.get("DeleteGCBarrier")], [1, 1]);
    assert.ok(calls.get("GetGCState") <= 5, `${calls.get("GetGCState")} queries`);
  }));

test("advance() updates the GC barrier in PD at the next renewal, even with a long TTL", () =>
  withClock(async (client, _, sleep) => {
    const history = await client.acquireGcBarrier({ ttlMs: 86_400_000 });
    const first = history.ts;
    const ts = await client.pd.timestamp();
    history.advance(ts);
    history.advance(first);
    await sleep(61_000);
    assert.deepEqual((await client.pd.safePoints.state()).barriers.map(({ ts }) => ts), [ts]);
    await assert.rejects(history.detach(), TypeError);
  }));

test("acquireGcBarrier() below the safe point is rejected without affecting other users of the shared GC barrier", () =>
  withClock(async (client) => {
    const ts = await client.pd.timestamp();
    await client.gc(await client.pd.timestamp(), NO_WAIT);
    const history = await client.acquireGcBarrier();
    await rejectsKind(client.acquireGcBarrier({ ts }), "snapshot-too-old");
    assert.equal(history.signal.aborted, false);
    assert.equal((await client.gc(await client.pd.timestamp(), NO_WAIT)).safePoint, history.ts);
  }));

test("acquireGcBarrier() moves the shared GC barrier back if it is concurrently advancing past the requested timestamp", () =>
  withClock(async (client, cluster, sleep) => {
    const first = await client.acquireGcBarrier();
    await client.acquireGcBarrier();
    const delayRule = cluster.faults.add({ method: "SetGCBarrier", times: 1 }, fault.delay(100));
    const releasePromise = first.release();
    await sleep(50);
    assert.equal(delayRule.hits, 1);
    await Promise.all([client.acquireGcBarrier({ ts: first.ts }), releasePromise]);
    assert.deepEqual((await client.pd.safePoints.state()).barriers.map(({ ts }) => ts), [first.ts]);
  }));

test("an acquireGcBarrier() call that times out leaves no GC barrier", () =>
  withClock(async (client, cluster, sleep) => {
    cluster.faults.add({ method: "SetGCBarrier" }, fault.dropResponse());
    await rejectsKind(client.acquireGcBarrier({ timeoutMs: 500 }), "undetermined");
    await sleep(100);
    assert.deepEqual((await client.pd.safePoints.state()).barriers, []);
  }));

test("gc() does not delete an expired barrier that is renewed during the cleanup", () =>
  withClock(async (client, cluster, sleep) => {
    const ts = await client.pd.timestamp();
    for (let i = 0; i < 130; i++) await client.pd.safePoints.setBarrier({ name: `b${i}`, ts, ttlMs: 1_000 });
    await sleep(5_000);
    const delayRule = cluster.faults.add({ method: "DeleteGCBarrier" }, fault.delay(100));
    const gcPromise = client.gc({ keepMs: 0 }, NO_WAIT);
    await sleep(50);
    assert.ok(delayRule.hits > 0);
    await client.pd.safePoints.setBarrier({ name: "b0", ts, ttlMs: 60_000 });
    assert.equal((await gcPromise).safePoint, ts);
  }));

test("locks.scan() fetches a timestamp, so it includes a transaction that has just begun", () =>
  withClock(async (client, cluster) => {
    await client.snapshot();
    await using other = await connect(cluster);
    await using txn = await other.begin({ mode: "pessimistic" });
    await txn.lock(["a"]);
    const locks = await Array.fromAsync(client.locks.scan({}));
    assert.deepEqual(locks.map(({ lockVersion }) => lockVersion), [txn.startTs]);
  }));

test("a split whose response is lost is undetermined", () =>
  withClock(async (client, cluster) => {
    cluster.faults.add({ method: "SplitRegions" }, fault.dropResponse());
    await rejectsKind(client.pd.splitRegions(["k"], { timeoutMs: 500 }), "undetermined");
  }));

test("an idle resource group stops acquiring tokens, and resumes on its next use", () =>
  withClock(async (client, { calls }, sleep) => {
    await client.pd.resourceGroups.add("reports", { unitsPerSecond: 500 });
    const write = () => client.transaction((txn) => txn.put("a", "1"), { resourceGroup: "reports" });
    await write();
    await sleep(400_000);
    const requests = calls.get("AcquireTokenBuckets");
    await sleep(400_000);
    assert.equal(calls.get("AcquireTokenBuckets"), requests);
    await write();
    await sleep(1_000);
    assert.ok(calls.get("AcquireTokenBuckets") > requests);
  }, { resourceControl: true }));
