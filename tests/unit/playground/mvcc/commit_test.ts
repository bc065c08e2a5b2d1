// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { CommitRole } from "../../../../gen/kvrpcpb_pb.ts";
import { Tikv } from "../../../../gen/tikvpb_pb.ts";
import { at, bytes, errorName, errorsOf, MvccFixture, Op, text } from "./fixture.ts";

const { method } = Tikv;

interface Case {
  readonly name: string;
  readonly before: (db: MvccFixture) => Promise<unknown>;
  readonly commitTs?: bigint;
  readonly expect: string;
  readonly writes: string;
}

/** The state of `k` before a commit with startTs at 10 ms. */
const COMMITS: readonly Case[] = [
  {
    name: "the transaction's lock",
    before: (db) => db.prewrite({ k: "1" }, at(10)),
    expect: "ok",
    writes: "put@10-20",
  },
  { name: "no lock", before: async () => {}, expect: "lock-not-found", writes: "" },
  {
    name: "another transaction's lock",
    before: (db) => db.prewrite({ k: "1" }, at(9)),
    expect: "lock-not-found",
    writes: "",
  },
  {
    name: "a commit record",
    before: (db) => db.put({ k: "1" }, at(10), at(20)),
    expect: "ok",
    writes: "put@10-20",
  },
  {
    name: "a rollback record",
    before: (db) => db.rollback(["k"], at(10)),
    expect: "lock-not-found",
    writes: "rollback@10-10",
  },
  {
    name: "a minCommitTs above commitTs",
    before: (db) => db.prewrite({ k: "1" }, at(10), { minCommitTs: at(21) }),
    expect: "commit-ts-expired",
    writes: "",
  },
  {
    name: "only a pessimistic lock",
    before: (db) => db.lock(["k"], at(10), at(10)),
    expect: "ok",
    writes: "",
  },
  {
    name: "a lock whose startTs equals commitTs",
    before: (db) => db.prewrite({ k: "1" }, at(10)),
    commitTs: at(10),
    expect: "abort:InvalidTxnTso",
    writes: "",
  },
];

for (const { name, before, commitTs = at(20), expect, writes } of COMMITS) {
  test(`[TXN-079] commit on a key with ${name} returns ${expect}`, async () => {
    await using db = await MvccFixture.start();
    await before(db);
    const response = await db.commit(["k"], at(10), commitTs);
    assert.equal(errorName(response.error), expect);
    assert.equal(response.commitVersion, expect === "ok" ? commitTs : 0n);
    assert.equal(await db.writes("k"), writes);
  });
}

test("[TXN-079] CommitTsExpired includes the lock's minCommitTs", async () => {
  await using db = await MvccFixture.start();
  await db.prewrite({ p: "1", k: "1" }, at(10), { minCommitTs: at(21) });
  const { error } = await db.commit(["p"], at(10), at(20));
  const expired = error?.commitTsExpired;
  assert.deepEqual(
    [expired?.startTs, expired?.attemptedCommitTs, expired?.minCommitTs, text(expired?.key ?? bytes(""))],
    [at(10), at(20), at(21), "p"],
  );
  assert.equal(error?.debugInfo, undefined);
  const secondary = await db.commit(["k"], at(10), at(20));
  assert.equal(secondary.error?.debugInfo?.mvccInfo[0]?.mvcc?.lock?.startTs, at(10));
});

test("a missing secondary lock is reported with the key's MVCC debug info", async () => {
  await using db = await MvccFixture.start();
  await db.put({ k: "1" }, at(1), at(2));
  const { error } = await db.commit(["k"], at(10), at(20), { commitRole: CommitRole.Secondary });
  assert.equal(error?.debugInfo?.mvccInfo[0]?.mvcc?.writes[0]?.commitTs, at(2));
  assert.deepEqual(error?.debugInfo?.mvccInfo[0]?.mvcc?.values, []);
});

test("a multi-key commit request is atomic", async () => {
  await using db = await MvccFixture.start();
  await db.prewrite({ a: "1" }, at(10));
  assert.equal(errorName((await db.commit(["a", "b"], at(10), at(20))).error), "lock-not-found");
  assert.equal(await db.writes("a"), "");
});

test("a rollback blocks later commits and prewrites, and fails on a committed transaction", async () => {
  await using db = await MvccFixture.start();
  await db.prewrite({ k: "1" }, at(10));
  await db.rollback(["k"], at(10));
  assert.equal(await db.writes("k"), "rollback!@10-10");
  assert.equal(errorName((await db.commit(["k"], at(10), at(20))).error), "lock-not-found");
  assert.equal(errorsOf(await db.prewrite({ k: "1" }, at(10))), "conflict:SelfRolledBack");
  await db.rollback(["k"], at(10));
  await db.put({ k: "2" }, at(20), at(30));
  assert.match(errorName((await db.rollback(["k"], at(20))).error), /^abort:Committed/);
});

test("rollback records collapse on secondaries and are protected on primaries", async () => {
  await using db = await MvccFixture.start();
  for (const start of [10, 20, 30]) {
    await db.prewrite({ p: "1", k: "1" }, at(start));
    await db.rollback(["p", "k"], at(start));
  }
  assert.equal(await db.writes("k"), "rollback@30-30");
  assert.equal(await db.writes("p"), "rollback!@30-30 rollback!@20-20 rollback!@10-10");
});

test("a protected rollback at another transaction's commitTs sets hasOverlappedRollback", async () => {
  await using db = await MvccFixture.start();
  await db.put({ k: "1" }, at(10), at(20));
  await db.call(method.kvCleanup, "k", { key: bytes("k"), startVersion: at(20) });
  assert.equal(await db.writes("k"), "put@10-20+R");
  assert.equal(await db.get("k", at(25)), "1");
  assert.equal(errorsOf(await db.prewrite({ k: "2" }, at(20))), "conflict:SelfRolledBack");
});

test("a commit gets hasOverlappedRollback if its async commit lock recorded a rollback at the commitTs", async () => {
  await using db = await MvccFixture.start({ stores: 1 });
  const { minCommitTs } = await db.prewrite({ k: "1" }, at(10), { useAsyncCommit: true });
  await db.call(method.kvCheckSecondaryLocks, "k", { keys: [bytes("k")], startVersion: minCommitTs + 5n });
  await db.commit(["k"], at(10), minCommitTs + 5n);
  const { writes: [write] } = await db.mvcc("k");
  assert.deepEqual([write?.type, write?.hasOverlappedRollback], [Op.Put, true]);
  assert.equal(errorsOf(await db.prewrite({ k: "2" }, minCommitTs + 5n)), "conflict:SelfRolledBack");
});

test("Cleanup rolls back only after the TTL expires, and returns the commitTs if committed", async () => {
  await using db = await MvccFixture.start();
  const cleanup = async (startVersion: bigint, currentTs: bigint) => {
    const response = await db.call(method.kvCleanup, "k", { key: bytes("k"), startVersion, currentTs });
    return response.commitVersion === 0n ? errorName(response.error) : response.commitVersion;
  };
  await db.prewrite({ k: "1" }, at(10), { lockTtl: 5n });
  assert.equal(await cleanup(at(10), at(15)), "locked");
  assert.equal(await cleanup(at(10), at(16)), "ok");
  assert.equal(await db.writes("k"), "rollback!@10-10");
  await db.put({ k: "2" }, at(20), at(30));
  assert.equal(await cleanup(at(20), 0n), at(30));
});

test("[TXN-163] ResolveLock resolves the listed keys, a whole region, or a batch of transactions", async () => {
  await using db = await MvccFixture.start();
  await db.cluster.split("m");
  const resolve = async (key: string, fields: Record<string, unknown>) =>
    errorName((await db.call(method.kvResolveLock, key, fields)).error);
  await db.prewrite({ a: "1", b: "1", c: "1" }, at(10));
  await db.prewrite({ x: "1" }, at(10));
  await db.prewrite({ d: "2" }, at(20));
  await db.prewrite({ e: "3" }, at(30));
  await db.lock(["f"], at(10), at(10));
  assert.equal(await resolve("b", { startVersion: at(10), commitVersion: at(15), keys: [bytes("b")] }), "ok");
  assert.equal((await db.locks()).length, 5);
  assert.equal(await resolve("a", { startVersion: at(10), commitVersion: at(15) }), "ok");
  assert.equal(await db.scan("", { version: at(16) }), "a=1 b=1 c=1");
  assert.equal(await db.get("x", at(16)), "<locked>");
  const txnInfos = [{ txn: at(20), status: 0n }, { txn: at(30), status: at(35) }];
  assert.equal(await resolve("a", { txnInfos }), "ok");
  assert.equal(await db.writes("d"), "rollback!@20-20");
  assert.equal(await db.writes("e"), "put@30-35");
  assert.equal(await db.writes("f"), "");
});

test("long values are stored in the default CF and removed by a rollback", async () => {
  await using db = await MvccFixture.start();
  const longValue = "v".repeat(300);
  await db.prewrite({ k: longValue }, at(10));
  assert.equal((await db.mvcc("k")).values.length, 1);
  await db.rollback(["k"], at(10));
  assert.deepEqual((await db.mvcc("k")).values, []);
  await db.put({ k: longValue }, at(20), at(21));
  assert.equal(await db.get("k", at(30)), longValue);
  const { writes: [write] } = await db.mvcc("k");
  assert.equal(write?.shortValue.length, 0);
});

test("[TXN-188] MvccGetByStartTs finds a transaction's write record", async () => {
  await using db = await MvccFixture.start();
  await db.put({ a: "1" }, at(10), at(20));
  const find = (startTs: bigint) => db.call(method.mvccGetByStartTs, "a", { startTs });
  const response = await find(at(10));
  assert.deepEqual([text(response.key), response.info?.writes[0]?.commitTs], ["a", at(20)]);
  const missingResponse = await find(at(11));
  assert.deepEqual([missingResponse.key.length, missingResponse.info?.writes], [0, []]);
});

test("rollback records of missing locks are collapsed, and those of flushed locks are protected", async () => {
  await using db = await MvccFixture.start();
  await db.rollback(["k"], at(10));
  await db.rollback(["k"], at(20));
  assert.equal(await db.writes("k"), "rollback@20-20");
  const mutations = ["p", "s"].map((key) => ({ op: Op.Put, key: bytes(key), value: bytes("1") }));
  await db.call(method.kvFlush, "p", {
    mutations,
    primaryKey: bytes("p"),
    startTs: at(30),
    generation: 1n,
  });
  await db.rollback(["s"], at(30));
  assert.equal(await db.writes("s"), "rollback!@30-30");
});

test("an overlapped rollback sets the GC fence to the next version's commitTs", async () => {
  await using db = await MvccFixture.start();
  await db.put({ k: "1" }, at(10), at(20));
  await db.put({ k: "2" }, at(21), at(30));
  await db.call(method.kvCleanup, "k", { key: bytes("k"), startVersion: at(20) });
  const { writes: [, olderWrite] } = await db.mvcc("k");
  assert.deepEqual([olderWrite?.hasOverlappedRollback, olderWrite?.hasGcFence, olderWrite?.gcFence], [
    true,
    true,
    at(30),
  ]);
});
