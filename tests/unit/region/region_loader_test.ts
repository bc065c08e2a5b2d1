// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { TikvError } from "../../../src/errors.ts";
import type { Region } from "../../../src/region/cache/region.ts";
import type { CachedStore } from "../../../src/region/cache/store.ts";
import { hasGap } from "../../../src/region/cache/loader.ts";
import { bytes, peerMeta, RegionFixture, regionMeta, storeMeta } from "../../helpers/region_fixture.ts";

const isRegionUnavailable = (error: unknown): boolean =>
  TikvError.is(error) && error.kind === "region-unavailable";

describe("RegionLoader", () => {
  it("[REG-002] omits peers that are down, on removed stores or on stores without an address", async () => {
    await using fixture = new RegionFixture();
    const peers = [1n, 2n, 3n, 4n].map((storeId) => peerMeta(1n, storeId));
    fixture.meta.storeList.set(3n, { ...storeMeta(3n), address: "" });
    // PD has no record of store 4, as if it had been removed.
    fixture.meta.regions = [regionMeta(1n, "", "", { peers, downPeers: [11n], leader: 1 })];
    const result = await fixture.locate("k");
    assert.deepEqual(result.peers.map(({ storeId }) => storeId), [2n]);
    assert.equal(result.leader.storeId, 2n);
    assert.equal(result.mustExpire, true);
  });

  it("[REG-031] loads the stores of a large cluster with one request", async () => {
    await using fixture = new RegionFixture();
    for (let id = 1n; id <= 200n; id++) fixture.meta.storeList.set(id, storeMeta(id));
    const boundary = (i: number): string => i === 0 || i === 100 ? "" : String(i).padStart(3, "0");
    fixture.meta.regions = Array.from({ length: 100 }, (_, i) => {
      const peers = [0, 1, 2].map((offset) => peerMeta(BigInt(i), BigInt((2 * i + offset) % 200 + 1)));
      return regionMeta(BigInt(i), boundary(i), boundary(i + 1), { peers });
    });
    await fixture.clock.run(
      fixture.regions.locateRange({ start: bytes(""), end: bytes("") }, fixture.operation()),
    );
    assert.deepEqual([fixture.meta.count("stores"), fixture.meta.count("store")], [1, 0]);
    assert.equal(fixture.stores.all().length, 200);
  });

  it("[REG-033] [REG-002] omits TiFlash peers without marking the region for expiry", async () => {
    await using fixture = new RegionFixture();
    const labels = (engine: string): ReadonlyMap<string, string> => new Map([["engine", engine]]);
    fixture.meta.storeList.set(1n, { ...storeMeta(1n), labels: labels("tiflash") });
    fixture.meta.storeList.set(2n, { ...storeMeta(2n), labels: labels("tiflash_compute") });
    fixture.meta.storeList.set(3n, { ...storeMeta(3n), labels: labels("tikv") });
    fixture.meta.regions = [regionMeta(1n, "", "", { leader: 7 })];
    const result = await fixture.locate("k");
    assert.deepEqual(result.peers.map(({ storeId }) => storeId), [3n]);
    // PD reported no leader, so the first eligible peer is used.
    assert.equal(result.leader.storeId, 3n);
    assert.equal(result.mustExpire, false);
  });

  it("[REG-002] omits witnesses, except for the leader", async () => {
    await using fixture = new RegionFixture();
    const peers = [1n, 2n, 3n].map((storeId) => ({ ...peerMeta(1n, storeId), isWitness: storeId !== 2n }));
    fixture.meta.regions = [regionMeta(1n, "", "", { peers, leader: 2 })];
    const result = await fixture.locate("k");
    assert.deepEqual(result.peers.map(({ storeId }) => storeId), [2n, 3n]);
    assert.equal(result.leader.storeId, 3n);
  });

  it("[REG-002] uses the first remaining peer as the leader if the leader is down", async () => {
    await using fixture = new RegionFixture();
    fixture.meta.regions = [regionMeta(1n, "", "", { downPeers: [11n] })];
    const result = await fixture.locate("k");
    assert.equal(result.leader.storeId, 2n);
    assert.equal(result.mustExpire, true);
  });

  it("[REG-002] keeps all peers if PD reports all of them as down, as after a cluster restart", async () => {
    await using fixture = new RegionFixture();
    fixture.meta.regions = [regionMeta(1n, "", "", { downPeers: [11n, 12n, 13n] })];
    assert.equal((await fixture.locate("k")).peers.length, 3);
  });

  it("[REG-002] locate() fails for a region with no available peer, and a range load skips it", async () => {
    await using fixture = new RegionFixture();
    const peers = [peerMeta(2n, 8n)];
    fixture.meta.regions = [
      regionMeta(1n, "", "c"),
      regionMeta(2n, "c", "e", { peers }),
      regionMeta(3n, "e", ""),
    ];
    const operation = fixture.operation(3_000);
    await assert.rejects(fixture.clock.run(fixture.regions.locate(bytes("d"), operation)), (error) => {
      return TikvError.is(error) && (error.kind === "connection" || isRegionUnavailable(error));
    });
    const load = fixture.loader.byRanges([{ start: bytes(""), end: bytes("") }], 10, {
      signal: new AbortController().signal,
      leaderOnly: false,
    });
    const { regions, isComplete } = await fixture.clock.run(load);
    assert.deepEqual(regions.map(({ id }) => id), [1n, 3n]);
    assert.equal(isComplete, true);
  });

  it("[REG-020] [OBS-009] [OBS-010] [OBS-011] emits a region-load event with the reason and the region count", async () => {
    await using fixture = new RegionFixture();
    await fixture.locate("k");
    assert.deepEqual(
      fixture.events.flatMap((event) => event.type === "region-load" ? [[event.reason, event.regions]] : []),
      [["key", 1]],
    );
  });

  it("[REG-012] hasGap() detects ranges that the returned regions do not cover", () => {
    const range = (start: string, end: string) => ({ start: bytes(start), end: bytes(end) });
    const cases: [string, [string, string][], [string, string][], boolean][] = [
      ["all of it", [["", ""]], [["", "c"], ["c", ""]], false],
      ["nothing", [["a", "b"]], [], true],
      ["the start is missing", [["a", "d"]], [["b", ""]], true],
      ["the middle is missing", [["a", "z"]], [["", "c"], ["d", ""]], true],
      ["the end is missing", [["a", "z"]], [["", "c"], ["c", "x"]], true],
      ["two ranges in one region", [["a", "b"], ["c", "d"]], [["", "z"]], false],
      ["a gap between the ranges", [["a", "b"], ["x", "y"]], [["", "c"], ["w", "z"]], false],
      ["a point", [["b", "b\0"]], [["a", "c"]], false],
      ["unbounded in a bounded region", [["a", ""]], [["", "z"]], true],
    ];
    for (const [name, ranges, regions, expected] of cases) {
      const result = hasGap(ranges.map(([a, b]) => range(a, b)), regions.map(([a, b]) => range(a, b)));
      assert.equal(result, expected, name);
    }
  });
});

describe("Region", () => {
  async function withBuckets(...boundaries: string[]): Promise<Region> {
    await using fixture = new RegionFixture();
    const buckets = { version: 2n, keys: boundaries.map(bytes) };
    fixture.meta.regions = [
      regionMeta(1n, "", "b"),
      regionMeta(2n, "b", "y", { buckets }),
      regionMeta(3n, "y", ""),
    ];
    return await fixture.locate("m");
  }

  it("[REG-015] bucketOf() returns a key's bucket, clamped to the region", async () => {
    const result = await withBuckets("b", "f", "m", "y");
    const range = (start: string, end: string) => ({ start: bytes(start), end: bytes(end) });
    assert.deepEqual(result.bucketOf(bytes("b")), range("b", "f"));
    assert.deepEqual(result.bucketOf(bytes("g")), range("f", "m"));
    assert.deepEqual(result.bucketOf(bytes("m")), range("m", "y"));
    assert.deepEqual((await withBuckets("a", "m", "z")).bucketOf(bytes("c")), range("b", "m"));
    assert.deepEqual((await withBuckets("a", "m", "z")).bucketOf(bytes("x")), range("m", "y"));
    assert.deepEqual((await withBuckets()).bucketOf(bytes("x")), range("b", "y"));
  });

  it("[REG-015] updateBuckets() accepts only a newer version", async () => {
    const result = await withBuckets("b", "y");
    assert.equal(result.updateBuckets({ version: 2n, keys: [] }), false);
    assert.equal(result.updateBuckets({ version: 3n, keys: [bytes("b"), bytes("k")] }), true);
    assert.equal(result.updateBuckets(undefined), false);
    assert.equal(result.buckets?.version, 3n);
  });

  it("[REG-016] updateLeader() switches the leader, refreshes its store epoch and emits one event", async () => {
    await using fixture = new RegionFixture();
    const result = await fixture.locate("m");
    const second = result.peers[1]?.store as CachedStore;
    second.epoch++;
    const leaderEvents = () => fixture.events.filter(({ type }) => type === "region-leader");
    fixture.regions.updateLeader(result, 1);
    assert.deepEqual(leaderEvents(), [{ type: "region-leader", regionId: 1n, storeId: 2n }]);
    fixture.regions.updateLeader(result, 1);
    assert.equal(leaderEvents().length, 1);
    assert.equal(result.leader.storeId, 2n);
    assert.equal(result.leader.storeEpoch, result.leader.store.epoch);
  });
});
