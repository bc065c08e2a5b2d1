// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { Deadline } from "../../../src/async/time/deadline.ts";
import { Semaphore } from "../../../src/async/sync/semaphore.ts";
import { TimeoutError } from "../../../src/errors.ts";
import { ManualClock } from "../../../src/testing/manual_clock.ts";

const clock = new ManualClock();
const noDeadline = Deadline.never(clock);

test("acquire() grants up to the permit count and queues the rest in FIFO order", async () => {
  const semaphore = new Semaphore(2);
  const admissionOrder: number[] = [];
  const permits = [0, 1, 2, 3].map(async (index) => {
    const permit = await semaphore.acquire(noDeadline, "enter");
    admissionOrder.push(index);
    return permit;
  });
  const first = await (permits[0] as (typeof permits)[0]);
  await permits[1];
  assert.deepEqual([admissionOrder, semaphore.available, semaphore.waiting], [[0, 1], 0, 2]);
  first.release();
  await permits[2];
  // A second release() must be a no-op.
  first.release();
  assert.deepEqual([admissionOrder, semaphore.available, semaphore.waiting], [[0, 1, 2], 0, 1]);
  (await (permits[1] as (typeof permits)[0]))[Symbol.dispose]();
  await permits[3];
  assert.deepEqual(admissionOrder, [0, 1, 2, 3]);
});

test("a waiter that times out is dequeued and its timer is canceled", async () => {
  const semaphore = new Semaphore(1);
  const permit = await semaphore.acquire(noDeadline, "enter");
  const timeoutCheck = assert.rejects(semaphore.acquire(Deadline.after(clock, 10), "enter"), TimeoutError);
  const next = semaphore.acquire(noDeadline, "enter");
  await clock.advance(10);
  await timeoutCheck;
  assert.deepEqual([semaphore.waiting, clock.pendingTimers], [1, 0]);
  permit.release();
  (await next).release();
  assert.equal(semaphore.available, 1);
});

test("granting a permit cancels the waiter's timer", async () => {
  const semaphore = new Semaphore(1);
  const permit = await semaphore.acquire(noDeadline, "enter");
  const pendingAcquire = semaphore.acquire(Deadline.after(clock, 10, new AbortController().signal), "enter");
  permit.release();
  await pendingAcquire;
  assert.equal(clock.pendingTimers, 0);
});

test("acquire() rejects with the abort reason even if a permit is free", async () => {
  const reason = new Error("stop");
  const deadline = new Deadline(clock, Infinity, AbortSignal.abort(reason));
  const semaphore = new Semaphore(1);
  await assert.rejects(semaphore.acquire(deadline, "enter"), (error) => error === reason);
  assert.equal(semaphore.available, 1);
});

test("tryAcquire() returns undefined instead of waiting if no permit is free", () => {
  const semaphore = new Semaphore(1);
  const permit = semaphore.tryAcquire();
  assert.notEqual(permit, undefined);
  assert.equal(semaphore.tryAcquire(), undefined);
  permit?.release();
  assert.notEqual(semaphore.tryAcquire(), undefined);
});

test("the constructor rejects zero permits", () => {
  assert.throws(() => new Semaphore(0), RangeError);
});
