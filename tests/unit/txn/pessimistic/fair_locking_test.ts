// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { PessimisticLockWakeUpMode } from "../../../../gen/kvrpcpb_pb.ts";
import { utf8Decode, utf8Encode } from "../../../../src/bytes/utf8.ts";
import { KeyExistsError, LockWaitTimeoutError, WriteConflictError } from "../../../../src/errors.ts";
import {
  begin,
  keysOf,
  locksIn,
  openLocks,
  openRecording,
  type PessimisticLocksFixture,
  seed,
  startTxnFixture,
  text,
  type TxnFixture,
} from "../../../helpers/txn_fixture.ts";
import { hasKind } from "../../../helpers/error_kind.ts";

/** Returns the keys of each PessimisticLock request since the last call. */
function takeRequests({ client }: PessimisticLocksFixture): string[][] {
  const keys = client.bodies("KvPessimisticLock").map(keysOf);
  client.sent.length = 0;
  return keys;
}

/** Returns the locked keys after background pessimistic rollbacks have finished. */
async function lockedKeys(fixture: TxnFixture, { client }: PessimisticLocksFixture): Promise<string[]> {
  await fixture.clock.advance(500);
  return (await locksIn(fixture, client)).map((lock) => lock.split("@")[0] as string);
}

test("[TXN-121] fair locking locks a single key despite a newer version and returns the conflict timestamp", async () => {
  await using fixture = await startTxnFixture();
  const other = await openRecording(fixture);
  const fair = await openLocks(fixture);
  const { locks, client } = fair;
  const forUpdateTs = await fair.timestamp();
  await seed(fixture, other, { a: "new" });
  locks.startFair();
  client.sent.length = 0;
  const [locked] = await fair.lock(["a"], { forUpdateTs, checksExistence: false });
  assert.equal(text(locked?.value), "new");
  assert.equal(locked?.exists, true);
  assert.ok(locked !== undefined && locked.conflictTs > forUpdateTs);
  assert.equal(locked.forUpdateTs, locked.conflictTs);
  assert.equal(locks.forUpdateTs, locked.conflictTs);
  const [body] = client.bodies("KvPessimisticLock");
  assert.equal(body?.wakeUpMode, PessimisticLockWakeUpMode.WakeUpModeForceLock);
  // The statement owns the lock until `doneFair()` transfers it to the transaction.
  const lock = { exists: true, isShared: false, forUpdateTs: locked.conflictTs };
  assert.deepEqual(locks.heldLock(utf8Encode("a")), lock);
  assert.deepEqual(fair.held, []);
  locks.doneFair();
  assert.deepEqual(fair.held, ["a"]);
  assert.deepEqual([...locks.held], [[utf8Encode("a"), lock]]);
  await fixture.clock.run(locks.rollBack(fair.operation()));
});

test("[TXN-121] without a conflict, the lock has the request's for_update_ts", async () => {
  await using fixture = await startTxnFixture();
  const fair = await openLocks(fixture);
  const { locks } = fair;
  locks.startFair();
  const forUpdateTs = await fair.timestamp();
  const [locked] = await fair.lock(["a"], { forUpdateTs });
  assert.deepEqual([locked?.conflictTs, locked?.forUpdateTs, locked?.exists], [0n, forUpdateTs, false]);
  locks.doneFair();
  assert.equal(locks.held.get("a")?.forUpdateTs, forUpdateTs);
  // Later statements do not change the lock's for_update_ts.
  locks.startFair();
  await fair.lock(["b"]);
  locks.retryFair();
  await fair.lock(["b"], { forUpdateTs: await fair.timestamp() });
  locks.doneFair();
  assert.equal(locks.held.get("a")?.forUpdateTs, forUpdateTs);
  await fixture.clock.run(locks.rollBack(fair.operation()));
});

test("[TXN-121] a retry reuses the previous attempt's locks and releases those unused for two attempts", async () => {
  await using fixture = await startTxnFixture();
  const fair = await openLocks(fixture);
  const { locks } = fair;
  locks.startFair();
  await fair.lock(["a"]);
  await fair.lock(["b"]);
  await fair.lock(["c"]);
  assert.deepEqual(takeRequests(fair), [["a"], ["b"], ["c"]]);
  locks.retryFair();
  // The previous attempt's locks are kept in case the retry needs them.
  assert.deepEqual(await lockedKeys(fixture, fair), ["a", "b", "c"]);
  assert.equal(locks.heldLock(utf8Encode("a")), undefined);
  takeRequests(fair);
  await fair.lock(["a"]);
  await fair.lock(["b"]);
  assert.deepEqual(takeRequests(fair), []);
  assert.equal(locks.heldLock(utf8Encode("a"))?.exists, false);
  locks.retryFair();
  assert.deepEqual(await lockedKeys(fixture, fair), ["a", "b"]);
  takeRequests(fair);
  await fair.lock(["a"]);
  await fair.lock(["d"]);
  assert.deepEqual(takeRequests(fair), [["d"]]);
  locks.doneFair();
  assert.deepEqual(await lockedKeys(fixture, fair), ["a", "d"]);
  assert.deepEqual(fair.held, ["a", "d"]);
  await fixture.clock.run(locks.rollBack(fair.operation()));
  assert.deepEqual(await lockedKeys(fixture, fair), []);
});

test("[TXN-121] a retry locks a key again if it needs an existence check or a value that is not cached", async () => {
  await using fixture = await startTxnFixture();
  const other = await openRecording(fixture);
  await seed(fixture, other, { a: "1" });
  const fair = await openLocks(fixture);
  const { locks } = fair;
  const lockOnly = { checksExistence: false };
  const values = { returnsValues: true, checksExistence: false };
  locks.startFair();
  for (
    const [options, isRequested, exists, value] of [
      [lockOnly, true, undefined, undefined],
      [lockOnly, false, undefined, undefined],
      [{}, true, true, undefined],
      [lockOnly, false, true, undefined],
      [values, true, true, "1"],
      [{}, false, true, "1"],
      [values, false, true, "1"],
    ] as const
  ) {
    takeRequests(fair);
    const [locked] = await fair.lock(["a"], options);
    assert.deepEqual(takeRequests(fair), isRequested ? [["a"]] : []);
    assert.deepEqual([locked?.exists, text(locked?.value)], [exists, value]);
    locks.retryFair();
  }
  locks.cancelFair();
  assert.deepEqual(await lockedKeys(fixture, fair), []);
});

test("[TXN-121] a LockedWithConflict result caches the value for the retry", async () => {
  await using fixture = await startTxnFixture();
  const fair = await openLocks(fixture);
  const { locks } = fair;
  const forUpdateTs = await fair.timestamp();
  await seed(fixture, await openRecording(fixture), { a: "1" });
  locks.startFair();
  await fair.lock(["a"], { forUpdateTs, checksExistence: false });
  locks.retryFair();
  takeRequests(fair);
  const [locked] = await fair.lock(["a"], { returnsValues: true, forUpdateTs: await fair.timestamp() });
  assert.deepEqual(takeRequests(fair), []);
  // The retry's for_update_ts is above the conflicting version.
  assert.deepEqual([text(locked?.value), locked?.conflictTs], ["1", 0n]);
  locks.retryFair();
  // A retry must not use a for_update_ts below that version.
  await assert.rejects(fair.lock(["a"], { forUpdateTs }), hasKind("misuse"));
  locks.cancelFair();
  assert.deepEqual(await lockedKeys(fixture, fair), []);
});

test("[TXN-121] a retry with a new primary locks its keys again and moves the heartbeat", async () => {
  await using fixture = await startTxnFixture();
  const fair = await openLocks(fixture);
  const { locks } = fair;
  locks.startFair();
  await fair.lock(["a"]);
  await fair.lock(["b"]);
  assert.deepEqual(text(locks.primary), "a");
  assert.deepEqual(await fair.heartbeats(10_500), ["a"]);
  locks.retryFair();
  assert.equal(locks.primary, undefined);
  takeRequests(fair);
  await fair.lock(["b"]);
  await fair.lock(["a"]);
  const bodies = fair.client.bodies("KvPessimisticLock").map((
    body,
  ) => [keysOf(body), text(body.primaryLock)]);
  assert.deepEqual(bodies, [[["b"], "b"], [["a"], "b"]]);
  assert.deepEqual(await fair.heartbeats(21_000), ["b", "b"]);
  // Keys are locked again only if the primary changes.
  locks.retryFair();
  takeRequests(fair);
  await fair.lock(["a"]);
  assert.deepEqual(text(locks.primary), "a");
  assert.deepEqual(takeRequests(fair), [["a"]]);
  locks.retryFair();
  await fair.lock(["a"]);
  assert.deepEqual(takeRequests(fair), []);
  assert.deepEqual(await fair.heartbeats(10_500), ["a"]);
  locks.doneFair();
  assert.deepEqual(text(locks.primary), "a");
  assert.deepEqual(await lockedKeys(fixture, fair), ["a"]);
  assert.deepEqual(await fair.heartbeats(10_500), ["a"]);
  await fixture.clock.run(locks.rollBack(fair.operation()));
});

test("[TXN-121] a retry locks a key again once the lock is 18 s old", async () => {
  await using fixture = await startTxnFixture();
  const fair = await openLocks(fixture);
  const { locks } = fair;
  for (const [ageMs, isRequested] of [[17_999, false], [18_000, true]] as const) {
    locks.startFair();
    await fair.lock(["a"]);
    await fixture.clock.advance(ageMs);
    locks.retryFair();
    takeRequests(fair);
    await fair.lock(["a"]);
    assert.deepEqual(takeRequests(fair), isRequested ? [["a"]] : [], `${ageMs}`);
    locks.cancelFair();
  }
});

test("[TXN-121] a multi-key call uses WakeUpModeNormal, and its locks still belong to the statement", async () => {
  await using fixture = await startTxnFixture();
  const fair = await openLocks(fixture);
  const { locks, client } = fair;
  locks.startFair();
  await fair.lock(["m"]);
  client.sent.length = 0;
  await fair.lock(["a", "b"]);
  const [body] = client.bodies("KvPessimisticLock");
  assert.equal(body?.wakeUpMode, PessimisticLockWakeUpMode.WakeUpModeNormal);
  assert.deepEqual(fair.held, []);
  locks.retryFair();
  takeRequests(fair);
  // Keeping the previous primary allows its locks to be reused, so only "c" is requested.
  await fair.lock(["a", "c", "m"]);
  assert.equal(text(locks.primary), "m");
  assert.deepEqual(takeRequests(fair), [["c"]]);
  locks.doneFair();
  assert.deepEqual(fair.held, ["a", "m", "c"]);
  assert.deepEqual([...locks.held.keys()].map((key) => utf8Decode(key)), ["a", "m", "c"]);
  assert.deepEqual(await lockedKeys(fixture, fair), ["a", "c", "m"]);
  await fixture.clock.run(locks.rollBack(fair.operation()));
  assert.deepEqual(await lockedKeys(fixture, fair), []);
});

test("[TXN-121] a failed multi-key call also releases its keys from the previous attempt", async () => {
  await using fixture = await startTxnFixture();
  const { clock } = fixture;
  const holder = await begin(fixture, await openRecording(fixture));
  await clock.run(holder.lock(["z"]));
  const fair = await openLocks(fixture);
  const { locks } = fair;
  locks.startFair();
  await fair.lock(["a"]);
  await fair.lock(["b"]);
  locks.retryFair();
  await assert.rejects(fair.lock(["a", "b", "z"]), (error) => error instanceof LockWaitTimeoutError);
  assert.equal(locks.primary, undefined);
  assert.deepEqual(await lockedKeys(fixture, fair), ["z"]);
  takeRequests(fair);
  // Released keys must be requested again.
  await fair.lock(["b"]);
  assert.deepEqual(takeRequests(fair), [["b"]]);
  locks.cancelFair();
  assert.deepEqual(await lockedKeys(fixture, fair), ["z"]);
  await clock.run(holder.rollback());
});

test("[TXN-121] [TXN-124] fair locking rejects shared locks and a nested startFair()", async () => {
  await using fixture = await startTxnFixture();
  const fair = await openLocks(fixture);
  const { locks } = fair;
  await fair.lock(["a"]);
  locks.startFair();
  await assert.rejects(fair.lock(["b"], { isShared: true }), hasKind("misuse"));
  assert.throws(() => locks.startFair(), hasKind("misuse"));
  locks.cancelFair();
  await fair.lock(["b"], { isShared: true });
  await fixture.clock.run(locks.rollBack(fair.operation()));
});

test("[TXN-121] cancelFair() leaves no lock, primary or heartbeat", async () => {
  await using fixture = await startTxnFixture();
  const fair = await openLocks(fixture);
  const { locks } = fair;
  locks.startFair();
  await fair.lock(["a"]);
  await fair.lock(["b"]);
  locks.retryFair();
  await fair.lock(["c"]);
  locks.cancelFair();
  assert.equal(locks.primary, undefined);
  assert.deepEqual(await fair.heartbeats(30_000), []);
  assert.deepEqual(await lockedKeys(fixture, fair), []);
  assert.equal(locks.heldLock(utf8Encode("c")), undefined);
  assert.deepEqual(fair.held, []);
});

test("[TXN-121] cancelFair() keeps a primary from before the statement, and its heartbeat", async () => {
  await using fixture = await startTxnFixture();
  const fair = await openLocks(fixture);
  const { locks } = fair;
  await fair.lock(["p"]);
  locks.startFair();
  await fair.lock(["a"]);
  locks.retryFair();
  assert.equal(text(locks.primary), "p");
  takeRequests(fair);
  await fair.lock(["a"]);
  assert.deepEqual(takeRequests(fair), []);
  locks.cancelFair();
  assert.equal(text(locks.primary), "p");
  assert.deepEqual(await fair.heartbeats(10_500), ["p"]);
  assert.deepEqual(await lockedKeys(fixture, fair), ["p"]);
  await fixture.clock.run(locks.rollBack(fair.operation()));
  assert.deepEqual(await fair.heartbeats(30_000), []);
});

test("[TXN-121] a statement whose last attempt locked nothing leaves no lock, primary or heartbeat", async () => {
  await using fixture = await startTxnFixture();
  const fair = await openLocks(fixture);
  const { locks } = fair;
  locks.startFair();
  await fair.lock(["a"]);
  locks.retryFair();
  locks.doneFair();
  assert.equal(locks.primary, undefined);
  assert.deepEqual(await fair.heartbeats(30_000), []);
  assert.deepEqual(await lockedKeys(fixture, fair), []);
  // The next lock call picks a new primary.
  await fair.lock(["b"]);
  assert.equal(text(locks.primary), "b");
  assert.deepEqual(await fair.heartbeats(10_500), ["b"]);
  await fixture.clock.run(locks.rollBack(fair.operation()));
});

test("[TXN-121] the heartbeat stops when the statement's only lock is released", async () => {
  await using fixture = await startTxnFixture();
  const fair = await openLocks(fixture);
  const { locks } = fair;
  locks.startFair();
  await fair.lock(["a"]);
  locks.retryFair();
  locks.retryFair();
  assert.deepEqual(await lockedKeys(fixture, fair), []);
  assert.deepEqual(await fair.heartbeats(30_000), []);
  await fair.lock(["b"]);
  locks.doneFair();
  assert.deepEqual(await fair.heartbeats(10_500), ["b"]);
  await fixture.clock.run(locks.rollBack(fair.operation()));
});

test("[TXN-121] an exception in doneFair() still ends the statement", async () => {
  await using fixture = await startTxnFixture();
  const fair = await openLocks(fixture);
  const { locks } = fair;
  locks.startFair();
  await fair.lock(["a"]);
  await fair.lock(["b"]);
  fair.onHeld = () => {
    throw new Error("no room");
  };
  assert.throws(() => locks.doneFair(), /no room/);
  fair.onHeld = () => {};
  // Both locks are still tracked, so the transaction releases them when it ends.
  assert.equal(locks.size, 2);
  locks.startFair();
  await fair.lock(["c"]);
  locks.doneFair();
  assert.deepEqual(await lockedKeys(fixture, fair), ["a", "b", "c"]);
  await fixture.clock.run(locks.rollBack(fair.operation()));
  assert.deepEqual(await lockedKeys(fixture, fair), []);
});

test("[TXN-121] an insert checks existence against a lock reused from the previous attempt", async () => {
  await using fixture = await startTxnFixture();
  await seed(fixture, await openRecording(fixture), { a: "1" });
  const fair = await openLocks(fixture);
  const { locks } = fair;
  locks.startFair();
  await fair.lock(["p"]);
  await fair.lock(["a"]);
  await fair.lock(["b"]);
  locks.retryFair();
  await fair.lock(["p"]);
  takeRequests(fair);
  await assert.rejects(fair.lock(["!a"]), (error) => error instanceof KeyExistsError);
  await fair.lock(["!b"]);
  assert.deepEqual(takeRequests(fair), []);
  locks.cancelFair();
  assert.deepEqual(await lockedKeys(fixture, fair), []);
});

test("[TXN-121] an insert that finds a newer version fails with a write conflict, and the retry fails with KeyExistsError", async () => {
  await using fixture = await startTxnFixture();
  const fair = await openLocks(fixture);
  const { locks } = fair;
  const forUpdateTs = await fair.timestamp();
  await seed(fixture, await openRecording(fixture), { a: "1" });
  locks.startFair();
  await assert.rejects(
    fair.lock(["!a"], { forUpdateTs }),
    (error) => error instanceof WriteConflictError && error.reason === "pessimistic-retry",
  );
  // The key was not locked, so it is not the primary either.
  assert.equal(locks.primary, undefined);
  locks.retryFair();
  await assert.rejects(
    fair.lock(["!a"], { forUpdateTs: await fair.timestamp() }),
    (error) => error instanceof KeyExistsError,
  );
  locks.cancelFair();
  assert.deepEqual(await lockedKeys(fixture, fair), []);
});

test("[TXN-121] [TXN-115] fair locking with locksOnlyIfExists does not lock a missing key", async () => {
  await using fixture = await startTxnFixture();
  await seed(fixture, await openRecording(fixture), { b: "1" });
  const fair = await openLocks(fixture);
  const { locks } = fair;
  const onlyIfExists = { locksOnlyIfExists: true, returnsValues: true, checksExistence: false };
  locks.startFair();
  const [missing] = await fair.lock(["a"], onlyIfExists);
  assert.equal(missing?.exists, false);
  assert.equal(locks.primary, undefined);
  await fair.lock(["b"], onlyIfExists);
  assert.equal(text(locks.primary), "b");
  locks.retryFair();
  takeRequests(fair);
  await fair.lock(["b"], onlyIfExists);
  await fair.lock(["a"], onlyIfExists);
  assert.deepEqual(takeRequests(fair), [["a"]]);
  locks.doneFair();
  assert.deepEqual(fair.held, ["b"]);
  await fixture.clock.run(locks.rollBack(fair.operation()));
});
