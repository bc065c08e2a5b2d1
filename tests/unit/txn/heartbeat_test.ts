// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8Encode } from "../../../src/bytes/utf8.ts";
import { fault } from "../../../src/playground/mod.ts";
import { LockWaitTimeoutError, TxnAbortedError } from "../../../src/errors.ts";
import {
  begin,
  locksIn,
  openLocks,
  openRecording,
  type RecordingClient,
  seed,
  startRecording,
  startTxnFixture,
  text,
  valueOf,
} from "../../helpers/txn_fixture.ts";

function sentHeartbeats(client: RecordingClient): [string | undefined, bigint][] {
  return client.bodies("KvTxnHeartBeat").map((
    { primaryLock, adviseLockTtl },
  ) => [text(primaryLock), adviseLockTtl]);
}

test("[TXN-123] heartbeats start once the primary is locked, and each sets the lock to expire 18 s later", async () => {
  await using fixture = await startRecording();
  const { client, clock } = fixture;
  const txn = await begin(fixture, client);
  await clock.advance(30_000);
  assert.deepEqual(sentHeartbeats(client), []);
  await clock.run(txn.lock(["b", "a"]));
  await clock.run(txn.lock(["c"]));
  await clock.advance(25_000);
  // The advised TTL counts from startTs, in TSO time.
  assert.deepEqual(sentHeartbeats(client), [["a", 57_000n], ["a", 66_000n]]);
  assert.deepEqual(client.bodies("KvTxnHeartBeat").map(({ startVersion }) => startVersion), [
    txn.startTs,
    txn.startTs,
  ]);
  txn.put("a", "1");
  await clock.run(txn.commit());
  await clock.advance(60_000);
  assert.equal(sentHeartbeats(client).length, 2);
});

test("[TXN-123] heartbeats stop on commit, rollback, failure and close()", async () => {
  await using fixture = await startTxnFixture();
  const { clock } = fixture;
  for (const termination of ["rollback", "commit", "no writes", "failure", "close"]) {
    const client = await openRecording(fixture);
    const txn = await begin(fixture, client);
    await clock.run(txn.lock(["a"]));
    await clock.advance(11_000);
    if (termination !== "no writes") txn.put("a", "1");
    if (termination === "rollback") await clock.run(txn.rollback());
    if (termination === "commit" || termination === "no writes") await clock.run(txn.commit());
    if (termination === "failure") {
      fixture.cluster.losePessimisticLocks("a");
      await seed(fixture, await openRecording(fixture), { a: "2" });
      await assert.rejects(clock.run(txn.commit()));
    }
    if (termination === "close") await clock.run(client.parts.close());
    await clock.advance(60_000);
    assert.equal(sentHeartbeats(client).length, 1, termination);
    assert.deepEqual(await locksIn(fixture, await openRecording(fixture)), [], termination);
  }
});

test("[TXN-123] a lock response that arrives after the transaction ends starts no heartbeat", async () => {
  await using fixture = await startTxnFixture();
  const { clock } = fixture;
  let unblock = (): void => {};
  const gate = new Promise<void>((resolve) => unblock = resolve);
  const client = await openRecording(fixture, {
    interceptors: [async (call, next) => {
      const response = await next(call);
      if (call.method === "KvPessimisticLock") await gate;
      return response;
    }],
  });
  // The callback times out while its lock request is in flight.
  const runPromise = client.txns.run((txn) => txn.lock(["a"]), { mode: "pessimistic", timeoutMs: 500 });
  await assert.rejects(clock.run(runPromise));
  unblock();
  await clock.advance(120_000);
  assert.deepEqual(sentHeartbeats(client), []);
  assert.deepEqual(await locksIn(fixture, client), []);
});

test("[TXN-123] a heartbeat can switch primaries, stop and restart, but not restart after close()", async () => {
  await using fixture = await startTxnFixture();
  const { heartbeat, locks, heartbeats, lock } = await openLocks(fixture);
  await lock(["a", "b"]);
  heartbeat.start(utf8Encode("a"));
  assert.deepEqual(await heartbeats(10_500), ["a"]);
  heartbeat.start(utf8Encode("b"));
  assert.deepEqual(await heartbeats(10_500), ["b"]);
  heartbeat.stop();
  assert.deepEqual(await heartbeats(10_500), []);
  heartbeat.start(utf8Encode("a"));
  assert.deepEqual(await heartbeats(10_500), ["a"]);
  heartbeat.close();
  heartbeat.start(utf8Encode("a"));
  assert.equal(heartbeat.isRunning, false);
  assert.deepEqual(await heartbeats(30_000), []);
  locks.rollBackInBackground("undone");
});

test("[TXN-123] a failed heartbeat is retried before the lock expires", async () => {
  await using fixture = await startRecording();
  const { client, clock, cluster } = fixture;
  const other = await openRecording(fixture);
  const txn = await begin(fixture, client);
  await clock.run(txn.lock(["a"]));
  cluster.faults.add({ method: "KvTxnHeartBeat", times: 2 }, fault.dropRequest());
  await clock.advance(30_000);
  const waiter = await begin(fixture, other);
  await assert.rejects(clock.run(waiter.lock(["a"], { waitMs: 0 })), LockWaitTimeoutError);
  txn.put("a", "1");
  await clock.run(txn.commit());
  assert.equal(await valueOf(fixture, other, "a"), "1");
  await clock.run(waiter.rollback());
});

test("[TXN-123] heartbeats resume after a TSO outage, unlike in client-go", async () => {
  await using fixture = await startRecording();
  const { client, clock, cluster } = fixture;
  const txn = await begin(fixture, client);
  await clock.run(txn.lock(["a"]));
  cluster.faults.add({ method: "Tso" }, fault.dropRequest());
  await clock.advance(60_000);
  assert.deepEqual(sentHeartbeats(client), []);
  cluster.faults.clear();
  await clock.advance(30_000);
  assert.ok(sentHeartbeats(client).length >= 2);
  await clock.run(txn.lock(["b"]));
  await clock.run(txn.rollback());
});

test("[TXN-123] heartbeats stop after prolonged failures, and the next lock call aborts the transaction", async () => {
  await using fixture = await startRecording();
  const { client, clock, cluster } = fixture;
  const txn = await begin(fixture, client);
  await clock.run(txn.lock(["a"]));
  cluster.faults.add({ method: "KvTxnHeartBeat" }, fault.dropRequest());
  await clock.advance(90_000);
  await clock.run(txn.lock(["b"]));
  await clock.advance(60_000);
  cluster.faults.clear();
  const sent = sentHeartbeats(client).length;
  await clock.advance(60_000);
  assert.equal(sentHeartbeats(client).length, sent);
  const error = await clock.run(txn.lock(["c"])).catch((error) => error);
  assert.ok(error instanceof TxnAbortedError);
  assert.equal(error.startTs, txn.startTs);
  assert.notEqual(error.cause, undefined);
  assert.equal(error.retry, "transaction");
  await clock.run(txn.rollback());
});

test("[TXN-123] if a heartbeat finds no primary lock, the next lock call aborts the transaction", async () => {
  await using fixture = await startRecording();
  const { client, clock, cluster } = fixture;
  let attempts = 0;
  await clock.run(client.txns.run(async (txn) => {
    await txn.lock(["a"]);
    if (++attempts === 1) {
      cluster.losePessimisticLocks("a");
      await clock.advance(11_000);
    }
    await txn.lock(["b"]);
    txn.put("a", `${attempts}`);
  }, { mode: "pessimistic" }));
  // The first attempt failed before its prewrite.
  assert.equal(attempts, 2);
  assert.equal(client.bodies("KvPrewrite").length, 1);
  assert.equal(await valueOf(fixture, client, "a"), "2");
});

test("[TXN-123] [CFG-023] heartbeats stop after one hour", async () => {
  await using fixture = await startRecording();
  const { client, clock } = fixture;
  await seed(fixture, client, { a: "1" });
  const txn = await begin(fixture, client);
  await clock.run(txn.lock(["a"]));
  await clock.advance(3_600_000);
  assert.equal(sentHeartbeats(client).length, 400);
  await clock.advance(60_000);
  assert.equal(sentHeartbeats(client).length, 400);
  await assert.rejects(clock.run(txn.lock(["b"])), TxnAbortedError);
  // The lock has expired.
  const other = await begin(fixture, await openRecording(fixture));
  await clock.run(other.lock(["a"], { waitMs: 0 }));
  await clock.run(other.rollback());
  await clock.run(txn.rollback());
});

test("[TXN-123] a transaction whose heartbeats failed cannot commit, even without writes", async () => {
  await using fixture = await startRecording();
  const { client, clock, cluster } = fixture;
  const txn = await begin(fixture, client);
  await clock.run(txn.lock(["a"]));
  cluster.faults.add({ method: "KvTxnHeartBeat" }, fault.dropRequest());
  await clock.advance(150_000);
  await assert.rejects(clock.run(txn.commit()), TxnAbortedError);
  assert.equal(txn.state, "rolled-back");
});
