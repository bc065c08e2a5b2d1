// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import type { Clock, Timer } from "../../../src/async/time/clock.ts";
import { SharedTimers } from "../../../src/async/time/shared_timers.ts";
import { ManualClock } from "../../../src/testing/mod.ts";

test("shared timers fire at their own times, except the canceled ones", async () => {
  const clock = new ManualClock();
  const timers = new SharedTimers(clock);
  const start = clock.now();
  const fired: string[] = [];
  const add = (name: string, ms: number) =>
    timers.timer(ms, () => fired.push(`${name} at ${clock.now() - start}`));
  add("late", 300);
  add("canceled", 50).cancel();
  add("first", 100);
  add("second", 100);
  timers.timer(150, () => add("nested", 20));
  await clock.advance(1_000);
  assert.deepEqual(fired, ["first at 100", "second at 100", "nested at 170", "late at 300"]);
});

test("shared timers keep the process alive only while a foreground timer is pending", () => {
  const native: { keepsAlive: boolean }[] = [];
  const clock: Clock = {
    now: () => 0,
    wallNow: () => 0,
    timer(_ms, _callback, options): Timer {
      const timer = { keepsAlive: options?.background !== true };
      native.push(timer);
      return { cancel: () => timer.keepsAlive = false, keepAlive: (isOn) => timer.keepsAlive = isOn };
    },
  };
  const timers = new SharedTimers(clock);
  const isAlive = (): boolean => native.some(({ keepsAlive }) => keepsAlive);
  for (let round = 0; round < 3; round++) {
    const background = timers.timer(100, () => {}, { background: true });
    assert.equal(isAlive(), false);
    const [first, second] = [timers.timer(100, () => {}), timers.timer(200, () => {})];
    first.cancel();
    assert.equal(isAlive(), true);
    second.cancel();
    assert.equal(isAlive(), false);
    background.cancel();
  }
  assert.equal(native.length, 2);
});

test("a shared timer fires with the clock's timer, even if now() lags behind", async () => {
  const clock = new ManualClock();
  const timers = new SharedTimers({
    now: () => 0,
    wallNow: () => 0,
    timer: (ms, callback) => clock.timer(ms, callback),
  });
  let fired = 0;
  timers.timer(100, () => fired++);
  await clock.advance(100);
  assert.equal(fired, 1);
});
