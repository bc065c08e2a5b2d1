// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { TikvError } from "../../../src/errors.ts";
import { CachedStore } from "../../../src/region/cache/store.ts";
import { inWorld, storeMeta, type World } from "../../helpers/region_world.ts";

const get = (world: World, id: bigint) => world.clock.run(world.stores.get(id, world.operation()));
const states = (world: World): string[] =>
  world.events.flatMap((event) =>
    event.type === "store" ? [`${event.storeId} ${event.state} ${event.address}`] : []
  );
const failOnce = (world: World, kind: "connection" | "tls" = "connection"): void => {
  world.meta.script.push(() => {
    throw new TikvError(kind, "scripted");
  });
};

describe("StoreCache", () => {
  it(
    "[REG-031] loads a store on first use, once for all concurrent callers",
    inWorld(async (world) => {
      assert.equal(world.stores.peek(1n), undefined);
      const all = Array.from({ length: 100 }, () => world.stores.get(1n, world.operation()));
      const found = await world.clock.run(Promise.all(all));
      assert.equal(new Set(found).size, 1);
      assert.equal(world.meta.count("store"), 1);
      assert.equal(found[0]?.address, "store-1:20160");
      assert.equal(found[0]?.state, "resolved");
      assert.equal(world.stores.peek(1n), found[0]);
    }),
  );

  it(
    "[REG-031] retries a PD connection error with backoff, but not a TLS error",
    inWorld(async (world) => {
      failOnce(world);
      assert.equal((await get(world, 1n)).state, "resolved");
      assert.deepEqual(world.retries, ["pdRPC"]);
      failOnce(world, "tls");
      await assert.rejects(get(world, 2n), (error) => TikvError.is(error) && error.kind === "tls");
    }),
  );

  it(
    "[REG-031] a store that is unknown to PD is a permanent tombstone",
    inWorld(async (world) => {
      const gone = await get(world, 9n);
      assert.equal(gone.state, "tombstone");
      assert.equal(gone.hasAddress, false);
      world.meta.storeList.set(9n, storeMeta(9n));
      assert.equal(await get(world, 9n), gone);
      assert.equal(world.meta.count("store"), 1);
    }),
  );

  it(
    "[REG-031] a store without an address is reloaded on its next use",
    inWorld(async (world) => {
      world.meta.storeList.set(1n, { ...storeMeta(1n), address: "" });
      assert.equal((await get(world, 1n)).hasAddress, false);
      world.meta.storeList.set(1n, storeMeta(1n));
      assert.equal((await get(world, 1n)).hasAddress, true);
    }),
  );

  it("[REG-030] allows only valid state transitions", () => {
    const store = new CachedStore(1n);
    assert.equal(store.moveTo("needs-check"), false);
    assert.equal(store.moveTo("resolved"), true);
    assert.equal(store.moveTo("needs-check"), true);
    assert.equal(store.moveTo("resolved"), true);
    assert.equal(store.moveTo("tombstone"), true);
    for (const state of ["unresolved", "resolved", "needs-check", "tombstone"] as const) {
      assert.equal(store.moveTo(state), false, state);
    }
  });

  it(
    "[REG-032] a refresh adopts a new address, keeps the epoch and closes the old connections",
    inWorld(async (world) => {
      const store = await get(world, 1n);
      world.meta.storeList.set(1n, { ...storeMeta(1n, "new:1"), labels: new Map([["zone", "b"]]) });
      await world.clock.advance(15_000);
      assert.equal(store.address, "new:1");
      assert.equal(store.epoch, 0);
      assert.equal(store.labels.get("zone"), "b");
      assert.deepEqual(world.net.closed, [{ address: "store-1:20160", version: undefined }]);
      assert.deepEqual(states(world), ["1 moved new:1"]);
      assert.equal(world.meta.count("stores"), 1, "one request for all stores");
    }),
  );

  it(
    "[REG-032] a refresh adds new stores and increments the epoch of removed ones",
    inWorld(async (world) => {
      const store = await get(world, 1n);
      world.meta.storeList.set(4n, storeMeta(4n));
      world.meta.storeList.delete(1n);
      await world.clock.advance(15_000);
      assert.equal(store.state, "tombstone");
      assert.equal(store.epoch, 1);
      assert.equal(world.stores.peek(4n)?.address, "store-4:20160");
      assert.deepEqual(states(world), ["1 removed store-1:20160"]);
      assert.deepEqual(world.net.closed.map(({ address }) => address), ["store-1:20160"]);
    }),
  );

  it(
    "[REG-032] a failed refresh emits a warning and is retried at the next interval",
    inWorld(async (world) => {
      const store = await get(world, 1n);
      failOnce(world);
      await world.clock.advance(15_000);
      assert.equal(world.events.filter(({ type }) => type === "warning").length, 1);
      world.meta.storeList.set(1n, storeMeta(1n, "new:1"));
      await world.clock.advance(15_000);
      assert.equal(store.address, "new:1");
    }),
  );

  it(
    "[REG-032] markNeedsCheck() reloads a store immediately",
    inWorld(async (world) => {
      const store = await get(world, 1n);
      world.meta.storeList.set(1n, storeMeta(1n, "new:1"));
      world.stores.markNeedsCheck(store);
      assert.equal(store.state, "needs-check");
      await world.clock.advance(0);
      assert.equal(store.state, "resolved");
      assert.equal(store.address, "new:1");
    }),
  );

  it(
    "[REG-034] a store that passes the liveness probe is unchanged",
    inWorld(async (world) => {
      const store = await get(world, 1n);
      const alive = await world.clock.run(world.stores.onSendFailure(store, world.operation().deadline));
      assert.equal(alive, "reachable");
      assert.deepEqual(world.probes, ["store-1:20160"]);
      assert.equal(store.epoch, 0);
      assert.equal(store.state, "resolved");
      assert.deepEqual(states(world), []);
    }),
  );

  it(
    "[REG-034] concurrent send failures share one probe and one epoch increment",
    inWorld(async (world) => {
      const store = await get(world, 1n);
      world.liveness.set(store.address, "unreachable");
      const lost = Array.from(
        { length: 100 },
        () => world.stores.onSendFailure(store, world.operation().deadline),
      );
      assert.deepEqual(new Set(await world.clock.run(Promise.all(lost))), new Set(["unreachable"]));
      assert.deepEqual(world.probes, ["store-1:20160"]);
      assert.equal(store.epoch, 1);
      assert.equal(store.liveness, "unreachable");
    }),
  );

  it(
    "[REG-034] with storeLivenessTimeoutMs 0, a send failure marks the store unreachable without a probe",
    inWorld(async (world) => {
      const store = await get(world, 1n);
      await world.clock.run(world.stores.onSendFailure(store, world.operation().deadline));
      assert.deepEqual(world.probes, []);
      assert.equal(store.liveness, "unreachable");
    }, { storeLivenessTimeoutMs: 0 }),
  );

  it(
    "[REG-035] [OBS-013] [OBS-032] an unreachable store is probed every second and reloaded from PD at every third probe",
    inWorld(async (world) => {
      const store = await get(world, 1n);
      world.liveness.set(store.address, "unreachable");
      await world.clock.run(world.stores.onSendFailure(store, world.operation().deadline));
      assert.equal(world.meta.count("store"), 2, "reloaded immediately after the failure");
      await world.clock.advance(30_500);
      assert.equal(world.probes.length, 31);
      assert.equal(world.meta.count("store"), 2 + 1 + 10);
      world.liveness.set(store.address, "reachable");
      await world.clock.advance(1_000);
      assert.equal(store.liveness, "reachable");
      assert.equal(store.epoch, 1, "its regions are still reloaded");
      await world.clock.advance(10_000);
      assert.equal(world.probes.length, 32);
      assert.deepEqual(states(world), ["1 unreachable store-1:20160", "1 reachable store-1:20160"]);
    }),
  );

  it(
    "[REG-035] an unreachable store that moved is probed at its new address immediately",
    inWorld(async (world) => {
      const store = await get(world, 1n);
      world.liveness.set(store.address, "unreachable");
      world.meta.storeList.set(1n, storeMeta(1n, "new:1"));
      await world.clock.run(world.stores.onSendFailure(store, world.operation().deadline));
      await world.clock.advance(100);
      assert.equal(store.liveness, "reachable");
      assert.deepEqual(world.probes, ["store-1:20160", "new:1"]);
    }),
  );

  it(
    "[REG-035] a removed store is no longer probed",
    inWorld(async (world) => {
      const store = await get(world, 1n);
      world.liveness.set(store.address, "unreachable");
      world.meta.storeList.delete(1n);
      await world.clock.run(world.stores.onSendFailure(store, world.operation().deadline));
      await world.clock.advance(20_000);
      assert.equal(store.state, "tombstone");
      assert.equal(world.probes.length, 1);
    }),
  );

  it(
    "close() stops refreshes and probes, even during a PD request",
    inWorld(async (world) => {
      const store = await get(world, 1n);
      world.liveness.set(store.address, "unreachable");
      await world.clock.run(world.stores.onSendFailure(store, world.operation().deadline));
      world.meta.gate = new Promise(() => {});
      await world.clock.advance(15_000);
      await world.stores.close();
      await world.stores.close();
      const requests = world.meta.calls.length;
      await world.clock.advance(100_000);
      assert.equal(world.meta.calls.length, requests);
      assert.equal(world.clock.pendingTimers, 0);
    }),
  );

  it(
    "[REG-042] matches() requires all labels",
    inWorld(async (world) => {
      world.meta.storeList.set(1n, { ...storeMeta(1n), labels: new Map([["zone", "a"], ["engine", "x"]]) });
      const store = await get(world, 1n);
      assert.equal(store.matches(new Map()), true);
      assert.equal(store.matches(new Map([["zone", "a"]])), true);
      assert.equal(store.matches(new Map([["zone", "a"], ["engine", "y"]])), false);
      assert.equal(store.matches(new Map([["host", "a"]])), false);
    }),
  );

  it("[REG-039] the estimated wait decreases over time", () => {
    const store = new CachedStore(1n);
    assert.equal(store.estimatedWaitMs(0), 0);
    store.recordBusy(500, 1_000);
    assert.equal(store.estimatedWaitMs(1_200), 300);
    assert.equal(store.estimatedWaitMs(9_000), 0);
  });
});
