// SPDX-License-Identifier: Apache-2.0
// Writes that slow down to about a limit's target. The windows are larger than those of the other generated scenes,
// whose square roots make up for a latency that is slightly too high.

import assert from "node:assert/strict";
import { test } from "node:test";
import { countOk } from "./contract.ts";
import { LOAD, sceneOf } from "./one_store.ts";
import { runScene } from "./run.ts";
import { Draw } from "./scene.ts";

for (let seed = 1; seed <= 10; seed++) {
  test(
    `a latency near the target does not leave the store idle (seed ${seed})`,
    { timeout: 300_000 },
    async () => {
      const draw = new Draw(seed);
      const timeoutMs = draw.log(500, 2_500);
      const capacity = draw.log(800, 1_500) * 1_000 / timeoutMs;
      const to = 24 * timeoutMs;
      const loads = [{
        ...LOAD,
        workload: "raw put",
        timeoutMs,
        from: 0,
        to,
        pace: { rate: 1.5 * capacity },
      }] as const;
      const delayMs = timeoutMs * draw.between(0.19, 0.24);
      const { calls } = await runScene({
        ...sceneOf({ seed, capacity, clients: [true], roundTripMs: draw.log(0.3, 3), loads }),
        disturbance: { kind: "slow writes", from: 4 * timeoutMs, to, delayMs, slowdown: 1 },
      }, true);
      const later = calls.filter(({ endedAt }) => endedAt > to / 2 && endedAt <= to);
      const goodput = countOk(later) / (capacity * to / 2 / 1_000);
      assert.ok(goodput >= 0.8, `${goodput}`);
    },
  );
}
