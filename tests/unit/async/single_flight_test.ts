// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { Deadline } from "../../../src/async/time/deadline.ts";
import { SingleFlight } from "../../../src/async/sync/single_flight.ts";
import { TikvError, TimeoutError } from "../../../src/errors.ts";
import { ManualClock } from "../../../src/testing/manual_clock.ts";

const clock = new ManualClock();
const noDeadline = Deadline.never(clock);

interface Task {
  readonly signal: AbortSignal;
  resolve(value: number): void;
  reject(error: unknown): void;
}

interface Setup {
  readonly flights: SingleFlight<string, number>;
  readonly tasks: Task[];
  readonly taskAt: (index: number) => Task;
  readonly run: (key: string, deadline?: Deadline) => Promise<number>;
}

function setup(): Setup {
  const flights = new SingleFlight<string, number>();
  const tasks: Task[] = [];
  const run = (key: string, deadline = noDeadline): Promise<number> =>
    flights.run(key, {
      deadline,
      action: "load",
      run: (signal) => new Promise((resolve, reject) => tasks.push({ signal, resolve, reject })),
    });
  const taskAt = (index: number): Task => tasks[index] ?? assert.fail(`task ${index} was not started`);
  return { flights, tasks, taskAt, run };
}

test("run() shares one task per key", async () => {
  const { flights, tasks, taskAt, run } = setup();
  const calls = [run("a"), run("a"), run("b")];
  assert.deepEqual([tasks.length, flights.size], [2, 2]);
  taskAt(0).resolve(1);
  taskAt(1).resolve(2);
  assert.deepEqual(await Promise.all(calls), [1, 1, 2]);
  assert.equal(flights.size, 0);
  void run("a");
  assert.equal(tasks.length, 3);
});

test("an error is propagated to all current waiters and is not cached", async () => {
  const { taskAt, run } = setup();
  const calls = [run("a"), run("a")];
  const error = new Error("no");
  taskAt(0).reject(error);
  for (const call of calls) await assert.rejects(call, (thrown) => thrown === error);
  const retry = run("a");
  taskAt(1).resolve(7);
  assert.equal(await retry, 7);
});

test("each waiter receives a separate copy of a TikvError", async () => {
  const { taskAt, run } = setup();
  const calls = [run("a"), run("a")].map((call) => call.catch((error: unknown) => error));
  taskAt(0).reject(new TikvError("server", "Cannot load: no"));
  const [first, second] = await Promise.all(calls);
  assert.ok(TikvError.is(first) && TikvError.is(second));
  assert.notEqual(first, second);
  assert.deepEqual([first.kind, first.message], [second.kind, second.message]);
});

test("a waiter's abort or timeout does not affect the other waiters", async () => {
  const { taskAt, run } = setup();
  const controller = new AbortController();
  const abortedCall = run("a", new Deadline(clock, Infinity, controller.signal));
  const timedOutCall = assert.rejects(run("a", Deadline.after(clock, 5)), TimeoutError);
  const survivingCall = run("a");
  const reason = new Error("stop");
  controller.abort(reason);
  await assert.rejects(abortedCall, (error) => error === reason);
  await clock.advance(5);
  await timedOutCall;
  assert.equal(taskAt(0).signal.aborted, false);
  taskAt(0).resolve(3);
  assert.equal(await survivingCall, 3);
  assert.equal(clock.pendingTimers, 0);
});

test("the task is aborted when its last waiter times out, and the next call starts a new task", async () => {
  const { tasks, taskAt, run } = setup();
  const timeoutCheck = assert.rejects(run("a", Deadline.after(clock, 5)), TimeoutError);
  await clock.advance(5);
  await timeoutCheck;
  assert.equal(taskAt(0).signal.aborted, true);
  const next = run("a");
  assert.equal(tasks.length, 2);
  // The aborted task's result is ignored.
  taskAt(0).reject(new Error("aborted"));
  taskAt(1).resolve(4);
  assert.equal(await next, 4);
});

test("a completed task is not aborted", async () => {
  const { taskAt, run } = setup();
  const call = run("a");
  taskAt(0).resolve(1);
  await call;
  assert.equal(taskAt(0).signal.aborted, false);
});

test("a caller with an expired deadline starts no task", async () => {
  const { tasks, run } = setup();
  await assert.rejects(run("a", Deadline.after(clock, 0)), TimeoutError);
  assert.equal(tasks.length, 0);
});

test("a limited number of abandoned tasks continue, one for each key", async () => {
  const flights = new SingleFlight<string, void>({ maxAbandoned: 2 });
  const tasks: { signal: AbortSignal; finish(): void }[] = [];
  const run = (signal: AbortSignal) => new Promise<void>((finish) => tasks.push({ signal, finish }));
  const abandon = (key: string) =>
    assert.rejects(clock.run(flights.run(key, { deadline: Deadline.after(clock, 1), action: "load", run })));
  const uncanceled = () => tasks.flatMap(({ signal }, index) => signal.aborted ? [] : [index]);
  for (const key of ["a", "a", "b", "c"]) await abandon(key);
  assert.deepEqual(uncanceled(), [0, 2]);
  tasks[0]?.finish();
  await abandon("c");
  assert.deepEqual(uncanceled(), [0, 2, 4]);
  flights.cancelAbandoned();
  await abandon("d");
  assert.deepEqual(uncanceled(), [0]);
});
