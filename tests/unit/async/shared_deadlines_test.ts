// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { Deadline } from "../../../src/async/time/deadline.ts";
import { SharedDeadlines } from "../../../src/async/time/deadline_timer.ts";
import { kindOf } from "../../../src/errors.ts";
import { ManualClock } from "../../../src/testing/mod.ts";
import { startWait } from "../../helpers/deadline_waiter.ts";

test("deadlines that share a timer each expire on time unless canceled", async () => {
  const clock = new ManualClock(0);
  const deadlines = new SharedDeadlines(clock, "wait");
  const expirations: unknown[] = [];
  const wait = (ms: number): () => void =>
    startWait(
      deadlines,
      Deadline.after(clock, ms),
      (reason) => expirations.push([ms, clock.now(), kindOf(reason)]),
    );
  for (const ms of [30, 10, Infinity, 20, 10]) wait(ms);
  wait(5)();
  assert.equal(clock.pendingTimers, 1);
  await clock.advance(1_000);
  assert.deepEqual(expirations, [10, 10, 20, 30].map((ms) => [ms, ms, "timeout"]));
  assert.equal(clock.pendingTimers, 0);
});

test("an abort fires the callback once, and removing the last deadline cancels the timer", () => {
  const clock = new ManualClock(0);
  const deadlines = new SharedDeadlines(clock, "wait");
  const [first, second] = [new AbortController(), new AbortController()];
  const reasons: unknown[] = [];
  const wait = ({ signal }: AbortController): () => void =>
    startWait(deadlines, Deadline.after(clock, 10, signal), (reason) => reasons.push(reason));
  const [stopFirst, stopSecond] = [wait(first), wait(second)];
  first.abort("first");
  stopFirst();
  assert.equal(clock.pendingTimers, 1);
  stopSecond();
  second.abort("second");
  assert.deepEqual([reasons, clock.pendingTimers], [["first"], 0]);
});
