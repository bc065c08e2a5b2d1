// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { CommitRole } from "../../../../gen/kvrpcpb_pb.ts";
import { Tikv } from "../../../../gen/tikvpb_pb.ts";
import { at, bytes, faultName, faults, Op, text, TxnBench } from "./txn_bench.ts";

const { method } = Tikv;

interface Case {
  readonly name: string;
  readonly before: (bench: TxnBench) => Promise<unknown>;
  readonly commitTs?: bigint;
  readonly expect: string;
  readonly writes: string;
}

/** The state of `k` before a commit with startTs at 10 ms. */
const COMMITS: readonly Case[] = [
  {
    name: "the transaction's lock",
    before: (b) => b.prewrite({ k: "1" }, at(10)),
    expect: "ok",
    writes: "put@10-20",
  },
  { name: "no lock", before: async () => {}, expect: "lock-not-found", writes: "" },
  {
    name: "another transaction's lock",
    before: (b) => b.prewrite({ k: "1" }, at(9)),
    expect: "lock-not-found",
    writes: "",
  },
  {
    name: "a commit record",
    before: (b) => b.put({ k: "1" }, at(10), at(20)),
    expect: "ok",
    writes: "put@10-20",
  },
  {
    name: "a rollback record",
    before: (b) => b.rollback(["k"], at(10)),
    expect: "lock-not-found",
    writes: "rollback@10-10",
  },
  {
    name: "a minCommitTs above commitTs",
    before: (b) => b.prewrite({ k: "1" }, at(10), { minCommitTs: at(21) }),
    expect: "commit-ts-expired",
    writes: "",
  },
  {
    name: "only a pessimistic lock",
    before: (b) => b.lock(["k"], at(10), at(10)),
    expect: "ok",
    writes: "",
  },
  {
    name: "a lock whose startTs equals commitTs",
    before: (b) => b.prewrite({ k: "1" }, at(10)),
    commitTs: at(10),
    expect: "abort:InvalidTxnTso",
    writes: "",
  },
];

for (const { name, before, commitTs = at(20), expect, writes } of COMMITS) {
  test(`[TXN-079] commit on a key with ${name}: ${expect}`, async () => {
    await using bench = await TxnBench.start();
    await before(bench);
    const reply = await bench.commit(["k"], at(10), commitTs);
    assert.equal(faultName(reply.error), expect);
    assert.equal(reply.commitVersion, expect === "ok" ? commitTs : 0n);
    assert.equal(await bench.writes("k"), writes);
  });
}

test("[TXN-079] CommitTsExpired carries the lock's minCommitTs", async () => {
  await using bench = await TxnBench.start();
  await bench.prewrite({ p: "1", k: "1" }, at(10), { minCommitTs: at(21) });
  const { error } = await bench.commit(["p"], at(10), at(20));
  const expired = error?.commitTsExpired;
  assert.deepEqual(
    [expired?.startTs, expired?.attemptedCommitTs, expired?.minCommitTs, text(expired?.key ?? bytes(""))],
    [at(10), at(20), at(21), "p"],
  );
  assert.equal(error?.debugInfo, undefined);
  const secondary = await bench.commit(["k"], at(10), at(20));
  assert.equal(secondary.error?.debugInfo?.mvccInfo[0]?.mvcc?.lock?.startTs, at(10));
});

test("a missing secondary lock is reported with the key's MVCC debug info", async () => {
  await using bench = await TxnBench.start();
  await bench.put({ k: "1" }, at(1), at(2));
  const { error } = await bench.commit(["k"], at(10), at(20), { commitRole: CommitRole.Secondary });
  assert.equal(error?.debugInfo?.mvccInfo[0]?.mvcc?.writes[0]?.commitTs, at(2));
  assert.deepEqual(error?.debugInfo?.mvccInfo[0]?.mvcc?.values, []);
});

test("a multi-key commit request is atomic", async () => {
  await using bench = await TxnBench.start();
  await bench.prewrite({ a: "1" }, at(10));
  assert.equal(faultName((await bench.commit(["a", "b"], at(10), at(20))).error), "lock-not-found");
  assert.equal(await bench.writes("a"), "");
});

test("a rollback blocks later commits and prewrites, and fails on a committed transaction", async () => {
  await using bench = await TxnBench.start();
  await bench.prewrite({ k: "1" }, at(10));
  await bench.rollback(["k"], at(10));
  assert.equal(await bench.writes("k"), "rollback!@10-10");
  assert.equal(faultName((await bench.commit(["k"], at(10), at(20))).error), "lock-not-found");
  assert.equal(faults(await bench.prewrite({ k: "1" }, at(10))), "conflict:SelfRolledBack");
  await bench.rollback(["k"], at(10));
  await bench.put({ k: "2" }, at(20), at(30));
  assert.match(faultName((await bench.rollback(["k"], at(20))).error), /^abort:Committed/);
});

test("rollback records collapse on secondaries and are protected on primaries", async () => {
  await using bench = await TxnBench.start();
  for (const start of [10, 20, 30]) {
    await bench.prewrite({ p: "1", k: "1" }, at(start));
    await bench.rollback(["p", "k"], at(start));
  }
  assert.equal(await bench.writes("k"), "rollback@30-30");
  assert.equal(await bench.writes("p"), "rollback!@30-30 rollback!@20-20 rollback!@10-10");
});

test("a protected rollback at another transaction's commitTs sets hasOverlappedRollback", async () => {
  await using bench = await TxnBench.start();
  await bench.put({ k: "1" }, at(10), at(20));
  await bench.call(method.kvCleanup, "k", { key: bytes("k"), startVersion: at(20) });
  assert.equal(await bench.writes("k"), "put@10-20+R");
  assert.equal(await bench.get("k", at(25)), "1");
  assert.equal(faults(await bench.prewrite({ k: "2" }, at(20))), "conflict:SelfRolledBack");
});

test("a rollback recorded on an async commit lock overlaps a commit at the same timestamp", async () => {
  await using bench = await TxnBench.start({ stores: 1 });
  const { minCommitTs } = await bench.prewrite({ k: "1" }, at(10), { useAsyncCommit: true });
  await bench.call(method.kvCheckSecondaryLocks, "k", { keys: [bytes("k")], startVersion: minCommitTs + 5n });
  await bench.commit(["k"], at(10), minCommitTs + 5n);
  const { writes: [write] } = await bench.mvcc("k");
  assert.deepEqual([write?.type, write?.hasOverlappedRollback], [Op.Put, true]);
  assert.equal(faults(await bench.prewrite({ k: "2" }, minCommitTs + 5n)), "conflict:SelfRolledBack");
});

test("Cleanup rolls back only after the TTL expires, and returns the commitTs if committed", async () => {
  await using bench = await TxnBench.start();
  const cleanup = async (startVersion: bigint, currentTs: bigint) => {
    const reply = await bench.call(method.kvCleanup, "k", { key: bytes("k"), startVersion, currentTs });
    return reply.commitVersion === 0n ? faultName(reply.error) : reply.commitVersion;
  };
  await bench.prewrite({ k: "1" }, at(10), { lockTtl: 5n });
  assert.equal(await cleanup(at(10), at(15)), "locked");
  assert.equal(await cleanup(at(10), at(16)), "ok");
  assert.equal(await bench.writes("k"), "rollback!@10-10");
  await bench.put({ k: "2" }, at(20), at(30));
  assert.equal(await cleanup(at(20), 0n), at(30));
});

test("[TXN-163] ResolveLock resolves given keys, a whole region, or a batch of transactions", async () => {
  await using bench = await TxnBench.start();
  await bench.cluster.split("m");
  const resolve = async (key: string, fields: Record<string, unknown>) =>
    faultName((await bench.call(method.kvResolveLock, key, fields)).error);
  await bench.prewrite({ a: "1", b: "1", c: "1" }, at(10));
  await bench.prewrite({ x: "1" }, at(10));
  await bench.prewrite({ d: "2" }, at(20));
  await bench.prewrite({ e: "3" }, at(30));
  await bench.lock(["f"], at(10), at(10));
  assert.equal(await resolve("b", { startVersion: at(10), commitVersion: at(15), keys: [bytes("b")] }), "ok");
  assert.equal((await bench.locks()).length, 5);
  assert.equal(await resolve("a", { startVersion: at(10), commitVersion: at(15) }), "ok");
  assert.equal(await bench.scan("", { version: at(16) }), "a=1 b=1 c=1");
  assert.equal(await bench.get("x", at(16)), "<locked>");
  const txnInfos = [{ txn: at(20), status: 0n }, { txn: at(30), status: at(35) }];
  assert.equal(await resolve("a", { txnInfos }), "ok");
  assert.equal(await bench.writes("d"), "rollback!@20-20");
  assert.equal(await bench.writes("e"), "put@30-35");
  assert.equal(await bench.writes("f"), "");
});

test("long values are stored in the default CF and removed by a rollback", async () => {
  await using bench = await TxnBench.start();
  const long = "v".repeat(300);
  await bench.prewrite({ k: long }, at(10));
  assert.equal((await bench.mvcc("k")).values.length, 1);
  await bench.rollback(["k"], at(10));
  assert.deepEqual((await bench.mvcc("k")).values, []);
  await bench.put({ k: long }, at(20), at(21));
  assert.equal(await bench.get("k", at(30)), long);
  const { writes: [write] } = await bench.mvcc("k");
  assert.equal(write?.shortValue.length, 0);
});

test("[TXN-188] MvccGetByStartTs finds a transaction's write record", async () => {
  await using bench = await TxnBench.start();
  await bench.put({ a: "1" }, at(10), at(20));
  const find = (startTs: bigint) => bench.call(method.mvccGetByStartTs, "a", { startTs });
  const found = await find(at(10));
  assert.deepEqual([text(found.key), found.info?.writes[0]?.commitTs], ["a", at(20)]);
  const missing = await find(at(11));
  assert.deepEqual([missing.key.length, missing.info?.writes], [0, []]);
});

test("rollbacks of missing locks collapse, and rollbacks of flushed locks are protected", async () => {
  await using bench = await TxnBench.start();
  await bench.rollback(["k"], at(10));
  await bench.rollback(["k"], at(20));
  assert.equal(await bench.writes("k"), "rollback@20-20");
  const mutations = ["p", "s"].map((key) => ({ op: Op.Put, key: bytes(key), value: bytes("1") }));
  await bench.call(method.kvFlush, "p", {
    mutations,
    primaryKey: bytes("p"),
    startTs: at(30),
    generation: 1n,
  });
  await bench.rollback(["s"], at(30));
  assert.equal(await bench.writes("s"), "rollback!@30-30");
});

test("an overlapped rollback sets the GC fence to the next version's commitTs", async () => {
  await using bench = await TxnBench.start();
  await bench.put({ k: "1" }, at(10), at(20));
  await bench.put({ k: "2" }, at(21), at(30));
  await bench.call(method.kvCleanup, "k", { key: bytes("k"), startVersion: at(20) });
  const { writes: [, older] } = await bench.mvcc("k");
  assert.deepEqual([older?.hasOverlappedRollback, older?.hasGcFence, older?.gcFence], [true, true, at(30)]);
});
