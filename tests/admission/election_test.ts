// SPDX-License-Identifier: Apache-2.0
// One of a store's two regions has no leader for longer than the timeout, while the load stays below the capacity. Its
// requests wait in the store's queue with the others, but end with a region error.

import { test } from "node:test";
import { LOAD, sceneOf } from "./one_store.ts";
import { assertShareOfOff } from "./oracle.ts";
import { Draw, type Scene, WORKLOADS } from "./scene.ts";

const SLOW = { timeout: 300_000 };

function electionOf(seed: number): Scene {
  const draw = new Draw(seed * 7_919);
  const workload = draw.pick(["raw put", "batch put", "batch put", "batch get", "write", "two regions"]);
  const timeoutMs = draw.log(1_000, 4_000);
  const capacity = draw.log(200, 600) * 1_000 / timeoutMs;
  const rate = capacity * draw.between(0.5, 0.9) / WORKLOADS[workload].requests;
  const from = timeoutMs * draw.between(1, 2);
  const to = from + timeoutMs * draw.between(1, 2.5);
  const loads = [{ ...LOAD, workload, timeoutMs, from: 0, to: to + timeoutMs, pace: { rate } }];
  const roundTripMs = timeoutMs * draw.log(0.001, 0.03);
  return {
    ...sceneOf({ seed, roundTripMs, capacity, clients: [true], loads }),
    disturbance: { kind: "election", from, to, delayMs: 0, slowdown: 1 },
  };
}

/** Its retries overload the store, and the last calls need nearly their whole timeout with admission control off. */
const KNOWN_MISSES: Record<number, number> = { 1: 0.9 };

for (let seed = 1; seed <= 14; seed++) {
  test(`an election does not make a store look slower than it is (seed ${seed})`, SLOW, async () => {
    await assertShareOfOff(electionOf(seed), KNOWN_MISSES[seed] ?? 0.98);
  });
}
