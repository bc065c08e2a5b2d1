// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { TikvError } from "../../../src/errors.ts";
import type { RegionMeta } from "../../../src/region/cache/meta.ts";
import { bytes, inWorld, regionMeta, type World } from "../../helpers/region_world.ts";

const kind = (wanted: string) => (error: unknown): boolean => TikvError.is(error) && error.kind === wanted;

function fail(wanted: "connection" | "codec" = "connection"): () => never {
  return () => {
    throw new TikvError(wanted, "scripted");
  };
}

/** Splits the key space at "c", "e" and "g". */
function split(world: World): void {
  world.meta.regions = [
    regionMeta(1n, "", "c"),
    regionMeta(2n, "c", "e"),
    regionMeta(3n, "e", "g"),
    regionMeta(4n, "g", ""),
  ];
}

/** Locates keys of all four regions concurrently and returns the region IDs. */
async function locateAll(world: World): Promise<bigint[]> {
  const keys = ["a", "d", "f", "h", "b", "c", "e", "g"];
  const all = keys.map((key) => world.regions.locate(bytes(key), world.operation()));
  return (await world.clock.run(Promise.all(all))).map(({ id }) => id);
}

describe("RegionCache.locate()", () => {
  it(
    "[REG-001] [REG-008] loads a missing region from PD once and caches it",
    inWorld(async (world) => {
      split(world);
      assert.equal(world.regions.peek(bytes("d")), undefined);
      const found = await world.locate("d");
      assert.equal(found.id, 2n);
      assert.equal(world.regions.peek(bytes("d")), found);
      assert.equal(world.regions.peek(bytes("c")), found);
      assert.equal(world.regions.peek(bytes("e")), undefined);
      assert.equal(await world.locate("c"), found);
      assert.equal(world.meta.count("regionByKey"), 1);
    }),
  );

  it(
    "[REG-001] caches a region's epoch, range, buckets, peers and stores",
    inWorld(async (world) => {
      const buckets = { version: 3n, keys: [bytes("c"), bytes("d"), bytes("e")] };
      split(world);
      world.meta.regions[1] = regionMeta(2n, "c", "e", { confVer: 5n, version: 7n, leader: 1, buckets });
      const region = await world.locate("d");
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
    }),
  );

  it(
    "[REG-009] 1,000 concurrent callers in one uncached range share one lookup",
    inWorld(async (world) => {
      let open = (): void => {};
      world.meta.gate = new Promise((resolve) => open = resolve);
      const all = Array.from(
        { length: 1_000 },
        (_, i) => world.regions.locate(bytes(`key-${i}`), world.operation()),
      );
      await world.clock.advance(10);
      assert.equal(world.meta.count("regionByKey"), 1, "all of them wait for the first");
      open();
      const found = await world.clock.run(Promise.all(all));
      assert.equal(new Set(found).size, 1);
      assert.equal(world.meta.count("regionByKey"), 1);
    }),
  );

  it(
    "[REG-009] loads each region once if concurrent callers share an uncached range",
    inWorld(async (world) => {
      split(world);
      world.meta.takesKeys = false;
      assert.deepEqual(await locateAll(world), [1n, 2n, 3n, 4n, 1n, 2n, 3n, 4n]);
      assert.equal(world.meta.count("regionByKey"), 4);
    }),
  );

  it(
    "[PD-051] batches the remaining lookups once an uncached range turns out to have several regions",
    inWorld(async (world) => {
      split(world);
      assert.deepEqual(await locateAll(world), [1n, 2n, 3n, 4n, 1n, 2n, 3n, 4n]);
      assert.deepEqual(world.meta.calls.map(({ method }) => method), [
        "regionByKey",
        "store",
        "store",
        "store",
        "regionsByKeys",
      ]);
    }),
  );

  it(
    "[PD-051] retries on the PD leader if a batch lookup returns a stale region or omits a key",
    inWorld(async (world) => {
      split(world);
      const [first, second, third, last] = world.meta.regions as [
        RegionMeta,
        RegionMeta,
        RegionMeta,
        RegionMeta,
      ];
      const newer = regionMeta(3n, "e", "g", { version: 9n });
      world.meta.regions = [first, second, newer, last];
      world.regions.invalidate(await world.locate("f"), "epoch-not-match");
      // A lagging follower: region 3 is stale and region 4 is missing.
      let lookups = 0;
      world.meta.regionsByKeys = () => {
        lookups++;
        return Promise.resolve([first, second, third]);
      };
      assert.deepEqual(await locateAll(world), [1n, 2n, 3n, 4n, 1n, 2n, 3n, 4n]);
      assert.ok(lookups > 0);
      assert.equal((await world.locate("f")).version, 9n);
    }),
  );

  it(
    "[PD-051] a batch lookup has at most 10,000 keys and omits keys that were cached in the meantime",
    inWorld(async (world) => {
      split(world);
      const batchSizes: number[] = [];
      const { meta } = world;
      const regionsByKeys = meta.regionsByKeys.bind(meta);
      meta.regionsByKeys = (keys, options) => {
        batchSizes.push(keys.length);
        return regionsByKeys(keys, options);
      };
      await world.locate("a");
      // All callers wait on one uncached range that spans several regions.
      const keys = Array.from({ length: 10_500 }, (_, index) => bytes(index < 10_200 ? "d" : "f"));
      const first = world.regions.locate(bytes("h"), world.operation());
      const all = keys.map((key) => world.regions.locate(key, world.operation()));
      const regions = await world.clock.run(Promise.all([first, ...all]));
      assert.deepEqual([...new Set(regions.map(({ id }) => id))], [4n, 2n, 3n]);
      assert.deepEqual(batchSizes, [10_000, 300]);
    }),
  );

  it(
    "[PD-051] a caller's timeout does not cancel a shared batch lookup",
    inWorld(async (world) => {
      split(world);
      await world.locate("a");
      let open = (): void => {};
      world.meta.script.push(() => {
        world.meta.gate = new Promise((resolve) => open = resolve);
      });
      const long = ["c", "e", "g"].map((key) => world.regions.locate(bytes(key), world.operation()));
      const short = world.regions.locate(bytes("f"), world.operation(5));
      short.catch(() => {});
      await world.clock.advance(10);
      assert.equal(world.meta.count("regionsByKeys"), 1);
      await assert.rejects(short, kind("timeout"));
      open();
      assert.deepEqual((await world.clock.run(Promise.all(long))).map(({ id }) => id), [2n, 3n, 4n]);
    }),
  );

  it(
    "[REG-009] retries a failed lookup with backoff, on the PD leader only",
    inWorld(async (world) => {
      world.meta.script.push(fail(), fail());
      const found = await world.locate("k");
      assert.equal(found.id, 1n);
      assert.deepEqual(
        world.meta.calls.filter(({ method }) => method === "regionByKey").map((c) => c.leaderOnly),
        [
          false,
          true,
          true,
        ],
      );
      assert.deepEqual(world.retries, ["pdRPC", "pdRPC"]);
    }),
  );

  it(
    "[REG-009] fails at the deadline with the last PD error",
    inWorld(async (world) => {
      world.meta.script.push(...Array.from({ length: 50 }, () => fail()));
      const operation = world.operation(5_000);
      await assert.rejects(world.clock.run(world.regions.locate(bytes("k"), operation)), kind("connection"));
      assert.deepEqual(operation.backoffs.causes().map(({ reason }) => reason), ["pdRPC"]);
    }),
  );

  it(
    "[REG-009] [KS-006] fails without a retry on undecodable boundaries",
    inWorld(async (world) => {
      world.meta.script.push(fail("codec"));
      await assert.rejects(world.locate("k"), kind("codec"));
      assert.equal(world.meta.count("regionByKey"), 1);
      assert.deepEqual(world.retries, []);
    }),
  );

  it(
    "[REG-009] fails without a retry on a region without peers",
    inWorld(async (world) => {
      world.meta.regions = [regionMeta(1n, "", "", { peers: [], leader: -1 })];
      await assert.rejects(world.locate("k"), kind("protocol"));
      assert.equal(world.meta.count("regionByKey"), 1);
    }),
  );

  it(
    "[REG-009] uses the first peer of a region without a leader",
    inWorld(async (world) => {
      world.meta.regions = [regionMeta(1n, "", "", { leader: -1 })];
      assert.equal((await world.locate("k")).leader.storeId, 1n);
    }),
  );

  it(
    "[REG-009] retries on the PD leader without backoff if a follower returns a wrong or stale region",
    inWorld(async (world) => {
      split(world);
      world.meta.script.push(() => regionMeta(3n, "e", "g"));
      assert.equal((await world.locate("d")).id, 2n);
      world.meta.regions[1] = regionMeta(2n, "c", "e", { version: 7n });
      world.regions.invalidate(await world.locate("d"), "other");
      assert.equal((await world.locate("d")).version, 7n);
      world.regions.invalidate(await world.locate("d"), "other");
      world.meta.script.push(() => regionMeta(2n, "c", "e", { version: 6n }));
      assert.equal((await world.locate("d")).version, 7n);
      assert.deepEqual(world.retries, []);
      assert.deepEqual(world.meta.calls.slice(-2).map((c) => c.leaderOnly), [false, true]);
    }),
  );

  it(
    "[REG-009] returns a stale region from the PD leader without caching it",
    inWorld(async (world) => {
      world.meta.regions = [regionMeta(1n, "", "", { version: 9n })];
      world.regions.invalidate(await world.locate("k"), "other");
      world.meta.regions = [regionMeta(1n, "", "", { version: 8n })];
      assert.equal((await world.locate("k")).version, 8n);
      assert.equal(world.regions.peek(bytes("k")), undefined);
    }),
  );

  it(
    "[REG-009] one caller's abort does not cancel a shared lookup",
    inWorld(async (world) => {
      let open = (): void => {};
      world.meta.gate = new Promise((resolve) => open = resolve);
      const controller = new AbortController();
      const first = world.regions.locate(bytes("a"), world.operation(20_000, controller.signal));
      const second = world.regions.locate(bytes("b"), world.operation());
      first.catch(() => {});
      controller.abort("left");
      await assert.rejects(first, (reason) => reason === "left");
      open();
      assert.equal((await world.clock.run(second)).id, 1n);
      assert.equal(world.meta.count("regionByKey"), 1);
    }),
  );

  it(
    "[REG-006] keeps using a cached region if its reload fails",
    inWorld(async (world) => {
      const found = await world.locate("k");
      found.reload = "on-access";
      assert.equal(world.regions.peek(bytes("k")), undefined);
      world.meta.script.push(fail());
      assert.equal(await world.locate("k"), found);
      assert.deepEqual(world.retries, []);
      found.reload = "on-access";
      const next = await world.locate("k");
      assert.notEqual(next, found);
      assert.equal(found.isValid, true, "in-flight requests can keep using it");
      assert.equal(world.regions.peek(bytes("k")), next);
    }),
  );

  it(
    "rejects lookups after close()",
    inWorld(async (world) => {
      world.regions.close();
      await assert.rejects(world.locate("k"), kind("closed"));
    }),
  );
});

describe("RegionCache.locateByEnd()", () => {
  it(
    "[REG-009] returns the previous region if the key is a region's start",
    inWorld(async (world) => {
      split(world);
      const locate = (key: string) =>
        world.clock.run(world.regions.locateByEnd(bytes(key), world.operation()));
      assert.equal((await locate("e")).id, 2n);
      assert.equal(world.meta.count("previousRegion"), 1);
      assert.equal((await locate("f")).id, 3n);
      assert.equal(world.meta.count("previousRegion"), 1, "inside a region it is the region itself");
      assert.equal((await locate("d")).id, 2n);
      assert.equal((await locate("g")).id, 3n);
      assert.equal(world.meta.count("regionByKey"), 2, "both were cached by then");
    }),
  );

  it(
    "[REG-008] returns the last region for the empty key",
    inWorld(async (world) => {
      split(world);
      const last = await world.clock.run(world.regions.locateByEnd(bytes(""), world.operation()));
      assert.equal(last.id, 4n);
      assert.equal(world.regions.peekByEnd(bytes("")), last);
    }),
  );
});

describe("RegionCache.locateRange()", () => {
  const ids = async (world: World, start: string, end: string, limit?: number) => {
    const range = { start: bytes(start), end: bytes(end) };
    const options = limit === undefined ? {} : { limit };
    const found = await world.clock.run(world.regions.locateRange(range, world.operation(), options));
    return found.map(({ id }) => id);
  };

  it(
    "[REG-011] loads only the uncached subranges, in one request",
    inWorld(async (world) => {
      split(world);
      await world.locate("d");
      assert.deepEqual(await ids(world, "", ""), [1n, 2n, 3n, 4n]);
      assert.equal(world.meta.count("batchScanRegions"), 1);
      assert.deepEqual(await ids(world, "d", "f"), [2n, 3n]);
      assert.equal(world.meta.count("batchScanRegions"), 1);
      assert.deepEqual(await ids(world, "c", "e"), [2n]);
      assert.deepEqual(await ids(world, "d", "d"), []);
    }),
  );

  it(
    "[REG-012] loads regions in pages of 128",
    inWorld(async (world) => {
      const border = (i: number): string => i === 0 || i === 500 ? "" : String(i).padStart(4, "0");
      world.meta.regions = Array.from(
        { length: 500 },
        (_, i) => regionMeta(BigInt(i), border(i), border(i + 1)),
      );
      assert.equal((await ids(world, "", "")).length, 500);
      assert.equal(world.meta.count("batchScanRegions"), 4);
      assert.deepEqual(await ids(world, "0100", "", 3), [100n, 101n, 102n]);
    }),
  );

  it(
    "[REG-012] retries on followers after a connection error, and on the leader after a response with gaps",
    inWorld(async (world) => {
      split(world);
      world.meta.script.push(fail(), () => [world.meta.regions[0], world.meta.regions[2]]);
      assert.deepEqual(await ids(world, "", "f"), [1n, 2n, 3n]);
      const scans = world.meta.calls.filter(({ method }) => method === "batchScanRegions");
      assert.deepEqual(scans.map((c) => c.leaderOnly), [false, false, true]);
      assert.deepEqual(world.retries, ["pdRPC", "pdRPC"]);
    }),
  );

  it(
    "[REG-012] retries an empty response on the leader, then falls back to GetRegion",
    inWorld(async (world) => {
      split(world);
      world.meta.script.push(() => [], () => []);
      assert.deepEqual(await ids(world, "d", "e"), [2n]);
      assert.equal(world.meta.count("regionByKey"), 1);
    }),
  );

  it(
    "[REG-012] concurrent callers of one range share one request",
    inWorld(async (world) => {
      split(world);
      const range = { start: bytes(""), end: bytes("") };
      const all = Array.from({ length: 50 }, () => world.regions.locateRange(range, world.operation()));
      assert.ok((await world.clock.run(Promise.all(all))).every((found) => found.length === 4));
      assert.equal(world.meta.count("batchScanRegions"), 1);
    }),
  );
});

describe("RegionCache.groupKeys()", () => {
  it(
    "[REG-013] groups unsorted and duplicate keys by region with one request",
    inWorld(async (world) => {
      split(world);
      const keys = ["h", "a", "d", "h", "c", "a", "f"].map(bytes);
      const groups = await world.clock.run(world.regions.groupKeys(keys, world.operation()));
      assert.deepEqual(groups.map(({ region, indexes }) => [region.id, indexes]), [
        [4n, [0, 3]],
        [1n, [1, 5]],
        [2n, [2, 4]],
        [3n, [6]],
      ]);
      assert.equal(world.meta.count("batchScanRegions"), 1);
      await world.clock.run(world.regions.groupKeys(keys, world.operation()));
      assert.equal(world.meta.calls.length, 1 + 3, "one request for regions, one for each store");
    }),
  );

  it(
    "[REG-013] loads the regions of 5,000 keys in at most two requests",
    inWorld(async (world) => {
      const border = (i: number): string => i === 0 || i === 100 ? "" : String(i * 50).padStart(4, "0");
      world.meta.regions = Array.from(
        { length: 100 },
        (_, i) => regionMeta(BigInt(i), border(i), border(i + 1)),
      );
      const keys = Array.from({ length: 5_000 }, (_, i) => bytes(String(i).padStart(4, "0")));
      const groups = await world.clock.run(world.regions.groupKeys(keys, world.operation()));
      assert.equal(groups.length, 100);
      assert.ok(groups.every(({ indexes }) => indexes.length === 50));
      assert.ok(world.meta.count("batchScanRegions") <= 2);
    }, { regionCacheBytes: 1 << 24 }),
  );

  it(
    "[REG-013] does not use BatchScanRegions for zero or one key",
    inWorld(async (world) => {
      split(world);
      assert.deepEqual(await world.regions.groupKeys([], world.operation()), []);
      const groups = await world.clock.run(world.regions.groupKeys([bytes("d")], world.operation()));
      assert.deepEqual(groups.map(({ region, indexes }) => [region.id, indexes]), [[2n, [0]]]);
      assert.equal(world.meta.count("batchScanRegions"), 0);
    }),
  );
});
