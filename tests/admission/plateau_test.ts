// SPDX-License-Identifier: Apache-2.0
// Backlogs that stop growing by themselves.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Plateau } from "../../src/rpc/admission/plateau.ts";
import { countOk } from "./contract.ts";
import { LOAD, sceneOf } from "./one_store.ts";
import { runScene } from "./run.ts";
import { Draw, type Scene, type Workload, WORKLOADS } from "./scene.ts";

/** The calls that a scene still loses, because its writes are held; see "Where it falls short" in the manual. */
const KNOWN_FAILURES: Record<string, number> = { "pessimistic 7": 2 };

/** Callers that start together after a light load, and whose calls take most of their timeout. */
function callersOf(seed: number, workload: Workload): Scene {
  const draw = new Draw(seed);
  const timeoutMs = draw.log(500, 4_000);
  const perTimeout = draw.log(60, 160);
  const rate = perTimeout * 1_000 / timeoutMs;
  const { requests, isTransaction } = WORKLOADS[workload];
  const roundTripMs = timeoutMs / (isTransaction ? requests + 2 : 1) * draw.log(0.005, 0.1);
  const callers = Math.round(perTimeout * draw.between(0.72, 0.86));
  const load = { ...LOAD, workload, timeoutMs };
  return sceneOf({
    ...{ seed, roundTripMs, capacity: rate * requests, clients: [true] },
    loads: [
      { ...load, from: 0, to: 2 * timeoutMs, pace: { rate: rate / 12 } },
      { ...load, from: 2 * timeoutMs, to: 5 * timeoutMs, pace: { callers } },
    ],
  });
}

for (const workload of ["raw put", "optimistic", "pessimistic", "long"] as const) {
  test(
    `callers that need most of their timeout are not shed (${workload})`,
    { timeout: 300_000 },
    async () => {
      const failures = { on: [] as number[], off: [] as number[] };
      for (let seed = 1; seed <= 8; seed++) {
        for (const mode of ["on", "off"] as const) {
          const { calls } = await runScene(callersOf(seed, workload), mode === "on");
          failures[mode].push(calls.length - countOk(calls));
        }
      }
      assert.deepEqual(failures.off, Array(8).fill(0));
      assert.ok(
        failures.on.every((count, index) => count <= (KNOWN_FAILURES[`${workload} ${index + 1}`] ?? 0)),
        `${failures.on}`,
      );
    },
  );
}

test("a backlog reaches a plateau only after it has stopped growing", () => {
  for (let seed = 1; seed <= 50; seed++) {
    const draw = new Draw(seed);
    const [peak, gapMs] = [draw.log(50, 5_000), draw.log(0.01, 10)];
    const riseMs = peak * gapMs;
    const plateau = new Plateau();
    for (let pending = 1; pending <= peak; pending++) {
      plateau.onRequest(pending, pending * gapMs);
      assert.equal(plateau.isReached(riseMs, pending * gapMs), false, `seed ${seed}`);
    }
    assert.equal(plateau.isReached(riseMs, 1.6 * riseMs), true, `seed ${seed}`);
    plateau.interrupt(2 * riseMs);
    assert.deepEqual([3, 5].map((periods) => plateau.isReached(riseMs, periods * riseMs)), [false, true]);
  }
});

test("a dip in a growing backlog is not a plateau", () => {
  const plateau = new Plateau();
  for (let pending = 1; pending <= 100; pending++) plateau.onRequest(pending, 10 * pending);
  plateau.onRequest(75, 1_001);
  assert.equal(plateau.isReached(1_000, 1_002), false);
});
