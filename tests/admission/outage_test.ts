// SPDX-License-Identifier: Apache-2.0
// An idle store whose latency exceeds the timeout for a while, often just after the client has started or raised its
// load. The timeouts then look like those of `crowd_test.ts`, but sending less does not help.

import { test } from "node:test";
import { LOAD, sceneOf } from "./one_store.ts";
import { assertShareOfOff } from "./oracle.ts";
import { Draw, type Load, type Scene, WORKLOADS } from "./scene.ts";

const SLOW = { timeout: 300_000 };

function outageOf(seed: number): Scene {
  const draw = new Draw(seed * 7_919);
  const workload = draw.pick(["raw get", "raw put", "raw put", "write", "read", "optimistic", "two phases"]);
  const { roundTrips } = WORKLOADS[workload];
  const timeoutMs = draw.log(400, 2_500);
  const rate = draw.log(25, 70) * 1_000 / timeoutMs;
  const serviceMs = timeoutMs / roundTrips * draw.log(0.005, 0.2);
  const startsAt = timeoutMs * draw.pick([0, 0, 3]);
  const main = { ...LOAD, workload, timeoutMs, from: startsAt, to: 14 * timeoutMs, pace: { rate } };
  const loads: Load[] = [main];
  if (startsAt > 0) {
    loads.push({ ...main, from: 0, to: startsAt, pace: { rate: rate * draw.pick([0.1, 0.3, 1]) } });
  }
  if (draw.chance(0.25)) {
    loads.push({
      ...main,
      workload: draw.pick(["raw get", "raw put", "optimistic"]),
      timeoutMs: timeoutMs * draw.log(1, 8),
      from: timeoutMs * draw.pick([0, 5]),
      pace: { rate: rate / 2 },
    });
  }
  const roundTripMs = timeoutMs * draw.log(0.001, 0.05) / roundTrips;
  const from = startsAt + timeoutMs * draw.pick([0, draw.between(0, 1.5)]);
  const delayMs = timeoutMs * draw.between(0.9, 2.8);
  const writes = workload !== "raw get" && workload !== "read";
  return {
    ...sceneOf({ seed, roundTripMs, capacity: Infinity, clients: [true], loads }),
    jitter: draw.between(0, 0.3),
    stores: [{ serviceMs, concurrency: 10_000 }],
    disturbance: {
      kind: draw.pick(["latency step", "slow store", "slow store", writes ? "slow writes" : "slow store"]),
      from,
      to: from + timeoutMs * draw.between(2, 8),
      delayMs,
      slowdown: delayMs / serviceMs,
      changesEveryMs: draw.chance(0.75) ? timeoutMs * draw.log(0.2, 2) : undefined,
      minStrength: draw.pick([0, 0, 0.3]),
    },
  };
}

const SEEDS = 16;
const GUARDS = [
  // A silence that closely follows another starts no limit.
  102,
  // The timeout of a first request is no livelock under a usual load, or at a latency above the timeout.
  103,
  156,
];
/** Two-phase transactions that are taken for those of a crowd. */
const MISTAKEN = [407, 563, 690];
/** The least shares of the scenes that break rule 1; see "Where it falls short" in the manual. */
const KNOWN_MISSES: Record<number, number> = { 8: 0.6, 407: 0.85, 563: 0.85, 690: 0.85 };

for (const seed of [...Array.from({ length: SEEDS }, (_, index) => index + 1), ...GUARDS, ...MISTAKEN]) {
  test(`an outage of an idle store costs few further calls (seed ${seed})`, SLOW, async () => {
    await assertShareOfOff(outageOf(seed), KNOWN_MISSES[seed] ?? 0.95);
  });
}
