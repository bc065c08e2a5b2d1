// SPDX-License-Identifier: Apache-2.0
// A service whose calls all succeed behind the queue of a job that never yields, until some trouble starts a limit.

import assert from "node:assert/strict";
import { test } from "node:test";
import { countOk, medianLatency } from "./contract.ts";
import { LOAD, sceneOf } from "./one_store.ts";
import { type Run, runScene } from "./run.ts";
import { Draw, type Load, type Scene, WORKLOADS } from "./scene.ts";
import { describeComparison } from "./timeline.ts";

const SLOW = { timeout: 300_000 };
const SHORT_WORKLOADS = ["raw put", "raw get", "write", "optimistic"] as const;

interface Setup {
  readonly load: Omit<Load, "from" | "to" | "pace">;
  readonly store: Pick<Scene, "capacity" | "roundTripMs">;
  /** The calls that the store can serve in a timeout, and in a second. */
  readonly callsPerTimeout: number;
  readonly callRate: number;
}

function drawSetup(draw: Draw): Setup {
  const [timeoutMs, workload] = [draw.log(500, 4_000), draw.pick(SHORT_WORKLOADS)];
  const callsPerTimeout = draw.log(80, 200);
  const callRate = callsPerTimeout * 1_000 / timeoutMs;
  return {
    load: { ...LOAD, workload, timeoutMs },
    store: { capacity: callRate * WORKLOADS[workload].requests, roundTripMs: draw.log(0.3, timeoutMs / 100) },
    callsPerTimeout,
    callRate,
  };
}

function sceneWithTrouble(seed: number): { scene: Scene; settledAt: number } {
  const draw = new Draw(seed);
  const { load, load: { timeoutMs }, store, callsPerTimeout, callRate } = drawSetup(draw);
  // The service's part of the capacity, and the part of the timeout that its calls take.
  const [share, usedTime] = [draw.between(0.45, 0.75), draw.between(0.35, 0.6)];
  const whole = { from: 0, to: 20 * timeoutMs };
  const trouble = { from: 8 * timeoutMs, to: draw.between(9, 11) * timeoutMs };
  const kind = draw.pick(["spike", "larger job", "frozen store", "slow store"]);
  const loads: Load[] = [
    { ...load, ...whole, pace: { rate: callRate * share } },
    { ...load, ...whole, client: 1, pace: { callers: Math.round(callsPerTimeout * usedTime * (1 - share)) } },
  ];
  if (kind === "spike") loads.push({ ...load, ...trouble, pace: { rate: callRate * draw.log(0.7, 3) } });
  if (kind === "larger job") {
    loads.push({ ...load, ...trouble, client: 1, pace: { callers: Math.round(callsPerTimeout) } });
  }
  const disturbance = kind === "frozen store" || kind === "slow store"
    ? { kind, ...trouble, delayMs: 0, slowdown: draw.log(2, 6) }
    : undefined;
  const scene = { ...sceneOf({ seed, ...store, clients: [true, false], loads }), disturbance };
  return { scene, settledAt: trouble.to + 4 * timeoutMs };
}

for (let seed = 1; seed <= 24; seed++) {
  test(`a service gets its share of a busy store back after trouble (seed ${seed})`, SLOW, async () => {
    const { scene, settledAt } = sceneWithTrouble(seed);
    const [on, off] = [await runScene(scene, true), await runScene(scene, false)];
    const completed = ({ calls }: Run): number =>
      countOk(calls.filter(({ load, startedAt }) => load.client === 0 && startedAt > settledAt));
    const share = completed(on) / completed(off);
    assert.ok(share >= 0.95, `share ${share}\n${describeComparison({ scene, on, off })}`);
  });
}

for (let seed = 1; seed <= 6; seed++) {
  test(`a client keeps no share from before a long pause (seed ${seed})`, SLOW, async () => {
    const draw = new Draw(seed);
    const { load, load: { timeoutMs }, store, callsPerTimeout, callRate } = drawSetup(draw);
    const callers = Math.round(callsPerTimeout * draw.between(0.4, 0.6));
    const overload = { ...load, from: 30 * timeoutMs, to: 42 * timeoutMs, pace: { rate: callRate * 1.5 } };
    const loads = [{ ...load, from: 0, to: 8 * timeoutMs, pace: { callers } }, overload, {
      ...overload,
      client: 1,
    }];
    const { calls } = await runScene(sceneOf({ seed, ...store, clients: [true, true], loads }), true);
    const later = calls.filter(({ startedAt }) => startedAt > 36 * timeoutMs);
    const share = countOk(later.filter(({ load }) => load.client === 1)) / countOk(later);
    assert.ok(share >= 1 / 4, `${share}`);
  });

  test(`a pool of workers keeps no long queue of its own in an overload (seed ${seed})`, SLOW, async () => {
    const draw = new Draw(seed);
    const { load, load: { timeoutMs }, store, callsPerTimeout, callRate } = drawSetup(draw);
    const to = 20 * timeoutMs;
    const loads = [
      { ...load, from: 0, to, pace: { callers: Math.round(callsPerTimeout * draw.between(0.5, 0.7)) } },
      { ...load, from: 8 * timeoutMs, to, pace: { rate: callRate * draw.log(1.5, 3) } },
    ];
    const { calls } = await runScene(sceneOf({ seed, ...store, clients: [true], loads }), true);
    const later = calls.filter(({ startedAt, outcome }) => startedAt > 12 * timeoutMs && outcome === "ok");
    assert.ok(medianLatency(later) < timeoutMs / 2, `${medianLatency(later) / timeoutMs} of the timeout`);
  });
}
