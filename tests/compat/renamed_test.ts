// SPDX-License-Identifier: Apache-2.0
// Each deprecated name behaves as the name that replaced it.

import assert from "node:assert/strict";
import { test } from "node:test";
import type * as root from "../../mod.ts";
import { connect, Kv, Rpc, TikvError } from "../../mod.ts";
import { systemClock } from "../../src/async/time/clock.ts";
import { Deadline } from "../../src/async/time/deadline.ts";
import type * as collection from "../../src/collection/mod.ts";
import { resolveSettings } from "../../src/config/settings.ts";
import type * as expiry from "../../src/expiry/mod.ts";
import { createMetrics } from "../../src/metrics/mod.ts";
import type * as pd from "../../src/pd/mod.ts";
import { checkUpdate, resolvePdSettings } from "../../src/pd/options.ts";
import type * as plan from "../../src/plan/mod.ts";
import type * as playground from "../../src/playground/mod.ts";
import { fault, ManualClock, Playground } from "../../src/playground/mod.ts";
import type * as edge from "../../src/rpc/edge/mod.ts";
import { startVirtualCluster } from "../helpers/virtual_cluster.ts";

type Same<A, B> = [A, B] extends [B, A] ? true : false;

test("each deprecated type name is an alias of its replacement", () => {
  const pairs: [
    Same<root.WriteFate, root.WriteOutcome>,
    Same<root.RawRange<root.ByteKeys>, root.ViewRange<root.ByteKeys>>,
    Same<root.IsolationLevel, root.ReadIsolation>,
    Same<root.LockScanOptions<string>, root.ScanForUpdateOptions<string>>,
    Same<
      [root.PoolTally, root.ReplicaTally, root.RequestTally, root.ScanTally, root.TimeTally],
      [root.PoolStats, root.ReplicaStats, root.RequestStats, root.ScanStats, root.TimeStats]
    >,
    Same<
      [root.UnitTally, root.TrafficTally, root.StepTally, root.WriteTally, root.RangeTally],
      [root.UnitStats, root.TrafficStats, root.StepStats, root.WriteStats, root.RangeStats]
    >,
    Same<[plan.KvName, plan.KvCommands], [plan.RpcName, plan.RpcCommands]>,
    Same<[pd.ApiVersion, playground.ApiVersion], [pd.ApiVersionName, playground.ApiVersionName]>,
    Same<playground.FeedTrouble, playground.FeedFaults>,
    Same<
      [root.CoprocessorReply, edge.HttpReply, edge.UnaryReply],
      [root.CoprocessorResponse, edge.HttpResponse, edge.UnaryResponse]
    >,
    Same<
      [root.GcKeep, root.HeldHistory, root.HoldHistoryOptions],
      [root.GcRetention, root.GcBarrierHandle, root.GcBarrierOptions]
    >,
    Same<
      [root.ReopenRangeOptions, root.ReopenedRange],
      [root.CancelFlashbackOptions, root.CancelFlashbackResult]
    >,
    Same<root.TransportMaker, root.TransportFactory>,
    Same<collection.Given<{ email: 1 }>, collection.DeclaredIndexes<{ email: 1 }>>,
    Same<expiry.NewestClient, expiry.SnapshotClient>,
  ] = [true, true, true, true, true, true, true, true, true, true, true, true, true, true, true];
  assert.ok(pairs.every(Boolean));
});

test("deprecated client options map to their replacements, which take precedence if both are set", () => {
  const deprecatedOptions = {
    mode: "txn",
    gc: { keepMs: 3_600_000 },
    parallelTimestampRequests: 3,
    timestampsThroughFollowers: true,
    maxConcurrentParts: 5,
  } as const;
  // Objects with a prototype and plain objects take different code paths.
  for (const options of [deprecatedOptions, Object.create(deprecatedOptions)]) {
    const { dataMode, gcSchedule, tsoConcurrency, tsoFollowerProxy, regionConcurrency } = resolveSettings(
      options,
    );
    assert.deepEqual(
      [dataMode, gcSchedule?.keepMs, tsoConcurrency, tsoFollowerProxy, regionConcurrency],
      ["txn", 3_600_000, 3, true, 5],
    );
  }
  assert.equal(resolveSettings({ ...deprecatedOptions, regionConcurrency: 7 }).regionConcurrency, 7);
  assert.equal(resolveSettings({ regionConcurrency: 7, ...deprecatedOptions }).regionConcurrency, 7);
  assert.throws(() => resolveSettings({ maxConcurrentParts: 0 }), /"maxConcurrentParts"/);
});

test("the PD client accepts the deprecated TSO options at connect time and in an options update", () => {
  const deprecatedOptions = { parallelTimestampRequests: 3, timestampsThroughFollowers: true };
  const { tsoConcurrency, tsoFollowerProxy } = resolvePdSettings(deprecatedOptions);
  assert.deepEqual([tsoConcurrency, tsoFollowerProxy], [3, true]);
  assert.deepEqual(checkUpdate(deprecatedOptions), { tsoConcurrency: 3, tsoFollowerProxy: true });
  assert.throws(() => resolvePdSettings({ maxConcurrentParts: 1 } as never), TypeError);
});

for (const name of ["mode", "dataMode"]) {
  test(`the option "${name}" selects the data mode of a playground, a client and a change feed`, async () => {
    await assert.rejects(Playground.start({ apiVersion: "v1ttl", [name]: "txn" }), /v1ttl/);
    await using cluster = await Playground.start({ dataMode: "txn" });
    await using client = await connect(cluster, { [name]: "raw" });
    await assert.rejects(client.begin(), { kind: "unsupported" });
    await using reader = await connect(cluster);
    const feed = reader.changes({ prefix: "a" }, { [name]: "raw" })[Symbol.asyncIterator]();
    await assert.rejects(feed.next(), /API (version |V)2/);
  });
}

test("a feed resumes from a cursor given as `cursor` or as `since`", async () => {
  await using cluster = await Playground.start({ feedIntervalMs: 10 });
  await using client = await connect(cluster);
  const { ts } = await client.snapshot();
  for (const key of ["a", "b"]) await client.transaction((txn) => txn.put(key, key));
  const first = async (options: root.ChangesOptions): Promise<root.ChangeEvent> => {
    for await (const event of client.changes({ end: "c" }, options)) {
      if (event.changes.length > 0) return event;
    }
    assert.fail("the feed ended");
  };
  const { cursor } = await first({ since: ts });
  for (const options of [{ cursor }, { cursor, since: ts }, { since: cursor }]) {
    assert.deepEqual((await first(options)).changes.map(({ key }) => key), [Uint8Array.of(98)]);
  }
});

test("deprecated methods and result fields of a client still work", async () => {
  await using cluster = await Playground.start({ apiVersion: "v2", stores: 3 });
  await using client = await connect(cluster);
  const txn = await client.begin();
  await txn.put("a", "1");
  const { commitTs } = await txn.commit();
  assert.deepEqual(await client.locks.endOf({ startTs: txn.startTs, primary: "a" }), {
    state: "committed",
    commitTs,
  });
  assert.deepEqual(
    await client.locks.resolve([], { onlyThese: true }),
    await client.locks.resolve([], { lite: true }),
  );
  for (const replicaRead of ["mixed", "any"] as const) {
    assert.deepEqual(await (await client.snapshot({ replicaRead })).get("a"), Uint8Array.of(49));
  }
  const { borders, boundaries } = await client.ranges.split({ start: "m", end: "n" }, { regions: 1 });
  assert.deepEqual([borders.length, borders], [2, boundaries]);
  const { regionIds } = await client.pd.split(["x"]);
  assert.equal((await client.pd.scatter(regionIds)).finishedPercentage, 100);
  assert.equal(client.pd.gc, client.pd.safePoints);
  await client.raw.put("k", "v");
  const { keys, bytes, totalKeys, totalBytes } = await client.raw.checksum({});
  assert.deepEqual([keys, bytes, totalKeys, totalBytes], [1, 6, 1n, 6n]);
  await using writer = await connect(cluster, { dataMode: "txn" });
  await writer.ranges.destroy({ prefix: "a" });
  assert.equal(await (await client.snapshot()).get("a"), undefined);
});

test("holdHistory(), ranges.reopen() and pd.moveLeader() still work, under their operation names", async () => {
  await using cluster = await Playground.start({ stores: 3 });
  const operations = new Set<string>();
  await using client = await connect(cluster, {
    observe: (event) => event.type === "call" && operations.add(event.operation),
  });
  await using barrier = await client.holdHistory({ name: "report" });
  const { barriers } = await client.pd.safePoints.state();
  assert.deepEqual(barriers.map(({ ts }) => ts), [barrier.ts]);
  assert.deepEqual(await client.ranges.reopen({ prefix: "a" }), { regions: 0 });
  const { id, peers, leader } = cluster.regionOf("a");
  const follower = peers.find((peer) => peer.id !== leader?.id);
  assert.ok(follower !== undefined);
  await client.pd.moveLeader(id, follower.storeId);
  assert.equal(cluster.regionOf("a").leader?.storeId, follower.storeId);
  for (const name of ["holdHistory", "ranges.reopen", "pd.moveLeader"]) assert.ok(operations.has(name), name);
});

test("the request unit weight `answerByte` maps to `responseByte`, which takes precedence", () => {
  const weightsOf = (version2: object) => resolveSettings({ resourceControl: { version2 } }).resourceControl;
  assert.deepEqual(weightsOf({ answerByte: 2 }), weightsOf({ responseByte: 2 }));
  assert.deepEqual(weightsOf({ responseByte: 2, answerByte: 3 }), weightsOf({ responseByte: 2 }));
  assert.notDeepEqual(weightsOf({ answerByte: 2 }), weightsOf({}));
});

test("an rpc event has both `receivedBytes` and `answerBytes`, and metrics accept either", async () => {
  await using cluster = await Playground.start();
  const events: root.ClientEvent[] = [];
  await using client = await connect(cluster, { observe: (event) => events.push(event) });
  await client.raw.put("k", "value");
  await client.raw.get("k");
  const event = events.find((event) => event.type === "rpc" && event.method === "RawGet");
  assert.ok(event?.type === "rpc" && (event.receivedBytes ?? 0) > 0);
  assert.equal(event.answerBytes, event.receivedBytes);
  const metricsText = (fields: object): string => {
    const metrics = createMetrics();
    metrics.observe({ ...event, reader: "leader", isSameZone: true, ...fields });
    return metrics.text();
  };
  assert.equal(metricsText({ receivedBytes: undefined }), metricsText({ answerBytes: undefined }));
  assert.notEqual(metricsText({ receivedBytes: undefined, answerBytes: undefined }), metricsText({}));
});

test("an error's context lists its backoffs in both `waits` and the deprecated `causes`", async () => {
  await using fixture = await startVirtualCluster();
  const { cluster, client, clock } = fixture;
  cluster.faults.add({ method: "RawGet", times: 1_000 }, fault.staleCommand());
  const error = await clock.run(client.raw.get("a", { timeoutMs: 300 })).catch((error) => error);
  assert.ok(error.context.waits.length > 0);
  assert.equal(error.context.causes, error.context.waits);
  const waits = [{ reason: "regionMiss", count: 1, waitedMs: 2 }];
  assert.equal(new TikvError("timeout", "Timed out", { context: { waits } }).context.causes, waits);
});

test("deprecated members of commands, deadlines and clocks still work", () => {
  assert.equal(Kv, Rpc);
  assert.equal(Kv.rawCompareAndSwap.meetsItself?.({ succeed: false } as never), true);
  assert.equal(Kv.compact.gone, "only TiFlash supports this request");
  assert.equal(systemClock.afterLife, systemClock.onCollected);
  const deadline = Deadline.after(new ManualClock(), 0);
  assert.equal(deadline.isOver(), true);
  assert.throws(() => deadline.throwIfOver("read"), { kind: "timeout" });
  const kinds: unknown[] = [];
  deadline.onOver("read", (reason) => kinds.push((reason as TikvError).kind));
  assert.deepEqual(kinds, ["timeout"]);
});

test("deprecated playground methods call their replacements", async () => {
  await using cluster = await Playground.start();
  const calls: unknown[][] = [];
  for (
    const name of [
      "splitBuckets",
      "setFeedFaults",
      "disconnectStore",
      "disconnectPd",
      "transferLeader",
      "transferPdLeader",
    ] as const
  ) {
    cluster[name] = (...args: unknown[]) => void calls.push([name, ...args]) as never;
  }
  await cluster.cutBuckets("a", ["b"], { isEncoded: true });
  cluster.troubleFeeds({ repeats: 1 });
  cluster.cutStore(1n);
  cluster.cutPd("pd-1");
  cluster.services.disconnect = (name) => void calls.push(["disconnect", name]);
  cluster.services.cut("tso-1");
  await cluster.moveLeader("a", 2n, { isEncoded: true });
  await cluster.movePdLeader("pd-2", { electionMs: 1 });
  cluster.services.transferPrimary = (...args) => void calls.push(["transferPrimary", ...args]) as never;
  await cluster.services.movePrimary(1, "tso-2", { electionMs: 1 });
  assert.deepEqual(calls, [
    ["splitBuckets", "a", ["b"], { isEncoded: true }],
    ["setFeedFaults", { repeats: 1 }],
    ["disconnectStore", 1n],
    ["disconnectPd", "pd-1"],
    ["disconnect", "tso-1"],
    ["transferLeader", "a", 2n, { isEncoded: true }],
    ["transferPdLeader", "pd-2", { electionMs: 1 }],
    ["transferPrimary", 1, "tso-2", { electionMs: 1 }],
  ]);
  assert.deepEqual(fault.dropReply(), fault.dropResponse());
  assert.deepEqual(fault.failInside({ isExecuted: true }), fault.internalError({ isExecuted: true }));
  assert.deepEqual(fault.cutStream({ isExecuted: true }), fault.resetConnection({ isExecuted: true }));
});

test("the playground option `spreadsRegions` maps to `scatterRegions`, which takes precedence", async () => {
  const usedStoreCount = async (options: playground.PlaygroundOptions): Promise<number> => {
    await using cluster = await Playground.start({
      stores: 3,
      replicas: 1,
      splitKeys: ["b", "c"],
      ...options,
    });
    return new Set(cluster.regions().map(({ leader }) => leader?.storeId)).size;
  };
  assert.equal(await usedStoreCount({ spreadsRegions: true }), 3);
  assert.equal(await usedStoreCount({ spreadsRegions: true, scatterRegions: false }), 1);
});

test('"refuse" is accepted for "reject"', async () => {
  await using cluster = await Playground.start({ crashAction: "refuse" });
  await using client = await connect(cluster);
  await client.transaction((txn) => txn.put("a", "1"), { onFullDisk: "refuse" });
  assert.equal(await (await client.snapshot()).has("a"), true);
});
