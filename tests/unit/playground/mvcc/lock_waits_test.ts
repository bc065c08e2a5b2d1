// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import type { PessimisticLockResponse } from "../../../../gen/kvrpcpb_pb.ts";
import { PessimisticLockWakeUpMode } from "../../../../gen/kvrpcpb_pb.ts";
import { Tikv } from "../../../../gen/tikvpb_pb.ts";
import { farmFingerprint64 } from "../../../../src/bytes/farm_hash.ts";
import { at, bytes, errorsOf, MvccFixture, Op, text } from "./fixture.ts";

const { method } = Tikv;
const FAIR = { wakeUpMode: PessimisticLockWakeUpMode.WakeUpModeForceLock };
const WAIT_OPTIONS = { waitTimeout: 500n };

interface PendingLock {
  readonly response: Promise<PessimisticLockResponse>;
  readonly isDone: () => boolean;
}

/** Waits until the request has reached the store, and tracks its completion. */
async function trackRequest(
  db: MvccFixture,
  response: Promise<PessimisticLockResponse>,
): Promise<PendingLock> {
  let isDone = false;
  const settled = response.then((value) => {
    isDone = true;
    return value;
  });
  await db.clock.advance(0);
  return { response: settled, isDone: () => isDone };
}

async function startWaiter(
  db: MvccFixture,
  keys: string[],
  startMs: number,
  fields: Record<string, unknown> = {},
): Promise<PendingLock> {
  return await trackRequest(db, db.lock(keys, at(startMs), at(startMs), { ...WAIT_OPTIONS, ...fields }));
}

test("[TXN-113] waitTimeout is capped at one second, and 0 means one second", async () => {
  await using db = await MvccFixture.start();
  await db.lock(["k"], at(10), at(10));
  for (const [waitTimeout, ms] of [[300n, 300], [5_000n, 1_000], [0n, 1_000]] as const) {
    const pending = await startWaiter(db, ["k"], 20, { waitTimeout });
    await db.clock.advance(ms - 1);
    assert.equal(pending.isDone(), false);
    await db.clock.advance(1);
    const { errors: [error] } = await pending.response;
    assert.deepEqual([error?.locked?.lockVersion, error?.locked?.durationToLastUpdateMs], [at(10), 0n]);
  }
  assert.equal(errorsOf(await db.lock(["k"], at(20), at(20), { waitTimeout: -1n })), "locked");
});

test("[TXN-117] waiters get PessimisticRetry when the lock is released, even if it was reacquired", async () => {
  await using db = await MvccFixture.start();
  await db.lock(["k"], at(10), at(10));
  const first = await startWaiter(db, ["k"], 20);
  const second = await startWaiter(db, ["k"], 30);
  await db.clock.advance(100);
  await db.rollback(["k"], at(10));
  assert.equal(errorsOf(await first.response), "conflict:PessimisticRetry");
  await db.lock(["k"], at(20), at(20));
  await db.clock.advance(10);
  await db.lock(["k"], at(20), at(50));
  // The second waiter is woken after the wake-up delay.
  await db.clock.advance(10);
  assert.equal(errorsOf(await second.response), "conflict:PessimisticRetry");
  const third = await startWaiter(db, ["k"], 40);
  await db.rollback(["k"], at(20));
  assert.equal(errorsOf(await third.response), "conflict:PessimisticRetry");
});

test("[TXN-117] a fair-locking waiter that times out receives the time since the lock last changed owner", async () => {
  await using db = await MvccFixture.start();
  await db.lock(["k"], at(10), at(10));
  const first = await startWaiter(db, ["k"], 20, FAIR);
  const second = await startWaiter(db, ["k"], 30, FAIR);
  await db.clock.advance(100);
  await db.rollback(["k"], at(10));
  assert.equal((await first.response).results.length, 1);
  await db.clock.advance(400);
  const { errors: [error] } = await second.response;
  assert.deepEqual([error?.locked?.lockVersion, error?.locked?.durationToLastUpdateMs], [at(20), 400n]);
});

test("the waiter with the oldest startTs is woken first, and the others 20 ms later", async () => {
  await using db = await MvccFixture.start();
  await db.lock(["k"], at(10), at(10));
  const [c, a, b] = [
    await startWaiter(db, ["k"], 40),
    await startWaiter(db, ["k"], 20),
    await startWaiter(db, ["k"], 30),
  ];
  await db.prewriteLocked({ k: "1" }, at(10), at(10));
  await db.commit(["k"], at(10), at(50));
  const { errors: [error] } = await a.response;
  assert.deepEqual(
    [error?.conflict?.startTs, error?.conflict?.conflictTs, error?.conflict?.conflictCommitTs],
    [at(20), at(10), at(50)],
  );
  await db.clock.advance(19);
  assert.deepEqual([b.isDone(), c.isDone()], [false, false]);
  await db.clock.advance(1);
  assert.deepEqual([errorsOf(await b.response), errorsOf(await c.response)], [
    "conflict:PessimisticRetry",
    "conflict:PessimisticRetry",
  ]);
  assert.equal(db.clock.pendingTimers, 0);
});

test("each wake-up extends the delay for the remaining waiters", async () => {
  await using db = await MvccFixture.start();
  await db.lock(["k"], at(10), at(10));
  const [, , c] = [
    await startWaiter(db, ["k"], 20),
    await startWaiter(db, ["k"], 30),
    await startWaiter(db, ["k"], 40),
  ];
  await db.rollback(["k"], at(10));
  await db.clock.advance(15);
  await db.lock(["k"], at(11), at(11));
  await db.rollback(["k"], at(11));
  await db.clock.advance(19);
  assert.equal(c.isDone(), false);
  await db.clock.advance(1);
  assert.equal(c.isDone(), true);
});

test("[TXN-121] a fair-locking waiter acquires the lock on wake-up, and the next waiter keeps waiting", async () => {
  await using db = await MvccFixture.start();
  await db.lock(["k"], at(10), at(10));
  const first = await startWaiter(db, ["k"], 20, { ...FAIR, returnValues: true });
  const second = await startWaiter(db, ["k"], 30, FAIR);
  await db.prewriteLocked({ k: "new" }, at(10), at(10));
  await db.commit(["k"], at(10), at(50));
  const { results: [result] } = await first.response;
  assert.deepEqual([result?.type, text(result?.value ?? bytes("")), result?.lockedWithConflictTs], [
    1,
    "new",
    at(50),
  ]);
  await db.clock.advance(100);
  assert.equal(second.isDone(), false);
  await db.call(method.kVPessimisticRollback, "k", {
    startVersion: at(20),
    forUpdateTs: at(50),
    keys: [bytes("k")],
  });
  assert.equal((await second.response).results[0]?.lockedWithConflictTs, at(50));
});

test("[TXN-121] a fair-locking waiter gets LockResultFailed and EpochNotMatch after a split", async () => {
  await using db = await MvccFixture.start();
  await db.lock(["k"], at(10), at(10));
  const pending = await startWaiter(db, ["k"], 20, FAIR);
  await db.cluster.split("a");
  await db.rollback(["k"], at(10));
  const response = await pending.response;
  assert.deepEqual([response.results[0]?.type, response.regionError?.epochNotMatch !== undefined], [2, true]);
});

test("releasing a lock on a new leader does not wake waiters on the old one", async () => {
  await using db = await MvccFixture.start();
  await db.lock(["k"], at(10), at(10));
  const pending = await startWaiter(db, ["k"], 20);
  await db.cluster.transferLeader("k");
  await db.rollback(["k"], at(10));
  await db.clock.advance(499);
  assert.equal(pending.isDone(), false);
  await db.clock.advance(1);
  assert.equal(errorsOf(await pending.response), "locked");
});

test("shared lock waiters are woken together", async () => {
  await using db = await MvccFixture.start();
  const sharedOptions = { op: Op.SharedPessimisticLock, primaryLock: bytes("p") };
  await db.lock(["k"], at(10), at(10));
  const [a, b] = [
    await startWaiter(db, ["k"], 20, sharedOptions),
    await startWaiter(db, ["k"], 30, sharedOptions),
  ];
  await db.rollback(["k"], at(10));
  assert.deepEqual([errorsOf(await a.response), errorsOf(await b.response)], [
    "conflict:PessimisticRetry",
    "conflict:PessimisticRetry",
  ]);
});

test("[TXN-120] detects a deadlock across stores and reports the wait chain's keys, hashes and tags", async () => {
  await using db = await MvccFixture.start();
  for (const key of ["b", "c"]) await db.cluster.split(key);
  for (const [key, ms] of [["a", 10], ["b", 20], ["c", 30]] as const) await db.lock([key], at(ms), at(ms));
  const wait = (key: string, ms: number) =>
    trackRequest(
      db,
      db.call(method.kvPessimisticLock, key, {
        mutations: [{ op: Op.PessimisticLock, key: bytes(key) }],
        primaryLock: bytes("p"),
        startVersion: at(ms),
        forUpdateTs: at(ms),
        lockTtl: 3_000n,
        waitTimeout: 500n,
      }, { resourceGroupTag: bytes(`tag${ms}`) }),
    );
  const firstWaiter = await wait("b", 10);
  const secondWaiter = await wait("c", 20);
  const thirdWaiter = await wait("a", 30);
  const { errors: [error] } = await thirdWaiter.response;
  const { deadlock } = error ?? {};
  assert.deepEqual(
    [deadlock?.lockTs, text(deadlock?.lockKey ?? bytes("")), deadlock?.deadlockKeyHash],
    [at(10), "a", farmFingerprint64(bytes("c"))],
  );
  assert.deepEqual(
    deadlock?.waitChain.map(({ txn, waitForTxn, key, keyHash, resourceGroupTag }) => [
      Number(txn >> 18n),
      Number(waitForTxn >> 18n),
      text(key),
      keyHash === farmFingerprint64(key),
      text(resourceGroupTag),
    ]),
    [[10, 20, "b", true, "tag10"], [20, 30, "c", true, "tag20"], [30, 10, "a", true, "tag30"]],
  );
  assert.deepEqual([firstWaiter.isDone(), secondWaiter.isDone()], [false, false]);
  await db.clock.advance(500);
  assert.deepEqual([errorsOf(await firstWaiter.response), errorsOf(await secondWaiter.response)], [
    "locked",
    "locked",
  ]);
});

test("[TXN-120] isFirstLock skips deadlock detection, and wait-for edges are removed when the wait ends", async () => {
  await using db = await MvccFixture.start();
  await db.lock(["a"], at(10), at(10));
  await db.lock(["b"], at(20), at(20));
  const first = await startWaiter(db, ["b"], 10);
  const second = await startWaiter(db, ["a"], 20, { isFirstLock: true });
  assert.equal(second.isDone(), false);
  await db.clock.advance(500);
  assert.deepEqual([errorsOf(await first.response), errorsOf(await second.response)], ["locked", "locked"]);
  const soleWaiter = await startWaiter(db, ["a"], 20);
  assert.equal(soleWaiter.isDone(), false);
  await db.clock.advance(500);
  assert.equal(errorsOf(await soleWaiter.response), "locked");
});

test("[TXN-120] deadlocks are not detected while the first region has no leader", async () => {
  await using db = await MvccFixture.start();
  await db.cluster.split("a");
  await db.lock(["a"], at(10), at(10));
  await db.lock(["b"], at(20), at(20));
  await db.cluster.dropLeader("");
  const first = await startWaiter(db, ["b"], 10);
  const second = await startWaiter(db, ["a"], 20);
  assert.deepEqual([first.isDone(), second.isDone()], [false, false]);
  await db.clock.advance(500);
  assert.equal(errorsOf(await second.response), "locked");
});

test("[TXN-188] GetLockWaitInfo lists a store's waiters", async () => {
  await using db = await MvccFixture.start();
  await db.lock(["k"], at(10), at(10));
  await startWaiter(db, ["k"], 20);
  const { entries } = await db.call(method.getLockWaitInfo, "k", {});
  assert.deepEqual(entries.map(({ txn, waitForTxn, key }) => [txn, waitForTxn, text(key)]), [[
    at(20),
    at(10),
    "k",
  ]]);
  await db.clock.advance(500);
  assert.deepEqual((await db.call(method.getLockWaitInfo, "k", {})).entries, []);
});

test("closing the cluster cancels lock wait timers", async () => {
  const db = await MvccFixture.start();
  await db.lock(["k"], at(10), at(10));
  void db.lock(["k"], at(20), at(20), WAIT_OPTIONS).catch(() => {});
  await db.clock.advance(0);
  await db.cluster.close();
  assert.equal(db.clock.pendingTimers, 0);
});

test("a delayed wake-up skips waiters that arrived after it was scheduled", async () => {
  await using db = await MvccFixture.start();
  await db.lock(["k"], at(10), at(10));
  const [, b] = [await startWaiter(db, ["k"], 20), await startWaiter(db, ["k"], 30)];
  await db.rollback(["k"], at(10));
  await db.lock(["k"], at(11), at(11));
  const lateWaiter = await startWaiter(db, ["k"], 40);
  await db.clock.advance(20);
  assert.deepEqual([b.isDone(), lateWaiter.isDone()], [true, false]);
  await db.clock.advance(480);
  assert.equal(errorsOf(await lateWaiter.response), "locked");
});

test("a fair-locking waiter acquires the lock in a delayed wake-up, and later waiters keep waiting", async () => {
  await using db = await MvccFixture.start();
  await db.lock(["k"], at(10), at(10));
  await startWaiter(db, ["k"], 20);
  const fairWaiter = await startWaiter(db, ["k"], 30, FAIR);
  const laterWaiter = await startWaiter(db, ["k"], 40);
  await db.rollback(["k"], at(10));
  await db.clock.advance(20);
  assert.equal((await fairWaiter.response).results[0]?.type, 0);
  await db.clock.advance(100);
  assert.equal(laterWaiter.isDone(), false);
  await db.rollback(["k"], at(30));
  assert.equal(errorsOf(await laterWaiter.response), "conflict:PessimisticRetry");
});

test("[TXN-120] detects a deadlock after the lock changes owner", async () => {
  await using db = await MvccFixture.start();
  await db.lock(["k"], at(10), at(10));
  await db.lock(["other"], at(30), at(30));
  const next = await startWaiter(db, ["k"], 20, FAIR);
  const last = await startWaiter(db, ["k"], 30, FAIR);
  await db.rollback(["k"], at(10));
  assert.equal((await next.response).results[0]?.type, 0);
  assert.equal(last.isDone(), false);
  const cycleRequest = await startWaiter(db, ["other"], 20);
  assert.equal(errorsOf(await cycleRequest.response), "deadlock");
  await db.clock.advance(500);
  assert.equal(errorsOf(await last.response), "locked");
});
