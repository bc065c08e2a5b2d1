// SPDX-License-Identifier: Apache-2.0
// A busy client beside a fixed number of callers that never yield, and whose queue alone exceeds a limit's target.

import assert from "node:assert/strict";
import { test } from "node:test";
import { countOk } from "./contract.ts";
import { LOAD, sceneOf } from "./one_store.ts";
import { type Run, runScene } from "./run.ts";
import { Draw, drawScene, type Scene } from "./scene.ts";

const SLOW = { timeout: 300_000 };

function sceneWithNeighbor(seed: number): Scene {
  const draw = new Draw(seed);
  const timeoutMs = draw.log(500, 4_000);
  const requestsPerTimeout = draw.log(200, 350);
  const capacity = requestsPerTimeout * 1_000 / timeoutMs;
  const callers = Math.round(requestsPerTimeout * draw.between(0.3, 0.5));
  const workload = draw.pick(["raw put", "raw get"] as const);
  const load = { ...LOAD, workload, timeoutMs, from: 0, to: 40 * timeoutMs };
  return sceneOf({
    seed,
    capacity,
    clients: [true, false],
    roundTripMs: draw.log(0.3, timeoutMs / 50),
    loads: [
      { ...load, pace: { rate: capacity * draw.between(1, 1.5) } },
      { ...load, client: 1, pace: { callers } },
    ],
  });
}

test(
  "a limited client regains what it has yielded in vain, and its neighbor loses no call",
  SLOW,
  async () => {
    const shares: number[] = [];
    for (let seed = 1; seed <= 12; seed++) {
      const scene = sceneWithNeighbor(seed);
      const later = (await runScene(scene, true)).calls.filter(({ startedAt }) => startedAt > scene.to / 4);
      const neighbor = later.filter(({ load }) => load.client === 1);
      assert.equal(countOk(neighbor), neighbor.length, `seed ${seed}`);
      shares.push(1 - neighbor.length / countOk(later));
    }
    // Half of an equal share, as in rule 5.
    assert.ok(shares.reduce((sum, share) => sum + share) / shares.length >= 1 / 4, `${shares}`);
  },
);

// This still breaks rule 1, because the client yields before it knows that its neighbor does not.
test("a limit that starts with too low a rate does not yield forever (seed 550240)", SLOW, async () => {
  const scene = drawScene(550240);
  const completed = ({ calls }: Run): number =>
    countOk(calls.filter(({ load }) => scene.clients[load.client]));
  const [on, off] = [completed(await runScene(scene, true)), completed(await runScene(scene, false))];
  assert.ok(on >= 2 / 3 * off, `${on} against ${off}`);
});
