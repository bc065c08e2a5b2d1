// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import type { Clock, Timer } from "../../../src/async/time/clock.ts";
import { DeadlineTimer } from "../../../src/async/time/deadline_timer.ts";
import { ManualClock } from "../../../src/testing/mod.ts";

test("DeadlineTimer reuses its timer after unref(), and keeps the process alive only while armed", async () => {
  const manualClock = new ManualClock(0);
  const timers: { isKept: boolean }[] = [];
  const clock: Clock = {
    now: () => manualClock.now(),
    wallNow: () => manualClock.wallNow(),
    timer(ms, callback): Timer {
      const state = { isKept: true };
      timers.push(state);
      return { ...manualClock.timer(ms, callback), keepAlive: (isKept) => state.isKept = isKept };
    },
  };
  let nextExpiryMs = Infinity;
  const expiryTimes: number[] = [];
  const deadlineTimer = new DeadlineTimer(clock, (now) => {
    if (nextExpiryMs > now) return nextExpiryMs;
    expiryTimes.push(now);
    return nextExpiryMs = Infinity;
  });
  for (const expiryMs of [100, 110, 120]) {
    deadlineTimer.arm(nextExpiryMs = expiryMs);
    assert.deepEqual(timers, [{ isKept: true }]);
    deadlineTimer.unref();
    assert.deepEqual(timers, [{ isKept: false }]);
  }
  deadlineTimer.arm(nextExpiryMs = 130);
  await manualClock.advance(1_000);
  assert.deepEqual([expiryTimes, timers.at(-1)], [[130], { isKept: true }]);

  deadlineTimer.arm(nextExpiryMs = 2_000);
  deadlineTimer.unref();
  deadlineTimer.arm(nextExpiryMs = 1_500);
  await manualClock.advance(1_000);
  assert.deepEqual(expiryTimes, [130, 1_500]);

  deadlineTimer.arm(3_000);
  deadlineTimer.unref();
  deadlineTimer.stop();
  assert.equal(manualClock.pendingTimers, 0);
});
