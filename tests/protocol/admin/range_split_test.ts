// SPDX-License-Identifier: Apache-2.0
// `ranges.split()` and `ranges.scatter()` on an embedded cluster.

import assert from "node:assert/strict";
import { test } from "node:test";
import { connect, type RangeInput } from "../../../mod.ts";
import { utf8Decode } from "../../../src/bytes/utf8.ts";
import { fault } from "../../../src/playground/mod.ts";
import { hasKind } from "../../helpers/error_kind.ts";
import { type ClientFixture, startClientFixture } from "../txn/client_fixture.ts";

/** Returns the start keys of the range's regions, according to PD. */
async function startKeys({ client, run }: ClientFixture, range: RangeInput = {}): Promise<string[]> {
  return (await run(Array.fromAsync(client.pd.regions(range)))).map(({ start }) => utf8Decode(start));
}

function numberedKeys(prefix: string, count: number): string[] {
  return Array.from({ length: count }, (_, index) => `${prefix}${String(index).padStart(5, "0")}`);
}

async function fill({ client, run }: ClientFixture, keys: readonly string[], value = "v"): Promise<void> {
  await run(client.transaction((txn) => {
    for (const key of keys) txn.put(key, value);
  }));
}

for (const apiVersion of [1, 2] as const) {
  test(`[TXN-185] split() creates regions with equal entry counts (API version ${apiVersion})`, async () => {
    await using fixture = await startClientFixture({}, { apiVersion });
    const { client, cluster, run } = fixture;
    await fill(fixture, [...numberedKeys("a/", 50), ...numberedKeys("b/", 60), ...numberedKeys("c/", 50)]);
    const { boundaries, ...otherFields } = await run(client.ranges.split({ prefix: "b/" }, { regions: 4 }));
    const expectedBoundaries = ["b/", "b/00015", "b/00030", "b/00045", "b0"];
    assert.deepEqual(boundaries.map(utf8Decode), expectedBoundaries);
    assert.deepEqual({ ...otherFields }, { borders: boundaries, regions: 5, failedRegionIds: [] });
    assert.deepEqual(await startKeys(fixture), ["", ...expectedBoundaries]);
    // Repeating the call changes nothing and sends no split request.
    const splits = cluster.calls.get("SplitRegion");
    await run(client.ranges.split({ prefix: "b/" }, { regions: 4 }, { scatter: false }));
    assert.deepEqual(await startKeys(fixture), ["", ...expectedBoundaries]);
    assert.deepEqual([splits, cluster.calls.get("SplitRegion")], [1, 1]);
  });
}

test("[TXN-185] split() creates regions of regionBytes, regardless of existing boundaries", async () => {
  await using fixture = await startClientFixture();
  const { client, cluster, run } = fixture;
  await fill(fixture, numberedKeys("small/", 100));
  await fill(fixture, numberedKeys("tall/", 20), "v".repeat(990));
  await cluster.split("tall/00007");
  const split = client.ranges.split({ start: "small/", end: "tall0" }, { regionBytes: 5_000 });
  const { boundaries } = await run(split);
  assert.deepEqual(
    boundaries.map(utf8Decode),
    ["small/", "tall/00003", "tall/00008", "tall/00013", "tall/00018", "tall0"],
  );
});

test("[TXN-185] split() divides a large range about evenly with few scans", async () => {
  await using fixture = await startClientFixture();
  const { client, cluster, run } = fixture;
  const keys = numberedKeys("n/", 10_000);
  await fill(fixture, keys, "v".repeat(20));
  await cluster.split("n/00500");
  await run(client.ranges.split({ prefix: "n/" }, { regions: 10 }, { scatter: false }));
  const boundaries = (await startKeys(fixture, { prefix: "n/" })).filter((key) => key !== "n/00500");
  assert.equal(boundaries.length, 10);
  for (const [index, key] of boundaries.slice(1).entries()) {
    const keyIndex = keys.indexOf(key);
    assert.ok(Math.abs(keyIndex - 1_000 * (index + 1)) < 100, `${key} is boundary ${index + 1}`);
  }
  assert.ok((cluster.calls.get("KvScan") ?? 0) < 20);
  // A size in the wrong unit is rejected instead of creating a region per sample.
  const before = await startKeys(fixture);
  await assert.rejects(run(client.ranges.split({ prefix: "n/" }, { regionBytes: 1 })), RangeError);
  assert.deepEqual(await startKeys(fixture), before);
});

test("[TXN-185] split() retries after a lost response until every split key is a boundary", async () => {
  await using fixture = await startClientFixture();
  const { client, cluster, run } = fixture;
  await fill(fixture, numberedKeys("k/", 10));
  const dropRule = cluster.faults.add({ method: "SplitRegion", times: 1 }, fault.dropResponse());
  const { boundaries } = await run(client.ranges.split({ prefix: "k/" }, { regions: 2 }));
  assert.equal(dropRule.hits, 1);
  assert.deepEqual(await startKeys(fixture), ["", ...boundaries.map(utf8Decode)]);
});

test("[TXN-185] [KV-008] [KV-009] scatter() spreads region leaders evenly across stores", async () => {
  await using fixture = await startClientFixture();
  const { client, run } = fixture;
  await run(client.pd.splitRegions(numberedKeys("s/", 300)));
  const { regions, failedRegionIds } = await run(client.ranges.scatter({ prefix: "s/" }));
  assert.deepEqual([regions, failedRegionIds], [301, []]);
  const leaders = new Map<bigint, number>();
  await run((async () => {
    for await (const { leader } of client.pd.regions({ prefix: "s/" })) {
      if (leader !== undefined) leaders.set(leader.storeId, (leaders.get(leader.storeId) ?? 0) + 1);
    }
  })());
  assert.equal(leaders.size, 3);
  assert.ok([...leaders.values()].every((count) => count >= 100));
});

test("[TXN-185] split() and scatter() reject invalid arguments, and an empty range is not split", async () => {
  await using fixture = await startClientFixture();
  const { client, run } = fixture;
  const { ranges } = client;
  await assert.rejects(ranges.split({ start: "m", end: "b" }, { regions: 2 }), RangeError);
  await assert.rejects(ranges.split({}, { regions: 0 }), RangeError);
  await assert.rejects(ranges.split({}, { regionBytes: NaN }), RangeError);
  await assert.rejects(ranges.split({}, {} as never), TypeError);
  await assert.rejects(ranges.split({}, { regions: 2, regionBytes: 5 } as never), TypeError);
  await assert.rejects(ranges.split({}, { count: 2 } as never), TypeError);
  await assert.rejects(ranges.split({}, { regions: 2 }, { scatters: true } as never), TypeError);
  await assert.rejects(ranges.scatter({}, { group: "a" } as never), TypeError);
  assert.deepEqual((await run(ranges.split({ start: "c", end: "c" }, { regions: 2 }))).boundaries, []);
  // Without data there are no split keys.
  assert.deepEqual((await run(ranges.split({}, { regions: 8 }))).boundaries, []);
  const raw = await run(connect(fixture.cluster, { dataMode: "raw" }));
  await assert.rejects(raw.ranges.split({}, { regions: 2 }), hasKind("unsupported"));
  await run(raw.close());
});
