// SPDX-License-Identifier: Apache-2.0
// Clients that have never seen a store idle, and must find out whether it is slow or has a queue.

import assert from "node:assert/strict";
import { test } from "node:test";
import { leastShare } from "./contract.ts";
import { LOAD, sceneOf } from "./one_store.ts";
import { runScene } from "./run.ts";
import { Draw, type Scene } from "./scene.ts";

const SLOW = { timeout: 300_000 };
const TROUBLES = ["neighbor", "slow store", "slow writes"] as const;

for (const trouble of TROUBLES) {
  test(`a client shares the store after the trouble at its start has faded (${trouble})`, SLOW, async () => {
    const shares: number[] = [];
    for (let seed = 1; seed <= 6; seed++) {
      const scene = drawFadingTrouble(seed, trouble);
      const { calls } = await runScene(scene, true);
      shares.push(leastShare(scene, calls, 2));
    }
    assert.ok(Math.min(...shares) >= 1 / 2, `${shares}`);
  });
}

/** The first client overloads the store throughout. An identical one joins three timeouts after the trouble has ended. */
function drawFadingTrouble(seed: number, trouble: typeof TROUBLES[number]): Scene {
  const draw = new Draw(seed);
  const workload = draw.pick(
    trouble === "slow writes" ? ["raw put", "write"] : ["raw get", "raw put", "write"],
  );
  const timeoutMs = draw.log(500, 2_000);
  const [fadesAt, endsAt, to] = [8 * timeoutMs, 14 * timeoutMs, 31 * timeoutMs];
  const troubleMs = timeoutMs * draw.between(0.35, 0.5);
  const slowdown = draw.between(2, 3);
  const concurrency = trouble === "slow store" ? draw.int(12, 20) : 2;
  const serviceMs = trouble === "slow store" ? troubleMs / slowdown : timeoutMs / draw.log(35, 55);
  const capacity = concurrency * 1_000 / serviceMs;
  const load = { ...LOAD, workload, timeoutMs, to, pace: { rate: capacity * draw.between(1.2, 1.6) } };
  const callers = trouble === "neighbor" ? Math.round(capacity * troubleMs / 1_000) : 0;
  const neighbor = Array.from({ length: callers }, (_, caller) => {
    const leavesAt = fadesAt + (endsAt - fadesAt) * caller / callers;
    return { ...load, client: 2, from: 0, to: leavesAt, pace: { callers: 1 } };
  });
  const loads = [
    { ...load, from: timeoutMs },
    { ...load, client: 1, from: endsAt + 3 * timeoutMs },
    ...neighbor,
  ];
  const changesEveryMs = timeoutMs / 4;
  const strengths = Array.from({ length: Math.ceil(endsAt / changesEveryMs) }, (_, period) => {
    return Math.min(1, (endsAt - period * changesEveryMs) / (endsAt - fadesAt));
  });
  return {
    ...sceneOf({ seed, clients: [true, true, false], capacity, roundTripMs: draw.log(0.3, 5), loads }),
    stores: [{ serviceMs, concurrency }],
    from: endsAt,
    disturbance: trouble === "neighbor"
      ? undefined
      : { kind: trouble, from: 0, to: endsAt, delayMs: troubleMs, slowdown, changesEveryMs, strengths },
  };
}
