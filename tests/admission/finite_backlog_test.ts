// SPDX-License-Identifier: Apache-2.0
// A burst that exceeds its timeout, beside a load that the store can serve. Some of its calls must fail, but the
// store has time for all the later ones.

import assert from "node:assert/strict";
import { test } from "node:test";
import { countOk, medianLatency } from "./contract.ts";
import { LOAD, sceneOf } from "./one_store.ts";
import { runScene } from "./run.ts";
import { Draw, type Scene } from "./scene.ts";
import { describeComparison } from "./timeline.ts";

const SLOW = { timeout: 300_000 };
/** This scene breaks rule 1; see "Where it falls short" in the manual. */
const KNOWN_MISSES: Record<number, number> = { 1: 0.93 };

/** @param offered the load after the burst, as a multiple of the capacity */
function burstOf(seed: number, offered: number): { scene: Scene; timeoutMs: number } {
  const draw = new Draw(seed);
  const timeoutMs = draw.log(600, 3_000);
  const capacity = draw.log(200, 400) * 1_000 / timeoutMs;
  const load = { ...LOAD, workload: draw.pick(["raw get", "raw put", "read", "write"]), timeoutMs };
  const burstMs = draw.log(2, timeoutMs / 10);
  const burst = { rate: capacity * draw.between(1.3, 2.4) * timeoutMs / burstMs };
  const loads = [
    { ...load, from: 0, to: timeoutMs, pace: { rate: capacity / 2 } },
    { ...load, from: timeoutMs, to: timeoutMs + burstMs, pace: burst },
    { ...load, from: timeoutMs, to: 6 * timeoutMs, pace: { rate: capacity * offered } },
  ];
  return {
    scene: sceneOf({ seed, capacity, clients: [true], roundTripMs: draw.log(0.5, 10), loads }),
    timeoutMs,
  };
}

for (let seed = 1; seed <= 12; seed++) {
  test(`the calls that follow a burst do not take its place (seed ${seed})`, SLOW, async () => {
    const { scene } = burstOf(seed, 0.6);
    const [on, off] = [await runScene(scene, true), await runScene(scene, false)];
    assert.ok(
      countOk(on.calls) >= (KNOWN_MISSES[seed] ?? 0.95) * countOk(off.calls),
      describeComparison({ scene, on, off }),
    );
  });
}

test("an overload that weakens still serves its newest calls", SLOW, async () => {
  const load = { ...LOAD, workload: "raw put", timeoutMs: 1_000, from: 0 } as const;
  const loads = [{ ...load, to: 4_000, pace: { rate: 1_700 } }, { ...load, to: 12_000, pace: { rate: 300 } }];
  const { calls } = await runScene(
    sceneOf({ seed: 1, capacity: 200, clients: [true], roundTripMs: 1, loads }),
    true,
  );
  const ms = medianLatency(calls.filter(({ outcome, startedAt }) => outcome === "ok" && startedAt > 6_000));
  assert.ok(ms > 0 && ms < 500, `${ms}`);
});

for (let seed = 1; seed <= 6; seed++) {
  test(`an overload that follows a burst serves its newest calls (seed ${seed})`, SLOW, async () => {
    const { scene, timeoutMs } = burstOf(seed, 1 + seed / 2);
    const { calls } = await runScene(scene, true);
    const later = calls.filter(({ outcome, startedAt }) => outcome === "ok" && startedAt > 4 * timeoutMs);
    assert.ok(later.length > 0.8 * scene.capacity * timeoutMs / 500, `${later.length} calls`);
    assert.ok(medianLatency(later) < timeoutMs / 2, `${medianLatency(later)} ms of ${timeoutMs}`);
  });
}
