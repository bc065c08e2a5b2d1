// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { onAborted } from "../../../src/async/sync/abort.ts";
import { Canceler } from "../../../src/async/sync/canceler.ts";
import { Deadline } from "../../../src/async/time/deadline.ts";
import { ManualClock } from "../../../src/testing/manual_clock.ts";

test("a Canceler notifies its remaining listeners once, in order, and keeps the first reason", () => {
  const canceler = new Canceler();
  const calls: string[] = [];
  const removed = (): number => calls.push("removed");
  canceler.signal.addEventListener("abort", () => calls.push("function"));
  canceler.signal.addEventListener("abort", removed);
  onAborted(canceler.signal, () => calls.push("object"));
  canceler.signal.removeEventListener("abort", removed);
  canceler.throwIfAborted();
  canceler.abort(null);
  canceler.signal.addEventListener("abort", () => calls.push("late"));
  canceler.abort("second");
  assert.deepEqual(calls, ["function", "object"]);
  assert.throws(() => canceler.throwIfAborted(), (reason) => reason === null);
});

test("a Canceler creates its reason once, when it is read after the abort", () => {
  let created = 0;
  const canceler = new Canceler(() => ++created);
  assert.equal(canceler.reason, undefined);
  canceler.abort();
  assert.deepEqual([created, canceler.reason, canceler.native.reason, created], [0, 1, 1, 1]);
});

test("a Canceler's default reason is an AbortError", () => {
  const canceler = new Canceler();
  canceler.abort();
  assert.throws(() => canceler.throwIfAborted(), { name: "AbortError" });
});

test("a deadline's native signal has aborted before an earlier listener of its Canceler runs", () => {
  const canceler = new Canceler();
  const deadline = new Deadline(new ManualClock(), Infinity, canceler.signal);
  const reasons: unknown[] = [];
  deadline.onExpired("wait", () => reasons.push(signal?.reason));
  const { signal } = deadline;
  canceler.abort("stop");
  assert.ok(signal instanceof AbortSignal);
  assert.deepEqual(reasons, ["stop"]);
});

for (const index of [0, 1]) {
  test(`a deadline with the signals of two Cancelers aborts with signal ${index}`, () => {
    const cancelers = [new Canceler(), new Canceler()] as const;
    const deadline = new Deadline(new ManualClock(), Infinity, cancelers[0].signal).withSignal(
      cancelers[1].signal,
    );
    cancelers[index]?.abort("stop");
    assert.equal(deadline.isAbortReason("stop"), true);
  });
}
