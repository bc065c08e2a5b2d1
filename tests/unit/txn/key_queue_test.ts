// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { Deadline } from "../../../src/async/time/deadline.ts";
import { utf8Encode } from "../../../src/bytes/utf8.ts";
import { ManualClock, SeededRandom } from "../../../src/testing/mod.ts";
import { ContendedKeys } from "../../../src/txn/contention/contended_keys.ts";
import { KeyQueue, LEASE_MS, type Permit } from "../../../src/txn/contention/key_queue.ts";

/** In the key strings of these tests, an upper-case letter writes a key and a lower-case letter reads it. */
function setUp(): {
  clock: ManualClock;
  queue: KeyQueue;
  remoteKeys: ContendedKeys;
  acquire: (letters: string, timeoutMs?: number, hasPriority?: boolean) => Promise<Permit>;
  sleep: (ms: number) => Promise<void>;
} {
  const clock = new ManualClock();
  const remoteKeys = new ContendedKeys(clock);
  const queue = new KeyQueue(clock, remoteKeys);
  const acquire = (letters: string, timeoutMs = Infinity, hasPriority = false) =>
    queue.acquire(
      Array.from(letters, (letter) => ({ key: utf8Encode(letter.toLowerCase()), isWrite: letter < "a" })),
      Deadline.after(clock, timeoutMs),
      hasPriority,
    );
  const sleep = (ms: number) => new Promise<void>((resolve) => clock.timer(ms, resolve));
  return { clock, queue, remoteKeys, acquire, sleep };
}

test("conflicting acquire() calls never hold permits concurrently, and every call completes or times out", async () => {
  const { clock, queue, acquire, sleep } = setUp();
  const random = new SeededRandom(1);
  const running = new Set<{ letters: string }>();
  let [maxConcurrency, timeouts] = [0, 0];
  await clock.run(Promise.all(Array.from({ length: 400 }, async () => {
    const letters = [..."abcdef"].map((key) => random.pick(["", "", "", "", key, key.toUpperCase()])).join(
      "",
    );
    await sleep(random.int(100));
    const permit = await acquire(letters, random.pick([5, Infinity]), random.int(4) === 0).catch(() =>
      void timeouts++
    );
    if (permit === undefined) return;
    for (const other of running) {
      const conflicts = [...letters].filter((key) =>
        other.letters.includes(key.toUpperCase()) || key < "a" && other.letters.includes(key.toLowerCase())
      );
      assert.deepEqual(conflicts, []);
    }
    const claim = { letters };
    maxConcurrency = Math.max(maxConcurrency, running.add(claim).size);
    await sleep(1 + random.int(5));
    running.delete(claim);
    permit.release();
  })));
  assert.ok(maxConcurrency > 2 && timeouts > 0);
  assert.deepEqual([queue.isIdle, clock.pendingTimers], [true, 0]);
});

test("a multi-key waiter is overtaken a bounded number of times and does not starve", async () => {
  const { clock, acquire, sleep } = setUp();
  let [isDone, permitCount] = [false, 0];
  const stream = async (letters: string, offsetMs: number): Promise<void> => {
    for (await sleep(offsetMs); !isDone && permitCount < 1_000; permitCount++) {
      const permit = await acquire(letters);
      await sleep(10);
      permit.release();
    }
  };
  const multiKeyWaiter = sleep(20).then(() => acquire("AB")).then((
    permit,
  ) => (isDone = true, permit.release()));
  await clock.run(Promise.all([stream("a", 0), stream("a", 3), stream("B", 5), multiKeyWaiter]));
  assert.ok(permitCount > 10 && permitCount < 60, `${permitCount} turns`);
});

test("a waiter is not overtaken on a key that is contended by other clients", async () => {
  for (const [isRemotelyContended, expected] of [[false, ["B", "AB"]], [true, ["AB", "B"]]] as const) {
    const { clock, remoteKeys, acquire, sleep } = setUp();
    if (isRemotelyContended) remoteKeys.add(utf8Encode("b"));
    const first = await acquire("A");
    const order: string[] = [];
    const waiters = ["AB", "B"].map(async (letters) => {
      const permit = await acquire(letters);
      order.push(letters);
      permit.release();
    });
    await clock.run(Promise.all([...waiters, sleep(10).then(first.release)]));
    assert.deepEqual(order, expected);
  }
});

test("a waiter with priority enters at the front of the queue", async () => {
  const { clock, acquire, sleep } = setUp();
  const first = await acquire("AB");
  const order: string[] = [];
  const waiters = ["A", "b", "AB"].map(async (letters) => {
    const permit = await acquire(letters, Infinity, letters === "AB");
    order.push(letters);
    permit.release();
  });
  await clock.run(Promise.all([...waiters, sleep(10).then(first.release)]));
  assert.deepEqual(order, ["AB", "A", "b"]);
});

test("renew() restarts a permit's lease", async () => {
  const { clock, acquire } = setUp();
  const startedAt = clock.now();
  const permit = await acquire("A");
  await clock.advance(500);
  permit.renew(2_000);
  (await clock.run(acquire("A"))).release();
  assert.equal(clock.now() - startedAt, 2_500);
});

test("a permit that is not released expires", async () => {
  const { clock, acquire } = setUp();
  const startedAt = clock.now();
  const leakedPermit = await acquire("A");
  const next = await clock.run(acquire("A", 60_000));
  assert.equal(clock.now() - startedAt, LEASE_MS);
  leakedPermit.release();
  await assert.rejects(clock.run(acquire("a", 10)), { kind: "timeout" });
  next.release();
});

test("a key is no longer marked as remotely contended after three uncontended locks or 10 s", async () => {
  const { clock, queue, remoteKeys } = setUp();
  const [a, b] = [utf8Encode("a"), utf8Encode("b")];
  for (const key of [a, b]) remoteKeys.add(key);
  assert.deepEqual([1, 2, 3].map(() => (remoteKeys.recordUncontendedLock(a), remoteKeys.has(a))), [
    true,
    true,
    false,
  ]);
  assert.equal(remoteKeys.has(b), true);
  await clock.advance(10_000);
  assert.deepEqual([remoteKeys.has(b), queue.isIdle], [false, true]);
});
