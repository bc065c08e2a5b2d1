// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { Op, PrewriteRequest_PessimisticAction } from "../../../../gen/kvrpcpb_pb.ts";
import type { ClientOptions } from "../../../../src/config/client_options.ts";
import { KeyExistsError, WriteConflictError } from "../../../../src/errors.ts";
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

const LAZY = { lazy: true };
const { DO_CONSTRAINT_CHECK, DO_PESSIMISTIC_CHECK } = PrewriteRequest_PessimisticAction;

test("[TXN-125] a lazy insert is not locked and is checked in the prewrite", async () => {
  await using fixture = await startRecording();
  const { client, clock } = fixture;
  const txn = await begin(fixture, client);
  txn.insert("lazy", "1", LAZY);
  txn.insert("eager", "1");
  txn.put("put", "1");
  client.sent.length = 0;
  await clock.run(txn.commit());
  assert.deepEqual(client.bodies("KvPessimisticLock").map(keysOf), [["eager", "put"]]);
  const [prewrite] = client.bodies("KvPrewrite");
  assert.deepEqual(
    prewrite?.mutations.map(({ key, op }, index) => [text(key), op, prewrite.pessimisticActions?.[index]]),
    [
      ["eager", Op.Insert, DO_PESSIMISTIC_CHECK],
      ["lazy", Op.Insert, DO_CONSTRAINT_CHECK],
      ["put", Op.Put, DO_PESSIMISTIC_CHECK],
    ],
  );
  assert.equal(await valueOf(fixture, client, "lazy"), "1");
});

test("[TXN-125] a transaction with only lazy inserts commits in one request", async () => {
  await using fixture = await startRecording();
  const { client, clock } = fixture;
  const txn = await begin(fixture, client);
  txn.insert("a", "1", LAZY);
  txn.insert("b", "1", LAZY);
  client.sent.length = 0;
  assert.equal((await clock.run(txn.commit())).path, "1pc");
  assert.deepEqual(client.sent.map(({ method }) => method), ["KvPrewrite"]);
  const [prewrite] = client.bodies("KvPrewrite");
  // TiKV treats a prewrite without for_update_ts as optimistic.
  assert.ok(prewrite !== undefined && (prewrite.forUpdateTs ?? 0n) >= txn.startTs);
  assert.equal(await valueOf(fixture, client, "b"), "1");
});

test("[TXN-125] a lazy insert fails with key-exists if the key existed at startTs, and with a write conflict if it was created later", async () => {
  await using fixture = await startRecording();
  const { client, clock } = fixture;
  await seed(fixture, client, { old: "1" });
  const firstTxn = await begin(fixture, client);
  firstTxn.insert("old", "2", LAZY);
  firstTxn.put("x", "1");
  await assert.rejects(clock.run(firstTxn.commit()), KeyExistsError);
  const secondTxn = await begin(fixture, client);
  await clock.run(secondTxn.lock(["x"]));
  secondTxn.insert("new", "2", LAZY);
  await seed(fixture, client, { new: "1" });
  const error = await clock.run(secondTxn.commit()).catch((error) => error);
  assert.ok(error instanceof WriteConflictError);
  assert.deepEqual(
    [error.reason, text(error.key), error.retry],
    ["lazy-uniqueness-check", "new", "transaction"],
  );
  await clock.advance(1_000);
  assert.deepEqual(await locksIn(fixture, client), []);
  assert.deepEqual([await valueOf(fixture, client, "x"), await valueOf(fixture, client, "new")], [
    undefined,
    "1",
  ]);
  // The retry sees the key and fails with key-exists.
  let attempts = 0;
  const runPromise = client.txns.run(async (txn) => {
    if (++attempts === 1) await seed(fixture, client, { again: "1" });
    txn.insert("again", "2", LAZY);
  }, { mode: "pessimistic" });
  await assert.rejects(clock.run(runPromise), KeyExistsError);
  assert.equal(attempts, 2);
});

test("[TXN-125] a lazy insert that is also locked or overwritten gets a pessimistic check instead of a constraint check", async () => {
  await using fixture = await startRecording();
  const { client, clock } = fixture;
  const txn = await begin(fixture, client);
  await clock.run(txn.lock(["before"]));
  txn.insert("before", "1", LAZY);
  txn.insert("after", "1", LAZY);
  await clock.run(txn.lock(["after"]));
  txn.insert("twice", "1", LAZY);
  txn.put("twice", "2");
  client.sent.length = 0;
  await clock.run(txn.commit());
  assert.deepEqual(client.bodies("KvPessimisticLock").map(keysOf), [["twice"]]);
  const [prewrite] = client.bodies("KvPrewrite");
  assert.deepEqual(
    prewrite?.pessimisticActions?.map(Number),
    [1, 1, 1].map(() => Number(DO_PESSIMISTIC_CHECK)),
  );
  assert.equal(await valueOf(fixture, client, "twice"), "2");
  const next = await begin(fixture, client);
  next.insert("twice", "3", LAZY);
  await assert.rejects(clock.run(next.lock(["twice"])), KeyExistsError);
  await clock.run(next.rollback());
});

test("[TXN-125] a lazy insert undone by a savepoint or statement is not checked", async () => {
  await using fixture = await startRecording();
  const { client, clock } = fixture;
  await seed(fixture, client, { a: "1", b: "1" });
  const txn = await begin(fixture, client);
  const savepoint = txn.savepoint();
  txn.insert("a", "2", LAZY);
  txn.rollbackTo(savepoint);
  await assert.rejects(
    clock.run(txn.statement(() => {
      txn.insert("b", "2", LAZY);
      throw new Error("of the body");
    })),
    /of the body/,
  );
  txn.put("c", "1");
  client.sent.length = 0;
  await clock.run(txn.commit());
  assert.deepEqual(client.bodies("KvPrewrite")[0]?.mutations.map(({ key }) => text(key)), ["c"]);
});

for (const commit of ["1pc", "async", "2pc"] as const) {
  test(`[TXN-125] a lazy insert waits for another transaction's lock (${commit})`, async () => {
    await using fixture = await startRecording({ splitKeys: ["m"] });
    const { client, clock } = fixture;
    for (const end of ["commit", "rollback"] as const) {
      const key = `a/${end}`;
      const holder = await begin(fixture, await openRecording(fixture));
      assert.equal(await clock.run(holder.getForUpdate(key)), undefined);
      const txn = await begin(fixture, client, { commit });
      txn.insert(key, "mine", LAZY);
      if (commit !== "1pc") txn.put("z", "mine");
      const commitPromise = txn.commit().then(() => "committed", (error) => error.kind as string);
      await clock.advance(5_000);
      holder.put(key, "theirs");
      if (end === "commit") await clock.run(holder.commit());
      else await clock.run(holder.rollback());
      assert.equal(await clock.run(commitPromise), end === "commit" ? "write-conflict" : "committed");
      assert.equal(await valueOf(fixture, client, key), end === "commit" ? "theirs" : "mine");
    }
    await clock.advance(1_000);
    assert.deepEqual(await locksIn(fixture, client, ["a", "z"]), []);
  });
}

test("[TXN-125] a deadlock between a lazy insert and another transaction is detected", async () => {
  await using fixture = await startRecording({ splitKeys: ["m"] });
  const { client, clock } = fixture;
  for (const isLocked of [true, false]) {
    const [first, last] = [`a/${isLocked}`, `z/${isLocked}`];
    const other = await begin(fixture, await openRecording(fixture));
    await clock.run(other.lock([first]));
    const txn = await begin(fixture, client, { commit: "2pc" });
    // Covers both a pessimistic lock and a lock written by the prewrite.
    if (isLocked) await clock.run(txn.lock([last]));
    txn.insert(first, "mine", LAZY);
    txn.insert(last, "mine", LAZY);
    const commitPromise = txn.commit().then(() => "committed", (error) => error.kind as string);
    await clock.advance(100);
    const startedAt = clock.now();
    const lockPromise = other.lock([last]).then(() => "locked", (error) => error.kind as string)
      .finally(() => other.rollback());
    assert.deepEqual(await clock.run(Promise.all([commitPromise, lockPromise])), ["committed", "deadlock"]);
    assert.ok(clock.now() - startedAt < 3_000, `${clock.now() - startedAt} ms`);
  }
});

test("[TXN-125] a lazy insert resolves the expired lock of a crashed transaction", async () => {
  await using fixture = await startTxnFixture();
  const { clock, cluster } = fixture;
  const crashedTxn = await begin(
    fixture,
    await openRecording(fixture, { interceptors: [blackhole("KvTxnHeartBeat")] }),
  );
  await clock.run(crashedTxn.lock(["a"]));
  const client = await openRecording(fixture);
  cluster.jumpTso(30_000);
  const txn = await begin(fixture, client);
  txn.insert("a", "mine", LAZY);
  await clock.run(txn.commit());
  assert.equal(await valueOf(fixture, client, "a"), "mine");
});

test("[TXN-125] [TXN-123] the primary lock does not expire while lazy inserts wait for several locks in sequence", async () => {
  await using fixture = await startRecording({ splitKeys: ["m", "z"] });
  const { client, clock } = fixture;
  const [first, second] = [await begin(fixture, client), await begin(fixture, client)];
  await clock.run(first.lock(["y"]));
  await clock.run(second.lock(["z"]));
  const txn = await begin(fixture, await openRecording(fixture), { commit: "2pc" });
  for (const key of ["a", "y", "z"]) txn.insert(key, "mine", LAZY);
  const commitPromise = txn.commit().then(() => "committed", (error) => error.kind as string);
  await clock.advance(1_000);
  await clock.run(first.rollback());
  await clock.advance(8_000);
  // This read would roll back an expired primary.
  assert.equal(await valueOf(fixture, client, "a"), undefined);
  await clock.run(second.rollback());
  assert.equal(await clock.run(commitPromise), "committed");
  assert.equal(await valueOf(fixture, client, "a"), "mine");
});

function blackhole(method: string): NonNullable<ClientOptions["interceptors"]>[number] {
  return (call, next) => call.method === method ? new Promise<never>(() => {}) : next(call);
}

test("[TXN-125] the lazy option has no effect in an optimistic transaction", async () => {
  await using fixture = await startRecording();
  const { client, clock } = fixture;
  for (const options of [LAZY, {}]) {
    const txn = await begin(fixture, client, { mode: "optimistic" });
    txn.insert(`a${options === LAZY}`, "1", options);
    client.sent.length = 0;
    await clock.run(txn.commit());
    const [prewrite] = client.bodies("KvPrewrite");
    assert.deepEqual(prewrite?.mutations.map(({ op }) => op), [Op.Insert]);
    assert.deepEqual([prewrite?.pessimisticActions, prewrite?.forUpdateTs], [undefined, 0n]);
  }
});
