// SPDX-License-Identifier: Apache-2.0
// A store without a queue whose latency is a large part of the timeout, so that calls cannot afford to lose round trips.

import assert from "node:assert/strict";
import { test } from "node:test";
import { countOk } from "./contract.ts";
import { LOAD, sceneOf } from "./one_store.ts";
import { runScene } from "./run.ts";
import { Draw, type Scene } from "./scene.ts";
import { describeComparison } from "./timeline.ts";

const SLOW = { timeout: 300_000 };

/** A light load is followed by many calls. The latency of the link or of the store differs from request to request. */
function surgeOf(seed: number): Scene {
  const draw = new Draw(seed * 7_919);
  const timeoutMs = draw.log(300, 3_000);
  const latencyMs = timeoutMs * draw.between(0.25, 0.35);
  const load = { ...LOAD, workload: draw.pick(["raw get", "raw put", "batch put"] as const), timeoutMs };
  const from = timeoutMs * draw.between(3, 5);
  const calls = draw.int(150, 350);
  const surge = draw.pick([
    { to: from + 1.5 * timeoutMs, pace: { callers: calls } },
    { to: from + 1.5 * timeoutMs, pace: { rate: calls * 1_000 / timeoutMs } },
    { to: from + 10, pace: { rate: calls * 100 } },
  ]);
  const loads = [
    { ...load, from: 0, to: from, pace: { rate: draw.log(4, 25) * 1_000 / timeoutMs } },
    { ...load, from, ...surge },
  ];
  const scene = sceneOf({ seed, roundTripMs: 1, capacity: Infinity, clients: [true], loads });
  return draw.chance(0.6)
    ? { ...scene, roundTripMs: latencyMs, jitter: draw.between(0.3, 0.6), stores: [undefined] }
    : {
      ...scene,
      variability: draw.between(0.1, 0.2),
      stores: [{ serviceMs: latencyMs, concurrency: 10_000 }],
    };
}

for (let seed = 1; seed <= 24; seed++) {
  test(`the noise of a light load does not hold back a surge (seed ${seed})`, SLOW, async () => {
    const scene = surgeOf(seed);
    const [on, off] = [await runScene(scene, true), await runScene(scene, false)];
    const [failures, expected] = [on, off].map(({ calls }) => calls.length - countOk(calls));
    assert.equal(failures, expected, describeComparison({ scene, on, off }));
  });
}
