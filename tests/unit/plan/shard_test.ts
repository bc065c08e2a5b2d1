// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import type { KeyRange } from "../../../src/bytes/key_range.ts";
import { utf8Decode, utf8Encode } from "../../../src/bytes/utf8.ts";
import { sendItems, sendRange, sendToKey } from "../../../src/plan/dispatch.ts";
import { batchByBytes, batchByCount, shardItems, shardRange } from "../../../src/plan/shard.ts";
import { STALE } from "../../../src/region/send.ts";
import { COMMANDS } from "../../../src/rpc/commands/table.ts";
import { FakeRegions, operationOn } from "../../helpers/fake_regions.ts";

const response = { regionError: undefined, error: "" };

function rangeOf(start: string, end: string): KeyRange {
  return { start: utf8Encode(start), end: utf8Encode(end) };
}

function formatRange({ start, end }: { readonly start: Uint8Array; readonly end: Uint8Array }): string {
  return `${utf8Decode(start)}-${utf8Decode(end)}`;
}

test("[RAW-020] batchByCount() never exceeds the limit", () => {
  assert.deepEqual(batchByCount([1, 2, 3, 4, 5], 2), [[1, 2], [3, 4], [5]]);
  assert.deepEqual(batchByCount([1, 2], 2), [[1, 2]]);
  const sizes = batchByCount(Array.from({ length: 1025 }, (_, i) => i), 512).map((batch) => batch.length);
  assert.deepEqual(sizes, [512, 512, 1]);
});

test("[RAW-020] batchByBytes() splits before the item that exceeds the limit, and puts an oversized item in its own batch", () => {
  const size = (item: number): number => item;
  assert.deepEqual(batchByBytes([5, 5, 5, 5], size, 10), [[5, 5], [5, 5]]);
  assert.deepEqual(batchByBytes([9, 9, 1, 9], size, 10), [[9], [9, 1], [9]]);
  assert.deepEqual(batchByBytes([1, 100, 1, 1], size, 10), [[1], [100], [1, 1]]);
  assert.deepEqual(batchByBytes([], size, 10), []);
});

test("shardRange() splits at region boundaries and returns the unresolved remainder as one shard", async () => {
  const regions = new FakeRegions(["b", "d", "f"], () => response);
  const shards = await shardRange(rangeOf("a", "e"), regions, operationOn());
  assert.deepEqual(shards.map(({ range }) => formatRange(range)), ["a-b", "b-d", "d-e"]);
  regions.maxRegionsPerLookup = 2;
  const first = await shardRange(rangeOf("a", ""), regions, operationOn());
  assert.deepEqual(first.map(({ region, range }) => [region === undefined, formatRange(range)]), [
    [false, "a-b"],
    [false, "b-d"],
    [true, "d-"],
  ]);
});

test("shardRange() returns no shards for an empty range", async () => {
  const regions = new FakeRegions(["b"], () => assert.fail("nothing is to be sent"));
  assert.deepEqual(await shardRange(rangeOf("a", "a"), regions, operationOn()), []);
});

test("sendToKey() locates the region again after a stale-region error", async () => {
  let isStale = true;
  const regions = new FakeRegions(["b"], () => {
    if (!isStale) return response;
    isStale = false;
    regions.splitAt(["c"]);
    return STALE;
  });
  const key = utf8Encode("b");
  const request = regions.request(COMMANDS.RawDelete, { key });
  assert.deepEqual(await sendToKey(regions.routing, key, { request, operation: operationOn() }), response);
  assert.deepEqual(regions.targets, ["b-", "-c"]);
});

test("[RAW-021] sendItems() regroups only the shard whose region was stale", async () => {
  let isStale = true;
  const regions = new FakeRegions(["m"], ({ region }) => {
    if (utf8Decode(region.start) !== "m" || !isStale) return response;
    isStale = false;
    regions.splitAt(["m", "t"]);
    return STALE;
  });
  const handled: string[] = [];
  await sendItems(regions.routing, {
    items: ["a", "n", "z"],
    keyOf: utf8Encode,
    maxSize: 10,
    request: (items) => regions.request(COMMANDS.RawBatchDelete, { keys: items.map(utf8Encode) }),
    onResponse: (_, items) => handled.push(items.join()),
  }, operationOn());
  assert.deepEqual(handled.sort(), ["a", "n", "z"]);
  assert.deepEqual(regions.targets.sort(), ["-m", "m-", "m-t", "t-"]);
});

test("[RAW-011] sendRange() clamps the range to each region instead of relying on the store", async () => {
  const sent: string[] = [];
  const regions = new FakeRegions(["b", "d"], () => response);
  await sendRange(regions.routing, {
    range: rangeOf("a", ""),
    request: (range) => {
      sent.push(formatRange(range));
      return regions.request(COMMANDS.RawDeleteRange, { startKey: range.start, endKey: range.end });
    },
    onResponse: () => {},
  }, operationOn());
  assert.deepEqual(sent, ["a-b", "b-d", "d-"]);
});

test("[RAW-011] sendRange() locates the regions of a long range in batches and splits a shard again if its region is stale", async () => {
  let isStale = true;
  const regions = new FakeRegions(["b", "d", "f", "h"], ({ region }) => {
    if (utf8Decode(region.start) !== "d" || !isStale) return response;
    isStale = false;
    regions.splitAt(["b", "d", "e", "f", "h"]);
    return STALE;
  });
  regions.maxRegionsPerLookup = 2;
  let handled = 0;
  await sendRange(regions.routing, {
    range: rangeOf("", ""),
    request: (range) =>
      regions.request(COMMANDS.RawDeleteRange, { startKey: range.start, endKey: range.end }),
    onResponse: () => handled++,
  }, operationOn());
  assert.equal(handled, 6);
  assert.deepEqual(regions.targets.sort(), ["-b", "b-d", "d-e", "d-f", "e-f", "f-h", "h-"]);
  assert.ok(regions.maxInFlight <= 4);
});

test("shardItems() groups synchronously if all regions are cached, and otherwise loads them", async () => {
  const regions = new FakeRegions(["b", "d"], () => response);
  const keys = ["a", "a2", "c", "a3", "e", "c2"].map((key) => utf8Encode(key));
  const located = await Promise.all(keys.map((key) => regions.locate(key)));
  const shard = (cachedKeys: number) =>
    shardItems(keys, {
      regions: Object.assign(Object.create(null), {
        peek: (key: Uint8Array) => located.slice(0, cachedKeys)[keys.indexOf(key)],
        groupKeys: regions.groupKeys.bind(regions),
      }),
      operation: operationOn(),
      keyOf: (key) => key,
      toBatches: (items) => batchByCount(items, 2),
    });
  const [cached, loading] = [shard(keys.length), shard(keys.length - 1)];
  assert.ok(Array.isArray(cached) && !Array.isArray(loading));
  const batches = cached.map(({ items }) => items.map((key) => utf8Decode(key)));
  assert.deepEqual(batches, [["a", "a2"], ["a3"], ["c", "c2"], ["e"]]);
  assert.deepEqual(await loading, cached);
});
