// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { Deadline } from "../../../src/async/time/deadline.ts";
import { TimeoutError } from "../../../src/errors.ts";
import { ManualClock } from "../../../src/testing/manual_clock.ts";

test("within() only shortens a deadline and keeps its start time", async () => {
  const clock = new ManualClock();
  const deadline = Deadline.after(clock, 100);
  await clock.advance(10);
  assert.equal(deadline.within(500), deadline);
  const inner = deadline.within(20);
  assert.deepEqual([inner.remainingMs(), inner.elapsedMs()], [20, 10]);
});

test("race() settles with the promise's result and cancels its timer", async () => {
  const clock = new ManualClock();
  const { signal } = new AbortController();
  assert.equal(await Deadline.after(clock, 5, signal).race(Promise.resolve(7), "wait"), 7);
  await assert.rejects(
    Deadline.after(clock, 5, signal).race(Promise.reject(new RangeError()), "wait"),
    RangeError,
  );
  assert.equal(clock.pendingTimers, 0);
});

test("race() times out with an error that includes the operation name", async () => {
  const clock = new ManualClock();
  const racePromise = Deadline.after(clock, 5).race(new Promise(() => {}), "load the region");
  await assert.rejects(clock.run(racePromise), (error) => {
    assert.ok(error instanceof TimeoutError);
    assert.deepEqual(error.context, { elapsedMs: 5 });
    return error.message.startsWith("Timed out after 5 ms trying to load the region");
  });
});

test("an abort before or during a wait rejects with the signal's reason", async () => {
  const clock = new ManualClock();
  const controller = new AbortController();
  const deadline = Deadline.after(clock, 50, controller.signal);
  const waits = [deadline.race(new Promise(() => {}), "wait"), deadline.sleep(10, "wait")];
  const reason = new Error("stop");
  controller.abort(reason);
  waits.push(deadline.race(new Promise(() => {}), "wait"), deadline.sleep(10, "wait"));
  for (const wait of waits) await assert.rejects(wait, (error) => error === reason);
  assert.throws(() => deadline.throwIfExpired("wait"), (error) => error === reason);
  assert.deepEqual([clock.pendingTimers, deadline.isExpired(), deadline.isAborted], [0, true, true]);
});

test("withSignal() aborts when either signal does", async () => {
  const clock = new ManualClock();
  for (const abortIndex of [0, 1]) {
    const controllers = [new AbortController(), new AbortController()] as const;
    const deadline = new Deadline(clock, Infinity, controllers[0].signal).withSignal(controllers[1].signal);
    const wait = deadline.race(new Promise(() => {}), "wait");
    controllers[abortIndex === 0 ? 0 : 1].abort(abortIndex);
    await assert.rejects(wait, (error) => error === abortIndex);
  }
});

test("sleep() resolves after its duration, or rejects at an earlier deadline", async () => {
  const clock = new ManualClock();
  const start = clock.now();
  await clock.run(Deadline.after(clock, 100).sleep(30, "wait"));
  assert.equal(clock.now() - start, 30);
  await assert.rejects(clock.run(Deadline.after(clock, 10).sleep(30, "wait")), TimeoutError);
  assert.deepEqual([clock.now() - start, clock.pendingTimers], [40, 0]);
});

test("an infinite deadline sets no timer", async () => {
  const clock = new ManualClock();
  const noDeadline = Deadline.never(clock);
  const promise = Promise.resolve(1);
  assert.equal(noDeadline.race(promise, "wait"), promise);
  noDeadline.onExpired("wait", () => assert.fail("expired"))();
  assert.deepEqual([clock.pendingTimers, noDeadline.remainingMs(), noDeadline.isExpired()], [
    0,
    Infinity,
    false,
  ]);
  await promise;
});

test("a deadline has expired once its timer has fired, even if that was early", async () => {
  const clock = new ManualClock();
  const deadline = Deadline.after(clock, 100);
  const states: boolean[] = [];
  deadline.onExpired("wait", () => states.push(deadline.isExpired()), {
    timer: (ms, callback) => clock.timer(ms - 1, callback),
  });
  await clock.advance(99);
  assert.deepEqual(states, [true]);
  assert.throws(() => deadline.throwIfExpired("wait"), /Timed out/);
});
