// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { Deadline } from "../../../src/async/time/deadline.ts";
import type { RetryEvent } from "../../../src/async/operation/operation.ts";
import { Operation } from "../../../src/async/operation/operation.ts";
import { type ErrorKind, TikvError, TimeoutError, UndeterminedError } from "../../../src/errors.ts";
import { ManualClock } from "../../../src/testing/manual_clock.ts";
import { SeededRandom } from "../../../src/testing/seeded_random.ts";

interface Setup {
  readonly clock: ManualClock;
  readonly events: RetryEvent[];
  readonly operation: Operation;
}

function setup(signal?: AbortSignal): Setup {
  const clock = new ManualClock();
  const events: RetryEvent[] = [];
  const operation = new Operation("raw.put", {
    deadline: Deadline.after(clock, 10_000, signal),
    environment: { clock, random: new SeededRandom(1) },
    observer: (event) => events.push(event),
  });
  return { clock, events, operation };
}

test("fail() adds the operation's context without overwriting fields that the error already has", async () => {
  const { clock, operation } = setup();
  operation.attempts = 3;
  await clock.run(operation.backoffs.wait("regionMiss", new Error()));
  const error = new TikvError("server", "no", { context: { method: "RawPut", attempts: 1 } });
  assert.equal(operation.fail(error), error);
  assert.deepEqual(error.context, {
    operation: "raw.put",
    method: "RawPut",
    attempts: 1,
    elapsedMs: 2,
    waits: [{ reason: "regionMiss", count: 1, waitedMs: 2 }],
    causes: [{ reason: "regionMiss", count: 1, waitedMs: 2 }],
  });
});

test("fail() passes through errors other than TikvError", () => {
  const { operation } = setup();
  operation.markUndetermined("in-flight");
  const error = new TypeError("x");
  assert.equal(operation.fail(error), error);
});

test("fail() wraps the error in an UndeterminedError after a write's response was lost", () => {
  const kinds: ErrorKind[] = [
    "timeout",
    "connection",
    "region-unavailable",
    "server-busy",
    "server",
    "closed",
  ];
  for (const kind of kinds) {
    const { operation } = setup();
    operation.attempts = 2;
    operation.markUndetermined("in-flight");
    const cause = kind === "timeout" ? new TimeoutError("late") : new TikvError(kind, "no");
    const error = operation.fail(cause);
    assert.ok(error instanceof UndeterminedError, kind);
    assert.equal(error.cause, cause);
    assert.equal(error.context.attempts, 2);
  }
});

test("fail() keeps definitive transaction errors and an existing UndeterminedError", () => {
  for (const kind of ["write-conflict", "key-exists", "deadlock", "assertion-failed"] as const) {
    const { operation } = setup();
    operation.markUndetermined("in-flight");
    const error = new TikvError(kind, "no");
    assert.equal(operation.fail(error), error);
  }
  const { operation } = setup();
  operation.markUndetermined("in-flight");
  const error = new UndeterminedError("no");
  assert.equal(operation.fail(error), error);
});

test("[BO-004] fail() returns the abort reason unchanged unless a write is undetermined", () => {
  const controller = new AbortController();
  const { operation } = setup(controller.signal);
  const reason = new Error("stop");
  controller.abort(reason);
  assert.equal(operation.fail(reason), reason);
  operation.markUndetermined("in-flight");
  const error = operation.fail(reason);
  assert.ok(error instanceof UndeterminedError);
  assert.equal(error.cause, reason);
});

test("forks propagate attempts and undetermined state to the parent; clearUndetermined() affects only the fork", () => {
  const { operation } = setup();
  const [first, second] = [operation.fork(), operation.fork()];
  first.attempts++;
  second.attempts += 2;
  second.fork().attempts++;
  assert.equal(operation.attempts, 4);
  first.clearUndetermined();
  assert.equal(operation.isUndetermined, false);
  first.markUndetermined("in-flight");
  assert.deepEqual([operation.isUndetermined, second.isUndetermined], [true, false]);
  first.clearUndetermined();
  assert.deepEqual([first.isUndetermined, operation.isUndetermined], [false, true]);
});

test("[BO-005] forks back off independently and emit retry events, and join() adds their backoff time to the parent", async () => {
  const { clock, events, operation } = setup();
  const child = operation.fork();
  await clock.run(operation.backoffs.wait("regionMiss", new Error()));
  await clock.run(child.backoffs.wait("regionMiss", new Error(), { regionId: 9n }));
  assert.deepEqual(
    events.map((
      { type, operation, attempt, waitMs, regionId },
    ) => [type, operation, attempt, waitMs, regionId]),
    [
      ["retry", "raw.put", 1, 2, undefined],
      ["retry", "raw.put", 1, 2, 9n],
    ],
  );
  assert.deepEqual(operation.backoffs.waits(), [{ reason: "regionMiss", count: 2, waitedMs: 4 }]);
  operation.join(child);
  assert.equal(operation.backoffs.totalWaitMs, 4);
});

test("a fork can have an earlier deadline and isolate its undetermined state", () => {
  const { clock, operation } = setup();
  const deadline = operation.deadline.within(5);
  const child = operation.fork({ deadline, isolatesUndetermined: true });
  child.markUndetermined("in-flight");
  assert.equal(operation.isUndetermined, false);
  assert.equal(child.deadline.at, clock.now() + 5);
});
