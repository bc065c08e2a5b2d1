// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { compareBytes } from "../../../src/bytes/compare.ts";
import { CachedStore } from "../../../src/region/cache/store.ts";
import { Region, toPeerInit } from "../../../src/region/cache/region.ts";
import { RegionIndex } from "../../../src/region/cache/region_index.ts";
import { SeededRandom } from "../../../src/testing/seeded_random.ts";
import { bytes, peerMeta, regionMeta, type RegionOverrides } from "../../helpers/region_fixture.ts";

function region(id: bigint, start: string, end: string, overrides?: RegionOverrides): Region {
  const meta = regionMeta(id, start, end, overrides);
  return new Region({ meta, peers: [toPeerInit(peerMeta(id, 1n), new CachedStore(1n))], leaderIndex: 0 });
}

function indexOf(...regions: Region[]): RegionIndex {
  const index = new RegionIndex();
  for (const entry of regions) assert.ok(index.insert(entry));
  return index;
}

const ids = (regions: readonly Region[] | undefined): bigint[] | undefined => regions?.map(({ id }) => id);

describe("RegionIndex", () => {
  it("[REG-003] find() includes a region's start and excludes its end", () => {
    const [a, b, c] = [region(1n, "", "b"), region(2n, "b", "d"), region(3n, "f", "")];
    const index = indexOf(c, a, b);
    for (
      const [key, expected] of [["", a], ["a", a], ["b", b], ["c", b], ["d", undefined], [
        "e",
        undefined,
      ]] as const
    ) {
      assert.equal(index.find(bytes(key)), expected, key);
    }
    assert.equal(index.find(bytes("f")), c);
    assert.equal(index.find(bytes("zzz")), c);
  });

  it("[REG-003] findByEnd() excludes the start, includes the end, and treats the empty key as infinity", () => {
    const [a, b, c] = [region(1n, "", "b"), region(2n, "b", "d"), region(3n, "f", "")];
    const index = indexOf(a, b, c);
    assert.equal(index.findByEnd(bytes("b")), a);
    assert.equal(index.findByEnd(bytes("d")), b);
    assert.equal(index.findByEnd(bytes("f")), undefined);
    assert.equal(index.findByEnd(bytes("g")), c);
    assert.equal(index.findByEnd(bytes("")), c);
    assert.equal(indexOf(a, b).findByEnd(bytes("")), undefined);
  });

  it("[REG-004] insert() replaces the regions that start inside the new one", () => {
    const index = indexOf(region(1n, "a", "c"), region(2n, "c", "e"), region(3n, "e", "g"));
    const merged = region(2n, "a", "e", { version: 2n });
    assert.deepEqual(ids(index.insert(merged)), [1n, 2n]);
    assert.equal(index.size, 2);
    assert.equal(index.find(bytes("d")), merged);
    assert.equal(index.byId(1n), undefined);
    assert.equal(index.byId(2n), merged);
  });

  it("[REG-004] insert() rejects an older version or confVer of a region", () => {
    const index = indexOf(region(1n, "a", "c", { version: 3n, confVer: 4n }));
    assert.equal(index.insert(region(1n, "a", "c", { version: 2n, confVer: 9n })), undefined);
    assert.equal(index.insert(region(1n, "a", "c", { version: 3n, confVer: 3n })), undefined);
    assert.deepEqual(ids(index.insert(region(1n, "a", "c", { version: 3n, confVer: 4n }))), [1n]);
  });

  it("[REG-004] insert() rejects a region that overlaps one with a higher version, on either side", () => {
    const right = indexOf(region(1n, "c", "e", { version: 5n }));
    assert.equal(right.insert(region(2n, "a", "d", { version: 4n })), undefined);
    const left = indexOf(region(1n, "a", "z", { version: 5n }));
    assert.equal(left.insert(region(2n, "c", "d", { version: 4n })), undefined);
    assert.equal(left.size, 1);
  });

  it("[REG-004] inserting the right half of a split keeps the old region for keys of the left half", () => {
    const parent = region(1n, "a", "z");
    const right = region(2n, "m", "z", { version: 2n });
    const index = indexOf(parent);
    assert.equal(index.find(bytes("n")), parent);
    assert.deepEqual(index.insert(right), []);
    assert.equal(index.find(bytes("b")), parent);
    assert.equal(index.find(bytes("n")), right);
    // A lookup in the left half must not make the next lookup in the right half return the old region.
    assert.equal(index.find(bytes("b")), parent);
    assert.equal(index.find(bytes("y")), right);
    assert.equal(index.findByEnd(bytes("z")), right);
    assert.equal(index.findByEnd(bytes("m")), parent);
  });

  it("gapAt() returns the uncached range around a key, or the range of the region that contains it", () => {
    const index = indexOf(region(1n, "c", "e"), region(2n, "g", "i"));
    assert.deepEqual(index.gapAt(bytes("a")), { start: bytes(""), end: bytes("c") });
    assert.deepEqual(index.gapAt(bytes("f")), { start: bytes("e"), end: bytes("g") });
    assert.deepEqual(index.gapAt(bytes("x")), { start: bytes("i"), end: bytes("") });
    assert.deepEqual(index.gapAt(bytes("d")), { start: bytes("c"), end: bytes("e") });
  });

  it("gapAt() of a partly replaced region ends at the next region's start", () => {
    const index = indexOf(region(1n, "a", "n"), region(2n, "m", "n", { version: 2n }));
    assert.deepEqual(index.gapAt(bytes("b")), { start: bytes("a"), end: bytes("m") });
  });

  it("clear() discards the cached epochs, so that an older version can be inserted", () => {
    const index = indexOf(region(1n, "a", "c", { version: 3n }));
    index.clear();
    assert.equal(index.byId(1n), undefined);
    assert.deepEqual(index.insert(region(1n, "a", "c", { version: 2n })), []);
  });

  it("remove() does not remove a newer region with the same ID", () => {
    const old = region(1n, "a", "c");
    const index = indexOf(old);
    const next = region(1n, "a", "c", { version: 2n });
    index.insert(next);
    index.remove(old);
    assert.equal(index.find(bytes("b")), next);
    index.remove(next);
    assert.equal(index.find(bytes("b")), undefined);
    assert.equal(index.byId(1n), undefined);
  });

  it("[REG-003] matches a linear-search model", () => {
    const random = new SeededRandom(7);
    for (let round = 0; round < 60; round++) {
      const index = new RegionIndex();
      let model: Region[] = [];
      for (let step = 0; step < 40; step++) {
        const [start, end] = [random.int(30), random.int(30)].sort((a, b) => a - b) as [number, number];
        if (start === end) continue;
        const next = region(BigInt(step), letters(start), letters(end), { version: BigInt(step) });
        index.insert(next);
        model = model.filter(({ start }) =>
          compareBytes(start, next.start) < 0 || compareBytes(start, next.end) >= 0
        );
        model.push(next);
        model.sort((a, b) => compareBytes(a.start, b.start));
        if (random.next() < 0.2) {
          const victim = random.pick(model);
          index.remove(victim);
          model = model.filter((entry) => entry !== victim);
        }
        for (let position = 0; position < 30; position++) {
          const key = bytes(letters(position));
          const expected = model.findLast(({ start }) => compareBytes(start, key) <= 0);
          const before = model.findLast(({ start }) => compareBytes(start, key) < 0);
          assert.equal(
            index.find(key),
            expected?.contains(key) === true ? expected : undefined,
            `find ${position}`,
          );
          assert.equal(
            index.findByEnd(key),
            before?.containsByEnd(key) === true ? before : undefined,
            `end ${position}`,
          );
        }
      }
      assert.deepEqual(index.from(bytes(""), 1_000), model);
    }
  });

  it("[REG-003] matches a sorted-list model over 20,000 inserts, merges and evictions", () => {
    const random = new SeededRandom(11);
    const index = new RegionIndex();
    const model = new Map<number, Region>();
    const boundary = (position: number): string => String(position).padStart(5, "0");
    for (let step = 0; step < 20_000; step++) {
      const start = random.int(6_000);
      const end = start + (random.next() < 0.0005 ? 700 : 1);
      const next = region(BigInt(step), boundary(start), boundary(end), { version: BigInt(step) });
      const replaced = index.insert(next);
      const expectedReplaced = Array.from(
        { length: end - start },
        (_, position) => model.get(start + position),
      ).filter((entry) => entry);
      assert.deepEqual(replaced, expectedReplaced);
      for (let position = start; position < end; position++) model.delete(position);
      model.set(start, next);
      if (random.next() < 0.1) {
        const victim = random.int(6_000);
        const old = model.get(victim);
        if (old !== undefined) index.remove(old);
        model.delete(victim);
      }
    }
    const sorted = Array.from(model).sort(([a], [b]) => a - b).map(([, entry]) => entry);
    assert.ok(sorted.length > 2_000, `${sorted.length} regions`);
    assert.equal(index.size, sorted.length);
    assert.deepEqual(index.from(bytes(""), 10_000), sorted);
    assert.deepEqual(index.from(sorted[1_000]?.start ?? bytes(""), 900), sorted.slice(1_000, 1_900));
    for (const entry of sorted) assert.equal(index.find(entry.start), entry);
  });
});

function letters(position: number): string {
  return String.fromCharCode(0x61 + Math.floor(position / 5)) + String.fromCharCode(0x61 + position % 5);
}
