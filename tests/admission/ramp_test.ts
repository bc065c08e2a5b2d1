// SPDX-License-Identifier: Apache-2.0
// A latency that rises gradually and stops short of the timeout. While it rises, it looks exactly like a growing queue.

import assert from "node:assert/strict";
import { test } from "node:test";
import { countOk } from "./contract.ts";
import { LOAD, sceneOf } from "./one_store.ts";
import { runScene } from "./run.ts";
import { Draw, type Scene } from "./scene.ts";
import { describeComparison } from "./timeline.ts";

const SLOW = { timeout: 300_000 };
const TIMEOUTS = 12;

/** Writes to an almost idle store, which begin to slow down after `calmTimeouts`. */
function rampOf(seed: number, calmTimeouts: number): Scene {
  const draw = new Draw(seed);
  const timeoutMs = draw.log(600, 3_000);
  const rate = draw.log(60, 150) * 1_000 / timeoutMs;
  const to = TIMEOUTS * timeoutMs;
  const workload = draw.pick(["raw put", "write"] as const);
  const loads = [{ ...LOAD, workload, timeoutMs, from: 0, to, pace: { rate } }];
  return {
    ...sceneOf({
      seed,
      capacity: rate * draw.log(4, 50),
      clients: [true],
      roundTripMs: draw.log(1, 10),
      loads,
    }),
    hasRandomArrivals: draw.chance(0.5),
    disturbance: {
      ...{
        kind: "slow writes",
        from: calmTimeouts * timeoutMs,
        to,
        slowdown: 1,
        changesEveryMs: 1_000 / rate,
      },
      delayMs: timeoutMs * draw.between(0.6, 0.9),
      minStrength: draw.between(0.5, 1),
      rampMs: timeoutMs * draw.log(0.2, 1.5),
    },
  };
}

/** Returns the failures in units of the calls of one timeout. */
async function lostTimeoutsOf(scene: Scene): Promise<{ lost: number; report: string }> {
  const [on, off] = [await runScene(scene, true), await runScene(scene, false)];
  assert.equal(countOk(off.calls), off.calls.length);
  const lost = (1 - countOk(on.calls) / on.calls.length) * TIMEOUTS;
  return { lost, report: describeComparison({ scene, on, off }) };
}

for (let seed = 1; seed <= 12; seed++) {
  test(`an unchanged load loses no call to a rising latency (seed ${seed})`, SLOW, async () => {
    const { lost, report } = await lostTimeoutsOf(rampOf(seed, 4));
    assert.equal(lost, 0, report);
  });
}

// This breaks rule 1, because the start of an overload looks the same; see "Where it falls short" in the manual.
test("a new client soon ends a limit that does not lower the latency", SLOW, async () => {
  const losses: number[] = [];
  for (let seed = 1; seed <= 16; seed++) losses.push((await lostTimeoutsOf(rampOf(seed, 0))).lost);
  assert.ok(losses.reduce((sum, lost) => sum + lost) / losses.length < 2, `${losses}`);
});
