// SPDX-License-Identifier: Apache-2.0
// Slow writes whose delay differs from request to request. No limit lowers that latency, and the fewer requests a limit
// sends, the noisier its measurements are.

import assert from "node:assert/strict";
import { test } from "node:test";
import { kindOf } from "../../src/errors.ts";
import { withVirtualCluster } from "../helpers/virtual_cluster.ts";
import { countOkInSecondHalf } from "./contract.ts";
import { LOAD, sceneOf } from "./one_store.ts";
import { runScene } from "./run.ts";
import { Draw, type Scene } from "./scene.ts";
import { describeComparison } from "./timeline.ts";

const SLOW = { timeout: 300_000 };
const TIMEOUTS = 20;

interface Plan {
  /** When the writes begin to slow down, how long that takes, and their longest delay, all in timeouts. */
  readonly from: number;
  readonly ramp: number;
  readonly delay: number;
  /** The load as a multiple of the capacity. */
  readonly offered: number;
}

function slowWrites(seed: number, planOf: (draw: Draw) => Plan): Scene {
  const draw = new Draw(seed);
  const { from, ramp, delay, offered } = planOf(draw);
  const timeoutMs = draw.log(600, 3_000);
  const rate = draw.log(60, 150) * Math.max(1, offered) * 1_000 / timeoutMs;
  const to = TIMEOUTS * timeoutMs;
  const loads = [{ ...LOAD, workload: "raw put", timeoutMs, from: 0, to, pace: { rate } } as const];
  return {
    ...sceneOf({ seed, capacity: rate / offered, clients: [true], roundTripMs: draw.log(1, 10), loads }),
    hasRandomArrivals: draw.chance(0.5),
    disturbance: {
      ...{ kind: "slow writes", from: from * timeoutMs, to, delayMs: delay * timeoutMs, slowdown: 1 },
      ...{ changesEveryMs: 1_000 / rate, minStrength: draw.between(0.2, 0.7), rampMs: ramp * timeoutMs },
    },
  };
}

async function assertNoLastingHarm(scene: Scene): Promise<void> {
  const [on, off] = [await runScene(scene, true), await runScene(scene, false)];
  const ratio = countOkInSecondHalf(on.calls, scene.to) / countOkInSecondHalf(off.calls, scene.to);
  assert.ok(ratio >= 0.95, `${ratio}\n${describeComparison({ scene, on, off })}`);
}

for (let seed = 1; seed <= 8; seed++) {
  test(
    `a limit ends if the rise in latency was not a queue (seed ${seed})`,
    SLOW,
    () =>
      assertNoLastingHarm(slowWrites(seed, (draw) => {
        return {
          from: 3,
          ramp: draw.log(0.1, 1),
          delay: draw.between(0.6, 0.95),
          offered: draw.log(0.02, 0.3),
        };
      })),
  );

  test(
    `a new client does not take jitter for a lasting overload (seed ${seed})`,
    SLOW,
    () =>
      assertNoLastingHarm(slowWrites(seed, (draw) => {
        return { from: 0, ramp: 0, delay: draw.between(0.8, 0.95), offered: draw.log(0.02, 0.3) };
      })),
  );

  test(`jitter does not hide a store that has slowed down (seed ${seed})`, SLOW, async () => {
    const draw = new Draw(seed);
    const outcomes: Promise<string>[] = [];
    const isSlow = (): boolean => outcomes.length > 400;
    await withVirtualCluster(async (fixture) => {
      const client = await fixture.open({ dataMode: "raw", timeoutMs: 1_000 });
      fixture.cluster.faults.add({ method: "RawPut" }, {
        type: "delay",
        get ms() {
          return isSlow() ? draw.between(0, 600) : 2;
        },
      });
      while (outcomes.length < 3_400) {
        outcomes.push(client.raw.put(`${outcomes.length}`, "1").then(() => "ok", kindOf));
        await fixture.sleep(draw.between(5, 15));
      }
      const later = (await Promise.all(outcomes)).slice(-1_500);
      const count = (kind: string): number => later.filter((outcome) => outcome === kind).length;
      // The store can serve 750. A client that takes the queue for its base has about 900 undetermined writes.
      assert.ok(count("ok") > 2 * count("undetermined"), `${count("ok")} against ${count("undetermined")}`);
    }, { stores: 1, storeCapacity: { serviceMs: () => isSlow() ? 80 : 20, concurrency: 4 } });
  });
}

test("an overloaded store keeps serving when its writes slow down", SLOW, async () => {
  const goodputs: number[] = [];
  for (let seed = 1; seed <= 16; seed++) {
    const scene = slowWrites(seed, (draw) => {
      return { from: 3, ramp: 0, delay: draw.between(0.45, 0.75), offered: draw.between(1.5, 2.5) };
    });
    const { calls } = await runScene(scene, true);
    goodputs.push(countOkInSecondHalf(calls, scene.to) / (scene.capacity * scene.to / 2_000));
  }
  // This is below rule 4, and single scenes are far lower; see "Where it falls short" in the manual.
  assert.ok(goodputs.reduce((sum, goodput) => sum + goodput) / goodputs.length >= 0.6, `${goodputs}`);
});
