// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import type { CheckTxnStatusRequest } from "../../../../gen/kvrpcpb_pb.ts";
import type { Interceptor } from "../../../../src/observe/interceptor.ts";
import type { PessimisticLockResponse } from "../../../../src/rpc/commands/bodies.ts";
import { LockWaitTimeoutError, TikvError, TimeoutError } from "../../../../src/errors.ts";
import {
  begin,
  locksIn,
  openRecording,
  type RecordingClient,
  seed,
  startRecording,
  startTxnFixture,
  text,
  type TxnFixture,
  valueOf,
} from "../../../helpers/txn_fixture.ts";

/** Returns the promise's error, if any, and the time it took to settle. */
async function settle(
  { clock }: TxnFixture,
  promise: Promise<unknown>,
): Promise<{ error: unknown; elapsedMs: number }> {
  const startTime = clock.now();
  const outcome = promise.then(
    () => ({ error: undefined, elapsedMs: clock.now() - startTime }),
    (error) => ({ error, elapsedMs: clock.now() - startTime }),
  );
  return await clock.run(outcome);
}

function statusChecks({ sent }: RecordingClient): bigint[] {
  return sent.filter(({ method }) => method === "KvCheckTxnStatus")
    .map(({ body }) => (body as CheckTxnStatusRequest).lockTs);
}

test("[TXN-113] waitMs 0 sends a wait_timeout of -1 and fails immediately with the lock holder's startTs in the error", async () => {
  await using fixture = await startTxnFixture();
  const { clock } = fixture;
  for (const fairLocking of [true, false]) {
    const holder = await begin(fixture, await openRecording(fixture));
    await clock.run(holder.lock(["a"]));
    const client = await openRecording(fixture);
    const txn = await begin(fixture, client, { fairLocking });
    client.sent.length = 0;
    const { error, elapsedMs } = await settle(fixture, txn.lock(["a"], { waitMs: 0 }));
    assert.ok(error instanceof LockWaitTimeoutError);
    assert.deepEqual([error.retry, text(error.key), error.lockTs], ["never", "a", holder.startTs]);
    assert.equal(elapsedMs, 0);
    assert.deepEqual(client.bodies("KvPessimisticLock").map(({ waitTimeout }) => waitTimeout), [-1n]);
    // The store did not grant the lock, so there is nothing to release.
    await clock.advance(1_000);
    assert.deepEqual(client.bodies("KVPessimisticRollback"), []);
    // The transaction remains usable.
    await clock.run(holder.rollback());
    await clock.run(txn.lock(["a"], { waitMs: 0 }));
    await clock.run(txn.rollback());
  }
});

test("[TXN-113] waitMs is split across requests whose wait_timeout is at most 1 s and never 0", async () => {
  await using fixture = await startTxnFixture();
  const { clock } = fixture;
  for (const fairLocking of [true, false]) {
    const holder = await begin(fixture, await openRecording(fixture));
    await clock.run(holder.lock(["a"]));
    const client = await openRecording(fixture);
    const txn = await begin(fixture, client, { fairLocking });
    client.sent.length = 0;
    const { error, elapsedMs } = await settle(fixture, txn.lock(["a"], { waitMs: 2_500 }));
    assert.ok(error instanceof LockWaitTimeoutError);
    assert.equal(elapsedMs, 2_500);
    const waits = client.bodies("KvPessimisticLock").map(({ waitTimeout }) => waitTimeout);
    assert.deepEqual(waits, [1_000n, 1_000n, 500n]);
    client.sent.length = 0;
    // Rounds up to 1 ms, because 0 selects the store's default timeout.
    assert.equal((await settle(fixture, txn.lock(["a"], { waitMs: 0.2 }))).elapsedMs, 1);
    assert.deepEqual(client.bodies("KvPessimisticLock").map(({ waitTimeout }) => waitTimeout), [1n]);
    await clock.run(txn.rollback());
    await clock.run(holder.rollback());
  }
});

test("[TXN-113] without waitMs, a lock wait ends at the call's timeout", async () => {
  await using fixture = await startTxnFixture();
  const { clock } = fixture;
  const holder = await begin(fixture, await openRecording(fixture));
  await clock.run(holder.lock(["a"]));
  const client = await openRecording(fixture);
  const txn = await begin(fixture, client);
  client.sent.length = 0;
  const { error, elapsedMs } = await settle(fixture, txn.lock(["a"], { timeoutMs: 1_400 }));
  assert.ok(TikvError.is(error));
  assert.equal(error.kind, "timeout");
  assert.equal(elapsedMs, 1_400);
  // The last waits are shortened so that the store reports the lock holder before the call times out.
  const waits = client.bodies("KvPessimisticLock").map(({ waitTimeout }) => waitTimeout);
  assert.deepEqual(waits, [1_000n, 300n, 50n, 50n]);
  const blockedLock = txn.lock(["a"]);
  await clock.advance(7_000);
  await clock.run(holder.rollback());
  await clock.run(blockedLock);
  assert.deepEqual(await locksIn(fixture, client), [`a@${txn.startTs}`]);
  await clock.run(txn.rollback());
});

test("[TXN-113] wait_timeout stays below the attempt timeout", async () => {
  await using fixture = await startTxnFixture();
  const { clock } = fixture;
  const holder = await begin(fixture, await openRecording(fixture));
  await clock.run(holder.lock(["a"]));
  const client = await openRecording(fixture, { attemptTimeoutMs: 1_000 });
  const txn = await begin(fixture, client);
  client.sent.length = 0;
  const blockedLock = txn.lock(["a"]);
  await clock.advance(2_000);
  await clock.run(holder.rollback());
  await clock.run(blockedLock);
  const waits = client.bodies("KvPessimisticLock").map(({ waitTimeout }) => waitTimeout);
  assert.deepEqual(waits, [750n, 750n, 750n]);
  await clock.run(txn.rollback());
});

test("[TXN-113] an expired lock is resolved even with waitMs 0", async () => {
  await using fixture = await startTxnFixture();
  const { clock } = fixture;
  const crashedClient = await openRecording(fixture, {
    interceptors: [(call, next) => call.method === "KvTxnHeartBeat" ? new Promise(() => {}) : next(call)],
  });
  const holder = await begin(fixture, crashedClient);
  await clock.run(holder.lock(["a", "b"]));
  await clock.advance(25_000);
  const client = await openRecording(fixture);
  const txn = await begin(fixture, client);
  client.sent.length = 0;
  await clock.run(txn.lock(["b"], { waitMs: 0 }));
  assert.deepEqual(statusChecks(client), [holder.startTs]);
  assert.deepEqual(client.bodies("KvPessimisticLock").map(({ waitTimeout }) => waitTimeout), [-1n, -1n]);
  // The crashed transaction's other pessimistic locks in the region are released too.
  assert.deepEqual(await locksIn(fixture, client), [`b@${txn.startTs}`]);
  await clock.run(txn.rollback());
});

test("[TXN-113] a lock resolved after waitMs has elapsed is acquired with a final no-wait request", async () => {
  await using fixture = await startTxnFixture();
  const { clock } = fixture;
  const crashedClient = await openRecording(fixture, {
    interceptors: [(call, next) => call.method === "KvTxnHeartBeat" ? new Promise(() => {}) : next(call)],
  });
  const holder = await begin(fixture, crashedClient);
  await clock.run(holder.lock(["a"]));
  await clock.advance(25_000);
  const client = await openRecording(fixture, {
    interceptors: [async (call, next) => {
      if (call.method === "KvCheckTxnStatus") await new Promise<void>((resolve) => clock.timer(700, resolve));
      return await next(call);
    }],
  });
  const txn = await begin(fixture, client);
  client.sent.length = 0;
  await clock.run(txn.lock(["a"], { waitMs: 1_200 }));
  assert.deepEqual(client.bodies("KvPessimisticLock").map(({ waitTimeout }) => waitTimeout), [1_000n, -1n]);
  await clock.run(txn.rollback());
});

test("[TXN-117] a waiter honors the primary's heartbeats even if the secondary's TTL has expired", async () => {
  await using fixture = await startTxnFixture({ splitKeys: ["m"] });
  const { clock } = fixture;
  const holder = await begin(fixture, await openRecording(fixture));
  await clock.run(holder.lock(["a", "z"]));
  // The TTL of the lock on "z" has long expired.
  await clock.advance(45_000);
  const client = await openRecording(fixture);
  const txn = await begin(fixture, client);
  const { error } = await settle(fixture, txn.lock(["z"], { waitMs: 5_000 }));
  assert.ok(error instanceof LockWaitTimeoutError);
  assert.equal(error.lockTs, holder.startTs);
  holder.put("z", "1");
  await clock.run(holder.commit());
  assert.equal(text(await clock.run(txn.getForUpdate("z"))), "1");
  await clock.run(txn.rollback());
});

/** Sets `duration_to_last_update_ms` on the locks in PessimisticLock responses. */
function withLockUpdateAge(ms: bigint): Interceptor {
  return async (call, next) => {
    const response = await next(call);
    if (call.method !== "KvPessimisticLock") return response;
    for (const { locked } of (response as PessimisticLockResponse).errors) {
      if (locked === undefined) continue;
      for (const lock of [locked, ...locked.sharedLockInfos]) lock.durationToLastUpdateMs = ms;
    }
    return response;
  };
}

test("[TXN-117] a waiter skips CheckTxnStatus if the lock was updated less than 300 ms ago", async () => {
  await using fixture = await startTxnFixture();
  const { clock } = fixture;
  const holder = await begin(fixture, await openRecording(fixture));
  await clock.run(holder.lock(["a"]));
  for (const [ms, isChecked] of [[1n, false], [299n, false], [300n, true], [0n, true]] as const) {
    const client = await openRecording(fixture, { interceptors: [withLockUpdateAge(ms)] });
    const txn = await begin(fixture, client);
    client.sent.length = 0;
    const { error, elapsedMs } = await settle(fixture, txn.lock(["a"], { waitMs: 2_000 }));
    assert.ok(error instanceof LockWaitTimeoutError);
    assert.equal(elapsedMs >= 2_000 && elapsedMs < 2_200, true, `${elapsedMs}`);
    assert.equal(statusChecks(client).length > 0, isChecked, `${ms}`);
    // The wait happens in the store, so the client sends few requests.
    assert.ok(client.bodies("KvPessimisticLock").length <= 4);
    await clock.run(txn.rollback());
  }
  await clock.run(holder.rollback());
});

test("[TXN-117] CheckTxnStatus is sent for each holder of a shared lock, never for the wrapper LockInfo", async () => {
  await using fixture = await startTxnFixture();
  const { clock } = fixture;
  const crashedClient = await openRecording(fixture, {
    interceptors: [(call, next) => call.method === "KvTxnHeartBeat" ? new Promise(() => {}) : next(call)],
  });
  const liveClient = await openRecording(fixture);
  const sharedHolders = [await begin(fixture, crashedClient), await begin(fixture, liveClient)];
  for (const [index, txn] of sharedHolders.entries()) {
    await clock.run(txn.lock([`own${index}`]));
    await clock.run(txn.lock(["s"], { shared: true }));
  }
  await clock.advance(30_000);
  const client = await openRecording(fixture);
  const txn = await begin(fixture, client);
  client.sent.length = 0;
  const { error } = await settle(fixture, txn.lock(["s"], { waitMs: 1_500 }));
  assert.ok(error instanceof LockWaitTimeoutError);
  // The wrapper's lock version is 0.
  assert.equal(error.lockTs, sharedHolders[1]?.startTs);
  assert.deepEqual(new Set(statusChecks(client)), new Set(sharedHolders.map(({ startTs }) => startTs)));
  assert.deepEqual((await locksIn(fixture, client)).filter((lock) => lock.startsWith("s@")), [
    `s@${sharedHolders[1]?.startTs}`,
  ]);
  await clock.run(sharedHolders[1]?.rollback() ?? Promise.resolve());
  await clock.run(txn.lock(["s"]));
  assert.deepEqual(await locksIn(fixture, client), [`s@${txn.startTs}`]);
  await clock.run(txn.rollback());
});

test("[TXN-117] a recently updated shared lock is not resolved", async () => {
  await using fixture = await startRecording();
  const { client, clock } = fixture;
  const sharedHolder = await begin(fixture, client);
  await clock.run(sharedHolder.lock(["own"]));
  await clock.run(sharedHolder.lock(["s"], { shared: true }));
  const other = await openRecording(fixture, { interceptors: [withLockUpdateAge(10n)] });
  const txn = await begin(fixture, other);
  other.sent.length = 0;
  const { error } = await settle(fixture, txn.lock(["s"], { waitMs: 1_000 }));
  assert.ok(error instanceof LockWaitTimeoutError);
  assert.deepEqual(statusChecks(other), []);
  await clock.run(txn.rollback());
  await clock.run(sharedHolder.rollback());
});

test("[TXN-113] [TXN-117] a waiter reads the value committed by the previous holder", async () => {
  await using fixture = await startRecording();
  const { client, clock } = fixture;
  await seed(fixture, client, { a: "1" });
  for (const fairLocking of [true, false]) {
    const holder = await begin(fixture, client);
    holder.put("a", `${fairLocking}`);
    await clock.run(holder.lock(["a"]));
    const txn = await begin(fixture, client, { fairLocking });
    const blockedLock = txn.getForUpdate("a");
    await clock.advance(300);
    await clock.run(holder.commit());
    assert.equal(text(await clock.run(blockedLock)), `${fairLocking}`);
    await clock.run(txn.rollback());
  }
});

test("[TXN-113] a lock call's timeout error includes the blocking transaction's startTs", async () => {
  await using fixture = await startTxnFixture();
  const { clock } = fixture;
  const client = await openRecording(fixture, { revealKeys: true });
  const holder = await begin(fixture, client);
  await clock.run(holder.lock(["a"]));
  const txn = await begin(fixture, client);
  await assert.rejects(
    clock.run(txn.lock(["a"], { timeoutMs: 2_500 })),
    (error) =>
      error instanceof TimeoutError && error.context.operation === "txn.lock" &&
      error.message.includes(`by transaction ${holder.startTs} (`),
  );
  await clock.run(txn.rollback());
  await clock.run(holder.rollback());
});

test("[TXN-117] a commit that waited for a lock succeeds if the holder rolls back", async () => {
  await using fixture = await startRecording();
  const { client, clock } = fixture;
  const holder = await begin(fixture, client);
  await clock.run(holder.lock(["a"]));
  const txn = await begin(fixture, client);
  txn.put("a", "mine");
  const commitPromise = txn.commit();
  await clock.advance(300);
  await clock.run(holder.rollback());
  await clock.run(commitPromise);
  assert.equal(await valueOf(fixture, client, "a"), "mine");
});
