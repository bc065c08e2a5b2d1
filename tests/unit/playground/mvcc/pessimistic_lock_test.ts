// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import type { PessimisticLockResponse } from "../../../../gen/kvrpcpb_pb.ts";
import { PessimisticLockKeyResultType, PessimisticLockWakeUpMode } from "../../../../gen/kvrpcpb_pb.ts";
import { Tikv } from "../../../../gen/tikvpb_pb.ts";
import { at, bytes, errorName, errorsOf, MvccFixture, Op, text } from "./fixture.ts";

const { method } = Tikv;
const FAIR = { wakeUpMode: PessimisticLockWakeUpMode.WakeUpModeForceLock };
const NOT_EXIST = 2;

interface Case {
  readonly name: string;
  readonly before: (db: MvccFixture) => Promise<unknown>;
  readonly fields?: Record<string, unknown>;
  readonly expect: string;
}

/** The state of `k` before a lock request with startTs at 30 ms and forUpdateTs at 40 ms. */
const CASES: readonly Case[] = [
  { name: "no lock or version", before: async () => {}, expect: "ok" },
  { name: "a commit before forUpdateTs", before: (db) => db.put({ k: "1" }, at(31), at(35)), expect: "ok" },
  {
    name: "a commit after forUpdateTs",
    before: (db) => db.put({ k: "1" }, at(31), at(45)),
    expect: "conflict:PessimisticRetry",
  },
  { name: "another transaction's lock", before: (db) => db.prewrite({ k: "1" }, at(20)), expect: "locked" },
  {
    name: "another transaction's pessimistic lock",
    before: (db) => db.lock(["k"], at(20), at(20)),
    expect: "locked",
  },
  { name: "its own pessimistic lock", before: (db) => db.lock(["k"], at(30), at(30)), expect: "ok" },
  {
    name: "its own prewritten lock",
    before: (db) => db.prewrite({ k: "1" }, at(30)),
    expect: "abort:LockTypeNotMatch",
  },
  {
    name: "its own rollback record",
    before: (db) => db.rollback(["k"], at(30)),
    expect: "abort:PessimisticLockRolledBack",
  },
  {
    name: "its own rollback record below a newer version",
    before: async (db) => {
      await db.rollback(["k"], at(30));
      await db.put({ k: "1" }, at(31), at(35));
    },
    expect: "abort:PessimisticLockRolledBack",
  },
  {
    name: "NotExist on an existing key",
    before: (db) => db.put({ k: "1" }, at(31), at(35)),
    fields: { assertion: NOT_EXIST },
    expect: "exists",
  },
  {
    name: "NotExist on an existing key that it has locked",
    before: async (db) => {
      await db.put({ k: "1" }, at(20), at(25));
      await db.lock(["k"], at(30), at(30));
    },
    fields: { assertion: NOT_EXIST },
    expect: "exists",
  },
  {
    name: "lockOnlyIfExists but not returnValues",
    before: async () => {},
    fields: { lockOnlyIfExists: true },
    expect: "abort:LockIfExistsFailed",
  },
];

for (const { name, before, fields = {}, expect } of CASES) {
  test(`[TXN-111] a pessimistic lock request with ${name} returns ${expect}`, async () => {
    await using db = await MvccFixture.start();
    await before(db);
    assert.equal(errorsOf(await db.lock(["k"], at(30), at(40), fields)), expect);
  });
}

test("[TXN-111] a lock stores the request's fields, and only a newer forUpdateTs updates them", async () => {
  await using db = await MvccFixture.start();
  await db.lock(["k"], at(30), at(40), { primaryLock: bytes("p"), lockTtl: 9n, minCommitTs: at(41) });
  const lockFields = async () => {
    const [lock] = await db.locks();
    return [
      lock?.lockType,
      text(lock?.primaryLock ?? bytes("")),
      lock?.lockForUpdateTs,
      lock?.lockTtl,
      lock?.minCommitTs,
    ];
  };
  assert.deepEqual(await lockFields(), [Op.PessimisticLock, "p", at(40), 9n, at(41)]);
  await db.lock(["k"], at(30), at(39), { lockTtl: 10n });
  assert.deepEqual(await lockFields(), [Op.PessimisticLock, "p", at(40), 9n, at(41)]);
  await db.lock(["k"], at(30), at(50), { primaryLock: bytes("q"), lockTtl: 10n });
  assert.deepEqual(await lockFields(), [Op.PessimisticLock, "q", at(50), 10n, 0n]);
});

test("a multi-key lock request is atomic", async () => {
  await using db = await MvccFixture.start();
  await db.put({ b: "1" }, at(45), at(46));
  assert.equal(errorsOf(await db.lock(["a", "b"], at(30), at(40))), "conflict:PessimisticRetry");
  assert.deepEqual(await db.locks(), []);
});

test("[TXN-114] values and notFounds are returned in key order", async () => {
  await using db = await MvccFixture.start();
  await db.put({ a: "1", c: "3" }, at(10), at(11));
  const values = await db.lock(["a", "b", "c"], at(30), at(40), { returnValues: true });
  assert.deepEqual([values.values.map(text), values.notFounds], [["1", "", "3"], [false, true, false]]);
  const existenceResponse = await db.lock(["a", "b"], at(30), at(40), { checkExistence: true });
  assert.deepEqual([existenceResponse.values, existenceResponse.notFounds], [[], [false, true]]);
  const plainResponse = await db.lock(["a", "b"], at(30), at(40));
  assert.deepEqual([plainResponse.values, plainResponse.notFounds], [[], []]);
});

test("[TXN-115] lockOnlyIfExists does not lock a missing key", async () => {
  await using db = await MvccFixture.start();
  await db.put({ a: "1" }, at(10), at(11));
  const response = await db.lock(["a", "b"], at(30), at(40), { returnValues: true, lockOnlyIfExists: true });
  assert.deepEqual(response.notFounds, [false, true]);
  assert.deepEqual((await db.locks()).map(({ key }) => text(key)), ["a"]);
});

function summarizeResult({ results: [keyResult], errors }: PessimisticLockResponse): unknown[] {
  const type = Object.entries(PessimisticLockKeyResultType).find(([, value]) => value === keyResult?.type)
    ?.[0];
  return [
    type,
    keyResult?.existence,
    text(keyResult?.value ?? bytes("")),
    (keyResult?.lockedWithConflictTs ?? 0n) >> 18n,
    errorsOf({ errors }),
  ];
}

test("[TXN-121] fair locking acquires the lock despite a newer version and returns LockedWithConflict", async () => {
  await using db = await MvccFixture.start();
  await db.put({ k: "new" }, at(31), at(45));
  const conflict = ["LockResultLockedWithConflict", true, "new", 45n, "ok"];
  assert.deepEqual(summarizeResult(await db.lock(["k"], at(30), at(40), FAIR)), conflict);
  const [lock] = await db.locks();
  assert.equal(lock?.lockForUpdateTs, at(45));
  // The request is idempotent.
  assert.deepEqual(summarizeResult(await db.lock(["k"], at(30), at(40), FAIR)), conflict);
  assert.deepEqual(summarizeResult(await db.lock(["f"], at(30), at(40), FAIR)), [
    "LockResultNormal",
    false,
    "",
    0n,
    "ok",
  ]);
  const valueResponse = await db.lock(["g"], at(30), at(40), { ...FAIR, returnValues: true });
  assert.deepEqual(summarizeResult(valueResponse), ["LockResultNormal", false, "", 0n, "ok"]);
});

test("[TXN-121] fair locking reports a failure as LockResultFailed plus the key error", async () => {
  await using db = await MvccFixture.start();
  await db.prewrite({ k: "1" }, at(20));
  assert.deepEqual(summarizeResult(await db.lock(["k"], at(30), at(40), FAIR)), [
    "LockResultFailed",
    false,
    "",
    0n,
    "locked",
  ]);
  await db.put({ e: "1" }, at(20), at(45));
  const insertResponse = await db.lock(["e"], at(30), at(40), { ...FAIR, assertion: NOT_EXIST });
  assert.deepEqual([insertResponse.results.length, errorsOf(insertResponse)], [
    0,
    "conflict:PessimisticRetry",
  ]);
  const multiKeyResponse = await db.lock(["x", "y"], at(30), at(40), FAIR);
  assert.match(errorsOf(multiKeyResponse), /^abort/);
});

test("[TXN-122] CheckTxnStatus removes a stale ForceLock pessimistic lock of a committed transaction", async () => {
  await using db = await MvccFixture.start();
  await db.put({ k: "1" }, at(30), at(40));
  await db.lock(["k"], at(30), at(35), FAIR);
  const response = await db.status("k", at(30));
  assert.equal(response.commitVersion, at(40));
  assert.deepEqual(await db.locks(), []);
});

test("[TXN-118] PessimisticRollback releases locks up to its forUpdateTs, by key or for a whole region", async () => {
  await using db = await MvccFixture.start();
  await db.cluster.split("m");
  const rollback = (key: string, keys: string[], forUpdateTs: bigint) =>
    db.call(method.kVPessimisticRollback, key, {
      startVersion: at(30),
      forUpdateTs,
      keys: keys.map(bytes),
    });
  const remainingLocks = async () => (await db.locks()).map(({ key }) => text(key)).join("");
  await db.lock(["a", "b", "c"], at(30), at(40));
  await db.lock(["x"], at(30), at(40));
  await db.lock(["o"], at(31), at(40));
  await db.prewriteLocked({ c: "1" }, at(30), at(40));
  await rollback("a", ["a"], at(39));
  assert.equal(await remainingLocks(), "abc");
  await rollback("a", ["a", "c"], at(40));
  assert.equal(await remainingLocks(), "bc");
  await rollback("a", [], at(40));
  assert.equal(await remainingLocks(), "c");
  assert.equal((await db.call(method.kvScanLock, "x", { maxVersion: at(99) })).locks.length, 2);
});

test("[TXN-124] shared locks are compatible with each other and block exclusive locks", async () => {
  await using db = await MvccFixture.start();
  const sharedOptions = { op: Op.SharedPessimisticLock, primaryLock: bytes("p") };
  assert.equal(errorsOf(await db.lock(["k"], at(10), at(10), sharedOptions)), "ok");
  assert.equal(errorsOf(await db.lock(["k"], at(20), at(20), sharedOptions)), "ok");
  const [wrapper] = await db.locks();
  assert.deepEqual([wrapper?.lockType, wrapper?.lockVersion], [Op.SharedLock, 0n]);
  assert.deepEqual(wrapper?.sharedLockInfos.map(({ lockVersion }) => lockVersion), [at(10), at(20)]);
  assert.equal(await db.get("k", at(50)), undefined);
  // Once an exclusive request has conflicted, new shared locks are blocked too.
  assert.equal(errorsOf(await db.lock(["k"], at(30), at(30))), "locked");
  assert.equal(errorsOf(await db.lock(["k"], at(40), at(40), sharedOptions)), "locked");
  assert.equal(
    errorsOf(await db.prewriteLocked({ k: Op.SharedLock }, at(10), at(10), { primaryLock: bytes("p") })),
    "ok",
  );
  assert.equal(errorName((await db.commit(["k"], at(10), at(60))).error), "ok");
  await db.call(method.kVPessimisticRollback, "k", {
    startVersion: at(20),
    forUpdateTs: at(20),
    keys: [bytes("k")],
  });
  assert.deepEqual(await db.locks(), []);
  assert.equal(await db.writes("k"), "lock@10-60");
});

test("[TXN-124] shared and exclusive locks of a key exclude each other", async () => {
  await using db = await MvccFixture.start();
  const sharedOptions = { op: Op.SharedPessimisticLock, primaryLock: bytes("p") };
  await db.lock(["x"], at(10), at(10));
  assert.equal(errorsOf(await db.lock(["x"], at(20), at(20), sharedOptions)), "locked");
  await db.lock(["s"], at(10), at(10), sharedOptions);
  assert.equal(errorsOf(await db.prewrite({ s: "1" }, at(20))), "locked");
  assert.match(errorsOf(await db.prewriteLocked({ s: "1" }, at(10), at(10))), /^abort/);
  const other = await db.prewriteLocked({ s: Op.SharedLock }, at(20), at(20));
  assert.equal(errorsOf(other), "abort:PessimisticLockNotFound");
  await db.rollback(["s"], at(10));
  assert.deepEqual((await db.locks()).map(({ key }) => text(key)), ["x"]);
});
