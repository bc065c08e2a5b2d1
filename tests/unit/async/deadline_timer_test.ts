// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import type { Clock, Timer } from "../../../src/async/time/clock.ts";
import { DeadlineTimer } from "../../../src/async/time/deadline_timer.ts";
import { ManualClock } from "../../../src/testing/mod.ts";

test("DeadlineTimer reuses its timer after pause(), and keeps the process alive only while armed", async () => {
  const manual = new ManualClock(0);
  const timers: { isKept: boolean }[] = [];
  const clock: Clock = {
    now: () => manual.now(),
    wallNow: () => manual.wallNow(),
    timer(ms, callback): Timer {
      const state = { isKept: true };
      timers.push(state);
      return { ...manual.timer(ms, callback), keepAlive: (isKept) => state.isKept = isKept };
    },
  };
  let due = Infinity;
  const expired: number[] = [];
  const watch = new DeadlineTimer(clock, (now) => {
    if (due > now) return due;
    expired.push(now);
    return due = Infinity;
  });
  for (const at of [100, 110, 120]) {
    watch.arm(due = at);
    assert.deepEqual(timers, [{ isKept: true }]);
    watch.pause();
    assert.deepEqual(timers, [{ isKept: false }]);
  }
  watch.arm(due = 130);
  await manual.advance(1_000);
  assert.deepEqual([expired, timers.at(-1)], [[130], { isKept: true }]);

  watch.arm(due = 2_000);
  watch.pause();
  watch.arm(due = 1_500);
  await manual.advance(1_000);
  assert.deepEqual(expired, [130, 1_500]);

  watch.arm(3_000);
  watch.pause();
  watch.stop();
  assert.equal(manual.pendingTimers, 0);
});
