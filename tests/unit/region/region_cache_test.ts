// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { TikvError } from "../../../src/errors.ts";
import type { RegionMeta } from "../../../src/region/cache/meta.ts";
import { bytes, RegionFixture, regionMeta } from "../../helpers/region_fixture.ts";

const kind = (errorKind: string) => (error: unknown): boolean =>
  TikvError.is(error) && error.kind === errorKind;

function fail(errorKind: "connection" | "codec" = "connection"): () => never {
  return () => {
    throw new TikvError(errorKind, "scripted");
  };
}

/** Splits the key space at "c", "e" and "g". */
function split(fixture: RegionFixture): void {
  fixture.meta.regions = [
    regionMeta(1n, "", "c"),
    regionMeta(2n, "c", "e"),
    regionMeta(3n, "e", "g"),
    regionMeta(4n, "g", ""),
  ];
}

/** Locates keys of all four regions concurrently and returns the region IDs. */
async function locateAll(fixture: RegionFixture): Promise<bigint[]> {
  const keys = ["a", "d", "f", "h", "b", "c", "e", "g"];
  const pendingLookups = keys.map((key) => fixture.regions.locate(bytes(key), fixture.operation()));
  return (await fixture.clock.run(Promise.all(pendingLookups))).map(({ id }) => id);
}

describe("RegionCache.locate()", () => {
  it("[REG-001] [REG-008] loads a missing region from PD once and caches it", async () => {
    await using fixture = new RegionFixture();
    split(fixture);
    assert.equal(fixture.regions.peek(bytes("d")), undefined);
    const located = await fixture.locate("d");
    assert.equal(located.id, 2n);
    assert.equal(fixture.regions.peek(bytes("d")), located);
    assert.equal(fixture.regions.peek(bytes("c")), located);
    assert.equal(fixture.regions.peek(bytes("e")), undefined);
    assert.equal(await fixture.locate("c"), located);
    assert.equal(fixture.meta.count("regionByKey"), 1);
  });

  it("[REG-001] caches a region's epoch, range, buckets, peers and stores", async () => {
    await using fixture = new RegionFixture();
    const buckets = { version: 3n, keys: [bytes("c"), bytes("d"), bytes("e")] };
    split(fixture);
    fixture.meta.regions[1] = regionMeta(2n, "c", "e", { confVer: 5n, version: 7n, leader: 1, buckets });
    const region = await fixture.locate("d");
    assert.deepEqual([region.id, region.confVer, region.version], [2n, 5n, 7n]);
    assert.deepEqual([region.start, region.end, region.buckets], [bytes("c"), bytes("e"), buckets]);
    assert.deepEqual(region.peers.map(({ storeId, store }) => [storeId, store.id, store.address]), [
      [1n, 1n, "store-1:20160"],
      [2n, 2n, "store-2:20160"],
      [3n, 3n, "store-3:20160"],
    ]);
    assert.equal(region.leader.storeId, 2n);
    assert.equal(region.isSameVersion({ id: 2n, confVer: 5n, version: 7n }), true);
    for (const other of [{ id: 3n }, { confVer: 6n }, { version: 8n }]) {
      assert.equal(region.isSameVersion({ id: 2n, confVer: 5n, version: 7n, ...other }), false);
    }
  });

  it("[REG-009] 1,000 concurrent callers in one uncached range share one lookup", async () => {
    await using fixture = new RegionFixture();
    let openGate = (): void => {};
    fixture.meta.gate = new Promise((resolve) => openGate = resolve);
    const pendingLookups = Array.from(
      { length: 1_000 },
      (_, i) => fixture.regions.locate(bytes(`key-${i}`), fixture.operation()),
    );
    await fixture.clock.advance(10);
    assert.equal(fixture.meta.count("regionByKey"), 1, "all of them wait for the first");
    openGate();
    const located = await fixture.clock.run(Promise.all(pendingLookups));
    assert.equal(new Set(located).size, 1);
    assert.equal(fixture.meta.count("regionByKey"), 1);
  });

  it("[REG-009] loads each region once if concurrent callers share an uncached range", async () => {
    await using fixture = new RegionFixture();
    split(fixture);
    fixture.meta.supportsQueryRegion = false;
    assert.deepEqual(await locateAll(fixture), [1n, 2n, 3n, 4n, 1n, 2n, 3n, 4n]);
    assert.equal(fixture.meta.count("regionByKey"), 4);
  });

  it("[PD-051] batches the remaining lookups if an uncached range spans several regions", async () => {
    await using fixture = new RegionFixture();
    split(fixture);
    assert.deepEqual(await locateAll(fixture), [1n, 2n, 3n, 4n, 1n, 2n, 3n, 4n]);
    assert.deepEqual(fixture.meta.calls.map(({ method }) => method), [
      "regionByKey",
      "store",
      "store",
      "store",
      "regionsByKeys",
    ]);
  });

  it("[PD-051] retries on the PD leader if a batch lookup returns a stale region or omits a key", async () => {
    await using fixture = new RegionFixture();
    split(fixture);
    const [first, second, third, last] = fixture.meta.regions as [
      RegionMeta,
      RegionMeta,
      RegionMeta,
      RegionMeta,
    ];
    const newer = regionMeta(3n, "e", "g", { version: 9n });
    fixture.meta.regions = [first, second, newer, last];
    fixture.regions.invalidate(await fixture.locate("f"), "epoch-not-match");
    // A lagging follower: region 3 is stale and region 4 is missing.
    let lookups = 0;
    fixture.meta.regionsByKeys = () => {
      lookups++;
      return Promise.resolve([first, second, third]);
    };
    assert.deepEqual(await locateAll(fixture), [1n, 2n, 3n, 4n, 1n, 2n, 3n, 4n]);
    assert.ok(lookups > 0);
    assert.equal((await fixture.locate("f")).version, 9n);
  });

  it("[PD-051] a batch lookup has at most 10,000 keys and omits keys whose region is already cached", async () => {
    await using fixture = new RegionFixture();
    split(fixture);
    const batchSizes: number[] = [];
    const { meta } = fixture;
    const regionsByKeys = meta.regionsByKeys.bind(meta);
    meta.regionsByKeys = (keys, options) => {
      batchSizes.push(keys.length);
      return regionsByKeys(keys, options);
    };
    await fixture.locate("a");
    // All callers wait on one uncached range that spans several regions.
    const keys = Array.from({ length: 10_500 }, (_, index) => bytes(index < 10_200 ? "d" : "f"));
    const first = fixture.regions.locate(bytes("h"), fixture.operation());
    const pendingLookups = keys.map((key) => fixture.regions.locate(key, fixture.operation()));
    const regions = await fixture.clock.run(Promise.all([first, ...pendingLookups]));
    assert.deepEqual([...new Set(regions.map(({ id }) => id))], [4n, 2n, 3n]);
    assert.deepEqual(batchSizes, [10_000, 300]);
  });

  it("[PD-051] a caller's timeout does not cancel a shared batch lookup", async () => {
    await using fixture = new RegionFixture();
    split(fixture);
    await fixture.locate("a");
    let openGate = (): void => {};
    fixture.meta.script.push(() => {
      fixture.meta.gate = new Promise((resolve) => openGate = resolve);
    });
    const longLookups = ["c", "e", "g"].map((key) => fixture.regions.locate(bytes(key), fixture.operation()));
    const shortLookup = fixture.regions.locate(bytes("f"), fixture.operation(5));
    shortLookup.catch(() => {});
    await fixture.clock.advance(10);
    assert.equal(fixture.meta.count("regionsByKeys"), 1);
    await assert.rejects(shortLookup, kind("timeout"));
    openGate();
    assert.deepEqual((await fixture.clock.run(Promise.all(longLookups))).map(({ id }) => id), [2n, 3n, 4n]);
  });

  it("[REG-009] retries a failed lookup with backoff, on the PD leader only", async () => {
    await using fixture = new RegionFixture();
    fixture.meta.script.push(fail(), fail());
    const located = await fixture.locate("k");
    assert.equal(located.id, 1n);
    assert.deepEqual(
      fixture.meta.calls.filter(({ method }) => method === "regionByKey").map((c) => c.leaderOnly),
      [
        false,
        true,
        true,
      ],
    );
    assert.deepEqual(fixture.retries, ["pdRPC", "pdRPC"]);
  });

  it("[REG-009] fails at the deadline with the last PD error", async () => {
    await using fixture = new RegionFixture();
    fixture.meta.script.push(...Array.from({ length: 50 }, () => fail()));
    const operation = fixture.operation(5_000);
    await assert.rejects(
      fixture.clock.run(fixture.regions.locate(bytes("k"), operation)),
      kind("connection"),
    );
    assert.deepEqual(operation.backoffs.waits().map(({ reason }) => reason), ["pdRPC"]);
  });

  it("[REG-009] [KS-006] fails without a retry if the region boundaries cannot be decoded", async () => {
    await using fixture = new RegionFixture();
    fixture.meta.script.push(fail("codec"));
    await assert.rejects(fixture.locate("k"), kind("codec"));
    assert.equal(fixture.meta.count("regionByKey"), 1);
    assert.deepEqual(fixture.retries, []);
  });

  it("[REG-009] fails without a retry if the region has no peers", async () => {
    await using fixture = new RegionFixture();
    fixture.meta.regions = [regionMeta(1n, "", "", { peers: [], leader: -1 })];
    await assert.rejects(fixture.locate("k"), kind("protocol"));
    assert.equal(fixture.meta.count("regionByKey"), 1);
  });

  it("[REG-009] uses the first peer as the leader if PD reports none", async () => {
    await using fixture = new RegionFixture();
    fixture.meta.regions = [regionMeta(1n, "", "", { leader: -1 })];
    assert.equal((await fixture.locate("k")).leader.storeId, 1n);
  });

  it("[REG-009] retries on the PD leader without backoff if a follower returns a wrong or stale region", async () => {
    await using fixture = new RegionFixture();
    split(fixture);
    fixture.meta.script.push(() => regionMeta(3n, "e", "g"));
    assert.equal((await fixture.locate("d")).id, 2n);
    fixture.meta.regions[1] = regionMeta(2n, "c", "e", { version: 7n });
    fixture.regions.invalidate(await fixture.locate("d"), "other");
    assert.equal((await fixture.locate("d")).version, 7n);
    fixture.regions.invalidate(await fixture.locate("d"), "other");
    fixture.meta.script.push(() => regionMeta(2n, "c", "e", { version: 6n }));
    assert.equal((await fixture.locate("d")).version, 7n);
    assert.deepEqual(fixture.retries, []);
    assert.deepEqual(fixture.meta.calls.slice(-2).map((c) => c.leaderOnly), [false, true]);
  });

  it("[REG-009] returns a stale region from the PD leader without caching it", async () => {
    await using fixture = new RegionFixture();
    fixture.meta.regions = [regionMeta(1n, "", "", { version: 9n })];
    fixture.regions.invalidate(await fixture.locate("k"), "other");
    fixture.meta.regions = [regionMeta(1n, "", "", { version: 8n })];
    assert.equal((await fixture.locate("k")).version, 8n);
    assert.equal(fixture.regions.peek(bytes("k")), undefined);
  });

  it("[REG-009] one caller's abort does not cancel a shared lookup", async () => {
    await using fixture = new RegionFixture();
    let openGate = (): void => {};
    fixture.meta.gate = new Promise((resolve) => openGate = resolve);
    const controller = new AbortController();
    const first = fixture.regions.locate(bytes("a"), fixture.operation(20_000, controller.signal));
    const second = fixture.regions.locate(bytes("b"), fixture.operation());
    first.catch(() => {});
    controller.abort("left");
    await assert.rejects(first, (reason) => reason === "left");
    openGate();
    assert.equal((await fixture.clock.run(second)).id, 1n);
    assert.equal(fixture.meta.count("regionByKey"), 1);
  });

  it("[REG-006] keeps using a cached region if its reload fails", async () => {
    await using fixture = new RegionFixture();
    const located = await fixture.locate("k");
    located.reload = "on-access";
    assert.equal(fixture.regions.peek(bytes("k")), undefined);
    fixture.meta.script.push(fail());
    assert.equal(await fixture.locate("k"), located);
    assert.deepEqual(fixture.retries, []);
    located.reload = "on-access";
    const next = await fixture.locate("k");
    assert.notEqual(next, located);
    assert.equal(located.isValid, true, "in-flight requests can keep using it");
    assert.equal(fixture.regions.peek(bytes("k")), next);
  });

  it("rejects lookups after close()", async () => {
    await using fixture = new RegionFixture();
    fixture.regions.close();
    await assert.rejects(fixture.locate("k"), kind("closed"));
  });
});

describe("RegionCache.locateByEnd()", () => {
  it("[REG-009] returns the previous region if the key is a region's start", async () => {
    await using fixture = new RegionFixture();
    split(fixture);
    const locate = (key: string) =>
      fixture.clock.run(fixture.regions.locateByEnd(bytes(key), fixture.operation()));
    assert.equal((await locate("e")).id, 2n);
    assert.equal(fixture.meta.count("previousRegion"), 1);
    assert.equal((await locate("f")).id, 3n);
    assert.equal(fixture.meta.count("previousRegion"), 1, "inside a region it is the region itself");
    assert.equal((await locate("d")).id, 2n);
    assert.equal((await locate("g")).id, 3n);
    assert.equal(fixture.meta.count("regionByKey"), 2, "both were cached by then");
  });

  it("[REG-008] returns the last region for the empty key", async () => {
    await using fixture = new RegionFixture();
    split(fixture);
    const last = await fixture.clock.run(fixture.regions.locateByEnd(bytes(""), fixture.operation()));
    assert.equal(last.id, 4n);
    assert.equal(fixture.regions.peekByEnd(bytes("")), last);
  });
});

describe("RegionCache.locateRange()", () => {
  const ids = async (fixture: RegionFixture, start: string, end: string, limit?: number) => {
    const range = { start: bytes(start), end: bytes(end) };
    const options = limit === undefined ? {} : { limit };
    const located = await fixture.clock.run(fixture.regions.locateRange(range, fixture.operation(), options));
    return located.map(({ id }) => id);
  };

  it("[REG-011] loads only the uncached subranges, in one request", async () => {
    await using fixture = new RegionFixture();
    split(fixture);
    await fixture.locate("d");
    assert.deepEqual(await ids(fixture, "", ""), [1n, 2n, 3n, 4n]);
    assert.equal(fixture.meta.count("batchScanRegions"), 1);
    assert.deepEqual(await ids(fixture, "d", "f"), [2n, 3n]);
    assert.equal(fixture.meta.count("batchScanRegions"), 1);
    assert.deepEqual(await ids(fixture, "c", "e"), [2n]);
    assert.deepEqual(await ids(fixture, "d", "d"), []);
  });

  it("[REG-012] loads regions in pages of 128", async () => {
    await using fixture = new RegionFixture();
    const boundary = (i: number): string => i === 0 || i === 500 ? "" : String(i).padStart(4, "0");
    fixture.meta.regions = Array.from(
      { length: 500 },
      (_, i) => regionMeta(BigInt(i), boundary(i), boundary(i + 1)),
    );
    assert.equal((await ids(fixture, "", "")).length, 500);
    assert.equal(fixture.meta.count("batchScanRegions"), 4);
    assert.deepEqual(await ids(fixture, "0100", "", 3), [100n, 101n, 102n]);
  });

  it("[REG-012] retries on followers after a connection error, and on the leader after a response with gaps", async () => {
    await using fixture = new RegionFixture();
    split(fixture);
    fixture.meta.script.push(fail(), () => [fixture.meta.regions[0], fixture.meta.regions[2]]);
    assert.deepEqual(await ids(fixture, "", "f"), [1n, 2n, 3n]);
    const scans = fixture.meta.calls.filter(({ method }) => method === "batchScanRegions");
    assert.deepEqual(scans.map((c) => c.leaderOnly), [false, false, true]);
    assert.deepEqual(fixture.retries, ["pdRPC", "pdRPC"]);
  });

  it("[REG-012] retries an empty response on the leader, then falls back to GetRegion", async () => {
    await using fixture = new RegionFixture();
    split(fixture);
    fixture.meta.script.push(() => [], () => []);
    assert.deepEqual(await ids(fixture, "d", "e"), [2n]);
    assert.equal(fixture.meta.count("regionByKey"), 1);
  });

  it("[REG-012] concurrent callers of one range share one request", async () => {
    await using fixture = new RegionFixture();
    split(fixture);
    const range = { start: bytes(""), end: bytes("") };
    const pendingLookups = Array.from(
      { length: 50 },
      () => fixture.regions.locateRange(range, fixture.operation()),
    );
    assert.ok(
      (await fixture.clock.run(Promise.all(pendingLookups))).every((located) => located.length === 4),
    );
    assert.equal(fixture.meta.count("batchScanRegions"), 1);
  });
});

describe("RegionCache.groupKeys()", () => {
  it("[REG-013] groups unsorted and duplicate keys by region with one request", async () => {
    await using fixture = new RegionFixture();
    split(fixture);
    const keys = ["h", "a", "d", "h", "c", "a", "f"].map(bytes);
    const groups = await fixture.clock.run(fixture.regions.groupKeys(keys, fixture.operation()));
    assert.deepEqual(groups.map(({ region, indexes }) => [region.id, indexes]), [
      [4n, [0, 3]],
      [1n, [1, 5]],
      [2n, [2, 4]],
      [3n, [6]],
    ]);
    assert.equal(fixture.meta.count("batchScanRegions"), 1);
    await fixture.clock.run(fixture.regions.groupKeys(keys, fixture.operation()));
    assert.equal(fixture.meta.calls.length, 1 + 3, "one request for regions, one for each store");
  });

  it("[REG-013] loads the regions of 5,000 keys in at most two requests", async () => {
    await using fixture = new RegionFixture({ regionCacheBytes: 1 << 24 });
    const boundary = (i: number): string => i === 0 || i === 100 ? "" : String(i * 50).padStart(4, "0");
    fixture.meta.regions = Array.from(
      { length: 100 },
      (_, i) => regionMeta(BigInt(i), boundary(i), boundary(i + 1)),
    );
    const keys = Array.from({ length: 5_000 }, (_, i) => bytes(String(i).padStart(4, "0")));
    const groups = await fixture.clock.run(fixture.regions.groupKeys(keys, fixture.operation()));
    assert.equal(groups.length, 100);
    assert.ok(groups.every(({ indexes }) => indexes.length === 50));
    assert.ok(fixture.meta.count("batchScanRegions") <= 2);
  });

  it("[REG-013] does not use BatchScanRegions for zero or one key", async () => {
    await using fixture = new RegionFixture();
    split(fixture);
    assert.deepEqual(await fixture.regions.groupKeys([], fixture.operation()), []);
    const groups = await fixture.clock.run(fixture.regions.groupKeys([bytes("d")], fixture.operation()));
    assert.deepEqual(groups.map(({ region, indexes }) => [region.id, indexes]), [[2n, [0]]]);
    assert.equal(fixture.meta.count("batchScanRegions"), 0);
  });
});
