// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import type { Region } from "../../../src/playground/state/regions.ts";
import { clampToRegion, RegionMap, regionsIn } from "../../../src/playground/state/regions.ts";
import { bytes, text } from "../../helpers/gen_client.ts";

function newMap(storeIds: readonly bigint[] = [1n, 2n, 3n]): RegionMap {
  let lastId = 100n;
  return new RegionMap(() => ++lastId, storeIds);
}

function bounds(regions: readonly Region[]): string[] {
  return regions.map(({ start, end }) => `${text(start)}..${text(end)}`);
}

test("RegionMap starts with one region that covers all keys and has its leader on the first store", () => {
  const map = newMap();
  const [region] = map.all();
  assert.deepEqual(bounds(map.all()), [".."]);
  assert.equal(region?.leader?.storeId, 1n);
  assert.deepEqual([region?.confVer, region?.version], [1n, 1n]);
  assert.deepEqual(region?.peers.map(({ storeId }) => storeId), [1n, 2n, 3n]);
});

test("[TST-002] split() gives the original ID to the rightmost region and increases the version by the number of split keys", () => {
  const map = newMap();
  const original = map.byKey(bytes("x"));
  const splitRegions = map.split(original.id, [bytes("m"), bytes("c")]);
  assert.deepEqual(bounds(splitRegions), ["..c", "c..m", "m.."]);
  assert.deepEqual(splitRegions.map(({ version }) => version), [3n, 3n, 3n]);
  assert.deepEqual(splitRegions.map(({ confVer }) => confVer), [1n, 1n, 1n]);
  assert.equal(splitRegions[2]?.id, original.id);
  assert.notEqual(splitRegions[0]?.id, original.id);
  assert.deepEqual(splitRegions.map(({ leader }) => leader?.storeId), [1n, 1n, 1n]);
  const peerIds = splitRegions.flatMap(({ peers }) => peers.map(({ id }) => id));
  assert.equal(new Set(peerIds).size, 9);
  assert.deepEqual(bounds(map.all()), ["..c", "c..m", "m.."]);
});

test("on() lists a store's regions after peer changes", () => {
  const map = newMap();
  map.split(map.byKey(bytes("")).id, [bytes("c"), bytes("m")]);
  const middle = map.byKey(bytes("d"));
  map.scatter([1n, 2n, 3n, 4n]);
  assert.deepEqual([1n, 2n, 3n, 4n].map((id) => bounds(map.regionsOnStore(id))), [
    ["..c", "m.."],
    ["..c", "c..m"],
    ["..c", "c..m", "m.."],
    ["c..m", "m.."],
  ]);
  map.removePeer(middle.id, 3n);
  assert.deepEqual(bounds(map.regionsOnStore(3n)), ["..c", "m.."]);
  assert.deepEqual(map.regionsOnStore(9n), []);
});

test("split() rejects keys outside the region or equal to its start", () => {
  const map = newMap();
  map.split(map.byKey(bytes("")).id, [bytes("m")]);
  const right = map.byKey(bytes("z"));
  assert.throws(() => map.split(right.id, [bytes("a")]), RangeError);
  assert.throws(() => map.split(right.id, [bytes("m")]), RangeError);
  assert.throws(() => map.split(right.id, [bytes("")]), RangeError);
  assert.deepEqual(bounds(map.all()), ["..m", "m.."]);
});

test("[TST-002] merge() keeps the target's ID and sets a version above that of both regions", () => {
  const map = newMap();
  map.split(map.byKey(bytes("")).id, [bytes("m")]);
  const [left, right] = map.all();
  if (left === undefined || right === undefined) throw new Error("two regions expected");
  const merged = map.merge(right.id, left.id);
  assert.equal(merged.id, left.id);
  // PrepareMerge raises the source's version from 2 to 3; CommitMerge sets max(3, 2) + 1.
  assert.equal(merged.version, 4n);
  assert.deepEqual(bounds(map.all()), [".."]);
  assert.equal(map.byId(right.id), undefined);
});

test("merge() merges into either neighbor and rejects non-adjacent regions", () => {
  const map = newMap();
  map.split(map.byKey(bytes("")).id, [bytes("b"), bytes("d"), bytes("f")]);
  const [first, second, third] = map.all();
  if (first === undefined || second === undefined || third === undefined) throw new Error("regions expected");
  assert.throws(() => map.merge(first.id, third.id), RangeError);
  map.merge(first.id, second.id);
  assert.deepEqual(bounds(map.all()), ["..d", "d..f", "f.."]);
  assert.equal(map.all()[0]?.id, second.id);
  map.merge(third.id, second.id);
  assert.deepEqual(bounds(map.all()), ["..f", "f.."]);
  assert.deepEqual([map.byKey(bytes("e")).id, map.byId(third.id)], [second.id, undefined]);
});

test("setLeader() changes only the leader, the term and the leader reported to PD", () => {
  const map = newMap();
  const before = map.byKey(bytes("k"));
  const after = map.setLeader(before.id, 3n);
  assert.deepEqual(
    { ...after, leader: before.leader, reportedLeader: before.leader, term: before.term },
    before,
  );
  assert.equal(after.leader?.storeId, 3n);
  assert.equal(after.term, before.term + 1n);
  const leaderless = map.setLeader(before.id, undefined);
  assert.deepEqual([leaderless.leader, leaderless.reportedLeader?.storeId], [undefined, 3n]);
  assert.throws(() => map.setLeader(before.id, 9n), RangeError);
});

test("addPeer() and removePeer() increment conf_ver, and removing the leader leaves the region leaderless", () => {
  const map = newMap([1n, 2n]);
  const id = map.byKey(bytes("k")).id;
  assert.equal(map.addPeer(id, 3n, "learner").confVer, 2n);
  assert.throws(() => map.setLeader(id, 3n), RangeError);
  assert.equal(map.addPeer(id, 3n).confVer, 3n);
  assert.equal(map.addPeer(id, 3n).confVer, 3n);
  const after = map.removePeer(id, 1n);
  assert.equal(after.confVer, 4n);
  assert.equal(after.leader, undefined);
  assert.equal(after.version, 1n);
});

test("byKey() finds the region on both sides of every boundary", () => {
  const map = newMap();
  map.split(map.byKey(bytes("")).id, [bytes("b"), bytes("d")]);
  for (
    const [key, expected] of [["", "..b"], ["azz", "..b"], ["b", "b..d"], ["czz", "b..d"], ["d", "d.."], [
      "zz",
      "d..",
    ]] as const
  ) {
    assert.deepEqual(bounds([map.byKey(bytes(key))]), [expected], key);
  }
});

test("regionsIn() returns the regions that overlap the range, up to the limit", () => {
  const map = newMap();
  map.split(map.byKey(bytes("")).id, [bytes("b"), bytes("d"), bytes("f")]);
  const inRange = (start: string, end: string, limit = 0) =>
    bounds(regionsIn(map.all(), { start: bytes(start), end: bytes(end) }, limit));
  assert.deepEqual(inRange("", ""), ["..b", "b..d", "d..f", "f.."]);
  assert.deepEqual(inRange("c", "d"), ["b..d"]);
  assert.deepEqual(inRange("c", "dd"), ["b..d", "d..f"]);
  assert.deepEqual(inRange("", "", 2), ["..b", "b..d"]);
});

test("clampToRegion() intersects a range with the region, treating an empty end as unbounded", () => {
  const map = newMap();
  const [, middle] = map.split(map.byKey(bytes("")).id, [bytes("b"), bytes("d")]);
  if (middle === undefined) throw new Error("region expected");
  const clamped = clampToRegion(middle, { start: bytes("a"), end: bytes("") });
  assert.deepEqual([text(clamped.start), text(clamped.end)], ["b", "d"]);
});
