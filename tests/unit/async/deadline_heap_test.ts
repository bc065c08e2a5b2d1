// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { WaitQueue } from "../../../src/async/sync/wait_queue.ts";
import { Deadline } from "../../../src/async/time/deadline.ts";
import { DeadlineHeap } from "../../../src/async/time/deadline_heap.ts";
import { SharedDeadlines } from "../../../src/async/time/deadline_timer.ts";
import { startWait } from "../../helpers/deadline_waiter.ts";
import { ManualClock, SeededRandom } from "../../../src/testing/mod.ts";

test("a heap under random adds, moves and removals expires entries as a stably sorted list does", () => {
  const random = new SeededRandom(1);
  const entries = Array.from({ length: 60 }, (_, id) => ({ id, at: 0, heapIndex: -1 }));
  const heap = new DeadlineHeap<(typeof entries)[number]>();
  let model: typeof entries = [];
  for (let step = 0; step < 5_000; step++) {
    const [entry, at, action] = [random.pick(entries), random.int(20), random.int(4)];
    if (action === 0) {
      assert.equal(heap.takeExpired(at), (model[0]?.at ?? Infinity) <= at ? model.shift() : undefined);
    } else {
      model = model.filter((other) => other !== entry);
      if (action === 1) heap.remove(entry);
      else {
        heap.add(entry, entry.at = at);
        model = [...model, entry].sort((a, b) => a.at - b.at);
      }
    }
    assert.deepEqual([heap.size, heap.earliestAt], [model.length, model[0]?.at ?? Infinity]);
  }
});

/** Asserts that the visits per waiter are the same for 100 and 1,000 waiters, within a factor of two. */
async function assertScales(visitsOf: (waiters: number) => number | Promise<number>): Promise<void> {
  const [few, many] = [await visitsOf(100) / 100, await visitsOf(1_000) / 1_000];
  assert.ok(few > 0 && many < 2 * few, `${few} visits per waiter, and ${many} at ten times the size`);
}

test("expiring a shared deadline does not visit the other waiters", () =>
  assertScales(async (waiters) => {
    const clock = new ManualClock(0);
    const deadlines = new SharedDeadlines(clock, "wait");
    let [visits, expired] = [0, 0];
    for (let at = 1; at <= waiters; at++) {
      const deadline = Object.defineProperty(Deadline.never(clock), "at", { get: () => (visits++, at) });
      startWait(deadlines, deadline, () => expired++);
    }
    await clock.advance(waiters);
    assert.equal(expired, waiters);
    return visits;
  }));

test("dequeuing between expiries does not visit the other waiters, and keeps their order", () =>
  assertScales((count) => {
    let visits = 0;
    const done = new Set<number>();
    const queue = new WaitQueue<{ readonly id: number; readonly isDone: boolean }>();
    for (let id = 0; id < count; id++) {
      queue.add({
        id,
        get isDone(): boolean {
          visits++;
          return done.has(id);
        },
      });
    }
    for (let id = 0; id < count; id += 2) {
      done.add(id);
      queue.recordDone();
      assert.deepEqual([queue.dequeue(1)[0]?.id, queue.size], [id + 1, count - id - 2]);
    }
    return visits;
  }));
