// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { bytes, RegionFixture, regionMeta } from "../../helpers/region_fixture.ts";

/** Splits the key space into `count` regions with numeric boundaries. */
function splitInto(fixture: RegionFixture, count: number): void {
  const boundary = (i: number): string => i === 0 || i === count ? "" : String(i).padStart(4, "0");
  fixture.meta.regions = Array.from(
    { length: count },
    (_, i) => regionMeta(BigInt(i), boundary(i), boundary(i + 1)),
  );
}

const load = (fixture: RegionFixture, i: number) => fixture.locate(String(i).padStart(4, "0") + "x");

describe("CachedRegions", () => {
  it("[REG-005] an unused region expires after 600 s plus up to 10% jitter", async () => {
    await using fixture = new RegionFixture();
    splitInto(fixture, 3);
    const region = await load(fixture, 1);
    assert.ok(
      region.expiresAt >= fixture.clock.now() + 600_000 && region.expiresAt <= fixture.clock.now() + 660_000,
    );
    await fixture.clock.advance(599_000);
    assert.equal(fixture.regions.size, 1);
    await fixture.clock.advance(62_000);
    assert.equal(fixture.regions.size, 0);
    assert.equal(fixture.regions.peek(bytes("0001x")), undefined);
  });

  it("[REG-005] access extends a region's TTL, unless it has down peers", async () => {
    await using fixture = new RegionFixture();
    splitInto(fixture, 3);
    const healthyRegion = await load(fixture, 1);
    fixture.meta.regions[2] = regionMeta(2n, "0002", "", { downPeers: [23n] });
    const degradedRegion = await load(fixture, 2);
    for (let minute = 0; minute < 30; minute++) {
      await fixture.clock.advance(60_000);
      fixture.regions.peek(bytes("0001x"));
      fixture.regions.peek(bytes("0002x"));
    }
    assert.equal(fixture.regions.peek(bytes("0001x")), healthyRegion);
    assert.equal(fixture.regions.peek(bytes("0002x")), undefined);
    assert.equal(degradedRegion.mustExpire, true);
  });

  it("[REG-007] [OBS-009] invalidate() hides a region from lookups and is idempotent", async () => {
    await using fixture = new RegionFixture();
    const region = await fixture.locate("k");
    fixture.regions.invalidate(region, "region-not-found");
    fixture.regions.invalidate(region, "other");
    assert.equal(region.invalidReason, "region-not-found");
    assert.equal(fixture.regions.peek(bytes("k")), undefined);
    assert.deepEqual(fixture.invalidated, ["region-not-found"]);
    assert.notEqual(await fixture.locate("k"), region);
  });

  it("[REG-004] a reloaded region inherits the buckets of the region it replaces", async () => {
    await using fixture = new RegionFixture();
    const buckets = { version: 4n, keys: [bytes(""), bytes("m"), bytes("")] };
    fixture.meta.regions = [regionMeta(1n, "", "", { buckets })];
    const old = await fixture.locate("k");
    fixture.meta.regions = [regionMeta(1n, "", "", { version: 2n })];
    fixture.regions.invalidate(old, "other");
    const next = await fixture.locate("k");
    assert.deepEqual(next.buckets, buckets);
    assert.equal(old.isValid, false);
  });

  it("[REG-004] after a no-leader invalidation, a reloaded region switches to the next peer if PD returns the same leader", async () => {
    await using fixture = new RegionFixture();
    fixture.regions.invalidate(await fixture.locate("k"), "no-leader");
    assert.equal((await fixture.locate("k")).leader.storeId, 2n);
    fixture.regions.invalidate(await fixture.locate("k"), "no-leader");
    fixture.meta.regions = [regionMeta(1n, "", "", { leader: 2 })];
    assert.equal((await fixture.locate("k")).leader.storeId, 3n, "a different leader from PD is used");
  });

  it("[REG-017] the sweep removes invalid regions at 50 per second", async () => {
    await using fixture = new RegionFixture();
    splitInto(fixture, 120);
    for (let i = 0; i < 120; i++) fixture.regions.invalidate(await load(fixture, i), "other");
    const cacheSizes: number[] = [];
    for (let second = 0; second < 3; second++) {
      await fixture.clock.advance(1_000);
      cacheSizes.push(fixture.regions.size);
    }
    assert.deepEqual(cacheSizes, [70, 20, 0]);
    assert.equal(fixture.clock.pendingTimers, 1, "an empty cache has no timer; the stores have theirs");
  });

  it("[REG-017] the sweep covers 20,000 regions within five minutes", async () => {
    await using fixture = new RegionFixture({ regionCacheBytes: 1 << 26 });
    const boundary = (i: number): string => i === 0 || i === 20_000 ? "" : String(i).padStart(5, "0");
    fixture.meta.regions = Array.from(
      { length: 20_000 },
      (_, i) => regionMeta(BigInt(i), boundary(i), boundary(i + 1)),
    );
    await fixture.regions.refresh(new AbortController().signal);
    assert.equal(fixture.regions.size, 20_000);
    // Advance by the TTL with maximum jitter, plus one full sweep.
    await fixture.clock.advance(660_000 + 301_000);
    assert.equal(fixture.regions.size, 0);
  });

  it("[REG-017] the sweep marks a region for expiry if one of its store epochs is stale", async () => {
    await using fixture = new RegionFixture();
    const region = await fixture.locate("k");
    await fixture.clock.advance(1_000);
    assert.equal(region.mustExpire, false);
    region.leader.store.epoch++;
    await fixture.clock.advance(1_000);
    assert.equal(region.mustExpire, true);
  });

  it("[REG-006] a region marked for a delayed reload is reloaded after the next sweep", async () => {
    await using fixture = new RegionFixture();
    const region = await fixture.locate("k");
    region.reload = "delayed";
    assert.equal(fixture.regions.peek(bytes("k")), region);
    await fixture.clock.advance(1_000);
    assert.equal(fixture.regions.peek(bytes("k")), undefined);
    assert.notEqual(await fixture.locate("k"), region);
  });

  it("evicts the least recently used regions when the cache exceeds regionCacheBytes", async () => {
    await using fixture = new RegionFixture({ regionCacheBytes: 2_100 });
    splitInto(fixture, 20);
    for (let i = 0; i < 4; i++) await load(fixture, i);
    const bytesPerRegion = fixture.regions.sizeBytes / 4;
    assert.ok(bytesPerRegion > 100);
    await load(fixture, 0);
    for (let i = 10; i < 14; i++) await load(fixture, i);
    assert.ok(fixture.regions.sizeBytes <= 2_100);
    assert.equal(fixture.regions.size, Math.floor(2_100 / bytesPerRegion));
    assert.notEqual(fixture.regions.peek(bytes("0000x")), undefined, "recently used");
    assert.equal(fixture.regions.peek(bytes("0001x")), undefined);
    assert.notEqual(fixture.regions.peek(bytes("0013x")), undefined);
    assert.ok(fixture.invalidated.every((reason) => reason === "evicted"));
  });

  it("bucket keys count toward the cache size until the region is removed", async () => {
    await using fixture = new RegionFixture();
    const region = await fixture.locate("k");
    const before = fixture.regions.sizeBytes;
    fixture.regions.updateBuckets(region, { version: 2n, keys: [bytes("a"), bytes("m")] });
    assert.ok(fixture.regions.sizeBytes > before);
    assert.equal(fixture.regions.peek(bytes("k")), region);
    fixture.regions.clear();
    assert.equal(fixture.regions.sizeBytes, 0);
  });

  it("clear() removes all regions and stops the sweep", async () => {
    await using fixture = new RegionFixture();
    splitInto(fixture, 20);
    for (let i = 0; i < 20; i++) await load(fixture, i);
    fixture.regions.clear();
    assert.equal(fixture.regions.size, 0);
    assert.equal(fixture.regions.sizeBytes, 0);
    assert.equal(fixture.clock.pendingTimers, 1, "the store cache's timer");
  });
});
