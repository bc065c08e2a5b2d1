// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { Op } from "../../../../gen/kvrpcpb_pb.ts";
import { LockWaitTimeoutError } from "../../../../src/errors.ts";
import type { Transaction } from "../../../../src/txn/mod.ts";
import {
  begin,
  keysOf,
  locksIn,
  type RecordingClient,
  seed,
  startRecording,
  text,
  type TxnFixture,
  valueOf,
} from "../../../helpers/txn_fixture.ts";
import { hasKind } from "../../../helpers/error_kind.ts";

const SHARED = { shared: true };

/** Begins a transaction with the primary key `primary` and a shared lock on "s". */
async function beginWithSharedLock(
  fixture: TxnFixture,
  client: RecordingClient,
  primary: string,
): Promise<Transaction> {
  const txn = await begin(fixture, client);
  await fixture.clock.run(txn.lock([primary]));
  await fixture.clock.run(txn.lock(["s"], SHARED));
  return txn;
}

async function locksOnSharedKey(fixture: TxnFixture, client: RecordingClient): Promise<string[]> {
  return (await locksIn(fixture, client)).filter((lock) => lock.startsWith("s@"));
}

test("[TXN-124] a shared lock is compatible with other shared locks and blocks exclusive locks", async () => {
  await using fixture = await startRecording();
  const { client, clock } = fixture;
  const firstTxn = await beginWithSharedLock(fixture, client, "a");
  const secondTxn = await beginWithSharedLock(fixture, client, "b");
  assert.deepEqual(await locksOnSharedKey(fixture, client), [
    `s@${firstTxn.startTs}`,
    `s@${secondTxn.startTs}`,
  ]);
  const writer = await begin(fixture, client);
  await assert.rejects(clock.run(writer.lock(["s"], { waitMs: 0 })), LockWaitTimeoutError);
  const blockedLock = writer.lock(["s"]);
  await clock.advance(1_500);
  firstTxn.put("a", "1");
  await clock.run(firstTxn.commit());
  await clock.advance(100);
  // A waiting exclusive request blocks new shared locks.
  const lateTxn = await begin(fixture, client);
  await clock.run(lateTxn.lock(["c"]));
  await assert.rejects(clock.run(lateTxn.lock(["s"], { shared: true, waitMs: 0 })), LockWaitTimeoutError);
  await clock.run(secondTxn.rollback());
  await clock.run(blockedLock);
  assert.deepEqual(await locksOnSharedKey(fixture, client), [`s@${writer.startTs}`]);
  await assert.rejects(clock.run(lateTxn.lock(["s"], { shared: true, waitMs: 0 })), LockWaitTimeoutError);
  writer.put("s", "1");
  await clock.run(writer.commit());
  await clock.run(lateTxn.lock(["s"], SHARED));
  await clock.run(lateTxn.rollback());
  assert.deepEqual(await locksIn(fixture, client), []);
  assert.equal(await valueOf(fixture, client, "s"), "1");
});

test("[TXN-124] a shared lock uses SharedPessimisticLock and is never the primary", async () => {
  await using fixture = await startRecording();
  const { client, clock } = fixture;
  const txn = await begin(fixture, client);
  client.sent.length = 0;
  await assert.rejects(clock.run(txn.lock(["s"], SHARED)), hasKind("misuse"));
  assert.deepEqual(client.bodies("KvPessimisticLock"), []);
  await clock.run(txn.lock(["z"]));
  await clock.run(txn.lock(["s", "a"], SHARED));
  await clock.run(txn.lock(["s"], SHARED));
  const [, shared, ...others] = client.bodies("KvPessimisticLock");
  assert.equal(others.length, 0);
  assert.deepEqual(keysOf(shared as NonNullable<typeof shared>), ["a", "s"]);
  assert.deepEqual(shared?.mutations.map(({ op }) => op), [
    Op.SharedPessimisticLock,
    Op.SharedPessimisticLock,
  ]);
  assert.equal(text(shared?.primaryLock), "z");
  await clock.advance(11_000);
  assert.deepEqual(client.bodies("KvTxnHeartBeat").map(({ primaryLock }) => text(primaryLock)), ["z"]);
  await clock.run(txn.rollback());
});

test("[TXN-124] [TXN-112] a share-locked key cannot be upgraded or written", async () => {
  await using fixture = await startRecording();
  const { client, clock } = fixture;
  const txn = await beginWithSharedLock(fixture, client, "a");
  client.sent.length = 0;
  await assert.rejects(clock.run(txn.lock(["s"])), hasKind("misuse"));
  await assert.rejects(clock.run(txn.getForUpdate("s")), hasKind("misuse"));
  assert.throws(() => txn.put("s", "1"), hasKind("misuse"));
  assert.throws(() => txn.insert("s", "1"), hasKind("misuse"));
  assert.throws(() => txn.delete("s"), hasKind("misuse"));
  // Requesting a shared lock is a no-op on an exclusively locked key, and a misuse error on a written key.
  await clock.run(txn.lock(["a"], SHARED));
  txn.put("b", "1");
  await assert.rejects(clock.run(txn.lock(["b"], SHARED)), hasKind("misuse"));
  assert.deepEqual(client.sent, []);
  await clock.run(txn.commit());
  assert.equal(await valueOf(fixture, client, "b"), "1");
});

test("[TXN-124] a transaction with a shared lock commits with 2PC and keeps other transactions' shared locks on the key", async () => {
  await using fixture = await startRecording();
  const { client, clock } = fixture;
  await seed(fixture, client, { s: "0" });
  const firstTxn = await beginWithSharedLock(fixture, client, "a");
  const secondTxn = await beginWithSharedLock(fixture, client, "b");
  firstTxn.put("a", "1");
  client.sent.length = 0;
  const { path } = await clock.run(firstTxn.commit());
  await clock.advance(500);
  assert.equal(path, "2pc");
  const [prewrite] = client.bodies("KvPrewrite");
  assert.deepEqual([prewrite?.useAsyncCommit, prewrite?.tryOnePc], [false, false]);
  assert.deepEqual(prewrite?.mutations.map(({ op, key }) => [text(key), op]), [["a", Op.Put], [
    "s",
    Op.SharedLock,
  ]]);
  assert.equal(text(prewrite?.primaryLock), "a");
  assert.deepEqual(await locksOnSharedKey(fixture, client), [`s@${secondTxn.startTs}`]);
  // Shared locks do not block readers.
  assert.equal(await valueOf(fixture, client, "s"), "0");
  await clock.run(secondTxn.rollback());
  assert.deepEqual(await locksIn(fixture, client), []);
});

test("[TXN-124] [TXN-119] a rollback keeps other transactions' shared locks on the key", async () => {
  await using fixture = await startRecording();
  const { client, clock } = fixture;
  const firstTxn = await beginWithSharedLock(fixture, client, "a");
  const secondTxn = await beginWithSharedLock(fixture, client, "b");
  await clock.run(firstTxn.rollback());
  assert.deepEqual(await locksOnSharedKey(fixture, client), [`s@${secondTxn.startTs}`]);
  secondTxn.put("b", "1");
  await clock.run(secondTxn.commit());
  assert.deepEqual(await locksIn(fixture, client), []);
});

test("[TXN-124] a failed statement keeps its shared locks, which are committed with the transaction", async () => {
  await using fixture = await startRecording();
  const { client, clock } = fixture;
  const txn = await begin(fixture, client);
  await clock.run(txn.lock(["a"]));
  await assert.rejects(
    clock.run(txn.statement(async () => {
      await txn.lock(["s"], SHARED);
      throw new Error("of the body");
    })),
    /of the body/,
  );
  assert.deepEqual(await locksOnSharedKey(fixture, client), [`s@${txn.startTs}`]);
  txn.put("a", "1");
  client.sent.length = 0;
  await clock.run(txn.commit());
  const [prewrite] = client.bodies("KvPrewrite");
  assert.deepEqual(prewrite?.mutations.map(({ op }) => op), [Op.Put, Op.SharedLock]);
  assert.deepEqual(await locksOnSharedKey(fixture, client), []);
});

test("[TXN-124] in an optimistic transaction, a shared lock is prewritten as Op.Lock", async () => {
  await using fixture = await startRecording();
  const { client, clock } = fixture;
  const txn = await begin(fixture, client, { mode: "optimistic" });
  await clock.run(txn.lock(["s"], SHARED));
  txn.put("a", "1");
  client.sent.length = 0;
  await clock.run(txn.commit());
  assert.deepEqual(client.sent.map(({ method }) => method), ["KvPrewrite"]);
  assert.deepEqual(client.bodies("KvPrewrite")[0]?.mutations.map(({ op }) => op), [Op.Put, Op.Lock]);
});
