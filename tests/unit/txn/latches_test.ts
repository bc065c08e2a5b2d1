// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { Deadline } from "../../../src/async/time/deadline.ts";
import { KeySet } from "../../../src/bytes/key_map.ts";
import { utf8Encode } from "../../../src/bytes/utf8.ts";
import { ManualClock, SeededRandom } from "../../../src/testing/mod.ts";
import { Latches, type LatchGuard } from "../../../src/txn/commit/latches.ts";
import { WriteConflictError } from "../../../src/errors.ts";
import { type Timestamp, timestampOf } from "../../../src/types.ts";

const keysOf = (text: string): Uint8Array[] => Array.from(text, utf8Encode);
const at = (seconds: number): Timestamp => timestampOf(BigInt(seconds) * 1_000n, 0n);

function setUp(slots = 16): {
  readonly clock: ManualClock;
  readonly latches: Latches;
  acquire(keys: string, startTs: Timestamp, signal?: AbortSignal): Promise<LatchGuard>;
} {
  const clock = new ManualClock();
  const latches = new Latches(slots);
  return {
    clock,
    latches,
    acquire: (keys, startTs, signal) => {
      const deadline = Deadline.after(clock, 10_000, signal);
      return latches.acquire(keysOf(keys), { startTs, deadline, revealKeys: true });
    },
  };
}

/** Returns the promise's state after pending callbacks have run. */
async function stateOf(clock: ManualClock, promise: Promise<unknown>): Promise<string> {
  let state = "pending";
  promise.then(() => state = "held", (error) => {
    state = error instanceof WriteConflictError ? error.reason : String(error);
  });
  await clock.advance(0);
  return state;
}

test("[TXN-088] latches on different keys do not block, and waiters on one key are served in FIFO order", async () => {
  const { clock, acquire } = setUp(1);
  const first = await acquire("ab", at(1));
  await acquire("cd", at(1));
  const order: string[] = [];
  const waiters = ["b", "bx", "xb"].map((keys, index) =>
    acquire([...keys].sort().join(""), at(2)).then((guard) => {
      order.push(`${index}`);
      return guard;
    })
  );
  await clock.advance(0);
  assert.deepEqual(order, []);
  first.release();
  for (const next of waiters) (await next).release();
  assert.deepEqual(order, ["0", "1", "2"]);
});

test("[TXN-088] acquire() fails if the key was committed after startTs, and succeeds otherwise", async () => {
  const { clock, acquire } = setUp();
  const holder = await acquire("k", at(1));
  const earlyWaiter = acquire("k", at(2));
  const lateWaiter = acquire("k", at(5));
  const secondEarlyWaiter = acquire("k", at(3));
  const states = [earlyWaiter, lateWaiter, secondEarlyWaiter].map((promise) => stateOf(clock, promise));
  holder.release(at(4));
  // Waiters with a startTs below the commitTs fail immediately, even if another waiter is ahead of them in
  // the queue.
  assert.deepEqual(await Promise.all(states), ["local-latch", "held", "local-latch"]);
  const error: unknown = await acquire("ak", at(2)).catch((thrown) => thrown);
  assert.ok(error instanceof WriteConflictError);
  assert.deepEqual(
    [error.kind, error.retry, error.startTs, error.conflictTs, error.conflictCommitTs, error.key],
    ["write-conflict", "transaction", at(2), 0n, at(4), utf8Encode("k")],
  );
  // The failed call released its latch on "a".
  assert.equal(await stateOf(clock, acquire("a", at(2))), "held");
});

test("[TXN-088] releasing a latch without a commitTs causes no write conflict for its waiters", async () => {
  const { clock, acquire, latches } = setUp();
  const failed = await acquire("k", at(1));
  const waiter = acquire("k", at(0));
  failed.release();
  const next = await waiter;
  next.release();
  assert.equal(latches.size, 0);
  assert.equal(await stateOf(clock, acquire("k", at(0))), "held");
});

test("[TXN-088] release() records no commitTs for keys that were checked but not written", async () => {
  const { clock, acquire } = setUp();
  const guard = await acquire("ab", at(1));
  guard.release(at(5), new KeySet(["b"]));
  // `release()` is idempotent.
  guard.release(at(9));
  assert.equal(await stateOf(clock, acquire("b", at(2))), "held");
  assert.equal(await stateOf(clock, acquire("a", at(2))), "local-latch");
  assert.equal(await stateOf(clock, acquire("a", at(6))), "held");
});

test("[TXN-088] a later release with a lower commitTs does not decrease the key's recorded commitTs", async () => {
  const { clock, acquire } = setUp();
  (await acquire("k", at(1))).release(at(8));
  (await acquire("k", at(9))).release(at(7));
  assert.equal(await stateOf(clock, acquire("k", at(7))), "local-latch");
});

test("[TXN-088] an abort or timeout cancels a wait, and the latch passes to the next waiter", async () => {
  const { clock, acquire } = setUp();
  const holder = await acquire("k", at(1));
  const reason = new Error("canceled");
  const controller = new AbortController();
  const aborted = acquire("ak", at(2), controller.signal);
  const rejected = assert.rejects(aborted, (error) => error === reason);
  const nextWaiter = acquire("k", at(3));
  controller.abort(reason);
  await rejected;
  holder.release();
  (await nextWaiter).release();
  assert.equal(await stateOf(clock, acquire("a", at(2))), "held");

  const longHolder = await acquire("z", at(1));
  const timeoutAssertion = assert.rejects(acquire("z", at(2)), { kind: "timeout" });
  await clock.advance(10_000);
  await timeoutAssertion;
  longHolder.release();
  // A latch granted and aborted in the same tick must not leak.
  const nextHolder = await acquire("z", at(2));
  const abortController = new AbortController();
  const granted = acquire("z", at(3), abortController.signal);
  const failed = granted.then((guard) => guard.release(), () => {});
  abortController.abort(reason);
  nextHolder.release();
  await failed;
  assert.equal(await stateOf(clock, acquire("z", at(4))), "held");
  assert.equal(clock.pendingTimers, 0);
});

test("[TXN-088] old latch entries are evicted by TSO time, and held or recent entries are kept", async () => {
  const { clock, acquire, latches } = setUp(1);
  for (const key of "abcd") (await acquire(key, at(1))).release(at(2));
  const heldGuard = await acquire("u", at(1));
  assert.equal(latches.size, 5);
  // The slot is over capacity, but no entry is old enough to evict.
  (await acquire("e", at(50))).release(at(60));
  assert.equal(latches.size, 6);
  const lateWaiter = await acquire("f", at(130));
  assert.equal(latches.size, 3);
  assert.equal(await stateOf(clock, acquire("a", at(1))), "held");
  assert.equal(await stateOf(clock, acquire("e", at(1))), "local-latch");
  heldGuard.release();
  lateWaiter.release();
});

test("[TXN-088] all slots are swept once per minute of TSO time", async () => {
  const { acquire, latches } = setUp(1024);
  for (const key of "abcdefgh") (await acquire(key, at(1_000))).release(at(1_000));
  assert.equal(latches.size, 8);
  (await acquire("x", at(1_030))).release(at(1_030));
  assert.equal(latches.size, 9);
  (await acquire("y", at(1_125))).release(at(1_125));
  assert.equal(latches.size, 2);
});

test("[TXN-088] the number of slots bounds memory under a burst of commits", async () => {
  const { acquire, latches } = setUp(3);
  const random = new SeededRandom(3);
  for (let index = 0; index < 2_000; index++) {
    const key = String.fromCodePoint(0x4e00 + Math.floor(random.next() * 5_000));
    (await acquire(key, at(12))).release(at(11));
  }
  assert.ok(latches.size <= 4 * 16, `${latches.size} keys`);
  assert.ok(latches.size > 16);
});

test("[TXN-088] concurrent multi-key acquisitions never deadlock and are mutually exclusive", async () => {
  const { clock, acquire } = setUp(4);
  const random = new SeededRandom(11);
  const holders = new Map<string, number>();
  let completedCount = 0;
  let now = 10;
  const runs = Array.from({ length: 300 }, async (_, index) => {
    const keys = [...new Set(Array.from({ length: 4 }, () => "abcdefghij"[Math.floor(random.next() * 10)]))];
    const text = keys.sort().join("");
    const startTs = at(Math.floor(random.next() * 10));
    try {
      const guard = await acquire(text, startTs);
      for (const key of text) {
        assert.equal(holders.get(key), undefined, key);
        holders.set(key, index);
      }
      await new Promise<void>((resolve) => clock.timer(1 + Math.floor(random.next() * 5), resolve));
      for (const key of text) holders.delete(key);
      guard.release(index % 3 === 0 ? undefined : at(++now));
    } catch (error) {
      assert.ok(error instanceof WriteConflictError);
    }
    completedCount++;
  });
  await clock.run(Promise.all(runs));
  assert.equal(completedCount, 300);
});
