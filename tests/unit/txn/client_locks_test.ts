// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { connect } from "../../../mod.ts";
import type { LockInfo } from "../../../gen/kvrpcpb_pb.ts";
import { utf8Encode } from "../../../src/bytes/utf8.ts";
import { TikvError } from "../../../src/errors.ts";
import { fault, Playground } from "../../../src/playground/mod.ts";
import { sendToKey } from "../../../src/plan/dispatch.ts";
import { COMMANDS } from "../../../src/rpc/commands/table.ts";
import { ManualClock } from "../../../src/testing/mod.ts";
import { createLocks, type Locks } from "../../../src/txn/locks/client_locks.ts";
import type { Timestamp } from "../../../src/types.ts";
import { text } from "../../helpers/fake_store.ts";
import { begin, openRecording, startTxnFixture } from "../../helpers/txn_fixture.ts";
import { SnapshotFixture } from "../../helpers/snapshot_fixture.ts";

function locksOf(fixture: SnapshotFixture): Locks {
  return createLocks(fixture.dependencies, {});
}

/** Scans the locks of the first region. */
async function scanLocks(fixture: SnapshotFixture): Promise<LockInfo[]> {
  const { routing } = fixture.session;
  const request = routing.sender.request(COMMANDS.KvScanLock, {
    maxVersion: 0xffff_ffff_ffff_ffffn,
    startKey: utf8Encode(""),
    endKey: utf8Encode(""),
    limit: 100,
  });
  const response = await fixture.run(
    sendToKey(routing, utf8Encode(""), { request, operation: fixture.operation() }),
  );
  return response.locks;
}

test("[TXN-170] resolve() removes the locks of finished transactions and returns the remaining TTL of live ones", async () => {
  await using fixture = await SnapshotFixture.start();
  const locks = locksOf(fixture);
  const finishedStartTs = await fixture.ts();
  await fixture.prewrite(["p", "s"], { startTs: finishedStartTs });
  await fixture.commit(["p"], finishedStartTs);
  const liveStartTs = await fixture.ts();
  await fixture.prewrite(["x", "y"], { startTs: liveStartTs, ttlMs: 60_000n });
  const result = await fixture.run(locks.resolve(await scanLocks(fixture)));
  assert.deepEqual([result.ignored, result.readThrough], [[], []]);
  assert.ok(result.waitMs > 59_000 && result.waitMs <= 60_001, String(result.waitMs));
  assert.deepEqual(await fixture.lockedKeys(), ["x", "y"]);
  assert.deepEqual(await fixture.run(locks.resolve([])), { waitMs: 0, ignored: [], readThrough: [] });
});

test("[TXN-170] resolve() with readTs returns the transactions to ignore and to read through", async () => {
  await using fixture = await SnapshotFixture.start();
  const locks = locksOf(fixture);
  const finishedStartTs = await fixture.ts();
  await fixture.prewrite(["p", "s"], { startTs: finishedStartTs });
  await fixture.commit(["p"], finishedStartTs);
  const liveStartTs = await fixture.ts();
  await fixture.prewrite(["x"], { startTs: liveStartTs, ttlMs: 60_000n });
  const readTs = await fixture.ts();
  const result = await fixture.run(
    locks.resolve(await scanLocks(fixture), { readTs, requestSource: "tool" }),
  );
  assert.deepEqual(result, { waitMs: 0, ignored: [liveStartTs], readThrough: [finishedStartTs] });
});

test("[TXN-170] resolve() with lite resolves only the listed locks of a large transaction", async () => {
  await using fixture = await SnapshotFixture.start();
  const locks = locksOf(fixture);
  const startTs = await fixture.ts();
  await fixture.prewrite(["p", "s", "t"], { startTs, txnSize: 1_000n });
  await fixture.commit(["p"], startTs);
  const locksOn = async (key: string): Promise<LockInfo[]> =>
    (await scanLocks(fixture)).filter((lock) => text(lock.key) === key);
  await fixture.run(locks.resolve(await locksOn("s"), { lite: true }));
  assert.deepEqual(await fixture.lockedKeys(), ["t"]);
  const other = await fixture.ts();
  await fixture.prewrite(["u", "v", "w"], { startTs: other, txnSize: 1_000n });
  await fixture.commit(["u"], other);
  await fixture.run(locks.resolve(await locksOn("v")));
  assert.deepEqual(await fixture.lockedKeys(), ["t"]);
});

test("[TXN-170] outcome() returns the commitTs of a committed transaction, waits for a live one and rolls back an unknown one", async () => {
  await using fixture = await SnapshotFixture.start();
  const locks = locksOf(fixture);
  const committedStartTs = await fixture.ts();
  await fixture.prewrite(["a"], { startTs: committedStartTs });
  const commitTs = await fixture.commit(["a"], committedStartTs);
  assert.deepEqual(await fixture.run(locks.outcome({ startTs: committedStartTs, primary: "a" })), {
    state: "committed",
    commitTs: commitTs as Timestamp,
  });
  const liveStartTs = await fixture.ts();
  await fixture.prewrite(["b"], { startTs: liveStartTs, ttlMs: 2_000n });
  await assert.rejects(
    fixture.run(locks.outcome({ startTs: liveStartTs, primary: "b" }, { timeoutMs: 500 })),
    (error) => TikvError.is(error) && error.kind === "timeout" && error.context.operation === "locks.endOf",
  );
  assert.deepEqual(await fixture.lockedKeys(), ["b"]);
  assert.deepEqual(await fixture.run(locks.outcome({ startTs: liveStartTs, primary: "b" })), {
    state: "rolled-back",
  });
  const unknownStartTs = await fixture.ts();
  assert.deepEqual(await fixture.run(locks.outcome({ startTs: unknownStartTs, primary: "c" })), {
    state: "rolled-back",
  });
  assert.equal((await fixture.prewrite(["c"], { startTs: unknownStartTs })).length, 1);
});

test("[TXN-169] waiting() lists blocked readers and is empty after they finish", async () => {
  await using fixture = await SnapshotFixture.start();
  const locks = locksOf(fixture);
  const startTs = await fixture.ts();
  await fixture.prewrite(["p", "s"], { startTs, secondaries: ["s"], ttlMs: 1_000n });
  const [firstSnapshot, other] = [await fixture.snapshot(), await fixture.snapshot()];
  const readPromise = Promise.all([firstSnapshot.get("s"), other.batchGet(["p", "s"])]);
  await fixture.clock.advance(100);
  const waits = locks.waiting().map(({ callerTs, lockTs, key, primary }) => [
    callerTs,
    lockTs,
    text(key),
    text(primary),
  ]);
  assert.deepEqual(waits.sort(), [
    [firstSnapshot.ts, startTs, "s", "p"],
    [other.ts, startTs, "p", "p"],
    [other.ts, startTs, "s", "p"],
  ]);
  await fixture.run(readPromise);
  assert.deepEqual(locks.waiting(), []);
});

test("[TXN-169] lockWaits.list() includes blocked Prewrite and PessimisticLock requests", async () => {
  await using fixture = await startTxnFixture();
  const { clock } = fixture;
  const client = await openRecording(fixture);
  const { locks } = client.parts.txn();
  const holder = await begin(fixture, client);
  await clock.run(holder.lock(["a", "b"]));
  const lockingTxn = await begin(fixture, client);
  const writingTxn = await begin(fixture, client, { mode: "optimistic" });
  const call = lockingTxn.lock(["b"]);
  writingTxn.put("a", "1");
  const commit = writingTxn.commit();
  await clock.advance(1_500);
  const waits = locks.lockWaits.list().map(({ callerTs, lockTs, key, primary }) => [
    callerTs,
    lockTs,
    text(key),
    text(primary),
  ]);
  assert.deepEqual(waits.sort(), [
    [lockingTxn.startTs, holder.startTs, "b", "a"],
    [writingTxn.startTs, holder.startTs, "a", "a"],
  ]);
  await clock.run(holder.rollback());
  await clock.run(Promise.all([call, commit]));
  assert.deepEqual(locks.lockWaits.list(), []);
  await clock.run(lockingTxn.rollback());
});

test("[TXN-171] resolve() and outcome() reject invalid locks, options and timestamps", async () => {
  await using fixture = await SnapshotFixture.start();
  const locks = locksOf(fixture);
  await assert.rejects(locks.resolve([{ key: "a" } as unknown as LockInfo]), TypeError);
  await assert.rejects(locks.resolve([], { readTS: 1n } as object), /did you mean "readTs"/);
  await assert.rejects(locks.outcome({ startTs: 0n as Timestamp, primary: "a" }), RangeError);
  await assert.rejects(
    locks.outcome({ primary: "a" } as unknown as { startTs: Timestamp; primary: string }),
    TypeError,
  );
});

test("[KV-011] [KV-019] [TXN-163] [TXN-170] locks in a keyspace are resolved and checked with unprefixed keys", async () => {
  const clock = new ManualClock();
  await using cluster = await Playground.start({ stores: 1, apiVersion: "v2", keyspaces: ["orders"], clock });
  const client = await clock.run(connect(cluster, { keyspace: "orders" }));
  await cluster.split("m", { keyspace: "orders" });
  // Drop every Commit request except the primary's.
  using _dropRule = cluster.faults.add({ method: "KvCommit", skip: 1 }, fault.dropRequest());
  const txn = await clock.run(client.begin({ commit: "2pc" }));
  txn.put("a", "1");
  txn.put("z", "2");
  const { commitTs } = await clock.run(txn.commit());
  const snapshot = await clock.run(client.snapshot());
  assert.equal(text(await clock.run(snapshot.get("z")) ?? utf8Encode("")), "2");
  const entries = await clock.run(snapshot.scan({}).toArray());
  assert.deepEqual(entries.map(({ key, value }) => [text(key), text(value)]), [["a", "1"], ["z", "2"]]);
  const outcome = await clock.run(client.locks.outcome({ startTs: txn.startTs, primary: "a" }));
  assert.deepEqual(outcome, { state: "committed", commitTs });
  assert.deepEqual(client.locks.waiting(), []);
  await clock.run(client.close());
});
