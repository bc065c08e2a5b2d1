// SPDX-License-Identifier: Apache-2.0
// Replica selection and the replica_read and stale_read flags.

import assert from "node:assert/strict";
import { describe, it } from "node:test";
import type { ReadRoute } from "../../../src/region/replica/selector.ts";
import { STALE } from "../../../src/region/send.ts";
import { ManualClock } from "../../../src/testing/manual_clock.ts";
import {
  failure,
  peerMeta,
  regionError,
  RegionFixture,
  regionMeta,
  storeMeta,
} from "../../helpers/region_fixture.ts";
import { type AnyCommand, notLeader, OK, PUT, routeOf, send, TXN_GET } from "./sending.ts";
import { COMMANDS } from "../../../src/rpc/commands/table.ts";

/** Describes each attempt by its store and read flags. */
function attemptsOf(fixture: RegionFixture): string[] {
  return fixture.net.calls.map(({ storeId, context }) => {
    assert.ok(!(context.replicaRead && context.staleRead), "a read is of one kind");
    const kind = context.staleRead ? "stale" : context.replicaRead ? "replica" : "plain";
    return `${storeId} ${kind}${context.busyThresholdMs > 0 ? " busy" : ""}`;
  });
}

/** Returns a route that prefers the store `id`. */
function preferStore(id: bigint, route: Partial<ReadRoute> = {}): ReadRoute {
  return routeOf({ storeIds: new Set([id]), ...route });
}

const START = new ManualClock().now();
const dataIsNotReady = regionError({ dataIsNotReady: { regionId: 1n } });
const busy = regionError({ serverIsBusy: {} });
const busyFor = (estimatedWaitMs: number) => regionError({ serverIsBusy: { estimatedWaitMs } });
const timeout = failure("timeout");

describe("Replica reads", () => {
  it("[REG-071] [TXN-150] replica_read is set for a follower but not for the leader", async () => {
    await using fixture = new RegionFixture();
    await send(fixture, [], TXN_GET, undefined, { route: routeOf({ mode: "follower" }) });
    await send(fixture, [], TXN_GET, undefined, { route: preferStore(1n) });
    const [first, second] = attemptsOf(fixture);
    assert.match(first ?? "", /^[23] replica$/);
    assert.equal(second, "1 plain");
  });

  it("[REG-071] [TXN-150] mixed reads are spread over all replicas, and follower reads exclude the leader", async () => {
    await using fixture = new RegionFixture();
    for (const mode of ["mixed", "follower"] as const) {
      const storeIds = new Set<bigint | undefined>();
      for (let i = 0; i < 30; i++) {
        await send(fixture, [], TXN_GET, undefined, { route: routeOf({ mode }) });
        storeIds.add(fixture.net.calls.at(-1)?.storeId);
      }
      assert.deepEqual([...storeIds].sort(), mode === "mixed" ? [1n, 2n, 3n] : [2n, 3n]);
    }
  });

  it("[REG-071] [TXN-150] learner reads prefer a learner and fall back to voters", async () => {
    await using fixture = new RegionFixture();
    const learner = { ...peerMeta(1n, 3n), role: "learner" as const };
    fixture.meta.regions = [regionMeta(1n, "", "", { peers: [peerMeta(1n, 1n), peerMeta(1n, 2n), learner] })];
    const route = routeOf({ mode: "learner" });
    for (let i = 0; i < 5; i++) await send(fixture, [], TXN_GET, undefined, { route });
    assert.deepEqual(new Set(attemptsOf(fixture)), new Set(["3 replica"]));
    fixture.net.calls.length = 0;
    const { result } = await send(fixture, [failure()], TXN_GET, undefined, { route });
    assert.deepEqual(result, OK);
    assert.match(attemptsOf(fixture)[1] ?? "", /^(1 plain|2 replica)$/);
  });

  it("[REG-071] [TXN-150] prefer-leader reads from the leader unless its store is slow", async () => {
    await using fixture = new RegionFixture();
    const route = routeOf({ mode: "prefer-leader" });
    for (let i = 0; i < 5; i++) await send(fixture, [], TXN_GET, undefined, { route });
    assert.deepEqual(new Set(attemptsOf(fixture)), new Set(["1 plain"]));
    fixture.stores.onSlowScore(1n, 80);
    fixture.net.calls.length = 0;
    await send(fixture, [], TXN_GET, undefined, { route });
    assert.match(attemptsOf(fixture)[0] ?? "", /^[23] replica$/);
    // If all stores are slow, the leader is used.
    fixture.stores.onSlowScore(2n, 90);
    fixture.stores.onSlowScore(3n, 90);
    await send(fixture, [], TXN_GET, undefined, { route });
    assert.equal(attemptsOf(fixture)[1], "1 plain");
  });

  it("[REG-038] [REG-071] mixed, follower and learner reads try a slow store last", async () => {
    await using fixture = new RegionFixture();
    await fixture.locate("k");
    fixture.stores.onSlowScore(2n, 80);
    for (const mode of ["mixed", "follower", "learner"] as const) {
      for (let i = 0; i < 10; i++) {
        await send(fixture, [], TXN_GET, undefined, { route: preferStore(2n, { mode }) });
        assert.notEqual(fixture.net.calls.at(-1)?.storeId, 2n, mode);
      }
    }
    await send(fixture, [failure(), failure()], TXN_GET, undefined, { route: routeOf({ mode: "follower" }) });
    assert.equal(fixture.net.calls.at(-1)?.storeId, 2n);
  });

  it("[REG-076] [REG-042] [TXN-152] replicas with matching labels are tried first, with the leader preferred among equals", async () => {
    await using fixture = new RegionFixture();
    const zones = ["a", "b", "b"];
    zones.forEach((zone, index) => {
      const id = BigInt(index + 1);
      fixture.meta.storeList.set(id, { ...storeMeta(id), labels: new Map([["zone", zone], ["rack", "1"]]) });
    });
    const labels = (zone: string) => ({ route: routeOf({ labels: new Map([["zone", zone]]) }) });
    await send(fixture, [], TXN_GET, undefined, labels("a"));
    await send(fixture, [], TXN_GET, undefined, labels("b"));
    assert.equal(attemptsOf(fixture)[0], "1 plain");
    assert.match(attemptsOf(fixture)[1] ?? "", /^[23] replica$/);
    fixture.net.calls.length = 0;
    await send(fixture, [failure(), failure()], TXN_GET, undefined, labels("b"));
    assert.deepEqual(attemptsOf(fixture).map((entry) => entry[0]).slice(0, 2).sort(), ["2", "3"]);
    assert.equal(attemptsOf(fixture)[2], "1 plain");
    fixture.net.calls.length = 0;
    await send(fixture, [], TXN_GET, undefined, labels("elsewhere"));
    assert.equal(attemptsOf(fixture)[0], "1 plain");
  });

  it("[REG-077] writes, raw reads and ScanLock ignore the read route", async () => {
    await using fixture = new RegionFixture();
    const scanLock = COMMANDS.KvScanLock as unknown as AnyCommand;
    for (const command of [PUT, COMMANDS.RawGet as unknown as AnyCommand, scanLock]) {
      await send(fixture, [], command, undefined, {
        route: preferStore(2n, { isStale: true, busyThresholdMs: 5 }),
      });
    }
    assert.deepEqual(attemptsOf(fixture), ["1 plain", "1 plain", "1 plain"]);
  });

  it("[REG-071] a cached Context does not leak read flags into the next request", async () => {
    await using fixture = new RegionFixture();
    const routes = [
      preferStore(2n),
      preferStore(2n, { isStale: true }),
      preferStore(2n),
      preferStore(2n, { busyThresholdMs: 5 }),
      preferStore(2n),
    ];
    for (const route of routes) await send(fixture, [], TXN_GET, undefined, { route });
    const region = await fixture.locate("k");
    fixture.regions.updateLeader(region, 1);
    await send(fixture, [], TXN_GET);
    await send(fixture, [], TXN_GET, undefined, { route: preferStore(2n) });
    assert.deepEqual(attemptsOf(fixture), [
      "2 replica",
      "2 stale",
      "2 replica",
      "2 replica busy",
      "2 replica",
      "2 plain",
      "2 plain",
    ]);
  });

  it("[REG-053] [REG-052] request_source is prefixed with the read type of the first and the current attempt", async () => {
    await using fixture = new RegionFixture();
    const context = { requestSource: "report" };
    const sources = (): string[] => fixture.net.calls.splice(0).map((call) => call.context.requestSource);
    await send(fixture, [], TXN_GET, undefined, { context });
    await send(fixture, [failure()], PUT, undefined, { context });
    assert.deepEqual(sources(), ["leader_report", "leader_report", "retry_leader_leader_report"]);
    await send(fixture, [dataIsNotReady], TXN_GET, undefined, {
      context,
      route: preferStore(2n, { isStale: true }),
    });
    assert.deepEqual(sources(), ["stale_follower_report", "retry_stale_follower_leader_report"]);
    await send(fixture, [failure()], TXN_GET, undefined, { context, route: routeOf({ mode: "follower" }) });
    assert.deepEqual(sources(), ["follower_report", "retry_follower_follower_report"]);
    await send(fixture, [], TXN_GET, undefined, { context: { priority: 1 }, route: preferStore(2n) });
    assert.deepEqual(sources(), [""]);
  });

  it("[REG-071] each replica is tried once before the region is invalidated", async () => {
    await using fixture = new RegionFixture();
    const unknownError = regionError({ message: "something new" });
    const { result } = await send(fixture, [unknownError, unknownError, unknownError], TXN_GET, undefined, {
      route: routeOf({ mode: "follower" }),
    });
    assert.equal(result, STALE);
    assert.deepEqual([...fixture.net.storeIds].sort(), [1n, 2n, 3n]);
    assert.equal(fixture.net.storeIds[2], 1n, "the leader comes last");
    assert.deepEqual(fixture.invalidated, ["other"]);
  });

  for (
    const [name, error, backoff] of [
      ["readIndexNotReady", regionError({ readIndexNotReady: { regionId: 1n } }), "regionScheduling"],
      [
        "regionNotInitialized",
        regionError({ regionNotInitialized: { regionId: 1n } }),
        "regionNotInitialized",
      ],
      ["serverIsBusy", busy, "tikvServerBusy"],
      ["tikvRPC", failure(), "tikvRPC"],
    ] as const
  ) {
    it(`[REG-074] [TXN-150] after ${name}, the next replica is tried without backoff until all have failed`, async () => {
      await using fixture = new RegionFixture();
      const route = routeOf({ mode: "follower" });
      const { result } = await send(fixture, [error], TXN_GET, undefined, { route });
      assert.deepEqual(result, OK);
      assert.equal(fixture.clock.now(), START);
      assert.deepEqual(fixture.retries, [name]);
      fixture.events.length = 0;
      assert.equal((await send(fixture, [error, error, error], TXN_GET, undefined, { route })).result, STALE);
      assert.ok(fixture.retries.some((entry) => entry === backoff), fixture.retries.join());
    });
  }

  it("[REG-071] an unreachable store is skipped, and its recovery schedules a delayed region reload", async () => {
    await using fixture = new RegionFixture();
    const route = preferStore(2n);
    fixture.liveness.set("store-2:20160", "unreachable");
    const { region } = await send(fixture, [failure()], TXN_GET, undefined, { route });
    assert.equal(region.reload, "none");
    await send(fixture, [], TXN_GET, undefined, { route });
    assert.deepEqual(fixture.net.storeIds.filter((id) => id === 2n), [2n], "it is not retried");
    fixture.liveness.set("store-2:20160", "reachable");
    await fixture.clock.advance(5_000);
    await send(fixture, [], TXN_GET, undefined, { route });
    assert.equal(region.reload, "delayed");
    // The store stays marked as slow for a while after it recovers.
    await fixture.clock.advance(200_000);
    await send(fixture, [], TXN_GET, undefined, { route });
    assert.equal(fixture.net.storeIds.at(-1), 2n);
  });

  it("[REG-057] RegionNotFound from a follower retries the read on the leader", async () => {
    await using fixture = new RegionFixture();
    const regionNotFound = regionError({ regionNotFound: { regionId: 1n } });
    const { result } = await send(fixture, [regionNotFound], TXN_GET, undefined, { route: preferStore(2n) });
    assert.deepEqual(result, OK);
    assert.deepEqual(attemptsOf(fixture), ["2 replica", "1 plain"]);
    assert.deepEqual(fixture.invalidated, ["region-not-found"]);
  });

  it("[REG-057] FlashbackInProgress from a follower retries on the leader without the busy threshold", async () => {
    await using fixture = new RegionFixture();
    const flashback = regionError({ FlashbackInProgress: { regionId: 1n } });
    const { result } = await send(fixture, [flashback], TXN_GET, undefined, {
      route: preferStore(2n, { busyThresholdMs: 10 }),
    });
    assert.deepEqual(result, OK);
    assert.deepEqual(attemptsOf(fixture), ["2 replica busy", "1 plain"]);
  });

  it("[REG-057] after a NotLeader hint, the read is retried on the hinted peer as a leader read", async () => {
    await using fixture = new RegionFixture();
    const { region } = await send(fixture, [notLeader(3n)], TXN_GET, undefined, { route: preferStore(1n) });
    assert.deepEqual(attemptsOf(fixture), ["1 plain", "3 plain"]);
    assert.equal(region.leader.storeId, 3n);
  });

  it("[REG-057] [REG-072] timeouts on all replicas do not invalidate the region", async () => {
    await using fixture = new RegionFixture();
    const route = routeOf({ mode: "follower" });
    const { region, result } = await send(fixture, [timeout, timeout, timeout], TXN_GET, undefined, {
      route,
    });
    assert.equal(result, STALE);
    assert.equal(region.isValid, true);
  });
});

describe("Stale reads", () => {
  it("[REG-071] [TXN-151] tries a stale read, then a leader read, then replica reads", async () => {
    await using fixture = new RegionFixture();
    const route = preferStore(2n, { isStale: true });
    const unknownError = regionError({ message: "something new" });
    await send(fixture, [dataIsNotReady, unknownError, unknownError], TXN_GET, undefined, { route });
    const attempts = attemptsOf(fixture);
    assert.deepEqual(attempts.slice(0, 2), ["2 stale", "1 plain"]);
    assert.deepEqual(attempts.slice(2).sort(), ["2 replica", "3 replica"].sort());
    assert.equal(fixture.retries.filter((entry) => entry === "dataIsNotReady").length, 1);
  });

  it("[TXN-151] DataIsNotReady retries on the leader without backoff", async () => {
    await using fixture = new RegionFixture();
    const { result } = await send(fixture, [dataIsNotReady], TXN_GET, undefined, {
      route: preferStore(3n, { isStale: true }),
    });
    assert.deepEqual(result, OK);
    assert.deepEqual(attemptsOf(fixture), ["3 stale", "1 plain"]);
    assert.equal(fixture.clock.now(), START);
  });

  it("[REG-071] [TXN-151] a stale read that starts on the leader is sent as a normal read, then retried on followers as replica reads", async () => {
    await using fixture = new RegionFixture();
    const unknownError = regionError({ message: "something new" });
    await send(fixture, [unknownError, unknownError, unknownError], TXN_GET, undefined, {
      route: preferStore(1n, { isStale: true }),
    });
    const attempts = attemptsOf(fixture);
    assert.equal(attempts[0], "1 plain");
    assert.deepEqual(attempts.slice(1).sort(), ["2 replica", "3 replica"]);
  });

  it("[REG-071] [TXN-151] other replicas get stale reads if the leader times out or is unreachable", async () => {
    await using fixture = new RegionFixture();
    const route = preferStore(2n, { isStale: true });
    await send(fixture, [timeout, timeout], TXN_GET, undefined, { route });
    assert.deepEqual(attemptsOf(fixture), ["2 stale", "1 plain", "3 stale"]);
    fixture.net.calls.length = 0;
    const region = await fixture.locate("k");
    region.leader.store.liveness = "unreachable";
    await send(fixture, [dataIsNotReady], TXN_GET, undefined, { route });
    assert.deepEqual(attemptsOf(fixture), ["2 stale", "3 stale"]);
  });

  it("[REG-071] repeated DataIsNotReady errors allow two attempts per follower and one on the leader", async () => {
    await using fixture = new RegionFixture();
    const { result } = await send(fixture, Array(9).fill(dataIsNotReady), TXN_GET, undefined, {
      route: routeOf({ isStale: true }),
    });
    assert.equal(result, STALE);
    const attemptCounts = [1n, 2n, 3n].map((id) =>
      fixture.net.storeIds.filter((storeId) => storeId === id).length
    );
    assert.deepEqual(attemptCounts, [1, 2, 2]);
  });
});

describe("Load-based replica reads", () => {
  const route = routeOf({ mode: "leader", busyThresholdMs: 100 });

  it("[TXN-152] [REG-039] [REG-070] a busy leader redirects the read to an idle replica without backoff", async () => {
    await using fixture = new RegionFixture();
    const { result } = await send(fixture, [busyFor(500)], TXN_GET, undefined, { route });
    assert.deepEqual(result, OK);
    assert.equal(attemptsOf(fixture)[0], "1 plain busy");
    assert.match(attemptsOf(fixture)[1] ?? "", /^[23] replica busy$/);
    assert.equal(fixture.clock.now(), START);
    // Later reads also avoid the leader until its estimated wait has elapsed.
    await send(fixture, [], TXN_GET, undefined, { route });
    assert.match(attemptsOf(fixture)[2] ?? "", /^[23] replica busy$/);
    await fixture.clock.advance(450);
    await send(fixture, [], TXN_GET, undefined, { route });
    assert.equal(attemptsOf(fixture)[3], "1 plain busy");
  });

  it("[TXN-152] [REG-070] if all replicas are busy, the leader is retried without the threshold or backoff", async () => {
    await using fixture = new RegionFixture();
    const { result } = await send(fixture, [busyFor(500), busyFor(300), busyFor(200)], TXN_GET, undefined, {
      route,
    });
    assert.deepEqual(result, OK);
    const attempts = attemptsOf(fixture);
    assert.deepEqual([attempts[0], attempts[3]], ["1 plain busy", "1 plain"]);
    assert.deepEqual(attempts.slice(1, 3).sort(), ["2 replica busy", "3 replica busy"]);
    assert.equal(fixture.clock.now(), START);
  });

  it("[TXN-152] if all replicas are busy, a follower read is retried without the threshold", async () => {
    await using fixture = new RegionFixture();
    const follower = routeOf({ mode: "follower", busyThresholdMs: 100 });
    const script = [busyFor(500), busyFor(300), busyFor(200)];
    const { result } = await send(fixture, script, TXN_GET, undefined, { route: follower });
    assert.deepEqual(result, OK);
    const attempts = attemptsOf(fixture);
    assert.equal(attempts.slice(0, 3).every((entry) => entry.endsWith("busy")), true);
    assert.match(attempts[3] ?? "", /^[23] replica$/);
    assert.equal(fixture.clock.now(), START);
  });

  it("[REG-074] ServerIsBusy without an estimated wait backs off", async () => {
    await using fixture = new RegionFixture();
    const { result } = await send(fixture, [busy], TXN_GET, undefined, { route });
    assert.deepEqual(result, OK);
    assert.deepEqual(fixture.retries, ["tikvServerBusy"]);
  });
});
