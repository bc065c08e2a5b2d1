// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { CallLimit } from "../../../src/async/operation/call_limit.ts";
import { InFlightCalls } from "../../../src/async/operation/in_flight_calls.ts";
import { withoutStackTrace } from "../../../src/async/operation/rejections.ts";
import { systemClock } from "../../../src/async/time/clock.ts";
import { resolveSettings } from "../../../src/config/settings.ts";
import { runOperation } from "../../../src/observe/lifecycle.ts";
import { ManualClock } from "../../../src/testing/manual_clock.ts";

function countAdmitted(limit: CallLimit, calls: number): number {
  return Array.from({ length: calls }, () => limit.enter("get", false)).filter((error) => !error).length;
}

test("one burst may exceed the limit, but a larger one that begins at the limit does not raise it", async () => {
  const clock = new ManualClock();
  const limit = new CallLimit({ clock, maxPendingCalls: 2_000, onRejected: () => {} });
  const admitted: number[] = [];
  for (const calls of [5_000, 3_000, 20_000]) {
    admitted.push(countAdmitted(limit, calls));
    await clock.advance(1);
  }
  // The first 1,024 calls of the first burst were not measured.
  assert.deepEqual(admitted, [5_000, 976, 0]);
});

test("at the limit, a new call displaces a waiter of the longest queue", () => {
  const limit = new CallLimit({ clock: new ManualClock(), maxPendingCalls: 10, onRejected: () => {} });
  const queues = [2, 5].map((length) => {
    const queue = { length, evict: () => queue.length-- > 0 };
    limit.queues.add(queue);
    return queue;
  });
  assert.equal(countAdmitted(limit, 13), 13);
  assert.deepEqual(queues.map(({ length }) => length), [2, 2]);
});

test("withoutStackTrace() restores the limit on stack frames", () => {
  const { stackTraceLimit } = Error;
  assert.doesNotMatch(`${withoutStackTrace(() => new Error("quiet")).stack}`, /\bat /);
  assert.equal(Error.stackTraceLimit, stackTraceLimit);
});

test("a call from another Worker request is a misuse even at the limit, and starts no timer", async () => {
  const clock = { ...systemClock, turn: () => assert.fail("scheduled a turn") };
  const running = new InFlightCalls(
    undefined,
    new CallLimit({ clock, maxPendingCalls: 1, onRejected: () => {} }),
  );
  running.limit?.enter("get", false);
  running.isInScope = () => false;
  const start = { name: "get", options: undefined, defaults: {} };
  const call = runOperation({ settings: resolveSettings({}), running }, start, () => Promise.resolve());
  await assert.rejects(call, { kind: "misuse" });
});
