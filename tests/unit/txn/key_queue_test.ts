// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { Deadline } from "../../../src/async/time/deadline.ts";
import { utf8Encode } from "../../../src/bytes/utf8.ts";
import { ManualClock, SeededRandom } from "../../../src/testing/mod.ts";
import { KeyQueue, LEASE_MS, type Permit } from "../../../src/txn/contention/key_queue.ts";

/** In the key strings of these tests, an upper-case letter writes a key and a lower-case letter reads it. */
function setUp(): {
  clock: ManualClock;
  queue: KeyQueue;
  enter: (letters: string, timeoutMs?: number) => Promise<Permit>;
  sleep: (ms: number) => Promise<void>;
} {
  const clock = new ManualClock();
  const queue = new KeyQueue(clock);
  const enter = (letters: string, timeoutMs = Infinity) =>
    queue.acquire(
      Array.from(letters, (letter) => ({ key: utf8Encode(letter.toLowerCase()), isWrite: letter < "a" })),
      { deadline: Deadline.after(clock, timeoutMs), isActive: () => true },
    );
  const sleep = (ms: number) => new Promise<void>((resolve) => clock.timer(ms, resolve));
  return { clock, queue, enter, sleep };
}

test("conflicting acquire() calls never hold permits concurrently, and every call completes or times out", async () => {
  const { clock, queue, enter, sleep } = setUp();
  const random = new SeededRandom(1);
  const running = new Set<{ letters: string }>();
  let [most, timeouts] = [0, 0];
  await clock.run(Promise.all(Array.from({ length: 400 }, async () => {
    const letters = [..."abcdef"].map((key) => random.pick(["", "", "", "", key, key.toUpperCase()])).join(
      "",
    );
    await sleep(random.int(100));
    const turn = await enter(letters, random.pick([5, Infinity])).catch(() => void timeouts++);
    if (turn === undefined) return;
    for (const other of running) {
      const held = [...letters].filter((key) =>
        other.letters.includes(key.toUpperCase()) || key < "a" && other.letters.includes(key.toLowerCase())
      );
      assert.deepEqual(held, []);
    }
    const own = { letters };
    most = Math.max(most, running.add(own).size);
    await sleep(1 + random.int(5));
    running.delete(own);
    turn.release();
  })));
  assert.ok(most > 2 && timeouts > 0);
  assert.deepEqual([queue.isIdle, clock.pendingTimers], [true, 0]);
});

test("a multi-key waiter is overtaken a bounded number of times and does not starve", async () => {
  const { clock, enter, sleep } = setUp();
  let [isDone, turns] = [false, 0];
  const stream = async (letters: string, offsetMs: number): Promise<void> => {
    for (await sleep(offsetMs); !isDone && turns < 1_000; turns++) {
      const turn = await enter(letters);
      await sleep(10);
      turn.release();
    }
  };
  const wide = sleep(20).then(() => enter("AB")).then((turn) => (isDone = true, turn.release()));
  await clock.run(Promise.all([stream("a", 0), stream("a", 3), stream("B", 5), wide]));
  assert.ok(turns > 10 && turns < 60, `${turns} turns`);
});

test("a waiter is not overtaken on a key that is contended by other clients", async () => {
  for (const [isRemotelyContended, expected] of [[false, ["B", "AB"]], [true, ["AB", "B"]]] as const) {
    const { clock, queue, enter, sleep } = setUp();
    if (isRemotelyContended) queue.markRemotelyContended(utf8Encode("b"));
    const first = await enter("A");
    const order: string[] = [];
    const waiters = ["AB", "B"].map(async (letters) => {
      const turn = await enter(letters);
      order.push(letters);
      turn.release();
    });
    await clock.run(Promise.all([...waiters, sleep(10).then(first.release)]));
    assert.deepEqual(order, expected);
  }
});

test("a permit that is not released expires", async () => {
  const { clock, enter } = setUp();
  const startedAt = clock.now();
  const stuck = await enter("A");
  const next = await clock.run(enter("A", 60_000));
  assert.equal(clock.now() - startedAt, LEASE_MS);
  stuck.release();
  await assert.rejects(clock.run(enter("a", 10)), { kind: "timeout" });
  next.release();
});

test("a key is no longer marked as remotely contended after three uncontended locks or 2 s", async () => {
  const { clock, queue } = setUp();
  const [a, b] = [utf8Encode("a"), utf8Encode("b")];
  for (const key of [a, b]) queue.markRemotelyContended(key);
  assert.deepEqual([1, 2, 3].map(() => (queue.recordUncontendedLock(a), queue.isRemotelyContended(a))), [
    true,
    true,
    false,
  ]);
  assert.equal(queue.isRemotelyContended(b), true);
  await clock.advance(2_000);
  assert.deepEqual([queue.isRemotelyContended(b), queue.isIdle], [false, true]);
});
