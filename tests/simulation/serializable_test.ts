// SPDX-License-Identifier: Apache-2.0
// Serializable transactions under faults, checked by replay. `tests/checkers` adds Elle and the negative control.

import assert from "node:assert/strict";
import { test } from "node:test";
import { simulateMixed } from "./mixed_workload.ts";
import { forEachSeed } from "./seeds.ts";

test("serializable transactions can be replayed in the order of their commit timestamps", async () => {
  let [committed, lockedAhead] = [0, 0];
  const isGate = await forEachSeed(2, async (seed) => {
    const findings = await simulateMixed(seed, "serializable");
    committed += findings.committed;
    lockedAhead += findings.lockedAhead;
    assert.deepEqual(findings.anomalies, []);
  }, { differByRuntime: true });
  if (isGate) {
    assert.ok(committed > 60 && lockedAhead > 0, `${committed} committed, ${lockedAhead} locked ahead`);
  }
});
