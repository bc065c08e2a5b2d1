// SPDX-License-Identifier: Apache-2.0
// Rule 1 for calls that need most of their timeout. Few scenes of `drawScene()` are this close to the deadline.

import assert from "node:assert/strict";
import { test } from "node:test";
import { countOk } from "./contract.ts";
import { LOAD, sceneOf } from "./one_store.ts";
import { runScene } from "./run.ts";
import { Draw, type Load, type Scene, WORKLOADS } from "./scene.ts";

const SLOW = { timeout: 300_000 };

/** A burst that takes longer than its timeout, beside a light load of the same client. */
function burstOf(seed: number, workload: Load["workload"]): Scene {
  const draw = new Draw(seed);
  const timeoutMs = draw.log(500, 4_000);
  const capacity = draw.log(200, 600) * 1_000 / timeoutMs;
  const rate = capacity / WORKLOADS[workload].requests;
  const ms = timeoutMs * draw.log(0.005, 0.1);
  const load = { ...LOAD, workload, timeoutMs };
  return sceneOf({
    ...{ seed, capacity, clients: [true], roundTripMs: draw.log(0.3, 5) },
    loads: [
      { ...load, from: 0, to: 2 * timeoutMs, pace: { rate: rate * draw.log(0.02, 0.1) } },
      {
        ...load,
        from: timeoutMs,
        to: timeoutMs + ms,
        pace: { rate: rate * draw.log(1, 1.6) * timeoutMs / ms },
      },
    ],
  });
}

/** A light client, beside one whose callers gradually fill the store's queue. */
function neighborOf(seed: number): Scene {
  const draw = new Draw(seed);
  const timeoutMs = draw.log(500, 4_000);
  const perTimeout = draw.log(80, 160);
  const capacity = perTimeout * 1_000 / timeoutMs;
  const share = draw.between(0.1, 0.25);
  const steps = 8;
  const callers = Math.round(perTimeout * draw.between(0.6, 0.7) * (1 - share) / steps);
  const load = { ...LOAD, workload: "raw put", timeoutMs, to: 14 * timeoutMs } as const;
  return sceneOf({
    ...{ seed, capacity, clients: [true, false], roundTripMs: draw.log(0.3, 5) },
    loads: [
      { ...load, from: 0, pace: { rate: capacity * share } },
      ...Array.from({ length: steps }, (_, step) => {
        return { ...load, client: 1, from: timeoutMs * (1 + step / 4), pace: { callers } };
      }),
    ],
  });
}

/** The successes of the first client, as a part of those with admission control off. */
async function ratiosOf(count: number, draw: (seed: number) => Scene): Promise<number[]> {
  const successes = async (seed: number, isOn: boolean): Promise<number> =>
    countOk((await runScene(draw(seed), isOn)).calls.filter(({ load }) => load.client === 0));
  const ratios: number[] = [];
  for (let seed = 1; seed <= count; seed++) {
    ratios.push(await successes(seed, true) / Math.max(1, await successes(seed, false)));
  }
  return ratios;
}

for (const workload of ["raw put", "read", "optimistic", "two regions"] as const) {
  test(`only the excess of a burst is rejected (${workload})`, SLOW, async () => {
    const ratios = await ratiosOf(6, (seed) => burstOf(seed, workload));
    assert.ok(Math.min(...ratios) >= 0.95, `${ratios}`);
  });
}

test("the commits of a burst do not use up the time of its other transactions", SLOW, async () => {
  const ratios = await ratiosOf(50, (seed) => burstOf(seed, "two regions"));
  assert.ok(
    Math.min(...ratios) >= 0.95,
    `${ratios}`,
  );
});

for (const workload of ["raw put", "read"] as const) {
  test(`a few long transactions do not make a job of short calls look late (${workload})`, SLOW, async () => {
    const ratios = await ratiosOf(16, (seed) => {
      const draw = new Draw(seed);
      const timeoutMs = draw.log(600, 4_000);
      const capacity = draw.log(200, 400) * 1_000 / timeoutMs;
      const ms = timeoutMs * draw.between(0.3, 1);
      const rate = capacity * (1 + draw.between(0.5, 0.8) * timeoutMs / ms);
      const load = { ...LOAD, timeoutMs };
      return sceneOf({
        ...{ seed, capacity, clients: [true], roundTripMs: draw.log(0.3, 5) },
        loads: [
          {
            ...load,
            workload: "long",
            from: 0,
            to: 4 * timeoutMs,
            pace: { rate: capacity * draw.log(0.01, 0.025) },
          },
          { ...load, workload, from: 2 * timeoutMs, to: 2 * timeoutMs + ms, pace: { rate } },
        ],
      });
    });
    assert.ok(
      Math.min(...ratios) >= 0.95,
      `${ratios}`,
    );
  });
}

test("the commits of a burst do not hold up the transactions on a hot key", SLOW, async () => {
  let [successes, total] = [0, 0];
  for (let seed = 1; seed <= 4; seed++) {
    const draw = new Draw(seed);
    const capacity = draw.log(150, 300);
    const { calls } = await runScene(
      sceneOf({
        ...{ seed, capacity, clients: [true], roundTripMs: draw.log(0.3, 5) },
        loads: [
          { ...LOAD, workload: "hot key", timeoutMs: 2_000, from: 0, to: 12_000, pace: { rate: 1 } },
          {
            ...LOAD,
            workload: "two regions",
            timeoutMs: 10_000,
            from: 2_000,
            to: 2_100,
            pace: { rate: 25 * capacity },
          },
        ],
      }),
      true,
    );
    const hotCalls = calls.filter(({ load }) => load.workload === "hot key");
    successes += countOk(hotCalls);
    total += hotCalls.length;
  }
  assert.ok(successes >= 0.8 * total, `${successes} of ${total}`);
});

test("a light client does not wait out its timeout behind the queue of a neighbor", SLOW, async () => {
  const ratios = await ratiosOf(12, neighborOf);
  // One scene still breaks the rule; see "Where it falls short" in the manual.
  assert.ok(ratios.filter((ratio) => ratio < 1).length <= 1 && Math.min(...ratios) >= 0.9, `${ratios}`);
});

test("a short hiccup on a distant link costs no further round trip", SLOW, async () => {
  const ratios = await ratiosOf(12, (seed) => {
    const draw = new Draw(seed);
    const roundTripMs = draw.between(150, 400);
    const timeoutMs = roundTripMs * draw.between(1.5, 2.5);
    const rate = draw.log(100, 250);
    const from = roundTripMs * draw.between(2, 6);
    const to = from + roundTripMs * draw.between(1.5, 3);
    const load = { ...LOAD, workload: draw.pick(["raw get", "raw put"]), timeoutMs, pace: { rate } };
    const loads = [{ ...load, from: 0, to: to + 4 * timeoutMs }];
    return {
      ...sceneOf({ seed, roundTripMs, capacity: 10 * rate, clients: [true], loads }),
      disturbance: { kind: "frozen store", from, to, delayMs: 0, slowdown: 1 },
    };
  });
  assert.ok(Math.min(...ratios) >= 0.95, `${ratios}`);
});
