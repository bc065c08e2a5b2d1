// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { SlowScores } from "../../../src/region/cache/slow_score.ts";
import { RegionFixture } from "../../helpers/region_fixture.ts";
import { routeOf, send, TXN_GET } from "./sending.ts";

const TICK = 15_000;

/**
 * Records `count` reads of `ms` each in every interval, and returns whether the store is slow after each
 * interval.
 */
function slowAfterEach(intervals: readonly (readonly [count: number, ms: number])[]): boolean[] {
  const scores = new SlowScores(0);
  return intervals.map(([count, ms], index) => {
    for (let i = 0; i < count; i++) scores.record(ms, index * TICK + 1);
    return scores.isSlow((index + 1) * TICK);
  });
}

describe("SlowScores", () => {
  it("[REG-036] a store becomes slow if its throughput falls while its latency rises", () => {
    const degradingIntervals = [[1000, 10], [1000, 10], [500, 100], [300, 300], [200, 900]] as const;
    assert.deepEqual(slowAfterEach(degradingIntervals), [false, false, false, false, true]);
  });

  it("[REG-036] lower throughput or higher latency alone does not make a store slow", () => {
    assert.deepEqual(slowAfterEach([[1000, 10], [500, 10], [200, 10], [100, 10]]), Array(4).fill(false));
    assert.deepEqual(
      slowAfterEach([[1000, 10], [1000, 100], [1000, 1000], [1000, 9000]]),
      Array(4).fill(false),
    );
    // Changes below 10% are ignored.
    assert.deepEqual(
      slowAfterEach(Array.from({ length: 30 }, (_, i) => [1000 - i * 9, 100 + i])),
      Array(30).fill(false),
    );
  });

  it("[REG-036] one 30 s read marks a store as slow, and the score decays", () => {
    const scores = new SlowScores(0);
    scores.record(30_000, 1);
    assert.equal(scores.isSlow(1), true);
    assert.equal(scores.isSlow(10 * TICK), true, "at 80");
    assert.equal(scores.isSlow(11 * TICK), false, "at 78");
  });

  it("[REG-036] fast reads lower the score faster than idle time does", () => {
    const scores = new SlowScores(0);
    scores.markSlow(0);
    // Rising throughput lowers the score by 3 per tick instead of 2.
    for (let tick = 0; tick < 8; tick++) {
      scores.record(1, tick * TICK + 1);
      for (let i = 0; i < 10 * tick; i++) scores.record(1, tick * TICK + 1);
    }
    assert.equal(scores.isSlow(8 * TICK), false);
  });

  it("[REG-037] [REG-038] a reported score of 80 marks a store as slow, and a report within 100 ms of the previous one is ignored", () => {
    const scores = new SlowScores(0);
    scores.report(79, 0);
    assert.equal(scores.isSlow(1), false);
    scores.report(80, 99);
    assert.equal(scores.isSlow(99), false);
    scores.report(80, 100);
    assert.equal(scores.isSlow(100), true);
    scores.report(1, 200);
    assert.equal(scores.isSlow(200), false);
  });

  it("[REG-037] a reported score decays without new reports", () => {
    const scores = new SlowScores(0);
    scores.report(100, 0);
    assert.equal(scores.isSlow(60_000), true, "at 80");
    assert.equal(scores.isSlow(62_000), false, "at 79");
    scores.report(100, 62_000);
    assert.equal(scores.isSlow(62_000 + 59_000), true, "a repeated score restarts the decay");
  });
});

describe("StoreCache.isSlow()", () => {
  it("[REG-037] [RPC-023] requests health feedback from a slow store at most once per 15 s", async () => {
    await using fixture = new RegionFixture();
    const { leader: { store } } = await fixture.locate("k");
    fixture.stores.onSlowScore(1n, 100);
    assert.equal(fixture.stores.isSlow(store), true);
    assert.deepEqual(fixture.scoreRequests, []);
    await fixture.clock.advance(TICK);
    assert.equal(fixture.stores.isSlow(store), true);
    assert.equal(fixture.stores.isSlow(store), true);
    assert.deepEqual(fixture.scoreRequests, [1n]);
    await fixture.clock.advance(0);
    assert.equal(fixture.stores.isSlow(store), false, "it has recovered");
  });

  it("[REG-037] the score decays if the feedback request fails, and an unreachable store is not queried", async () => {
    await using fixture = new RegionFixture();
    const { leader: { store } } = await fixture.locate("k");
    fixture.slowScore = () => Promise.reject(new Error("no response"));
    fixture.stores.onSlowScore(1n, 100);
    for (let i = 0; i < 4; i++) {
      await fixture.clock.advance(TICK);
      assert.equal(fixture.stores.isSlow(store), true);
    }
    assert.deepEqual(fixture.scoreRequests, [1n, 1n, 1n, 1n]);
    await fixture.clock.advance(2_000);
    assert.equal(fixture.stores.isSlow(store), false);
    fixture.stores.onSlowScore(1n, 100);
    store.liveness = "unreachable";
    await fixture.clock.advance(TICK);
    assert.equal(fixture.stores.isSlow(store), true);
    assert.equal(fixture.scoreRequests.length, 4);
  });

  it("[REG-037] no SlowScores are allocated for a healthy store", async () => {
    await using fixture = new RegionFixture();
    const { leader: { store } } = await fixture.locate("k");
    fixture.stores.onSlowScore(1n, 1);
    fixture.stores.onSlowScore(77n, 100);
    await send(fixture, [], TXN_GET, undefined, { route: routeOf() });
    assert.equal(store.scores, undefined);
  });

  it("[REG-036] only prefer-leader reads record latency", async () => {
    await using fixture = new RegionFixture();
    const { leader: { store } } = await fixture.locate("k");
    for (const mode of ["mixed", "follower", "leader"] as const) {
      await send(fixture, [], TXN_GET, undefined, { route: routeOf({ mode }) });
    }
    assert.equal(store.scores, undefined);
    await send(fixture, [], TXN_GET, undefined, { route: routeOf({ mode: "prefer-leader" }) });
    assert.notEqual(store.scores, undefined);
  });
});
