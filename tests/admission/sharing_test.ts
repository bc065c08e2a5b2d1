// SPDX-License-Identifier: Apache-2.0
// How the different calls of one client share an overloaded store. The totals of a scene do not show a starved kind.

import assert from "node:assert/strict";
import { test } from "node:test";
import { countOk, countOkInSecondHalf } from "./contract.ts";
import { LOAD, sceneOf } from "./one_store.ts";
import { runScene } from "./run.ts";
import { Draw, WORKLOADS } from "./scene.ts";

const SLOW = { timeout: 300_000 };

for (let seed = 1; seed <= 32; seed++) {
  test(`raw reads leave transactions half of an equal share (seed ${seed})`, SLOW, async () => {
    const draw = new Draw(seed);
    const timeoutMs = draw.log(600, 3_000);
    const perTimeout = draw.log(150, 300);
    const capacity = perTimeout * 1_000 / timeoutMs;
    const workload = draw.pick(["optimistic", "pessimistic"]);
    const { requests } = WORKLOADS[workload];
    const load = { ...LOAD, timeoutMs, from: 0, to: 8 * timeoutMs };
    const loads = [
      { ...load, workload, pace: { rate: capacity * draw.log(0.6, 2) / requests } },
      { ...load, workload: "raw get", pace: { rate: capacity * draw.log(1.5, 3) } },
    ] as const;
    const scene = sceneOf({ seed, capacity, clients: [true], roundTripMs: draw.log(0.3, 5), loads });
    const calls = (await runScene(scene, true)).calls.filter((call) => call.load === loads[0]);
    const share = countOkInSecondHalf(calls, load.to) * requests / 4 / perTimeout;
    assert.ok(share >= 1 / 4, `${share}`);
  });
}

for (let seed = 1; seed <= 6; seed++) {
  test(
    `"high" transactions with little time survive the start of a "low" job (seed ${seed})`,
    SLOW,
    async () => {
      const draw = new Draw(seed);
      const roundTripMs = draw.log(100, 300);
      const capacity = draw.log(150, 250);
      const load = { ...LOAD, workload: "optimistic", to: 9_000 } as const;
      const loads = [
        {
          ...load,
          from: 0,
          priority: "high",
          timeoutMs: roundTripMs * draw.between(10, 12),
          pace: { rate: 10 },
        },
        { ...load, from: 4_000, priority: "low", timeoutMs: 20_000, pace: { rate: 2 * capacity } },
      ] as const;
      const { calls } = await runScene(
        sceneOf({ seed, capacity, clients: [true], roundTripMs, loads }),
        true,
      );
      const high = calls.filter((call) => call.load.priority === "high");
      assert.equal(countOk(high), high.length);
    },
  );
}
