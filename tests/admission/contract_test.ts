// SPDX-License-Identifier: Apache-2.0
// Runs a fixed sample of scenes with admission control on and off. `main.ts` runs any others.

import assert from "node:assert/strict";
import { test } from "node:test";
import { findBreaches } from "./contract.ts";
import { runScene } from "./run.ts";
import { drawScene } from "./scene.ts";
import { describeComparison } from "./timeline.ts";

const SLOW = { timeout: 300_000 };
const SEEDS = 16;
/** The rule that a seed is known to break; see "Where it falls short" in the manual. It must keep the others. */
const KNOWN_MISSES = new Map([[6, 4], [10, 4]]);

for (let seed = 1; seed <= SEEDS; seed++) {
  const scene = drawScene(seed);
  test(`scene ${seed} (${scene.theme}) keeps the contract`, SLOW, async () => {
    const comparison = { scene, on: await runScene(scene, true), off: await runScene(scene, false) };
    const breaches = findBreaches(comparison).filter(({ rule }) => rule !== KNOWN_MISSES.get(seed));
    assert.deepEqual(breaches, [], `${JSON.stringify(breaches)}\n${describeComparison(comparison)}`);
  });
}

test("the checker finds harm, and a collapse", SLOW, async () => {
  const scene = drawScene(1);
  const [on, off] = [await runScene(scene, true), await runScene(scene, false)];
  const rules = new Set(findBreaches({ scene, on: off, off: on }).map(({ rule }) => rule));
  assert.ok(rules.has(1) && rules.has(4), `${[...rules]}`);
});
