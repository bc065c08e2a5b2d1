// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { CallLimit } from "../../../src/async/operation/call_limit.ts";
import { withoutStackTrace } from "../../../src/async/operation/rejections.ts";
import { ManualClock } from "../../../src/testing/manual_clock.ts";

test("an error without frames has its message as its stack, and later errors have frames", () => {
  const error = withoutStackTrace(() => new Error("message"));
  assert.equal(error.stack, "Error: message");
  assert.deepEqual(Object.keys(error), []);
  assert.match(`${new Error().stack}`, /rejections_test/);
});

test("at the memory limit, a new call displaces a waiter unless the rejections are far behind", () => {
  const clock = Object.assign(new ManualClock(), { turn: () => {} });
  const limit = new CallLimit({ clock, maxPendingCalls: 1, onRejected: () => {} });
  limit.queues.add({ length: 1, evict: () => true });
  limit.enter("first", false);
  const reject = (count: number): void => {
    for (let i = 0; i < count; i++) limit.rejections.limiter.run(() => {});
  };
  reject(1_025);
  assert.equal(limit.enter("second", false), undefined);
  reject(1_025);
  assert.equal(limit.enter("third", false)?.kind, "overloaded");
  assert.equal(limit.enter("high", false, true), undefined);
});
