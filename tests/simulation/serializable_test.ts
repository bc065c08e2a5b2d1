// SPDX-License-Identifier: Apache-2.0
// Serializable transactions under faults, checked by replay. `tests/checkers` adds Elle and the negative control.

import assert from "node:assert/strict";
import { test } from "node:test";
import { simulateMixed } from "./mixed_workload.ts";
import { forEachSeed } from "./seeds.ts";

test("serializable transactions are equivalent to a serial execution in commit timestamp order", async () => {
  let [committed, preLocked] = [0, 0];
  const isDefaultSeeds = await forEachSeed(2, async (seed) => {
    const result = await simulateMixed(seed, "serializable");
    committed += result.committed;
    preLocked += result.preLocked;
    assert.deepEqual(result.anomalies, []);
  }, { differByRuntime: true });
  if (isDefaultSeeds) {
    assert.ok(committed > 60 && preLocked > 0, `${committed} committed, ${preLocked} locked ahead`);
  }
});
