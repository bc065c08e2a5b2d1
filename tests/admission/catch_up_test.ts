// SPDX-License-Identifier: Apache-2.0
// A store below its capacity freezes or slows down for about a timeout, or the client's event loop is blocked. The
// backlog then looks like an overload, although the store has time for it.

import { test } from "node:test";
import { LOAD, sceneOf } from "./one_store.ts";
import { assertShareOfOff } from "./oracle.ts";
import { Draw, type Load, type Scene, WORKLOADS } from "./scene.ts";

const SLOW = { timeout: 300_000 };

function hiccupOf(seed: number): Scene {
  const draw = new Draw(seed * 7_919);
  const workload = draw.pick(["raw put", "batch put", "read", "optimistic", "optimistic", "two phases"]);
  const timeoutMs = draw.log(500, 3_000);
  const capacity = draw.log(300, 800) * 1_000 / timeoutMs;
  const rate = capacity * draw.between(0.6, 0.85) / WORKLOADS[workload].requests;
  const from = timeoutMs * draw.between(1, 2);
  const to = from + timeoutMs * draw.log(0.5, 1.5);
  // A part of the calls arrives in bursts.
  const [burstShare, periodMs] = [draw.between(0.1, 0.5), timeoutMs * draw.log(0.3, 1.5)];
  const steady = { ...LOAD, workload, timeoutMs, from: 0, to: to + 2 * timeoutMs };
  const loads: Load[] = [{ ...steady, pace: { rate: rate * (1 - burstShare) } }];
  for (let at = periodMs; at < steady.to; at += periodMs) {
    loads.push({ ...steady, from: at, to: at + 1, pace: { rate: rate * burstShare * periodMs } });
  }
  const roundTripMs = timeoutMs * draw.log(0.001, 0.02);
  const kind = draw.pick(["frozen store", "slow store", "blocked event loop"]);
  return {
    ...sceneOf({ seed, roundTripMs, capacity, clients: [true], loads }),
    disturbance: { kind, from, to, delayMs: 0, slowdown: draw.log(1.5, 5) },
  };
}

const SEEDS = 10;
/** The least shares of the scenes that break rule 1; see "Where it falls short" in the manual. */
const KNOWN_MISSES: Record<number, number> = { 3: 0.9, 10: 0.9 };

for (let seed = 1; seed <= SEEDS; seed++) {
  test(`a store catches up after a disturbance (seed ${seed})`, SLOW, async () => {
    await assertShareOfOff(hiccupOf(seed), KNOWN_MISSES[seed] ?? 0.95);
  });
}
