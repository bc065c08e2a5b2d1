// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8Decode } from "../../../../src/bytes/utf8.ts";
import { fault } from "../../../../src/playground/mod.ts";
import {
  begin,
  keysOf,
  locksIn,
  openRecording,
  seed,
  startRecording,
  startTxnFixture,
  valueOf,
} from "../../../helpers/txn_fixture.ts";
import { hasKind } from "../../../helpers/error_kind.ts";

test("[TXN-119] an optimistic rollback sends no request", async () => {
  await using fixture = await startRecording();
  const { client, clock } = fixture;
  const txn = await begin(fixture, client, { mode: "optimistic" });
  txn.put("a", "1");
  await clock.run(txn.lock(["b"]));
  client.sent.length = 0;
  await clock.run(txn.rollback());
  await clock.advance(30_000);
  assert.deepEqual(client.sent, []);
  assert.equal(txn.state, "rolled-back");
  assert.throws(() => txn.put("a", "1"), hasKind("misuse"));
  await clock.run(txn.rollback());
});

test("[TXN-118] [TXN-119] rollback() of a pessimistic transaction releases every lock before it returns", async () => {
  await using fixture = await startRecording({ splitKeys: ["m"] });
  const { client, clock } = fixture;
  const txn = await begin(fixture, client);
  await clock.run(txn.lock(["a", "z"]));
  await clock.run(txn.lock(["b"]));
  txn.put("c", "1");
  client.sent.length = 0;
  await clock.run(txn.rollback());
  // The locks must be gone without waiting for background tasks.
  assert.deepEqual(await locksIn(fixture, client, ["a", "z"]), []);
  const rollbacks = client.bodies("KVPessimisticRollback");
  assert.deepEqual(rollbacks.map(({ keys }) => keys.map(utf8Decode).sort()).sort(), [["a", "b"], ["z"]]);
  assert.deepEqual(new Set(rollbacks.map(({ startVersion }) => startVersion)), new Set([txn.startTs]));
  assert.deepEqual(
    client.sent.filter(({ method }) => method !== "KVPessimisticRollback").map(({ method }) => method),
    ["KvScanLock", "KvScanLock"],
  );
});

test("[TXN-118] a rollback releases all locks despite a region split and a lost response", async () => {
  await using fixture = await startRecording();
  const { client, clock, cluster } = fixture;
  const txn = await begin(fixture, client);
  await clock.run(txn.lock(["a", "z"]));
  await clock.run(cluster.split("m"));
  cluster.faults.add({ method: "KVPessimisticRollback", times: 1 }, fault.dropResponse());
  await clock.run(txn.rollback());
  assert.deepEqual(await locksIn(fixture, client, ["a", "z"]), []);
});

test("[TXN-118] [TXN-119] an aborted or timed-out rollback continues in the background", async () => {
  await using fixture = await startRecording();
  const { client, clock, cluster } = fixture;
  for (const interruption of ["abort", "timeout"]) {
    const txn = await begin(fixture, client);
    await clock.run(txn.lock(["a"]));
    cluster.faults.add({ method: "KVPessimisticRollback" }, fault.dropRequest());
    const controller = new AbortController();
    clock.timer(300, () => controller.abort(new Error("canceled")));
    const options = interruption === "abort" ? { signal: controller.signal } : { timeoutMs: 300 };
    // `rollback()` does not reject, because the caller could not act on the failure.
    await clock.run(txn.rollback(options));
    assert.equal(txn.state, "rolled-back");
    cluster.faults.clear();
    await clock.advance(15_000);
    assert.deepEqual(await locksIn(fixture, client), [], interruption);
    const warnings = client.events.filter(({ type }) => type === "warning");
    assert.ok(warnings.length > 0);
  }
});

test("[TXN-119] a rollback also releases a lock whose response is still in flight", async () => {
  await using fixture = await startTxnFixture({ splitKeys: ["m"] });
  const { clock } = fixture;
  const client = await openRecording(fixture, {
    interceptors: [async (call, next) => {
      // The store grants the lock, but the response arrives after the rollback.
      const response = await next(call);
      if (call.method === "KvPessimisticLock" && keysOf(call.request as never).includes("z")) {
        await new Promise<void>((resolve) => clock.timer(400, resolve));
      }
      return response;
    }],
  });
  const txn = await begin(fixture, client);
  const lockPromise = txn.lock(["a", "z"]);
  lockPromise.catch(() => {});
  await clock.advance(100);
  assert.equal((await locksIn(fixture, client, ["a", "z"])).length, 2);
  await clock.run(txn.rollback());
  await assert.rejects(clock.run(lockPromise), hasKind("misuse"));
  await clock.advance(1_000);
  assert.deepEqual(await locksIn(fixture, client, ["a", "z"]), []);
  await clock.advance(60_000);
  assert.deepEqual(client.bodies("KvTxnHeartBeat"), []);
});

test("[TXN-119] a transaction is rolled back when it is disposed or its callback throws", async () => {
  await using fixture = await startRecording();
  const { client, clock } = fixture;
  const txn = await begin(fixture, client);
  await clock.run(txn.lock(["a"]));
  await clock.run(Promise.resolve(txn[Symbol.asyncDispose]()));
  assert.deepEqual(await locksIn(fixture, client), []);
  const failure = new Error("of the body");
  const runPromise = client.txns.run(async (inner) => {
    await inner.lock(["a"]);
    inner.put("a", "1");
    throw failure;
  }, { mode: "pessimistic" });
  await assert.rejects(clock.run(runPromise), (error) => error === failure);
  assert.deepEqual(await locksIn(fixture, client), []);
  assert.equal(await valueOf(fixture, client, "a"), undefined);
});

test("[TXN-118] locks survive a savepoint or statement rollback and are held until commit", async () => {
  await using fixture = await startRecording();
  const { client, clock } = fixture;
  await seed(fixture, client, { a: "1" });
  const txn = await begin(fixture, client);
  const savepoint = txn.savepoint();
  txn.put("a", "2");
  await clock.run(txn.lock(["a"]));
  txn.rollbackTo(savepoint);
  await assert.rejects(
    clock.run(txn.statement(async () => {
      txn.put("b", "2");
      await txn.lock(["b"]);
      throw new Error("of the body");
    })),
    /of the body/,
  );
  assert.deepEqual(await locksIn(fixture, client), [`a@${txn.startTs}`, `b@${txn.startTs}`]);
  txn.put("c", "1");
  await clock.run(txn.commit());
  await clock.advance(500);
  assert.deepEqual(await locksIn(fixture, client), []);
  assert.deepEqual(
    [
      await valueOf(fixture, client, "a"),
      await valueOf(fixture, client, "b"),
      await valueOf(fixture, client, "c"),
    ],
    ["1", undefined, "1"],
  );
});
