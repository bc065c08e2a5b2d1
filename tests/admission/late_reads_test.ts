// SPDX-License-Identifier: Apache-2.0
// Overloads of reads, which a store serves however late they are. Their late responses look like those of the stalls in
// `stalls_test.ts`, but should not end a limit.

import assert from "node:assert/strict";
import { test } from "node:test";
import { countOkInSecondHalf } from "./contract.ts";
import { LOAD, sceneOf } from "./one_store.ts";
import { runScene } from "./run.ts";
import { Draw, type Scene } from "./scene.ts";

const SLOW = { timeout: 300_000 };

/** A small store that slows down under an unchanged load. The scene's capacity is that of the slow store. */
function slowdownOf(seed: number): Scene {
  const draw = new Draw(seed * 7_919);
  const workload = draw.pick(["raw get", "raw get", "raw get", "read"]);
  const timeoutMs = draw.log(500, 3_000);
  const clients = Array<boolean>(draw.pick([1, 2, 4, 8, 8])).fill(true);
  const utilization = draw.between(0.3, 0.8);
  const slowdown = draw.log(1.5, 5) / utilization;
  const capacity = Math.max(24, clients.length * draw.log(6, 12)) * 1_000 / timeoutMs;
  const to = 30 * timeoutMs;
  const pace = { rate: capacity * slowdown * utilization / clients.length };
  const loads = clients.map((_, client) => ({ ...LOAD, client, workload, timeoutMs, from: 0, to, pace }));
  const roundTripMs = timeoutMs * draw.log(0.001, 0.1);
  return {
    ...sceneOf({ seed, roundTripMs, capacity: capacity * slowdown, clients, loads }),
    capacity,
    hasRandomArrivals: draw.chance(0.5),
    variability: draw.pick([0, 0, 0.7]),
    disturbance: { kind: "slow store", from: 4 * timeoutMs, to, delayMs: 0, slowdown },
  };
}

/** Clients that join one after another, until they offer 1.5 to 3 times the capacity of a small store. */
function joinsOf(seed: number): Scene {
  const draw = new Draw(seed * 7_919);
  const timeoutMs = draw.log(500, 3_000);
  const clients = Array<boolean>(draw.int(4, 10)).fill(true);
  const capacity = clients.length * draw.log(8, 14) * 1_000 / timeoutMs;
  const pace = { rate: capacity * draw.log(1.5, 3) / clients.length };
  const gapMs = timeoutMs * draw.log(0.3, 2);
  const to = 20 * timeoutMs + 1.5 * clients.length * gapMs;
  const loads = clients.map((_, client) => {
    return { ...LOAD, client, workload: "raw get", timeoutMs, from: client * gapMs, to, pace } as const;
  });
  return {
    ...sceneOf({ seed, roundTripMs: timeoutMs * draw.log(0.001, 0.1), capacity, clients, loads }),
    hasRandomArrivals: draw.chance(0.5),
    variability: draw.pick([0, 0.7]),
  };
}

async function goodputOf(scene: Scene): Promise<number> {
  const { calls } = await runScene(scene, true);
  return countOkInSecondHalf(calls, scene.to) / (scene.capacity * scene.to / 2_000);
}

/** Scenes that collapse if a response that is far too late ends a limit. */
const FRAGILE_JOINS = [125, 1013, 1063];

for (let seed = 1; seed <= 12; seed++) {
  test(`a store that slows down keeps serving reads (seed ${seed})`, SLOW, async () => {
    const goodput = await goodputOf(slowdownOf(seed));
    assert.ok(goodput >= 0.8, `goodput is ${goodput}`);
  });
}

for (const seed of [1, 2, 3, 4, 5, 6, ...FRAGILE_JOINS]) {
  test(`a store keeps serving reads while clients join (seed ${seed})`, SLOW, async () => {
    const goodput = await goodputOf(joinsOf(seed));
    assert.ok(goodput >= 0.8, `goodput is ${goodput}`);
  });
}
