// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { getEventListeners } from "node:events";
import { test } from "node:test";
import { onAborted } from "../../../src/async/sync/abort.ts";
import { WaitQueue } from "../../../src/async/sync/wait_queue.ts";

test("everybody who listens hears of an abort once, in their order, and others do not", () => {
  const controller = new AbortController();
  const heard: string[] = [];
  const stops = ["a", "b", "c", "d"].map((name) => onAborted(controller.signal, () => heard.push(name)));
  stops[1]?.();
  stops[1]?.();
  // Who leaves because of another one does not hear of it any more.
  onAborted(controller.signal, () => stops[4]?.());
  stops.push(onAborted(controller.signal, () => heard.push("e")));
  controller.abort();
  for (const stop of stops) stop();
  assert.deepEqual(heard, ["a", "c", "d"]);
});

test("a signal has one listener for all, and none when nobody listens", () => {
  const { signal } = new AbortController();
  const count = (): number => getEventListeners(signal, "abort").length;
  for (let round = 0; round < 3; round++) {
    const stops = Array.from({ length: 100 }, () => onAborted(signal, () => {}));
    assert.equal(count(), 1);
    for (const stop of stops) stop();
    assert.equal(count(), 0);
  }
});

test("those who are done leave a line, and those who come back are the first", () => {
  const line = new WaitQueue<{ readonly name: number; isDone: boolean }>();
  const all = Array.from({ length: 10 }, (_, name) => ({ name, isDone: false }));
  for (const one of all) line.add(one);
  const [first, , third] = all;
  for (const one of [first, third]) {
    if (one !== undefined) one.isDone = true;
    line.noteDone();
  }
  assert.deepEqual([line.size, [...line].map(({ name }) => name)], [8, [1, 3, 4, 5, 6, 7, 8, 9]]);
  const taken = line.take(3);
  assert.deepEqual([taken.map(({ name }) => name), line.size], [[1, 3, 4], 5]);
  if (taken[0] !== undefined) taken[0].isDone = true;
  line.putBack(taken);
  assert.deepEqual([line.size, line.take(Infinity).map(({ name }) => name)], [7, [3, 4, 5, 6, 7, 8, 9]]);
  assert.deepEqual([line.size, line.take(1)], [0, []]);
});
