// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { getEventListeners } from "node:events";
import { test } from "node:test";
import { onAborted } from "../../../src/async/sync/abort.ts";
import { WaitQueue } from "../../../src/async/sync/wait_queue.ts";

test("onAborted() calls listeners once in registration order, except removed ones", () => {
  const controller = new AbortController();
  const calls: string[] = [];
  const unsubscribers = ["a", "b", "c", "d"].map((name) =>
    onAborted(controller.signal, () => calls.push(name))
  );
  unsubscribers[1]?.();
  unsubscribers[1]?.();
  // A listener removed by an earlier listener is not called.
  onAborted(controller.signal, () => unsubscribers[4]?.());
  unsubscribers.push(onAborted(controller.signal, () => calls.push("e")));
  controller.abort();
  for (const stop of unsubscribers) stop();
  assert.deepEqual(calls, ["a", "c", "d"]);
});

test("onAborted() shares one signal listener and removes it with the last subscriber", () => {
  const { signal } = new AbortController();
  const count = (): number => getEventListeners(signal, "abort").length;
  for (let round = 0; round < 3; round++) {
    const unsubscribers = Array.from({ length: 100 }, () => onAborted(signal, () => {}));
    assert.equal(count(), 1);
    for (const stop of unsubscribers) stop();
    assert.equal(count(), 0);
  }
});

test("WaitQueue skips finished waiters, and requeue() inserts at the front", () => {
  const queue = new WaitQueue<{ readonly name: number; isDone: boolean }>();
  const waiters = Array.from({ length: 10 }, (_, name) => ({ name, isDone: false }));
  for (const waiter of waiters) queue.add(waiter);
  const [first, , third] = waiters;
  for (const waiter of [first, third]) {
    if (waiter !== undefined) waiter.isDone = true;
    queue.recordDone();
  }
  assert.deepEqual([queue.size, [...queue].map(({ name }) => name)], [8, [1, 3, 4, 5, 6, 7, 8, 9]]);
  const batch = queue.dequeue(3);
  assert.deepEqual([batch.map(({ name }) => name), queue.size], [[1, 3, 4], 5]);
  if (batch[0] !== undefined) batch[0].isDone = true;
  queue.requeue(batch);
  assert.deepEqual([queue.size, queue.dequeue(Infinity).map(({ name }) => name)], [7, [3, 4, 5, 6, 7, 8, 9]]);
  assert.deepEqual([queue.size, queue.dequeue(1)], [0, []]);
});
