// SPDX-License-Identifier: Apache-2.0
// Lock calls that race with each other or with the end of their transaction.

import assert from "node:assert/strict";
import { test } from "node:test";
import { KeyExistsError, LockWaitTimeoutError, TikvError, TimeoutError } from "../../../../src/errors.ts";
import { fault } from "../../../../src/playground/mod.ts";
import {
  begin,
  keysOf,
  locksIn,
  openLocks,
  seed,
  startRecording,
  startTxnFixture,
  text,
  valueOf,
} from "../../../helpers/txn_fixture.ts";
import { hasKind } from "../../../helpers/error_kind.ts";

test("[TXN-113] a lock call queued behind another honors its own timeout and signal", async () => {
  await using fixture = await startRecording();
  const { client, clock } = fixture;
  const holder = await begin(fixture, client);
  await clock.run(holder.lock(["a"]));
  const txn = await begin(fixture, client);
  const startedAt = clock.now();
  const blockedCall = txn.lock(["a"], { timeoutMs: 5_000 });
  const controller = new AbortController();
  const reason = new Error("canceled");
  clock.timer(200, () => controller.abort(reason));
  const timedOutAt = assert.rejects(txn.lock(["b"], { timeoutMs: 300 }), TimeoutError).then(() =>
    clock.now()
  );
  const abortedAt = assert.rejects(
    txn.lock(["c"], { signal: controller.signal }),
    (error) => error === reason,
  )
    .then(() => clock.now());
  assert.equal(await clock.run(abortedAt) - startedAt, 200);
  assert.equal(await clock.run(timedOutAt) - startedAt, 300);
  // Later calls still wait for the first.
  const lastCall = txn.lock(["d"]);
  await clock.advance(1_000);
  await clock.run(holder.rollback());
  await clock.run(Promise.all([blockedCall, lastCall]));
  const requests = client.bodies("KvPessimisticLock").filter(({ startVersion }) =>
    startVersion === txn.startTs
  );
  assert.deepEqual(new Set(requests.flatMap(keysOf)), new Set(["a", "d"]));
  await clock.run(txn.rollback());
});

test("[TXN-112] concurrent calls lock a key once, and the transaction commits", async () => {
  await using fixture = await startRecording();
  const { client, clock } = fixture;
  await seed(fixture, client, { a: "1" });
  for (const fairLocking of [true, false]) {
    const txn = await begin(fixture, client, { fairLocking });
    const calls = [txn.getForUpdate("a"), txn.getForUpdate("a"), txn.batchGetForUpdate(["a", "b"])] as const;
    const [first, second, batch] = await clock.run(Promise.all(calls));
    assert.deepEqual([first, second, batch.get("a")].map(text), ["1", "1", "1"]);
    const requests = client.bodies("KvPessimisticLock").filter(({ startVersion }) =>
      startVersion === txn.startTs
    );
    assert.deepEqual(requests.map(keysOf), [["a"], ["b"]]);
    txn.put("a", "1");
    await clock.run(txn.commit());
  }
});

test("[TXN-116] a failed lock call keeps the keys locked by a concurrent call", async () => {
  await using fixture = await startRecording();
  const { client, clock } = fixture;
  const holder = await begin(fixture, client);
  await clock.run(holder.lock(["z"]));
  const txn = await begin(fixture, client);
  const lockPromise = txn.lock(["a"]);
  await assert.rejects(clock.run(txn.lock(["a", "z"], { waitMs: 0 })), LockWaitTimeoutError);
  await clock.run(lockPromise);
  await clock.advance(1_000);
  assert.deepEqual(await locksIn(fixture, client), [`a@${txn.startTs}`, `z@${holder.startTs}`]);
  await clock.run(txn.rollback());
  await clock.run(holder.rollback());
});

test("[TXN-112] the commit fails with KeyExistsError if an in-flight lock call finds that an inserted key exists", async () => {
  await using fixture = await startRecording();
  const { client, clock } = fixture;
  await seed(fixture, client, { a: "1" });
  for (const commit of ["auto", "2pc"] as const) {
    const txn = await begin(fixture, client, { commit });
    const lockPromise = txn.lock(["a"]);
    txn.insert("a", "2");
    await clock.run(lockPromise);
    await assert.rejects(clock.run(txn.commit()), KeyExistsError);
    await clock.advance(1_000);
    assert.deepEqual(await locksIn(fixture, client), []);
    assert.equal(await valueOf(fixture, client, "a"), "1");
  }
});

test("the commit fails if a key is written while its shared lock request is in flight", async () => {
  await using fixture = await startRecording();
  const { client, clock } = fixture;
  const txn = await begin(fixture, client);
  await clock.run(txn.lock(["p"]));
  const lockPromise = txn.lock(["a"], { shared: true });
  txn.put("a", "1");
  await clock.run(lockPromise);
  await assert.rejects(clock.run(txn.commit()), hasKind("misuse"));
  await clock.advance(1_000);
  assert.deepEqual(await locksIn(fixture, client), []);
});

test("[TXN-121] a lock from a statement's previous attempt is released if the call that reuses it times out", async () => {
  await using fixture = await startTxnFixture();
  const { clock, cluster } = fixture;
  const { lock, locks, client, operation } = await openLocks(fixture);
  locks.startFair();
  await lock(["a"]);
  await lock(["c"]);
  locks.retryFair();
  await lock(["a"]);
  // "c" was unused for two attempts, so the retry rolls it back. The fault delays that PessimisticRollback.
  using _delayRule = cluster.faults.add({ method: "KVPessimisticRollback", times: 1 }, fault.delay(3_000));
  locks.retryFair();
  await assert.rejects(
    clock.run(locks.lock(
      ["a", "c"].map((key) => ({ key: new TextEncoder().encode(key), shouldNotExist: false })),
      {
        waitMs: 0,
        returnsValues: false,
        checksExistence: true,
        locksOnlyIfExists: false,
        isShared: false,
        isFair: true,
      },
      operation(500),
    )),
    TimeoutError,
  );
  await clock.run(locks.rollBack(operation()));
  await clock.advance(5_000);
  assert.deepEqual(await locksIn(fixture, client), []);
});

test("[TXN-116] a transaction whose callback times out also rolls back the locks whose response was lost", async () => {
  await using fixture = await startRecording();
  const { client, clock, cluster } = fixture;
  const lostLockResponses = cluster.faults.add({ method: "KvPessimisticLock" }, fault.dropResponse());
  const lostRollbacks = cluster.faults.add({ method: "KVPessimisticRollback" }, fault.dropRequest());
  const runPromise = client.txns.run(async (txn) => {
    await assert.rejects(txn.lock(["a"], { timeoutMs: 500 }), TikvError);
    await new Promise<void>((resolve) => clock.timer(25_000, resolve));
  }, { mode: "pessimistic", timeoutMs: 24_000 });
  clock.timer(22_000, () => {
    // The first PessimisticRollback has failed by now.
    lostLockResponses[Symbol.dispose]();
    lostRollbacks[Symbol.dispose]();
    client.sent.length = 0;
  });
  await assert.rejects(clock.run(runPromise), TimeoutError);
  await clock.advance(3_000);
  assert.equal(client.bodies("KVPessimisticRollback").length, 1);
  assert.deepEqual(await locksIn(fixture, client), []);
});

test("rollback after close() emits no warning if the transaction has no locks", async () => {
  await using fixture = await startRecording();
  const { client, clock } = fixture;
  const txn = await begin(fixture, client, { mode: "optimistic" });
  txn.put("a", "1");
  await clock.run(client.parts.close());
  await clock.run(txn.rollback());
  assert.equal(txn.state, "rolled-back");
  assert.deepEqual(client.events.filter(({ type }) => type === "warning"), []);
});
