// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { RecentRegions } from "../../../src/region/cache/cached.ts";
import { type PeerContext, Region, toPeerInit } from "../../../src/region/cache/region.ts";
import { CachedStore } from "../../../src/region/cache/store.ts";
import { bytes, peerMeta, regionMeta } from "../../helpers/region_fixture.ts";

function region(): Region {
  const peers = [toPeerInit(peerMeta(1n, 1n), new CachedStore(1n))];
  return new Region({ meta: regionMeta(1n, "a", "b"), peers, leaderIndex: 0 });
}

function contextOf(store: CachedStore): PeerContext {
  const encodedContext = bytes("context");
  return {
    store,
    fixed: encodedContext,
    firstAttempt: encodedContext,
    kind: "plain",
    maxExecutionMs: 1,
    bucketsVersion: undefined,
  };
}

describe("RecentRegions", () => {
  it("caches the latest context per store of a region", () => {
    const [cache, cachedRegion] = [new RecentRegions(), region()];
    const [first, second] = [new CachedStore(1n), new CachedStore(2n)];
    const contexts = [first, second, first].map(contextOf);
    for (const context of contexts) cache.keep(cachedRegion, context);
    assert.deepEqual(cachedRegion.recent?.contexts, contexts.slice(1));
    assert.deepEqual([cachedRegion.start, cachedRegion.end], [bytes("a"), bytes("b")]);
  });

  it("evicts the contexts of the oldest region when full", () => {
    const cache = new RecentRegions();
    const regions = Array.from({ length: 2_050 }, region);
    for (const cachedRegion of regions) cache.keep(cachedRegion, contextOf(cachedRegion.leader.store));
    const isEvicted = regions.map(({ recent }) => recent === undefined);
    assert.deepEqual([isEvicted.indexOf(false), isEvicted.lastIndexOf(true)], [2, 1]);
    assert.deepEqual(regions[0]?.start, bytes("a"));
    cache.clear();
    assert.ok(regions.every(({ recent }) => recent === undefined));
  });
});
