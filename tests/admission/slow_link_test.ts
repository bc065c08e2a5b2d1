// SPDX-License-Identifier: Apache-2.0
// Transactions on a link that has become slower. Their timestamps show that, whatever the store's queue.

import assert from "node:assert/strict";
import { test } from "node:test";
import { RecentLatency } from "../../src/pd/connection/recent_latency.ts";
import { Estimator } from "../../src/rpc/admission/estimator.ts";
import { KvGet } from "../../src/rpc/commands/descriptors.ts";
import { findBreaches } from "./contract.ts";
import { LOAD, sceneOf } from "./one_store.ts";
import { runScene } from "./run.ts";
import { Draw, type Scene, WORKLOADS } from "./scene.ts";

/** The round trips of a transaction, including its waits for the previous batch of timestamps. */
const ROUND_TRIPS = { read: 3, write: 5, optimistic: 6 } as const;

/** A load that rises to below the capacity at about the time of a latency step. */
function stepOf(seed: number, workload: keyof typeof ROUND_TRIPS): Scene {
  const draw = new Draw(seed);
  const timeoutMs = draw.log(600, 2_500);
  const rate = draw.log(60, 150) * 1_000 / timeoutMs;
  const capacity = rate * WORKLOADS[workload].requests / draw.between(0.4, 0.7);
  const [from, to] = [3 * timeoutMs, 8 * timeoutMs];
  const load = { ...LOAD, workload, timeoutMs, to };
  const loads = [
    { ...load, from: 0, pace: { rate: 0.1 * rate } },
    { ...load, from: from + timeoutMs * draw.between(-0.3, 0.7), pace: { rate: 0.9 * rate } },
  ];
  const delayMs = timeoutMs / ROUND_TRIPS[workload] * draw.between(0.6, 0.85);
  return {
    ...sceneOf({ seed, roundTripMs: draw.log(1, 10), capacity, clients: [true], loads }),
    disturbance: { kind: "latency step", from, to, delayMs, slowdown: 1 },
  };
}

for (const workload of ["read", "write", "optimistic"] as const) {
  test(`a rising load on a slower link is not an overload (${workload})`, { timeout: 300_000 }, async () => {
    const breaches: string[] = [];
    for (let seed = 1; seed <= 16; seed++) {
      const scene = stepOf(seed, workload);
      const comparison = { scene, on: await runScene(scene, true), off: await runScene(scene, false) };
      breaches.push(...findBreaches(comparison).map(({ message }) => `seed ${seed}: ${message}`));
    }
    assert.deepEqual(breaches, []);
  });
}

test("the floor rises only by a latency that PD and the store share", () => {
  const floorMs = (pdMs: number, ...storeMs: number[]): number => {
    const estimator = new Estimator(() => 1, () => pdMs);
    const flow = estimator.flow(KvGet);
    let now = 0;
    for (const [servedBefore, ms] of storeMs.entries()) {
      const sequence = estimator.onSent(flow, now);
      const sample = {
        flow,
        sequence,
        sentAt: now,
        load: 1,
        otherLoad: 0,
        flowLoad: 1,
        servedBefore,
        callRate: 0,
      };
      estimator.onEnded(sample);
      estimator.onServed(sample, 1_000, now += ms);
    }
    return estimator.floorMs;
  };
  assert.deepEqual([floorMs(200, 500), floorMs(200, 100), floorMs(2, 500)], [200, 1, 1]);
  // The store's queue has grown beyond the latency of a slow PD.
  assert.equal(floorMs(200, 100, 500), 1);
});

test("the latency of PD ignores a single slow response, and expires", () => {
  const latency = new RecentLatency();
  latency.record(0, 2);
  latency.record(100, 400);
  assert.equal(latency.ms(400), 2);
  latency.record(400, 600);
  assert.deepEqual([latency.ms(1_000), latency.ms(3_000)], [200, 0]);
});
