// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8Decode } from "../../../../src/bytes/utf8.ts";
import { DeadlockError, KeyExistsError, LockWaitTimeoutError, TikvError } from "../../../../src/errors.ts";
import { fault } from "../../../../src/playground/mod.ts";
import {
  begin,
  keysOf,
  locksIn,
  openRecording,
  seed,
  startRecording,
  startTxnFixture,
  text,
  valueOf,
} from "../../../helpers/txn_fixture.ts";

const REGIONS = ["a", "n", "z"];

test("[TXN-116] [TXN-118] a lock call that fails on one key releases all of its keys", async () => {
  await using fixture = await startRecording({ splitKeys: ["m", "t"] });
  const { client, clock } = fixture;
  const holder = await begin(fixture, client);
  await clock.run(holder.lock(["z"]));
  const recordingClient = await openRecording(fixture);
  const txn = await begin(fixture, recordingClient);
  await clock.run(txn.lock(["b"]));
  await assert.rejects(clock.run(txn.lock(["n", "z"], { waitMs: 0 })), LockWaitTimeoutError);
  await clock.advance(1_000);
  assert.deepEqual(await locksIn(fixture, client, REGIONS), [`b@${txn.startTs}`, `z@${holder.startTs}`]);
  const lockTimestamps = recordingClient.bodies("KvPessimisticLock").map(({ forUpdateTs = 0n }) =>
    forUpdateTs
  );
  const rollbacks = recordingClient.bodies("KVPessimisticRollback");
  assert.deepEqual(rollbacks.map(({ keys }) => keys.map(utf8Decode)), [["n"], ["z"]]);
  for (const { forUpdateTs, startVersion } of rollbacks) {
    // PessimisticRollback only releases locks at or below its for_update_ts.
    assert.ok(lockTimestamps.every((ts) => ts <= forUpdateTs));
    assert.equal(startVersion, txn.startTs);
  }
  // The transaction keeps its earlier lock and can commit.
  txn.put("b", "1");
  await clock.run(holder.rollback());
  await clock.run(txn.commit());
  assert.equal(await valueOf(fixture, client, "b"), "1");
});

test("[TXN-116] the pessimistic rollback of a key locked with a conflict uses the conflict timestamp", async () => {
  await using fixture = await startRecording();
  const { client, clock } = fixture;
  const other = await openRecording(fixture);
  await seed(fixture, other, { a: "1" });
  const txn = await begin(fixture, client);
  // The first attempt conflicts with a newer version, and the second throws.
  const failure = new Error("enough");
  let runs = 0;
  const failingCall = txn.statement(async () => {
    await txn.get("x");
    if (++runs > 1) throw failure;
    await seed(fixture, other, { a: "2" });
    await txn.lock(["a"]);
  }, { current: true });
  await assert.rejects(clock.run(failingCall), (error) => error === failure);
  await clock.advance(1_000);
  assert.deepEqual(await locksIn(fixture, client), []);
  const [lock] = client.bodies("KvPessimisticLock");
  const [rollbackRequest] = client.bodies("KVPessimisticRollback");
  assert.ok(
    lock !== undefined && rollbackRequest !== undefined &&
      rollbackRequest.forUpdateTs > (lock.forUpdateTs ?? 0n),
  );
  await clock.run(txn.rollback());
});

test("[TXN-116] a failed first lock call resets the primary and stops its heartbeat", async () => {
  await using fixture = await startRecording({ splitKeys: ["m", "t"] });
  const { client, clock } = fixture;
  const holder = await begin(fixture, client);
  await clock.run(holder.lock(["z"]));
  const recordingClient = await openRecording(fixture);
  const txn = await begin(fixture, recordingClient);
  await assert.rejects(clock.run(txn.lock(["a", "z"], { waitMs: 0 })), LockWaitTimeoutError);
  await clock.run(holder.rollback());
  await clock.advance(30_000);
  assert.deepEqual(recordingClient.bodies("KvTxnHeartBeat"), []);
  await clock.run(txn.lock(["z", "n"]));
  await clock.advance(11_000);
  assert.deepEqual(recordingClient.bodies("KvTxnHeartBeat").map(({ primaryLock }) => text(primaryLock)), [
    "n",
  ]);
  assert.deepEqual(
    new Set(recordingClient.bodies("KvPessimisticLock").map(({ primaryLock }) => text(primaryLock))),
    new Set(["a", "n"]),
  );
  txn.put("z", "1");
  await clock.run(txn.commit());
  assert.equal(await valueOf(fixture, client, "z"), "1");
});

test("[TXN-116] an aborted or timed-out lock call releases its locks", async () => {
  await using fixture = await startRecording({ splitKeys: ["m"] });
  const { client, clock } = fixture;
  for (const interruption of ["abort", "timeout"] as const) {
    const holder = await begin(fixture, client);
    await clock.run(holder.lock(["z"]));
    const txn = await begin(fixture, client);
    const controller = new AbortController();
    const reason = new Error("canceled");
    const options = interruption === "abort" ? { signal: controller.signal } : { timeoutMs: 500 };
    const failingCall = txn.lock(["a", "z"], options);
    clock.timer(400, () => controller.abort(reason));
    await assert.rejects(
      clock.run(failingCall),
      (error) => interruption === "abort" ? error === reason : TikvError.is(error),
    );
    await clock.advance(1_500);
    assert.deepEqual(await locksIn(fixture, client, ["a", "z"]), [`z@${holder.startTs}`]);
    // A request still queued in the store acquires the lock, which is then released too.
    await clock.run(holder.rollback());
    await clock.run(txn.rollback());
    await clock.advance(1_500);
    assert.deepEqual(await locksIn(fixture, client, ["a", "z"]), []);
  }
});

test("[TXN-116] a single key is released if its lock response is lost", async () => {
  await using fixture = await startRecording();
  const { client, clock, cluster } = fixture;
  const txn = await begin(fixture, client);
  cluster.faults.add({ method: "KvPessimisticLock" }, fault.dropResponse());
  await assert.rejects(clock.run(txn.lock(["a"], { timeoutMs: 2_000 })), (error) => TikvError.is(error));
  cluster.faults.clear();
  await clock.advance(1_000);
  assert.deepEqual(client.bodies("KVPessimisticRollback").map(({ keys }) => keys.map(utf8Decode)), [["a"]]);
  assert.deepEqual(await locksIn(fixture, client), []);
  await clock.run(txn.rollback());
});

test("[TXN-116] a key is not locked again until its pending pessimistic rollback completes", async () => {
  await using fixture = await startTxnFixture({ splitKeys: ["m"] });
  const { clock } = fixture;
  const order: string[] = [];
  let isSlow = true;
  const client = await openRecording(fixture, {
    interceptors: [async (call, next) => {
      if (call.method === "KVPessimisticRollback" && isSlow) {
        await new Promise<void>((resolve) => clock.timer(3_000, resolve));
      }
      const response = await next(call);
      if (call.method.includes("essimistic")) order.push(call.method);
      return response;
    }],
  });
  const holder = await begin(fixture, await openRecording(fixture));
  await clock.run(holder.lock(["z"]));
  const txn = await begin(fixture, client);
  await seed(fixture, await openRecording(fixture), { a: "1" });
  await assert.rejects(clock.run(txn.lock(["a", "z"], { waitMs: 0 })), LockWaitTimeoutError);
  order.length = 0;
  // The commit locks at startTs, which the in-flight rollback would also release.
  txn.put("b", "2");
  txn.put("a2", "2");
  await clock.run(holder.rollback());
  await clock.run(txn.lock(["a"]));
  assert.deepEqual(order, ["KVPessimisticRollback", "KVPessimisticRollback", "KvPessimisticLock"]);
  isSlow = false;
  await clock.run(txn.commit());
  assert.equal(await valueOf(fixture, client, "b"), "2");
});

test("[TXN-116] an insert that failed in a statement is checked again when retried", async () => {
  await using fixture = await startRecording();
  const { client, clock } = fixture;
  const other = await openRecording(fixture);
  await seed(fixture, other, { a: "1" });
  const txn = await begin(fixture, client);
  const insert = () =>
    txn.statement(async () => {
      txn.insert("a", "2");
      await txn.lock(["a"]);
    });
  await assert.rejects(clock.run(insert()), KeyExistsError);
  await clock.run(other.txns.run((deleter) => deleter.delete("a")));
  // Neither the deleted key nor the undone insert counts as a duplicate.
  await clock.run(insert());
  await assert.rejects(clock.run(insert()), KeyExistsError);
  await clock.run(txn.commit());
  assert.equal(await valueOf(fixture, client, "a"), "2");
});

test("[TXN-116] an insert whose lock timed out is still checked at commit", async () => {
  await using fixture = await startRecording();
  const { client, clock } = fixture;
  const holder = await begin(fixture, client);
  holder.put("a", "1");
  await clock.run(holder.lock(["a"]));
  const txn = await begin(fixture, client);
  txn.insert("a", "2");
  await assert.rejects(clock.run(txn.lock(["a"], { waitMs: 0 })), LockWaitTimeoutError);
  await clock.run(holder.commit());
  await assert.rejects(
    clock.run(txn.commit()),
    (error) => TikvError.is(error) && error.kind !== "undetermined",
  );
  assert.equal(await valueOf(fixture, client, "a"), "1");
});

test("[TXN-120] [TXN-116] a deadlock error includes the wait chain and fails only one of the transactions", async () => {
  await using fixture = await startTxnFixture();
  const { clock } = fixture;
  const tag = new Uint8Array([7]);
  const client = await openRecording(fixture);
  const firstTxn = await begin(fixture, client, { resourceGroupTag: tag });
  const secondTxn = await begin(fixture, client);
  await clock.run(firstTxn.lock(["a"]));
  await clock.run(secondTxn.lock(["b"]));
  const blockedLock = firstTxn.lock(["b"]);
  await clock.advance(100);
  const error = await clock.run(secondTxn.lock(["a"])).catch((error) => error);
  assert.ok(error instanceof DeadlockError);
  assert.equal(error.retry, "transaction");
  assert.deepEqual([text(error.key), error.lockTs], ["a", firstTxn.startTs]);
  assert.deepEqual(error.waitChain.map(({ key, ...rest }) => ({ key: text(key), ...rest })), [
    { key: "b", startTs: firstTxn.startTs, waitsForTs: secondTxn.startTs, resourceGroupTag: tag },
    {
      key: "a",
      startTs: secondTxn.startTs,
      waitsForTs: firstTxn.startTs,
      resourceGroupTag: new Uint8Array(),
    },
  ]);
  assert.ok(error.deadlockKeyHash > 0n);
  // "b" was locked by an earlier call, so it is held until the transaction ends.
  assert.deepEqual(await locksIn(fixture, client), [`a@${firstTxn.startTs}`, `b@${secondTxn.startTs}`]);
  await clock.run(secondTxn.rollback());
  await clock.run(blockedLock);
  firstTxn.put("a", "1");
  await clock.run(firstTxn.commit());
});

test("[TXN-116] a deadlock is reported only after the call's keys are released", async () => {
  await using fixture = await startTxnFixture({ splitKeys: ["m"] });
  const { clock } = fixture;
  const order: string[] = [];
  let unblock = (): void => {};
  const gate = new Promise<void>((resolve) => unblock = resolve);
  const client = await openRecording(fixture, {
    interceptors: [async (call, next) => {
      // Delays the second request until the other transaction waits for the first key.
      if (call.method === "KvPessimisticLock" && keysOf(call.request as never).includes("z")) await gate;
      const response = await next(call);
      if (call.method === "KVPessimisticRollback") {
        await new Promise<void>((resolve) => clock.timer(200, resolve));
        order.push("released");
      }
      return response;
    }],
  });
  const other = await begin(fixture, await openRecording(fixture));
  await clock.run(other.lock(["z"]));
  const txn = await begin(fixture, client);
  const failingCall = txn.lock(["a", "z"]).catch((error) => {
    order.push("rejected");
    return error;
  });
  await clock.advance(100);
  const blockedLock = other.lock(["a"]);
  await clock.advance(100);
  unblock();
  assert.ok(await clock.run(failingCall) instanceof DeadlockError);
  assert.deepEqual(order, ["released", "released", "rejected"]);
  await clock.run(blockedLock);
  await clock.run(other.rollback());
  await clock.run(txn.rollback());
});

test("[TXN-112] a PessimisticLock is retried after UndeterminedResult", async () => {
  await using fixture = await startRecording();
  const { client, clock, cluster } = fixture;
  await seed(fixture, client, { a: "1" });
  const txn = await begin(fixture, client);
  cluster.faults.add({ method: "KvPessimisticLock", times: 1 }, fault.undeterminedResult());
  assert.equal(text(await clock.run(txn.getForUpdate("a"))), "1");
  txn.put("a", "2");
  await clock.run(txn.commit());
  assert.equal(await valueOf(fixture, client, "a"), "2");
});
