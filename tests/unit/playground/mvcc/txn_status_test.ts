// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import type { CheckTxnStatusResponse } from "../../../../gen/kvrpcpb_pb.ts";
import { Tikv } from "../../../../gen/tikvpb_pb.ts";
import { Action, at, bytes, errorName, MvccFixture, Op, text } from "./fixture.ts";

const { method } = Tikv;
const MAX_TS = 0xffff_ffff_ffff_ffffn;

function formatStatus(response: CheckTxnStatusResponse): string {
  if (response.error !== undefined) return errorName(response.error);
  if (response.commitVersion !== 0n) return `committed@${response.commitVersion >> 18n}`;
  const action = Object.entries(Action).find(([, value]) => value === response.action)?.[0];
  return response.lockTtl === 0n ? `${action}` : `alive ${action}`;
}

interface Case {
  readonly name: string;
  readonly before: (db: MvccFixture) => Promise<unknown>;
  readonly fields?: Record<string, unknown>;
  readonly expect: string;
  readonly writes?: string;
  readonly locks?: number;
}

/** CheckTxnStatus on primary `k` of the transaction with startTs at 10 ms and a lock TTL of 3000 ms. */
const CASES: readonly Case[] = [
  { name: "a missing lock", before: async () => {}, expect: "txn-not-found", writes: "" },
  {
    name: "a missing lock with rollbackIfNotExist",
    before: async () => {},
    fields: { rollbackIfNotExist: true },
    expect: "LockNotExistRollback",
    writes: "rollback!@10-10",
  },
  {
    name: "a missing lock with resolvingPessimisticLock",
    before: async () => {},
    fields: { rollbackIfNotExist: true, resolvingPessimisticLock: true },
    expect: "LockNotExistDoNothing",
    writes: "",
  },
  {
    name: "a committed transaction",
    before: (db) => db.put({ k: "1" }, at(10), at(20)),
    expect: "committed@20",
    writes: "put@10-20",
  },
  {
    name: "a rolled-back transaction",
    before: (db) => db.rollback(["k"], at(10)),
    expect: "NoAction",
    writes: "rollback@10-10",
  },
  {
    name: "a live lock",
    before: (db) => db.prewrite({ k: "1" }, at(10)),
    expect: "alive NoAction",
    locks: 1,
  },
  {
    name: "a lock in its last millisecond",
    before: (db) => db.prewrite({ k: "1" }, at(10)),
    fields: { currentTs: at(3010) },
    expect: "alive NoAction",
    locks: 1,
  },
  {
    name: "an expired lock",
    before: (db) => db.prewrite({ k: "1" }, at(10)),
    fields: { currentTs: at(3011) },
    expect: "TTLExpireRollback",
    writes: "rollback!@10-10",
  },
  {
    name: "a lock with the maximum currentTs",
    before: (db) => db.prewrite({ k: "1" }, at(10)),
    fields: { currentTs: MAX_TS },
    expect: "TTLExpireRollback",
    writes: "rollback!@10-10",
  },
  {
    name: "a lock whose minCommitTs is below callerStartTs",
    before: (db) => db.prewrite({ k: "1" }, at(10), { minCommitTs: at(11) }),
    fields: { callerStartTs: at(50), currentTs: at(40) },
    expect: "alive MinCommitTSPushed",
    locks: 1,
  },
  {
    name: "a lock without minCommitTs",
    before: (db) => db.prewrite({ k: "1" }, at(10)),
    fields: { callerStartTs: at(50) },
    expect: "alive NoAction",
    locks: 1,
  },
  {
    name: "a lock with the maximum callerStartTs",
    before: (db) => db.prewrite({ k: "1" }, at(10)),
    fields: { callerStartTs: MAX_TS },
    expect: "alive MinCommitTSPushed",
    locks: 1,
  },
  {
    name: "an expired async commit",
    before: (db) => db.prewrite({ k: "1" }, at(10), { useAsyncCommit: true }),
    fields: { currentTs: MAX_TS },
    expect: "alive NoAction",
    locks: 1,
  },
  {
    name: "an expired async commit with forceSyncCommit",
    before: (db) => db.prewrite({ k: "1" }, at(10), { useAsyncCommit: true }),
    fields: { currentTs: MAX_TS, forceSyncCommit: true },
    expect: "TTLExpireRollback",
    writes: "rollback!@10-10",
  },
  {
    name: "a secondary",
    before: (db) => db.prewrite({ p: "1", k: "1" }, at(10)),
    expect: "primary-mismatch",
    locks: 2,
  },
  {
    name: "a secondary without verifyIsPrimary",
    before: (db) => db.prewrite({ p: "1", k: "1" }, at(10)),
    fields: { verifyIsPrimary: false },
    expect: "alive NoAction",
    locks: 2,
  },
  {
    name: "an expired pessimistic lock",
    before: (db) => db.lock(["k"], at(10), at(10)),
    fields: { currentTs: MAX_TS },
    expect: "TTLExpireRollback",
    writes: "rollback!@10-10",
  },
  {
    name: "an expired pessimistic lock with resolvingPessimisticLock",
    before: (db) => db.lock(["k"], at(10), at(10)),
    fields: { currentTs: MAX_TS, resolvingPessimisticLock: true },
    expect: "TTLExpirePessimisticRollback",
    writes: "",
  },
  {
    name: "a pessimistic secondary",
    before: (db) => db.lock(["p", "k"], at(10), at(10)),
    fields: { rollbackIfNotExist: true },
    expect: "LockNotExistRollback",
    writes: "rollback!@10-10",
    locks: 1,
  },
  {
    name: "a pessimistic secondary with resolvingPessimisticLock",
    before: (db) => db.lock(["p", "k"], at(10), at(10)),
    fields: { rollbackIfNotExist: true, resolvingPessimisticLock: true },
    expect: "primary-mismatch",
    locks: 2,
  },
];

for (const { name, before, fields = {}, expect, writes, locks = 0 } of CASES) {
  test(`[TXN-160] CheckTxnStatus on ${name} returns ${expect}`, async () => {
    await using db = await MvccFixture.start();
    await before(db);
    assert.equal(formatStatus(await db.status("k", at(10), fields)), expect);
    if (writes !== undefined) assert.equal(await db.writes("k"), writes);
    assert.equal((await db.locks()).length, locks);
  });
}

test("[TXN-160] CheckTxnStatus returns a live async commit lock with its secondaries", async () => {
  await using db = await MvccFixture.start();
  await db.prewrite({ k: "1" }, at(10), { useAsyncCommit: true, secondaries: ["a", "b"].map(bytes) });
  const { lockInfo, lockTtl } = await db.status("k", at(10));
  assert.deepEqual([lockInfo?.secondaries.map(text), lockInfo?.useAsyncCommit, lockTtl], [
    ["a", "b"],
    true,
    3_000n,
  ]);
});

test("[TXN-149] after minCommitTs is pushed, the reader bypasses the lock and a commit below minCommitTs fails", async () => {
  await using db = await MvccFixture.start();
  await db.prewrite({ k: "1" }, at(10), { minCommitTs: at(11) });
  assert.equal(await db.get("k", at(50)), "<locked>");
  await db.status("k", at(10), { callerStartTs: at(50) });
  assert.equal(await db.get("k", at(50)), undefined);
  assert.equal(errorName((await db.commit(["k"], at(10), at(50))).error), "commit-ts-expired");
  assert.equal(errorName((await db.commit(["k"], at(10), at(51))).error), "ok");
});

test("[TXN-123] a heartbeat never shortens the TTL", async () => {
  await using db = await MvccFixture.start();
  const sendHeartbeat = async (adviseLockTtl: bigint, startVersion = at(10)) => {
    const response = await db.call(method.kvTxnHeartBeat, "k", {
      primaryLock: bytes("k"),
      startVersion,
      adviseLockTtl,
    });
    return response.error === undefined ? response.lockTtl : errorName(response.error);
  };
  await db.lock(["k"], at(10), at(10));
  assert.equal(await sendHeartbeat(20_000n), 20_000n);
  assert.equal(await sendHeartbeat(5n), 20_000n);
  assert.equal(await sendHeartbeat(20_000n, at(11)), "txn-not-found");
});

test("[TXN-165] CheckSecondaryLocks returns all locks, or the transaction status if any key is committed or has no lock", async () => {
  await using db = await MvccFixture.start();
  const check = async (keys: string[]) => {
    const response = await db.call(method.kvCheckSecondaryLocks, "k", {
      keys: keys.map(bytes),
      startVersion: at(10),
    });
    return `${response.locks.map(({ key }) => text(key)).join("")}/${response.commitTs >> 18n}`;
  };
  await db.prewrite({ p: "1", a: "1", b: "1", c: "1" }, at(10), { useAsyncCommit: true });
  assert.equal(await check(["a", "b"]), "ab/0");
  await db.commit(["b"], at(10), at(1_000_001));
  assert.equal(await check(["a", "b"]), "/1000001");
  assert.equal(await check(["a", "z", "b"]), "/0");
  assert.equal(await db.writes("z"), "rollback!@10-10");
  assert.equal(await check(["a"]), "a/0");
});

test("[TXN-165] CheckSecondaryLocks rolls back a pessimistic lock, which was never prewritten", async () => {
  await using db = await MvccFixture.start();
  await db.lock(["k"], at(10), at(10));
  const { locks, commitTs } = await db.call(method.kvCheckSecondaryLocks, "k", {
    keys: [bytes("k")],
    startVersion: at(10),
  });
  assert.deepEqual([locks, commitTs], [[], 0n]);
  assert.equal(await db.writes("k"), "rollback!@10-10");
  assert.deepEqual(await db.locks(), []);
});

test("[TXN-124] CheckTxnStatus on a shared lock returns PrimaryMismatch", async () => {
  await using db = await MvccFixture.start();
  await db.lock(["p"], at(10), at(10));
  await db.lock(["k"], at(10), at(10), { op: Op.SharedPessimisticLock, primaryLock: bytes("p") });
  assert.equal(formatStatus(await db.status("k", at(10))), "primary-mismatch");
});

test("[TXN-160] minCommitTs is pushed to currentTs if that is after callerStartTs", async () => {
  await using db = await MvccFixture.start();
  await db.prewrite({ k: "1" }, at(10), { minCommitTs: at(11) });
  await db.status("k", at(10), { callerStartTs: at(50), currentTs: at(70) });
  assert.equal((await db.locks())[0]?.minCommitTs, at(70));
});

test("[TXN-123] a heartbeat advances minCommitTs only for a pipelined transaction", async () => {
  await using db = await MvccFixture.start();
  const sendHeartbeat = async (key: string) => {
    const fields = { startVersion: at(10), adviseLockTtl: 1n, minCommitTs: at(90) };
    await db.call(method.kvTxnHeartBeat, key, { primaryLock: bytes(key), ...fields });
  };
  const mutations = [{ op: Op.Put, key: bytes("f"), value: bytes("1") }];
  await db.call(method.kvFlush, "f", {
    mutations,
    primaryKey: bytes("f"),
    startTs: at(10),
    generation: 1n,
  });
  await db.prewrite({ k: "1" }, at(10), { minCommitTs: at(11) });
  await sendHeartbeat("f");
  await sendHeartbeat("k");
  assert.deepEqual((await db.locks()).map(({ minCommitTs }) => minCommitTs), [at(90), at(11)]);
});
