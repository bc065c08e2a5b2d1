// SPDX-License-Identifier: Apache-2.0
// One store under a disturbance that lasts for many timeouts, with admission control on and off. A window that shrinks
// without lowering the latency does the most harm here, and few of the scenes of `drawScene()` are that long.

import assert from "node:assert/strict";
import { test } from "node:test";
import { findBreaches } from "./contract.ts";
import { runScene } from "./run.ts";
import { type Disturbance, Draw, type Load, type Scene, WORKLOADS } from "./scene.ts";
import { describeComparison } from "./timeline.ts";

const SLOW = { timeout: 300_000 };
const SEEDS = [1, 2, 3, 4, 5, 6];
/** Further seeds, by a part of their plan's title. */
const REGRESSIONS = {
  // A peak of the latency started a limit, although the rate of calls had not changed.
  "keeps changing": [11, 23, 2005],
  // A get waited behind the backlog of a silence until it timed out.
  "infrequent gets": [12],
};

interface Plan {
  readonly roundTripMs: number;
  /** Requests per second. The default is unlimited. */
  readonly capacity?: number;
  readonly loads: readonly (Pick<Load, "workload" | "pace"> & Partial<Load>)[];
  readonly disturbance: Pick<Disturbance, "kind" | "delayMs" | "changesEveryMs">;
}

const PLANS: Record<string, (draw: Draw, timeoutMs: number) => Plan> = {
  "a slow region does not hold up the other region of a busy store": (draw, timeoutMs) => {
    const workload = draw.pick(["raw get", "raw put", "optimistic"]);
    const { requests } = WORKLOADS[workload];
    const capacity = draw.log(200, 400) * 1_000 / timeoutMs;
    return {
      roundTripMs: timeoutMs / requests * draw.log(0.03, 0.2),
      capacity,
      loads: [{ workload, pace: { rate: capacity * draw.between(0.8, 1.15) / requests } }],
      disturbance: { kind: "slow region", delayMs: timeoutMs / requests * draw.log(0.7, 1.6) },
    };
  },
  "transactions are not rejected because their writes are slower than their reads": (draw, timeoutMs) => {
    const workload = draw.pick(["optimistic", "pessimistic"]);
    const rate = draw.log(150, 300) * 1_000 / timeoutMs;
    const delayMs = timeoutMs / WORKLOADS[workload].roundTrips * draw.between(0.9, 1.2);
    return {
      roundTripMs: timeoutMs * draw.log(0.01, 0.05),
      loads: [{ workload, pace: { rate: rate / 6 } }, { workload, pace: { rate }, from: 2 * timeoutMs }],
      disturbance: { kind: "slow writes", delayMs },
    };
  },
  "background commits do not hold up transactions on a slow disk": (draw, timeoutMs) => ({
    roundTripMs: draw.log(0.5, 5),
    loads: [{ workload: "two regions", pace: { rate: draw.log(15, 70) * 1_000 / timeoutMs } }],
    disturbance: { kind: "slow writes", delayMs: timeoutMs * draw.between(0.7, 0.85) },
  }),
  "a write latency that keeps changing does not limit an idle store": (draw, timeoutMs) => ({
    roundTripMs: draw.log(1, 10),
    loads: [{
      workload: draw.pick(["raw put", "write", "optimistic", "pessimistic"]),
      pace: { rate: draw.log(80, 300) * 1_000 / timeoutMs },
    }],
    disturbance: {
      kind: "slow writes",
      delayMs: timeoutMs * draw.between(0.5, 0.8),
      changesEveryMs: timeoutMs * draw.log(0.005, 0.2),
    },
  }),
  "lock waits do not keep a limit in place after a latency step": (draw, timeoutMs) => ({
    roundTripMs: timeoutMs * draw.between(0.1, 0.25),
    loads: [
      { workload: "raw put", pace: { callers: draw.int(20, 80) } },
      { workload: "hot key", pace: { callers: draw.int(5, 60) }, callbackMs: 300, timeoutMs: 20_000 },
    ],
    disturbance: { kind: "latency step", delayMs: timeoutMs * draw.between(0.3, 0.5) },
  }),
  "read-only transactions continue while every write times out": (draw, timeoutMs) => ({
    roundTripMs: draw.log(1, 30),
    loads: [
      { workload: "read", pace: { rate: draw.log(20, 100) * 1_000 / timeoutMs } },
      { workload: "write", pace: { rate: draw.log(20, 200) * 1_000 / timeoutMs } },
    ],
    disturbance: { kind: "slow writes", delayMs: timeoutMs * draw.between(1.2, 3) },
  }),
  "infrequent calls continue while all those to another region time out": (draw, timeoutMs) => {
    const workloads = ["raw get", "raw put", "read", "optimistic", "pessimistic"] as const;
    const workload = draw.pick(workloads);
    const other = draw.chance(0.6) ? workload : draw.pick(workloads);
    return {
      roundTripMs: draw.log(1, 30),
      loads: [
        { workload, region: 0, from: 2 * timeoutMs, pace: { rate: draw.log(20, 200) * 1_000 / timeoutMs } },
        {
          role: "beside",
          workload: other,
          region: 1,
          pace: { rate: draw.log(0.2, 0.6) * 1_000 / timeoutMs },
        },
      ],
      disturbance: { kind: "slow region", delayMs: timeoutMs * draw.between(1.2, 3) },
    };
  },
  "infrequent gets continue while every scan times out": (draw, timeoutMs) => ({
    roundTripMs: draw.log(1, 30),
    loads: [
      { workload: "raw scan", from: 2 * timeoutMs, pace: { rate: draw.log(20, 200) * 1_000 / timeoutMs } },
      { role: "beside", workload: "raw get", pace: { rate: draw.log(0.2, 0.6) * 1_000 / timeoutMs } },
    ],
    disturbance: { kind: "slow scans", delayMs: timeoutMs * draw.between(1.2, 3) },
  }),
};

function sceneOf(
  seed: number,
  timeoutMs: number,
  { roundTripMs, capacity, loads, disturbance }: Plan,
): Scene {
  const period = { from: 0, to: 12 * timeoutMs };
  return {
    ...{ seed, theme: "free", roundTripMs, jitter: 0.1, variability: 0, hasRandomArrivals: false },
    ...{ ...period, offered: 1, capacity: capacity ?? Infinity, clients: [true] },
    stores: [capacity === undefined ? undefined : { serviceMs: 4_000 / capacity, concurrency: 4 }],
    loads: loads.map((load) => {
      return { ...period, role: "main", client: 0, timeoutMs, valueBytes: 20, callbackMs: 0, ...load };
    }),
    disturbance: { ...period, from: seed % 2 === 0 ? 0 : 2 * timeoutMs, slowdown: 1, ...disturbance },
  };
}

for (const [title, drawPlan] of Object.entries(PLANS)) {
  const regressions = Object.entries(REGRESSIONS).flatMap(([part, seeds]) =>
    title.includes(part) ? seeds : []
  );
  for (const seed of [...SEEDS, ...regressions]) {
    test(`${title} (seed ${seed})`, SLOW, async () => {
      const draw = new Draw(seed);
      // Keeps the round trip below the second that `isHealthy()` allows a store.
      const timeoutMs = draw.log(600, 1_200);
      const scene = sceneOf(seed, timeoutMs, drawPlan(draw, timeoutMs));
      const comparison = { scene, on: await runScene(scene, true), off: await runScene(scene, false) };
      const breaches = findBreaches(comparison);
      assert.deepEqual(breaches, [], `${JSON.stringify(breaches)}\n${describeComparison(comparison)}`);
      // These few calls would be lost in the totals.
      const failed = comparison.on.calls.filter(({ load, outcome }) =>
        load.role === "beside" && outcome !== "ok"
      );
      assert.equal(failed.length, 0, describeComparison(comparison));
    });
  }
}
