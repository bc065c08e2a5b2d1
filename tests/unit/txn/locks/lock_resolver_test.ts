// SPDX-License-Identifier: Apache-2.0
// Readers and writers that encounter the locks of transactions interrupted at each step.

import assert from "node:assert/strict";
import { test } from "node:test";
import { create, type MessageInitShape } from "@bufbuild/protobuf";
import { type LockInfo, LockInfoSchema, Op } from "../../../../gen/kvrpcpb_pb.ts";
import { utf8Encode } from "../../../../src/bytes/utf8.ts";
import { TikvError } from "../../../../src/errors.ts";
import { fault } from "../../../../src/playground/mod.ts";
import { text } from "../../../helpers/fake_store.ts";
import { SnapshotFixture } from "../../../helpers/snapshot_fixture.ts";
import { hasKind } from "../../../helpers/error_kind.ts";

function lockOf(key: string, primary: string, init: MessageInitShape<typeof LockInfoSchema>): LockInfo {
  return create(LockInfoSchema, {
    lockTtl: 3_000n,
    txnSize: 2n,
    ...init,
    key: utf8Encode(key),
    primaryLock: utf8Encode(primary),
  });
}

async function read(fixture: SnapshotFixture, key: string): Promise<string | undefined> {
  const value = await fixture.run((await fixture.snapshot()).get(key));
  return value === undefined ? undefined : text(value);
}

test("[TXN-163] [TXN-164] a reader reads through a committed lock and resolves it in the background", async () => {
  await using fixture = await SnapshotFixture.start();
  const startTs = await fixture.ts();
  await fixture.prewrite(["p", "s"], { startTs });
  await fixture.commit(["p"], startTs);
  fixture.takeCalls();
  assert.equal(await read(fixture, "s"), "s!");
  await fixture.clock.advance(0);
  assert.deepEqual(await fixture.lockedKeys(), []);
  const calls = fixture.takeCalls();
  assert.deepEqual([calls["KvGet"], calls["KvCheckTxnStatus"], calls["KvResolveLock"]], [2, 1, 1]);
});

test("[TXN-149] a reader ignores a lock committed after its snapshot", async () => {
  await using fixture = await SnapshotFixture.start();
  await fixture.put("s");
  const startTs = await fixture.ts();
  await fixture.prewrite(["p", "t"], { startTs });
  const snapshot = await fixture.snapshot();
  await fixture.commit(["p"], startTs);
  assert.equal(await fixture.run(snapshot.get("t")), undefined);
});

test("a transaction is rolled back only after its primary's TTL expires", async () => {
  await using fixture = await SnapshotFixture.start();
  await fixture.put("s");
  const startTs = await fixture.ts();
  await fixture.prewrite(["p"], { startTs, ttlMs: 5_000n });
  // The secondary's TTL expires long before the primary's.
  await fixture.prewrite(["s"], { startTs, primary: "p", ttlMs: 1n, minCommitTs: startTs + 1n });
  const operation = fixture.operation();
  const lock = lockOf("s", "p", { lockVersion: startTs, lockTtl: 1n, lockType: Op.Put });
  const earlyResult = await fixture.run(
    fixture.locks.resolve([lock], { callerTs: 0n, mode: "write" }, operation),
  );
  assert.ok(earlyResult.waitMs > 4_000 && earlyResult.waitMs <= 5_001, String(earlyResult.waitMs));
  assert.deepEqual(await fixture.lockedKeys(), ["p", "s"]);
  await fixture.clock.advance(5_300);
  const late = await fixture.run(fixture.locks.resolve([lock], { callerTs: 0n, mode: "write" }, operation));
  assert.equal(late.waitMs, 0);
  assert.deepEqual(await fixture.lockedKeys(), []);
});

test("[TXN-160] a reader pushes the min_commit_ts of a live transaction instead of waiting", async () => {
  await using fixture = await SnapshotFixture.start();
  await fixture.put("s");
  const startTs = await fixture.ts();
  await fixture.prewrite(["p", "s"], { startTs, ttlMs: 60_000n });
  const before = fixture.clock.now();
  assert.equal(await read(fixture, "s"), "s!");
  assert.ok(fixture.clock.now() - before < 1_000);
  assert.deepEqual(await fixture.lockedKeys(), ["p", "s"]);
});

test("[TXN-162] a missing primary is rolled back only after the lock expires", async () => {
  await using fixture = await SnapshotFixture.start();
  const startTs = await fixture.ts();
  await fixture.prewrite(["s"], { startTs, primary: "p", ttlMs: 2_000n });
  const operation = fixture.operation(500);
  const lock = lockOf("s", "p", { lockVersion: startTs, lockTtl: 2_000n });
  // Before expiry the resolver polls and rolls nothing back.
  await assert.rejects(
    fixture.run(fixture.locks.resolve([lock], { callerTs: 0n, mode: "write" }, operation)),
    hasKind("timeout"),
  );
  assert.deepEqual((await fixture.prewrite(["p"], { startTs, primary: "p" })).length, 0);
  const late = await fixture.ts();
  await fixture.prewrite(["x"], { startTs: late, primary: "y", ttlMs: 1_000n });
  await fixture.clock.advance(1_300);
  const expiredLock = lockOf("x", "y", { lockVersion: late, lockTtl: 1_000n });
  await fixture.run(
    fixture.locks.resolve([expiredLock], { callerTs: 0n, mode: "write" }, fixture.operation()),
  );
  assert.deepEqual(await fixture.lockedKeys(), ["p", "s"]);
  // The rollback record rejects a late prewrite of the primary.
  assert.equal((await fixture.prewrite(["y"], { startTs: late, primary: "y" })).length, 1);
});

test("[TXN-162] a lock with a TTL of 0 is resolved immediately", async () => {
  await using fixture = await SnapshotFixture.start();
  const startTs = await fixture.ts();
  await fixture.prewrite(["p", "s"], { startTs, ttlMs: 60_000n });
  const lock = lockOf("s", "p", { lockVersion: startTs, lockTtl: 0n });
  const result = await fixture.run(
    fixture.locks.resolve([lock], { callerTs: 0n, mode: "write" }, fixture.operation()),
  );
  assert.equal(result.waitMs, 0);
  assert.deepEqual(await fixture.lockedKeys(), []);
});

test("[TXN-165] an abandoned async commit is committed at the largest min_commit_ts of its keys", async () => {
  await using fixture = await SnapshotFixture.start();
  await fixture.cluster.split("s");
  const startTs = await fixture.ts();
  const abandonedTxn = { startTs, primary: "p", secondaries: ["s", "t"], ttlMs: 1_000n };
  await fixture.prewrite(["p"], abandonedTxn);
  await fixture.prewrite(["s", "t"], { ...abandonedTxn, minCommitTs: startTs + 50n });
  await fixture.clock.advance(1_300);
  const snapshot = await fixture.snapshot();
  const actual = await fixture.run(snapshot.batchGet(["p", "s", "t"]));
  assert.deepEqual([...actual.values()].map(text), ["p!", "s!", "t!"]);
  await fixture.clock.advance(100);
  assert.deepEqual(await fixture.lockedKeys(), []);
  const versions = await fixture.run((await fixture.snapshot()).batchGetVersioned(["p", "s", "t"]));
  const commits = new Set([...versions.values()].map(({ commitTs }) => commitTs));
  assert.equal(commits.size, 1);
  assert.ok([...commits].every((ts) => ts >= startTs + 50n));
});

test("[TXN-165] an async commit with a missing secondary is rolled back on all keys", async () => {
  await using fixture = await SnapshotFixture.start();
  const startTs = await fixture.ts();
  await fixture.prewrite(["p", "s"], { startTs, primary: "p", secondaries: ["s", "t"], ttlMs: 1_000n });
  await fixture.clock.advance(1_300);
  assert.equal(await read(fixture, "s"), undefined);
  await fixture.clock.advance(100);
  assert.deepEqual(await fixture.lockedKeys(), []);
  const late = await fixture.prewrite(["t"], { startTs, primary: "p", secondaries: [] });
  assert.equal(late.length, 1);
});

test("the status of an async commit with a 2PC secondary lock is determined by its primary alone", async () => {
  await using fixture = await SnapshotFixture.start();
  const startTs = await fixture.ts();
  await fixture.prewrite(["p"], { startTs, primary: "p", secondaries: ["s"], ttlMs: 1_000n });
  await fixture.prewrite(["s"], { startTs, primary: "p", ttlMs: 1_000n });
  await fixture.clock.advance(1_300);
  assert.equal(await read(fixture, "s"), undefined);
  await fixture.clock.advance(100);
  assert.equal(await read(fixture, "p"), undefined);
  assert.deepEqual(await fixture.lockedKeys(), []);
});

test("[TXN-161] a cached async commit status resolves all keys without CheckTxnStatus", async () => {
  await using fixture = await SnapshotFixture.start();
  const startTs = await fixture.ts();
  await fixture.prewrite(["p", "s", "t"], { startTs, primary: "p", secondaries: ["s", "t"], ttlMs: 1_000n });
  await fixture.clock.advance(1_300);
  using _resolveFault = fixture.cluster.faults.add(
    { method: "KvResolveLock", times: 1 },
    fault.dropRequest(),
  );
  assert.equal(await read(fixture, "s"), "s!");
  const lock = lockOf("t", "p", { lockVersion: startTs, useAsyncCommit: true });
  fixture.takeCalls();
  await fixture.run(fixture.locks.resolve([lock], { callerTs: 0n, mode: "write" }, fixture.operation()));
  assert.equal(fixture.takeCalls()["KvCheckTxnStatus"], undefined);
  assert.deepEqual(await fixture.lockedKeys(), []);
});

test("[TXN-167] an expired pessimistic lock is released without affecting newer locks or the transaction", async () => {
  await using fixture = await SnapshotFixture.start();
  const startTs = await fixture.ts();
  await fixture.lockPessimistically(["p", "s"], { startTs, primary: "p", ttlMs: 1_000n });
  const newerForUpdateTs = await fixture.ts();
  await fixture.lockPessimistically(["t"], {
    startTs,
    primary: "p",
    ttlMs: 1_000n,
    forUpdateTs: newerForUpdateTs,
  });
  await fixture.clock.advance(1_300);
  const lock = lockOf("s", "p", {
    lockVersion: startTs,
    lockTtl: 1_000n,
    lockType: Op.PessimisticLock,
    lockForUpdateTs: startTs,
  });
  const result = await fixture.run(fixture.locks.resolve([lock], {
    callerTs: 0n,
    mode: "write",
    releasesRegion: true,
  }, fixture.operation()));
  assert.equal(result.waitMs, 0);
  assert.deepEqual(await fixture.lockedKeys(), ["t"]);
  // No rollback record was written, so the transaction can continue with another primary.
  assert.deepEqual(await fixture.prewrite(["u"], { startTs, primary: "u" }), []);
});

test("[TXN-160] a pessimistic lock with a stale primary is rolled back, and the transaction's other locks are kept", async () => {
  await using fixture = await SnapshotFixture.start();
  const startTs = await fixture.ts();
  await fixture.lockPessimistically(["real"], { startTs, primary: "real", ttlMs: 60_000n });
  await fixture.lockPessimistically(["was"], { startTs, primary: "real", ttlMs: 60_000n });
  await fixture.lockPessimistically(["s"], { startTs, primary: "was", ttlMs: 60_000n });
  const lock = lockOf("s", "was", {
    lockVersion: startTs,
    lockTtl: 60_000n,
    lockType: Op.PessimisticLock,
    lockForUpdateTs: startTs,
  });
  await fixture.run(fixture.locks.resolve([lock], { callerTs: 0n, mode: "write" }, fixture.operation()));
  assert.deepEqual(await fixture.lockedKeys(), ["real", "was"]);
});

test("[TXN-163] a large transaction is resolved with one request per region", async () => {
  await using fixture = await SnapshotFixture.start();
  await fixture.cluster.split("m");
  const startTs = await fixture.ts();
  const keys = ["a", "b", "c", "x", "y"];
  await fixture.prewrite(keys, { startTs, primary: "a", txnSize: 600n });
  await fixture.commit(["a"], startTs);
  fixture.takeCalls();
  const locks = ["b", "c", "x"].map((key) => lockOf(key, "a", { lockVersion: startTs, txnSize: 600n }));
  await fixture.run(fixture.locks.resolve(locks, { callerTs: 0n, mode: "write" }, fixture.operation()));
  assert.deepEqual(fixture.takeCalls(), { KvCheckTxnStatus: 1, KvResolveLock: 2 });
  assert.deepEqual(await fixture.lockedKeys(), []);
});

test("[TXN-164] background lock resolution continues after the reader aborts", async () => {
  await using fixture = await SnapshotFixture.start();
  const startTs = await fixture.ts();
  await fixture.prewrite(["p", "s"], { startTs });
  await fixture.commit(["p"], startTs);
  const controller = new AbortController();
  const snapshot = await fixture.snapshot({ requestSource: "report", resourceGroup: "analysts" });
  using _delayRule = fixture.cluster.faults.add({ method: "KvResolveLock", times: 1 }, fault.delay(500));
  const value = await fixture.run(snapshot.get("s", { signal: controller.signal }));
  assert.equal(value === undefined ? "" : text(value), "s!");
  controller.abort(new Error("gone"));
  await fixture.clock.advance(2_000);
  assert.deepEqual(await fixture.lockedKeys(), []);
});

test("[TXN-170] getOutcome() waits for a live transaction and rolls back one without a primary record", async () => {
  await using fixture = await SnapshotFixture.start();
  const startTs = await fixture.ts();
  await fixture.prewrite(["p"], { startTs, ttlMs: 1_000n });
  const primary = utf8Encode("p");
  const outcome = await fixture.run(fixture.locks.getOutcome({ startTs, primary }, fixture.operation()));
  assert.deepEqual(outcome, { state: "rolled-back" });
  const other = await fixture.ts();
  await fixture.prewrite(["q"], { startTs: other });
  const commitTs = await fixture.commit(["q"], other);
  const actual = await fixture.run(
    fixture.locks.getOutcome({ startTs: other, primary: utf8Encode("q") }, fixture.operation()),
  );
  assert.deepEqual(actual, { state: "committed", commitTs });
  const unknownStartTs = await fixture.ts();
  await fixture.run(
    fixture.locks.getOutcome({ startTs: unknownStartTs, primary: utf8Encode("n") }, fixture.operation()),
  );
  assert.equal((await fixture.prewrite(["n"], { startTs: unknownStartTs })).length, 1);
});

test("[TXN-168] forceResolve() resolves live 2PC, async commit and pessimistic locks", async () => {
  await using fixture = await SnapshotFixture.start();
  const [twoPcStartTs, asyncStartTs, pessimisticStartTs] = [
    await fixture.ts(),
    await fixture.ts(),
    await fixture.ts(),
  ];
  await fixture.prewrite(["a", "b"], { startTs: twoPcStartTs, ttlMs: 60_000n });
  await fixture.prewrite(["c", "d"], { startTs: asyncStartTs, secondaries: ["d"], ttlMs: 60_000n });
  await fixture.lockPessimistically(["e"], { startTs: pessimisticStartTs, ttlMs: 60_000n });
  const region = await fixture.run(
    fixture.session.routing.regions.locate(utf8Encode("a"), fixture.operation()),
  );
  const locks = [
    lockOf("a", "a", { lockVersion: twoPcStartTs }),
    lockOf("b", "a", { lockVersion: twoPcStartTs }),
    lockOf("d", "c", { lockVersion: asyncStartTs, useAsyncCommit: true }),
    lockOf("e", "e", {
      lockVersion: pessimisticStartTs,
      lockType: Op.PessimisticLock,
      lockForUpdateTs: pessimisticStartTs,
    }),
  ];
  assert.equal(
    await fixture.run(fixture.locks.forceResolve(locks, region, { operation: fixture.operation() })),
    true,
  );
  assert.deepEqual(await fixture.lockedKeys(), []);
  assert.deepEqual(
    [await read(fixture, "a"), await read(fixture, "c"), await read(fixture, "d")],
    [undefined, "c!", "d!"],
  );
});

test("[TXN-161] transactions with the same startTs but different primaries have separate statuses", async () => {
  for (const isGc of [false, true]) {
    await using fixture = await SnapshotFixture.start();
    // Possible if clients choose their own startTs.
    const startTs = await fixture.ts();
    await fixture.prewrite(["a", "b"], { startTs });
    await fixture.prewrite(["c", "d"], { startTs, ttlMs: 1n });
    await fixture.commit(["a"], startTs);
    await fixture.clock.advance(10);
    const locks = [lockOf("b", "a", { lockVersion: startTs }), lockOf("d", "c", { lockVersion: startTs })];
    const operation = fixture.operation();
    if (isGc) {
      const region = await fixture.run(fixture.session.routing.regions.locate(utf8Encode("a"), operation));
      assert.equal(await fixture.run(fixture.locks.forceResolve(locks, region, { operation })), true);
    } else {
      for (const lock of locks) {
        await fixture.run(fixture.locks.resolveForWrite([lock], { startTs: 0n }, operation));
      }
    }
    assert.deepEqual(await fixture.lockedKeys(), []);
    assert.deepEqual([await read(fixture, "b"), await read(fixture, "d")], ["b!", undefined]);
  }
});

test("[TXN-169] a lock wait is listed while the reader is blocked and removed afterward", async () => {
  await using fixture = await SnapshotFixture.start();
  const startTs = await fixture.ts();
  await fixture.prewrite(["p", "s"], { startTs, secondaries: ["s"], ttlMs: 2_000n });
  const snapshot = await fixture.snapshot();
  const readPromise = snapshot.get("s");
  await fixture.clock.advance(200);
  assert.deepEqual(
    fixture.locks.lockWaits.list().map(({ callerTs, lockTs, key, primary }) => [
      callerTs,
      lockTs,
      text(key),
      text(primary),
    ]),
    [[snapshot.ts, startTs, "s", "p"]],
  );
  await fixture.run(readPromise);
  assert.deepEqual(fixture.locks.lockWaits.list(), []);
  assert.ok(fixture.events.some((event) => event.type === "lock" && event.action === "wait"));
});

test('[TXN-141] a read at "latest" is blocked only by the first lock that it encounters', async () => {
  await using fixture = await SnapshotFixture.start();
  await fixture.put("s");
  const first = await fixture.ts();
  await fixture.prewrite(["p", "s"], { startTs: first, secondaries: ["s"], ttlMs: 60_000n });
  const latest = await fixture.snapshot({ ts: "latest" });
  const readPromise = latest.get("s");
  await fixture.clock.advance(50);
  await fixture.commit(["p", "s"], first, await fixture.ts());
  await fixture.prewrite(["q", "s"], { startTs: await fixture.ts(), secondaries: ["s"], ttlMs: 60_000n });
  const before = fixture.clock.now();
  const value = await fixture.run(readPromise);
  assert.equal(value === undefined ? "" : text(value), "s!");
  assert.ok(fixture.clock.now() - before < 5_000);
});

test("[TXN-163] a lost CheckTxnStatus response does not make a read undetermined", async () => {
  await using fixture = await SnapshotFixture.start();
  const startTs = await fixture.ts();
  await fixture.prewrite(["p", "s"], { startTs, ttlMs: 60_000n, secondaries: ["s"] });
  using _dropRule = fixture.cluster.faults.add({ method: "KvCheckTxnStatus" }, fault.dropResponse());
  const snapshot = await fixture.snapshot();
  await assert.rejects(
    fixture.run(snapshot.get("s", { timeoutMs: 3_000 })),
    (error) => TikvError.is(error) && error.kind !== "undetermined",
  );
});
