// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { Assertion, Op, PessimisticLockWakeUpMode } from "../../../../gen/kvrpcpb_pb.ts";
import { utf8Encode } from "../../../../src/bytes/utf8.ts";
import { KeyExistsError } from "../../../../src/errors.ts";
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

test("[TXN-110] [TXN-111] lock() locks immediately in pessimistic mode and at commit in optimistic mode", async () => {
  await using fixture = await startRecording();
  const { client, clock } = fixture;
  for (const mode of ["optimistic", "pessimistic"] as const) {
    const txn = await begin(fixture, client, { mode });
    client.sent.length = 0;
    await clock.run(txn.lock(["a", "b"]));
    assert.equal(client.bodies("KvPessimisticLock").length, mode === "pessimistic" ? 1 : 0);
    assert.equal((await locksIn(fixture, client)).length, mode === "pessimistic" ? 2 : 0);
    txn.put("c", "1");
    await clock.run(txn.commit());
    // In both modes, locked keys are prewritten as Op.Lock.
    const [prewrite] = client.bodies("KvPrewrite");
    assert.deepEqual(prewrite?.mutations.map(({ op }) => op), [Op.Lock, Op.Lock, Op.Put]);
    assert.deepEqual(
      prewrite?.pessimisticActions?.map(Number),
      mode === "pessimistic" ? [1, 1, 1] : undefined,
    );
  }
});

test("[TXN-111] lock() copies the caller's key bytes", async () => {
  await using fixture = await startTxnFixture();
  const client = await openRecording(fixture);
  const txn = await begin(fixture, client);
  const key = utf8Encode("a");
  await fixture.clock.run(txn.lock([key]));
  key.fill(0x7a);
  client.sent.length = 0;
  await fixture.clock.run(txn.lock(["a"]));
  assert.deepEqual(client.sent, []);
  await fixture.clock.run(txn.rollback());
  assert.deepEqual(await locksIn(fixture, client), []);
});

test("[TXN-111] a PessimisticLock request has the expected keys, primary, timestamps and TTL", async () => {
  await using fixture = await startRecording();
  const { client, clock } = fixture;
  await seed(fixture, client, { a: "1" });
  const txn = await begin(fixture, client);
  await clock.advance(3_000);
  client.sent.length = 0;
  await clock.run(txn.lock(["b", "a", "b"]));
  const [body, ...others] = client.bodies("KvPessimisticLock");
  assert.equal(others.length, 0);
  const { forUpdateTs = 0n, ...otherFields } = body ?? {};
  assert.ok(forUpdateTs > txn.startTs);
  const mutation = { op: Op.PessimisticLock, assertion: Assertion.None };
  assert.deepEqual(otherFields, {
    // Deduplicated and sorted, so that two calls on the same keys cannot deadlock.
    mutations: [{ ...mutation, key: utf8Encode("a") }, { ...mutation, key: utf8Encode("b") }],
    primaryLock: utf8Encode("a"),
    startVersion: txn.startTs,
    // 3 s since startTs, plus 18 s.
    lockTtl: 21_000n,
    // A request with two keys can be part of a deadlock.
    isFirstLock: false,
    // A multi-key request does not wait for locks; a blocked key is then requested individually.
    waitTimeout: -1n,
    returnValues: false,
    checkExistence: true,
    lockOnlyIfExists: false,
    minCommitTs: forUpdateTs + 1n,
    wakeUpMode: PessimisticLockWakeUpMode.WakeUpModeNormal,
  });
  client.sent.length = 0;
  txn.insert("c", "1");
  await clock.run(txn.lock(["c"]));
  const [insert] = client.bodies("KvPessimisticLock");
  assert.equal(insert?.mutations[0]?.assertion, Assertion.NotExist);
  assert.equal(insert?.isFirstLock, false);
  assert.deepEqual(insert?.primaryLock, utf8Encode("a"));
  await clock.run(txn.rollback());
  const other = await begin(fixture, client);
  client.sent.length = 0;
  await clock.run(other.lock(["a"]));
  // A transaction without locks cannot be in a deadlock.
  assert.equal(client.bodies("KvPessimisticLock")[0]?.isFirstLock, true);
  await clock.run(other.rollback());
});

test("[TXN-111] the primary is locked before keys in other regions, and lock calls are serialized", async () => {
  await using fixture = await startTxnFixture({ splitKeys: ["m", "t"] });
  const { clock } = fixture;
  const order: string[] = [];
  const client = await openRecording(fixture, {
    interceptors: [async (call, next) => {
      if (call.method !== "KvPessimisticLock") return await next(call);
      const keys = keysOf(call.request as never).join();
      order.push(`> ${keys}`);
      const response = await next(call);
      order.push(`< ${keys}`);
      return response;
    }],
  });
  const txn = await begin(fixture, client);
  await clock.run(Promise.all([txn.lock(["z", "n", "a"]), txn.lock(["b"])]));
  assert.deepEqual(order, ["> a", "< a", "> n", "> z", "< n", "< z", "> b", "< b"]);
  assert.equal((await locksIn(fixture, client, ["a", "n", "z"])).length, 4);
  await clock.run(txn.rollback());
});

test("[TXN-112] a locked key is not locked again, and reads return its latest value", async () => {
  await using fixture = await startRecording();
  const { client, clock } = fixture;
  await seed(fixture, client, { a: "1", b: "2" });
  const txn = await begin(fixture, client);
  await seed(fixture, client, { a: "new" });
  await clock.run(txn.lock(["a"]));
  client.sent.length = 0;
  // The value is newer than the snapshot, and cannot change while the lock is held.
  assert.equal(text(await clock.run(txn.getForUpdate("a"))), "new");
  assert.equal(text(await clock.run(txn.get("a"))), "new");
  assert.equal(await clock.run(txn.hasForUpdate("a")), true);
  const batch = await clock.run(txn.batchGetForUpdate(["a", "b", "c"]));
  assert.deepEqual([...batch].map(([, value]) => text(value)), ["new", "2"]);
  assert.deepEqual(client.bodies("KvPessimisticLock").map(keysOf), [["b", "c"]]);
  await clock.run(txn.lock(["a", "b", "c"]));
  assert.equal(client.bodies("KvPessimisticLock").length, 1);
  await clock.run(txn.rollback());
});

test("[TXN-112] insert() throws immediately if a lock call found that the key exists", async () => {
  await using fixture = await startRecording();
  const { client, clock } = fixture;
  await seed(fixture, client, { a: "1" });
  const txn = await begin(fixture, client);
  await clock.run(txn.lock(["a", "b"]));
  client.sent.length = 0;
  assert.throws(() => txn.insert("a", "2"), (error) => error instanceof KeyExistsError);
  txn.insert("b", "2");
  txn.delete("a");
  // An insert after the transaction's own delete is a plain write.
  txn.insert("a", "3");
  assert.deepEqual(client.sent, []);
  await clock.run(txn.commit());
  assert.equal(await valueOf(fixture, client, "a"), "3");
  assert.equal(await valueOf(fixture, client, "b"), "2");
});

test("[TXN-114] getForUpdate() sets return_values, and hasForUpdate() sets only check_existence", async () => {
  await using fixture = await startRecording();
  const { client, clock } = fixture;
  await seed(fixture, client, { a: "1", b: "2" });
  for (const fairLocking of [true, false]) {
    const txn = await begin(fixture, client, { fairLocking });
    await seed(fixture, client, { a: "new" });
    client.sent.length = 0;
    assert.equal(text(await clock.run(txn.getForUpdate("a"))), "new");
    assert.equal(await clock.run(txn.getForUpdate("missing")), undefined);
    assert.equal(await clock.run(txn.hasForUpdate("b")), true);
    assert.equal(await clock.run(txn.hasForUpdate("nothing")), false);
    const flags = client.bodies("KvPessimisticLock")
      .map(({ returnValues, checkExistence }) => [returnValues, checkExistence]);
    assert.deepEqual(flags, [[true, false], [true, false], [false, true], [false, true]]);
    assert.equal((await locksIn(fixture, client)).length, 4);
    // Buffered writes take precedence.
    txn.put("own", "3");
    txn.delete("b");
    assert.equal(text(await clock.run(txn.getForUpdate("own"))), "3");
    assert.equal(await clock.run(txn.hasForUpdate("b")), false);
    await clock.run(txn.rollback());
    await seed(fixture, client, { a: "1" });
  }
});

test("[TXN-114] batchGetForUpdate() sends one request per region", async () => {
  await using fixture = await startRecording({ splitKeys: ["m"] });
  const { client, clock } = fixture;
  await seed(fixture, client, { a: "1", b: "2", y: "3" });
  const txn = await begin(fixture, client);
  client.sent.length = 0;
  const values = await clock.run(txn.batchGetForUpdate(["z", "y", "b", "a"]));
  assert.deepEqual(["a", "b", "y", "z"].map((key) => text(values.get(key))), ["1", "2", "3", undefined]);
  assert.deepEqual(client.bodies("KvPessimisticLock").map(keysOf), [["a", "b"], ["y", "z"]]);
  await clock.run(txn.rollback());
});

test("[TXN-115] onlyIfExists does not lock a missing key", async () => {
  await using fixture = await startRecording();
  const { client, clock } = fixture;
  await seed(fixture, client, { a: "1", c: "3" });
  for (const fairLocking of [true, false]) {
    const txn = await begin(fixture, client, { fairLocking });
    client.sent.length = 0;
    assert.equal(await clock.run(txn.getForUpdate("b", { onlyIfExists: true })), undefined);
    assert.equal(await clock.run(txn.hasForUpdate("d", { onlyIfExists: true })), false);
    assert.equal(text(await clock.run(txn.getForUpdate("a", { onlyIfExists: true }))), "1");
    for (const body of client.bodies("KvPessimisticLock")) {
      assert.deepEqual([body.lockOnlyIfExists, body.returnValues], [true, true]);
    }
    assert.deepEqual(await locksIn(fixture, client), [`a@${txn.startTs}`]);
    const values = await clock.run(txn.batchGetForUpdate(["a", "b", "c"], { onlyIfExists: true }));
    assert.deepEqual([...values].map(([, value]) => text(value)), ["1", "3"]);
    assert.deepEqual(await locksIn(fixture, client), [`a@${txn.startTs}`, `c@${txn.startTs}`]);
    txn.put("z", "1");
    await clock.run(txn.commit());
    assert.deepEqual(await locksIn(fixture, client), []);
  }
});

test("[TXN-115] with onlyIfExists, the first existing key of a batch becomes the primary", async () => {
  await using fixture = await startRecording();
  const { client, clock } = fixture;
  await seed(fixture, client, { c: "3", d: "4", e: "5" });
  const txn = await begin(fixture, client);
  client.sent.length = 0;
  const values = await clock.run(txn.batchGetForUpdate(["a", "b", "c", "d", "e"], { onlyIfExists: true }));
  assert.deepEqual([...values].map(([, value]) => text(value)), ["3", "4", "5"]);
  const sent = client.bodies("KvPessimisticLock").map((body) => [keysOf(body), text(body.primaryLock)]);
  // Keys are locked one per request until one becomes the primary; the remaining keys are then batched.
  assert.deepEqual(sent, [[["a"], "a"], [["b"], "b"], [["c"], "c"], [["d", "e"], "c"]]);
  assert.deepEqual(await locksIn(fixture, client), ["c", "d", "e"].map((key) => `${key}@${txn.startTs}`));
  await clock.advance(15_000);
  assert.deepEqual(client.bodies("KvTxnHeartBeat").map(({ primaryLock }) => text(primaryLock)), ["c"]);
  txn.put("x", "1");
  await clock.run(txn.commit());
  assert.deepEqual(client.bodies("KvPrewrite").map(({ primaryLock }) => text(primaryLock)), ["c"]);
});

test("[TXN-115] a key skipped by onlyIfExists gets no heartbeat, and the next locked key is the primary", async () => {
  await using fixture = await startRecording();
  const { client, clock } = fixture;
  await seed(fixture, client, { b: "1" });
  const txn = await begin(fixture, client);
  client.sent.length = 0;
  await clock.run(txn.getForUpdate("a", { onlyIfExists: true }));
  await clock.advance(30_000);
  assert.deepEqual(client.bodies("KvTxnHeartBeat"), []);
  await clock.run(txn.lock(["b"]));
  await clock.advance(11_000);
  assert.deepEqual(client.bodies("KvTxnHeartBeat").map(({ primaryLock }) => text(primaryLock)), ["b"]);
  await clock.run(txn.rollback());
});
