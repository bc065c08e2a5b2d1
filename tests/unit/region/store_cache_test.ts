// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { TikvError } from "../../../src/errors.ts";
import { CachedStore } from "../../../src/region/cache/store.ts";
import { RegionFixture, storeMeta } from "../../helpers/region_fixture.ts";

const get = (fixture: RegionFixture, id: bigint) =>
  fixture.clock.run(fixture.stores.get(id, fixture.operation()));
const states = (fixture: RegionFixture): string[] =>
  fixture.events.flatMap((event) =>
    event.type === "store" ? [`${event.storeId} ${event.state} ${event.address}`] : []
  );
const failOnce = (fixture: RegionFixture, kind: "connection" | "tls" = "connection"): void => {
  fixture.meta.script.push(() => {
    throw new TikvError(kind, "scripted");
  });
};

describe("StoreCache", () => {
  it("[REG-031] loads a store on first use, once for all concurrent callers", async () => {
    await using fixture = new RegionFixture();
    assert.equal(fixture.stores.peek(1n), undefined);
    const lookups = Array.from({ length: 100 }, () => fixture.stores.get(1n, fixture.operation()));
    const stores = await fixture.clock.run(Promise.all(lookups));
    assert.equal(new Set(stores).size, 1);
    assert.equal(fixture.meta.count("store"), 1);
    assert.equal(stores[0]?.address, "store-1:20160");
    assert.equal(stores[0]?.state, "resolved");
    assert.equal(fixture.stores.peek(1n), stores[0]);
  });

  it("[REG-031] retries a PD connection error with backoff, but not a TLS error", async () => {
    await using fixture = new RegionFixture();
    failOnce(fixture);
    assert.equal((await get(fixture, 1n)).state, "resolved");
    assert.deepEqual(fixture.retries, ["pdRPC"]);
    failOnce(fixture, "tls");
    await assert.rejects(get(fixture, 2n), (error) => TikvError.is(error) && error.kind === "tls");
  });

  it("[REG-031] a store that PD does not have is cached permanently as a tombstone", async () => {
    await using fixture = new RegionFixture();
    const removedStore = await get(fixture, 9n);
    assert.equal(removedStore.state, "tombstone");
    assert.equal(removedStore.hasAddress, false);
    fixture.meta.storeList.set(9n, storeMeta(9n));
    assert.equal(await get(fixture, 9n), removedStore);
    assert.equal(fixture.meta.count("store"), 1);
  });

  it("[REG-031] a store without an address is reloaded on its next use", async () => {
    await using fixture = new RegionFixture();
    fixture.meta.storeList.set(1n, { ...storeMeta(1n), address: "" });
    assert.equal((await get(fixture, 1n)).hasAddress, false);
    fixture.meta.storeList.set(1n, storeMeta(1n));
    assert.equal((await get(fixture, 1n)).hasAddress, true);
  });

  it("[REG-030] allows only valid state transitions", () => {
    const store = new CachedStore(1n);
    assert.equal(store.transition("needs-check"), false);
    assert.equal(store.transition("resolved"), true);
    assert.equal(store.transition("needs-check"), true);
    assert.equal(store.transition("resolved"), true);
    assert.equal(store.transition("tombstone"), true);
    for (const state of ["unresolved", "resolved", "needs-check", "tombstone"] as const) {
      assert.equal(store.transition(state), false, state);
    }
  });

  it("[REG-032] a refresh updates the address, keeps the store epoch and closes the old connections", async () => {
    await using fixture = new RegionFixture();
    const store = await get(fixture, 1n);
    fixture.meta.storeList.set(1n, { ...storeMeta(1n, "new:1"), labels: new Map([["zone", "b"]]) });
    await fixture.clock.advance(15_000);
    assert.equal(store.address, "new:1");
    assert.equal(store.epoch, 0);
    assert.equal(store.labels.get("zone"), "b");
    assert.deepEqual(fixture.net.closed, [{ address: "store-1:20160", version: undefined }]);
    assert.deepEqual(states(fixture), ["1 moved new:1"]);
    assert.equal(fixture.meta.count("stores"), 1, "one request for all stores");
  });

  it("[REG-032] a refresh adds new stores and increments the epoch of removed ones", async () => {
    await using fixture = new RegionFixture();
    const store = await get(fixture, 1n);
    fixture.meta.storeList.set(4n, storeMeta(4n));
    fixture.meta.storeList.delete(1n);
    await fixture.clock.advance(15_000);
    assert.equal(store.state, "tombstone");
    assert.equal(store.epoch, 1);
    assert.equal(fixture.stores.peek(4n)?.address, "store-4:20160");
    assert.deepEqual(states(fixture), ["1 removed store-1:20160"]);
    assert.deepEqual(fixture.net.closed.map(({ address }) => address), ["store-1:20160"]);
  });

  it("[REG-032] a failed refresh emits a warning and is retried at the next interval", async () => {
    await using fixture = new RegionFixture();
    const store = await get(fixture, 1n);
    failOnce(fixture);
    await fixture.clock.advance(15_000);
    assert.equal(fixture.events.filter(({ type }) => type === "warning").length, 1);
    fixture.meta.storeList.set(1n, storeMeta(1n, "new:1"));
    await fixture.clock.advance(15_000);
    assert.equal(store.address, "new:1");
  });

  it("[REG-032] markNeedsCheck() reloads a store immediately", async () => {
    await using fixture = new RegionFixture();
    const store = await get(fixture, 1n);
    fixture.meta.storeList.set(1n, storeMeta(1n, "new:1"));
    fixture.stores.markNeedsCheck(store);
    assert.equal(store.state, "needs-check");
    await fixture.clock.advance(0);
    assert.equal(store.state, "resolved");
    assert.equal(store.address, "new:1");
  });

  it("[REG-034] a store that passes the liveness probe is unchanged", async () => {
    await using fixture = new RegionFixture();
    const store = await get(fixture, 1n);
    const liveness = await fixture.clock.run(
      fixture.stores.monitor.onSendFailure(store, fixture.operation().deadline),
    );
    assert.equal(liveness, "reachable");
    assert.deepEqual(fixture.probes, ["store-1:20160"]);
    assert.equal(store.epoch, 0);
    assert.equal(store.state, "resolved");
    assert.deepEqual(states(fixture), []);
  });

  it("[REG-034] concurrent send failures share one probe and one epoch increment", async () => {
    await using fixture = new RegionFixture();
    const store = await get(fixture, 1n);
    fixture.liveness.set(store.address, "unreachable");
    const failures = Array.from(
      { length: 100 },
      () => fixture.stores.monitor.onSendFailure(store, fixture.operation().deadline),
    );
    assert.deepEqual(new Set(await fixture.clock.run(Promise.all(failures))), new Set(["unreachable"]));
    assert.deepEqual(fixture.probes, ["store-1:20160"]);
    assert.equal(store.epoch, 1);
    assert.equal(store.liveness, "unreachable");
  });

  it("[REG-034] with storeLivenessTimeoutMs 0, a send failure marks the store unreachable without a probe", async () => {
    await using fixture = new RegionFixture({ storeLivenessTimeoutMs: 0 });
    const store = await get(fixture, 1n);
    await fixture.clock.run(fixture.stores.monitor.onSendFailure(store, fixture.operation().deadline));
    assert.deepEqual(fixture.probes, []);
    assert.equal(store.liveness, "unreachable");
  });

  it("[REG-035] [OBS-013] [OBS-032] an unreachable store is probed every second and reloaded from PD at every third probe", async () => {
    await using fixture = new RegionFixture();
    const store = await get(fixture, 1n);
    fixture.liveness.set(store.address, "unreachable");
    await fixture.clock.run(fixture.stores.monitor.onSendFailure(store, fixture.operation().deadline));
    assert.equal(fixture.meta.count("store"), 2, "reloaded immediately after the failure");
    await fixture.clock.advance(30_500);
    assert.equal(fixture.probes.length, 31);
    assert.equal(fixture.meta.count("store"), 2 + 1 + 10);
    fixture.liveness.set(store.address, "reachable");
    await fixture.clock.advance(1_000);
    assert.equal(store.liveness, "reachable");
    assert.equal(store.epoch, 1, "its regions are still reloaded");
    await fixture.clock.advance(10_000);
    assert.equal(fixture.probes.length, 32);
    assert.deepEqual(states(fixture), ["1 unreachable store-1:20160", "1 reachable store-1:20160"]);
  });

  it("[REG-035] an unreachable store that moved is probed at its new address immediately", async () => {
    await using fixture = new RegionFixture();
    const store = await get(fixture, 1n);
    fixture.liveness.set(store.address, "unreachable");
    fixture.meta.storeList.set(1n, storeMeta(1n, "new:1"));
    await fixture.clock.run(fixture.stores.monitor.onSendFailure(store, fixture.operation().deadline));
    await fixture.clock.advance(100);
    assert.equal(store.liveness, "reachable");
    assert.deepEqual(fixture.probes, ["store-1:20160", "new:1"]);
  });

  it("[REG-035] a removed store is no longer probed", async () => {
    await using fixture = new RegionFixture();
    const store = await get(fixture, 1n);
    fixture.liveness.set(store.address, "unreachable");
    fixture.meta.storeList.delete(1n);
    await fixture.clock.run(fixture.stores.monitor.onSendFailure(store, fixture.operation().deadline));
    await fixture.clock.advance(20_000);
    assert.equal(store.state, "tombstone");
    assert.equal(fixture.probes.length, 1);
  });

  it("close() stops refreshes and probes, even during a PD request", async () => {
    await using fixture = new RegionFixture();
    const store = await get(fixture, 1n);
    fixture.liveness.set(store.address, "unreachable");
    await fixture.clock.run(fixture.stores.monitor.onSendFailure(store, fixture.operation().deadline));
    fixture.meta.gate = new Promise(() => {});
    await fixture.clock.advance(15_000);
    await fixture.stores.close();
    await fixture.stores.close();
    const requests = fixture.meta.calls.length;
    await fixture.clock.advance(100_000);
    assert.equal(fixture.meta.calls.length, requests);
    assert.equal(fixture.clock.pendingTimers, 0);
  });

  it("[REG-042] matches() is true only if the store has all requested labels", async () => {
    await using fixture = new RegionFixture();
    fixture.meta.storeList.set(1n, { ...storeMeta(1n), labels: new Map([["zone", "a"], ["engine", "x"]]) });
    const store = await get(fixture, 1n);
    assert.equal(store.matches(new Map()), true);
    assert.equal(store.matches(new Map([["zone", "a"]])), true);
    assert.equal(store.matches(new Map([["zone", "a"], ["engine", "y"]])), false);
    assert.equal(store.matches(new Map([["host", "a"]])), false);
  });

  it("[REG-039] the estimated wait decreases over time", () => {
    const store = new CachedStore(1n);
    assert.equal(store.estimatedWaitMs(0), 0);
    store.recordBusy(500, 1_000);
    assert.equal(store.estimatedWaitMs(1_200), 300);
    assert.equal(store.estimatedWaitMs(9_000), 0);
  });
});
