// SPDX-License-Identifier: Apache-2.0
// Replica selection for snapshot and transaction reads.

import assert from "node:assert/strict";
import { test } from "node:test";
import type { ReadRoute } from "../../../src/region/replica/selector.ts";
import type { SnapshotOptions } from "../../../src/txn/mod.ts";
import { checkBeginOptions } from "../../../src/txn/transaction/options.ts";
import { text } from "../../helpers/fake_store.ts";
import {
  COMMITTED,
  EMPTY_RESPONSE,
  GET_RESPONSE,
  LOCK_TS,
  locked,
  pair,
  READ_TS,
  scriptedFixture,
} from "./scripted_fixture.ts";

const BASE_ROUTE = { isStale: false, labels: new Map(), storeIds: new Set(), busyThresholdMs: 0 };
const CLIENT_OPTIONS = { labels: { zone: "a" } };
const ZONE = new Map([["zone", "a"]]);

async function routeWith(options: SnapshotOptions, client = {}): Promise<ReadRoute | undefined> {
  const { snapshot, clock, regions } = scriptedFixture(() => GET_RESPONSE, client);
  const reader = await clock.run(snapshot(options));
  await clock.run(reader.get("k"));
  return regions.sentOptions[0]?.route;
}

test("[TXN-150] replicaRead sets the request's route, and leader reads have none", async () => {
  assert.equal(await routeWith({}), undefined);
  assert.equal(await routeWith({ replicaRead: "leader" }, CLIENT_OPTIONS), undefined);
  for (const mode of ["follower", "mixed", "learner", "prefer-leader"] as const) {
    assert.deepEqual(await routeWith({ replicaRead: mode }, CLIENT_OPTIONS), { ...BASE_ROUTE, mode });
  }
});

test('[TXN-150] [TXN-152] [REG-076] [CFG-033] "closest" matches the client\'s labels unless matchLabels overrides them', async () => {
  const closestRoute = { ...BASE_ROUTE, mode: "mixed", labels: ZONE };
  assert.deepEqual(await routeWith({ replicaRead: "closest" }, CLIENT_OPTIONS), closestRoute);
  assert.deepEqual(
    await routeWith({ replicaRead: "closest", matchLabels: { zone: "b", rack: "1" } }, CLIENT_OPTIONS),
    { ...closestRoute, labels: new Map([["zone", "b"], ["rack", "1"]]) },
  );
  await assert.rejects(routeWith({ replicaRead: "closest" }), TypeError);
});

test("[TXN-152] matchLabels, matchStores and busyThresholdMs are part of the route", async () => {
  const options = {
    replicaRead: "follower",
    matchLabels: { zone: "b" },
    matchStores: [4n, 5n],
    busyThresholdMs: 50,
  } as const;
  assert.deepEqual(await routeWith(options, CLIENT_OPTIONS), {
    mode: "follower",
    isStale: false,
    labels: new Map([["zone", "b"]]),
    storeIds: new Set([4n, 5n]),
    busyThresholdMs: 50,
  });
  assert.deepEqual(await routeWith({ busyThresholdMs: 50 }), {
    ...BASE_ROUTE,
    mode: "leader",
    busyThresholdMs: 50,
  });
});

test("[TXN-150] a replicaRead function receives each request's key count and selects its replica", async () => {
  const keyCounts: number[] = [];
  const replicaRead = (keys: number): "leader" | "closest" => {
    keyCounts.push(keys);
    return keys > 1 ? "closest" : "leader";
  };
  const { snapshot, clock, regions } = scriptedFixture(
    ({ method }) => method === "KvGet" ? GET_RESPONSE : { ...EMPTY_RESPONSE, pairs: [pair("a"), pair("b")] },
    CLIENT_OPTIONS,
  );
  const reader = await snapshot({ replicaRead, cacheBytes: 0 });
  await clock.run(reader.get("k"));
  await clock.run(reader.batchGet(["a", "b"]));
  await clock.run(reader.scan({}, { batchSize: 7 }).toArray());
  assert.deepEqual(keyCounts, [1, 2, 7]);
  assert.deepEqual(regions.sentOptions.map(({ route }) => route?.labels.get("zone")), [undefined, "a", "a"]);
});

test("[TXN-151] stale reads go to the closest replica, or to any if the client has no labels", async () => {
  const staleRoute = { ...BASE_ROUTE, isStale: true };
  const mixedRoute = { ...staleRoute, mode: "mixed" };
  for (const staleOptions of [{ staleMs: 5_000 }, { maxStaleMs: 5_000 }, { ts: READ_TS, staleRead: true }]) {
    assert.deepEqual(await routeWith(staleOptions), mixedRoute);
    assert.deepEqual(await routeWith(staleOptions, CLIENT_OPTIONS), { ...mixedRoute, labels: ZONE });
    assert.deepEqual(await routeWith({ ...staleOptions, replicaRead: "follower" }, CLIENT_OPTIONS), {
      ...staleRoute,
      mode: "follower",
    });
    // Leader reads do not need the stale read flag.
    assert.equal(await routeWith({ ...staleOptions, replicaRead: "leader" }), undefined);
    assert.equal(await routeWith({ ...staleOptions, staleRead: false }), undefined);
  }
});

test("[TXN-151] a stale get retries on the leader after a lock, without the busy threshold", async () => {
  const { snapshot, clock, regions } = scriptedFixture(({ method }, round) => {
    if (method === "KvCheckTxnStatus" || method === "KvResolveLock") return COMMITTED;
    return round === 1 ? { ...GET_RESPONSE, error: locked("k") } : GET_RESPONSE;
  });
  const reader = await snapshot({ staleRead: true, busyThresholdMs: 50, cacheBytes: 0 });
  await clock.run(reader.get("k"));
  const routes = regions.optionsSentTo("KvGet").map(({ route }) => route);
  assert.deepEqual(routes.map((route) => route?.isStale), [true, undefined]);
  assert.equal(routes[1], undefined);
  // The next read is a stale read again.
  await clock.run(reader.get("k"));
  assert.equal(regions.optionsSentTo("KvGet")[2]?.route?.isStale, true);
});

test("[TXN-151] a stale batchGet retries its locked keys on the leader", async () => {
  const { snapshot, clock, regions } = scriptedFixture(({ method }, round) => {
    if (method !== "KvBatchGet") return COMMITTED;
    if (round === 1) return { ...EMPTY_RESPONSE, pairs: [pair("a"), pair("", locked("b"))] };
    return { ...EMPTY_RESPONSE, pairs: [pair("b")] };
  });
  const reader = await snapshot({ staleRead: true });
  const values = await clock.run(reader.batchGet(["a", "b"]));
  assert.deepEqual([...values.keys()].map(text), ["a", "b"]);
  const routes = regions.optionsSentTo("KvBatchGet").map(({ route }) => route?.isStale);
  assert.deepEqual(routes, [true, undefined]);
});

test("[TXN-151] a stale scan retries a locked key or page on the leader", async () => {
  for (const isResponseLevelLock of [true, false]) {
    const { snapshot, clock, regions } = scriptedFixture(({ method }, round) => {
      if (method === "KvBatchGet") return { ...EMPTY_RESPONSE, pairs: [pair("b")] };
      if (method !== "KvScan") return COMMITTED;
      if (round > 1) return { ...EMPTY_RESPONSE, pairs: [pair("a"), pair("b")] };
      return isResponseLevelLock
        ? { ...EMPTY_RESPONSE, error: locked("b"), pairs: [] }
        : { ...EMPTY_RESPONSE, pairs: [pair("a"), pair("", locked("b"))] };
    });
    const reader = await snapshot({ staleRead: true });
    const keys = await clock.run(reader.scanKeys({}, { limit: 2 }).toArray());
    assert.deepEqual(keys.map(text), ["a", "b"]);
    const reads = regions.optionsSentTo(isResponseLevelLock ? "KvScan" : "KvBatchGet");
    assert.equal(reads.at(-1)?.route, undefined);
    assert.equal(regions.optionsSentTo("KvScan")[0]?.route?.isStale, true);
  }
});

test("[TXN-150] a follower read stays on followers after a lock", async () => {
  const { snapshot, clock, regions } = scriptedFixture(({ method }, round) => {
    if (method !== "KvGet") return COMMITTED;
    return round === 1 ? { ...GET_RESPONSE, error: locked("k") } : GET_RESPONSE;
  });
  await clock.run((await snapshot({ replicaRead: "follower" })).get("k"));
  assert.deepEqual(regions.optionsSentTo("KvGet").map(({ route }) => route?.mode), ["follower", "follower"]);
});

test("[TXN-151] at() on a stale-read snapshot still uses stale reads, and rejects the maximum timestamp", async () => {
  const { snapshot, clock, regions } = scriptedFixture(() => GET_RESPONSE);
  const reader = await snapshot({ staleRead: true });
  await clock.run(reader.at(LOCK_TS).get("k"));
  assert.equal(regions.sentOptions[0]?.route?.isStale, true);
  assert.throws(() => reader.at(0xffff_ffff_ffff_ffffn as typeof LOCK_TS), RangeError);
});

test("[TXN-150] [TXN-151] [TXN-152] invalid replica and stale read options are rejected before any request", async () => {
  const invalidCases: readonly [options: unknown, error: typeof TypeError | typeof RangeError][] = [
    [{ replicaRead: "nearest" }, RangeError],
    [{ replicaRead: 1 }, TypeError],
    [{ replicaRead: () => "nearest" }, RangeError],
    [{ replicaRead: () => "closest" }, TypeError],
    [{ replicaRead: "mixed", matchLabels: { zone: 1 } }, TypeError],
    [{ replicaRead: "mixed", matchLabels: ["zone"] }, TypeError],
    [{ replicaRead: "mixed", matchStores: [1] }, TypeError],
    [{ replicaRead: "mixed", matchStores: 1n }, TypeError],
    [{ matchLabels: { zone: "a" } }, TypeError],
    [{ matchStores: [1n] }, TypeError],
    [{ busyThresholdMs: -1 }, RangeError],
    [{ busyThresholdMs: 0x1_0000_0000 }, RangeError],
    [{ staleMs: 0 }, RangeError],
    [{ staleMs: 1.5 }, RangeError],
    [{ staleMs: "5" }, TypeError],
    [{ maxStaleMs: -1 }, RangeError],
    [{ staleMs: 5, maxStaleMs: 5 }, TypeError],
    [{ staleMs: 5, ts: READ_TS }, TypeError],
    [{ ts: "latest", staleRead: true }, TypeError],
    [{ ts: 0xffff_ffff_ffff_ffffn, staleRead: true }, TypeError],
    [{ ts: undefined, staleRead: true }, TypeError],
    [{ staleRead: "yes" }, TypeError],
  ];
  for (const [options, error] of invalidCases) {
    const { snapshot, clock, regions } = scriptedFixture(() => GET_RESPONSE);
    const readPromise = (async () => await (await snapshot(options as SnapshotOptions)).get("k"))();
    await assert.rejects(clock.run(readPromise), error, JSON.stringify(options, (_, v) => `${v}`));
    assert.equal(regions.sent.length, 0);
  }
});

test("[TXN-150] [TXN-152] a transaction supports replica reads but never stale reads", () => {
  const clientSettings = { maxEntryBytes: 1, labels: ZONE, isolation: "snapshot" } as const;
  const request = { keys: 1, isLockRetry: true };
  assert.equal(checkBeginOptions({}, clientSettings).routes, undefined);
  const closestRoutes =
    checkBeginOptions({ replicaRead: "closest", busyThresholdMs: 9 }, clientSettings).routes;
  const route = { ...BASE_ROUTE, mode: "mixed", labels: ZONE, busyThresholdMs: 9 };
  assert.deepEqual(closestRoutes?.select(request), route);
  assert.throws(() => checkBeginOptions({ replicaRead: "nearest" as "closest" }, clientSettings), RangeError);
});
