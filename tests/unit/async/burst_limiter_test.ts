// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { BurstLimiter } from "../../../src/async/time/time_slice.ts";
import { ManualClock } from "../../../src/testing/manual_clock.ts";

test("BurstLimiter admits 1,024 calls immediately, then 512 per event loop turn until the queue is empty", async () => {
  const turns: (() => void)[] = [];
  const turn = (callback: () => void): void => void turns.push(callback);
  const limiter = new BurstLimiter(Object.assign(new ManualClock(), { turn }));
  let admitted = 0;
  for (let i = 0; i < 1_024 + 512 + 1; i++) {
    const permit = limiter.enter();
    if (permit === undefined) admitted++;
    else void permit.then(() => admitted++);
  }
  const totals = [admitted];
  for (const callback of turns) {
    callback();
    await Promise.resolve();
    totals.push(admitted);
  }
  assert.deepEqual(totals, [1_024, 1_536, 1_537]);
});
