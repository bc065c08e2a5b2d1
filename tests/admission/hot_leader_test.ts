// SPDX-License-Identifier: Apache-2.0
// Reads that overload one leader while its followers have room. Without admission control, they try a follower after
// `attemptTimeoutMs`.

import assert from "node:assert/strict";
import { test } from "node:test";
import { withVirtualCluster } from "../helpers/virtual_cluster.ts";
import { countOk, countOkInSecondHalf, medianLatency } from "./contract.ts";
import { DEFAULT_TIMEOUT_MS, LOAD, sceneOf } from "./one_store.ts";
import { assertShareOfOff } from "./oracle.ts";
import { runScene } from "./run.ts";
import { ATTEMPT_TIMEOUT_MS, Draw, type Scene } from "./scene.ts";

const SLOW = { timeout: 300_000 };
const SEEDS = 4;

/** @param offered the range of the load, as a multiple of one store's capacity */
function hotLeaderOf(seed: number, offered: readonly [number, number]): Scene {
  const draw = new Draw(seed * 7_919);
  const timeoutMs = draw.chance(0.5) ? DEFAULT_TIMEOUT_MS : draw.log(15_000, 40_000);
  const capacity = draw.log(10, 20);
  const clients = Array<boolean>(draw.int(1, 3)).fill(true);
  const pace = { rate: capacity * draw.between(...offered) / clients.length };
  const load = { ...LOAD, workload: "read", region: 0, timeoutMs, from: 0, to: 5 * timeoutMs, pace } as const;
  const loads = clients.map((_, client) => ({ ...load, client }));
  const scene = sceneOf({ seed, capacity, clients, roundTripMs: draw.log(0.5, 50), loads });
  return { ...scene, stores: Array(3).fill(scene.stores[0]), hasRandomArrivals: draw.chance(0.5) };
}

for (let seed = 1; seed <= SEEDS; seed++) {
  test(`followers serve the reads that a leader has no time for (seed ${seed})`, SLOW, async () => {
    await assertShareOfOff(hotLeaderOf(seed, [1.3, 1.9]), 0.95);
  });

  test(`they also do so beside a few longer transactions (seed ${seed})`, SLOW, async () => {
    const scene = hotLeaderOf(seed, [1.2, 1.6]);
    const draw = new Draw(seed * 104_729);
    const workload = draw.pick(["optimistic", "pessimistic", "long"]);
    const pace = { rate: scene.capacity * draw.log(0.02, 0.1) };
    const longer = { ...scene.loads[0] ?? assert.fail(), workload, pace };
    await assertShareOfOff({ ...scene, loads: [...scene.loads, longer] }, 0.95);
  });

  test(`the calls of the followers' own regions still succeed (seed ${seed})`, SLOW, async () => {
    const scene = hotLeaderOf(seed, [2.5, 4]);
    const draw = new Draw(seed * 104_729);
    const workload = draw.pick(["raw get", "raw put", "optimistic"]);
    const pace = { rate: scene.capacity * draw.between(0.1, 0.2) };
    const own = [1, 2].map((region) => ({
      ...LOAD,
      workload,
      region,
      timeoutMs: 1_500,
      from: 0,
      to: scene.to,
      pace,
    }));
    const loads = [...scene.loads.map((load) => ({ ...load, client: 0 })), ...own];
    const { calls } = await runScene({ ...scene, loads }, true);
    const ownCalls = calls.filter(({ store }) => store > 0);
    assert.ok(ownCalls.length > 0);
    assert.equal(countOk(ownCalls), ownCalls.length);
  });

  test(`the excess of a leader does not make its followers collapse (seed ${seed})`, SLOW, async () => {
    const scene = hotLeaderOf(seed, [4, 8]);
    const { calls } = await runScene(scene, true);
    const stores = countOkInSecondHalf(calls, scene.to) / (scene.capacity * scene.to / 2_000);
    assert.ok(stores >= 2, `the goodput is that of ${stores} stores`);
  });
}

test("transactions that write stay with the leader, so that those which succeed are fast", SLOW, async () => {
  const scene = hotLeaderOf(1, [1.5, 2]);
  const loads = scene.loads.map((load) => ({ ...load, workload: "optimistic" } as const));
  const { calls } = await runScene({ ...scene, loads }, true);
  const served = calls.filter(({ outcome, startedAt }) => outcome === "ok" && startedAt > scene.to / 2);
  assert.ok(served.length > 0 && medianLatency(served) < ATTEMPT_TIMEOUT_MS, `${medianLatency(served)} ms`);
});

test("a backlog that has time stays with the leader", SLOW, async () => {
  await withVirtualCluster(async ({ clock, open }) => {
    const retries: unknown[] = [];
    const client = await open({ observe: (event) => event.type === "retry" && void retries.push(event) });
    const snapshot = await client.snapshot();
    await snapshot.get("key");
    const startedAt = clock.now();
    await Promise.all(Array.from({ length: 600 }, (_, index) => snapshot.get(`key/${index}`)));
    assert.ok(clock.now() - startedAt > 2 * ATTEMPT_TIMEOUT_MS);
    assert.deepEqual(retries, []);
  }, { stores: 3, storeCapacity: { serviceMs: 20 } });
});
