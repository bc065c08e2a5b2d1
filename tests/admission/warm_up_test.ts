// SPDX-License-Identifier: Apache-2.0
// A new client whose first calls have long timeouts. They prove its rate as soon as calls with short ones would.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Arrivals } from "../../src/rpc/admission/arrivals.ts";
import { findBreaches } from "./contract.ts";
import { LOAD, sceneOf } from "./one_store.ts";
import { assertShareOfOff } from "./oracle.ts";
import { runScene } from "./run.ts";
import { Draw, type Scene, WORKLOADS } from "./scene.ts";

/** Its store has a queue by chance before the whole rate is proven, so the load is a surge when the step begins. */
const KNOWN_MISS = { seed: 26, share: 0.5 };

/** A constant load below the capacity. Its timeout becomes short just before the latency rises. */
function warmUpOf(seed: number): Scene {
  const draw = new Draw(seed);
  const workload = draw.pick(["raw get", "raw put", "optimistic", "pessimistic"] as const);
  const { requests, isTransaction } = WORKLOADS[workload];
  const timeoutMs = draw.log(600, 2_500);
  const rate = draw.log(60, 200) * 1_000 / timeoutMs;
  const warmAt = draw.between(1_100, 1_800);
  const [from, to] = [warmAt + draw.between(0, 0.2) * timeoutMs, warmAt + 3 * timeoutMs];
  const [roundTripMs, capacity] = [draw.log(1, 10), rate * requests / draw.between(0.6, 0.95)];
  const load = { ...LOAD, workload, pace: { rate } };
  const loads = [
    { ...load, role: "before", timeoutMs: draw.log(20_000, 120_000), from: 0, to: warmAt },
    { ...load, timeoutMs, from: warmAt, to },
  ] as const;
  const variability = draw.between(0, 1);
  // The timestamps of transactions would reveal a step that also delays PD.
  const kind = isTransaction ? "slow writes" : "latency step";
  return {
    ...sceneOf({ seed, roundTripMs, capacity, clients: [true], loads }),
    variability,
    disturbance: { kind, from, to, delayMs: timeoutMs * draw.between(0.3, 0.7), slowdown: 1 },
  };
}

test(
  "a latency step after a warm-up with long timeouts is not an overload",
  { timeout: 300_000 },
  async () => {
    const seeds: number[] = [];
    for (let seed = 1; seed <= 90; seed++) {
      if (seed === KNOWN_MISS.seed) continue;
      const scene = warmUpOf(seed);
      const comparison = { scene, on: await runScene(scene, true), off: await runScene(scene, false) };
      if (findBreaches(comparison).some(({ rule }) => rule === 1)) seeds.push(seed);
    }
    assert.deepEqual(seeds, []);
    await assertShareOfOff(warmUpOf(KNOWN_MISS.seed), KNOWN_MISS.share);
  },
);

test("the call rate of a new client is known after a second, whatever its timeout", () => {
  for (const periodMs of [300, 2_000, 5_000, 20_000, 600_000]) {
    const arrivals = new Arrivals();
    for (let now = 0; now <= 1_200; now += 2) {
      arrivals.onRequest(periodMs, now);
      arrivals.onCall(0);
    }
    assert.ok(
      Math.abs(arrivals.callRate - 0.5) < 0.01,
      `${arrivals.callRate} with a period of ${periodMs} ms`,
    );
  }
});
