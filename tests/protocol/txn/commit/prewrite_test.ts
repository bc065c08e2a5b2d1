// SPDX-License-Identifier: Apache-2.0
// Batching and fields of Prewrite requests.

import assert from "node:assert/strict";
import { test } from "node:test";
import {
  Assertion,
  AssertionLevel,
  Op,
  PrewriteRequest_PessimisticAction as Action,
} from "../../../../gen/kvrpcpb_pb.ts";
import { COMMIT_LIMITS } from "../../../../src/txn/commit/limits.ts";
import { physicalMsOf, timestampOf } from "../../../../src/types.ts";
import { fault } from "../../../../src/playground/mod.ts";
import { bytes, text } from "../../../helpers/fake_store.ts";
import { CommitFixture, textOf } from "../../../helpers/commit_fixture.ts";

const MAX_U64 = 0xffff_ffff_ffff_ffffn;

function keysOf(mutations: readonly { readonly key: Uint8Array }[]): string {
  return textOf(mutations.map(({ key }) => key)).join("");
}

test("[TXN-071] [TXN-090] the commit limits match client-go", () => {
  assert.deepEqual(COMMIT_LIMITS, {
    batchBytes: 16_384,
    asyncMaxKeys: 256,
    asyncMaxKeyBytes: 4_096,
    safeWindowMs: 2_000,
    preSplitKeys: 100_000,
    preSplitBytes: 33_554_432,
  });
});

test("[TXN-071] prewrite batches are grouped by region, sorted, and split by key and value size", async () => {
  await using fixture = await CommitFixture.start({ limits: { batchBytes: 10 } });
  const txn = await fixture.beginWithWrites([], { commit: "2pc" });
  // Each mutation is 5 bytes, so two fill a batch.
  for (const key of ["x", "d", "a", "c", "b", "z", "y"]) txn.put(key, `${key}${key}${key}${key}`);
  // A mutation above the limit is not split.
  txn.put("e", "e".repeat(50));
  txn.put("f", "f");
  await fixture.run(txn.commit());
  await fixture.settle();
  const batches = fixture.bodies("Prewrite").map(({ mutations }) => keysOf(mutations)).sort();
  assert.deepEqual(batches, ["ab", "cd", "e", "f", "xy", "z"]);
  // Commit batches are split by key size only.
  const commits = fixture.bodies("Commit").map(({ keys }) => textOf(keys).join("")).sort();
  assert.deepEqual(commits, ["abcdef", "xyz"]);
});

test("[TXN-071] value sizes count toward the prewrite batch limit", async () => {
  await using fixture = await CommitFixture.start();
  const txn = await fixture.beginWithWrites([], { commit: "2pc" });
  for (const key of ["a", "b", "c", "d"]) txn.put(key, new Uint8Array(8_000).fill(1));
  await fixture.run(txn.commit());
  assert.deepEqual(fixture.bodies("Prewrite").map(({ mutations }) => keysOf(mutations)), ["ab", "cd"]);
});

test("[TXN-071] [TXN-072] the primary's batch is sent first, and all batches run concurrently", async () => {
  await using fixture = await CommitFixture.start({ limits: { batchBytes: 1 } });
  const txn = await fixture.begin({ mode: "pessimistic", commit: "2pc" });
  await fixture.run(txn.lock(["x"]));
  for (const key of ["a", "b", "x"]) txn.put(key, key);
  await fixture.run(txn.lock(["a", "b"]));
  fixture.clearSent();
  fixture.fault({ method: "KvPrewrite" }, fault.delay(50));
  await fixture.run(txn.commit());
  const sent = fixture.sent("Prewrite");
  assert.deepEqual(sent.map(({ body }) => keysOf(body.mutations)), ["x", "a", "b"]);
  assert.equal(new Set(sent.map(({ at }) => at)).size, 1);
});

test("[TXN-071] a batch is regrouped after its region splits", async () => {
  await using fixture = await CommitFixture.start();
  const txn = await fixture.beginWithWrites(["a", "f", "x"], { commit: "2pc" });
  await fixture.cluster.split("e");
  await fixture.run(txn.commit());
  await fixture.settle();
  assert.deepEqual(
    fixture.bodies("Prewrite").map(({ mutations }) => keysOf(mutations)).sort(),
    ["a", "af", "f", "x"],
  );
  assert.deepEqual(await fixture.read("a", "f", "x"), ["a", "f", "x"]);
});

test("[TXN-074] an optimistic prewrite has exactly the expected fields", async () => {
  await using fixture = await CommitFixture.start();
  const txn = await fixture.begin({ commit: "2pc", assertions: "strict" });
  txn.put("a", "1");
  txn.insert("b", "2");
  txn.delete("c");
  await fixture.run(txn.lock(["d"]));
  txn.insert("e", "5");
  txn.delete("e");
  txn.put("f", "6");
  txn.assertNotExists("f");
  await fixture.run(txn.commit());
  const [request] = fixture.bodies("Prewrite");
  assert.ok(request !== undefined && fixture.bodies("Prewrite").length === 1);
  const { $typeName: _, context: __, mutations, ...fields } = request;
  assert.deepEqual(
    mutations.map(({ op, key, value, assertion }) => [op, text(key), text(value), assertion]),
    [
      [Op.Put, "a", "1", Assertion.None],
      [Op.Insert, "b", "2", Assertion.None],
      [Op.Del, "c", "", Assertion.None],
      [Op.Lock, "d", "", Assertion.None],
      [Op.CheckNotExists, "e", "", Assertion.None],
      [Op.Put, "f", "6", Assertion.NotExist],
    ],
  );
  assert.deepEqual(fields, {
    primaryLock: bytes("a"),
    startVersion: txn.startTs,
    lockTtl: fields.lockTtl,
    skipConstraintCheck: false,
    pessimisticActions: [],
    txnSize: 6n,
    forUpdateTs: 0n,
    minCommitTs: txn.startTs + 1n,
    useAsyncCommit: false,
    secondaries: [],
    tryOnePc: false,
    maxCommitTs: 0n,
    assertionLevel: AssertionLevel.Strict,
    forUpdateTsConstraints: [],
    txnFileChunks: [],
  });
});

test("[TXN-074] a pessimistic prewrite sets the pessimistic action of each key", async () => {
  await using fixture = await CommitFixture.start();
  const txn = await fixture.begin({ mode: "pessimistic", commit: "2pc" });
  await fixture.run(txn.lock(["b"]));
  txn.put("a", "1");
  txn.put("b", "2");
  txn.insert("c", "3", { lazy: true });
  await fixture.run(txn.commit());
  const [request] = fixture.bodies("Prewrite");
  assert.ok(request !== undefined);
  assert.deepEqual(request.pessimisticActions, [
    Action.DO_PESSIMISTIC_CHECK,
    Action.DO_PESSIMISTIC_CHECK,
    Action.DO_CONSTRAINT_CHECK,
  ]);
  assert.ok(request.forUpdateTs > txn.startTs);
  assert.equal(request.minCommitTs, request.forUpdateTs + 1n);
  assert.deepEqual(textOf([request.primaryLock]), ["b"]);
  // The commit locks only keys that are neither locked nor lazy inserts.
  assert.deepEqual(
    fixture.bodies("PessimisticLock").map(({ mutations }) => keysOf(mutations)),
    ["b", "a"],
  );
});

test("[TXN-074] a pessimistic transaction with only lazy inserts sets for_update_ts in every batch", async () => {
  await using fixture = await CommitFixture.start();
  const txn = await fixture.begin({ mode: "pessimistic", commit: "2pc" });
  txn.insert("a", "1", { lazy: true });
  txn.insert("x", "2", { lazy: true });
  await fixture.run(txn.commit());
  assert.deepEqual(fixture.order().filter((name) => name === "PessimisticLock"), []);
  assert.deepEqual(
    fixture.bodies("Prewrite").map(({ forUpdateTs, minCommitTs }) => [forUpdateTs, minCommitTs]),
    [[txn.startTs, txn.startTs + 1n], [txn.startTs, txn.startTs + 1n]],
  );
  const other = await fixture.begin({ mode: "pessimistic" });
  await fixture.base.put("b");
  other.insert("b", "1", { lazy: true });
  await assert.rejects(fixture.run(other.commit()), {
    kind: "write-conflict",
    reason: "lazy-uniqueness-check",
  });
  const third = await fixture.begin({ mode: "pessimistic" });
  third.insert("b", "1", { lazy: true });
  await assert.rejects(fixture.run(third.commit()), { kind: "key-exists" });
});

test("[TXN-074] txn_size is the number of the transaction's keys in the region", async () => {
  await using fixture = await CommitFixture.start({ limits: { batchBytes: 4 } });
  const txn = await fixture.beginWithWrites(["a", "b", "f", "x"], { commit: "2pc" });
  await fixture.cluster.split("e");
  await fixture.run(txn.commit());
  const sizes = fixture.bodies("Prewrite").map(({ mutations, txnSize }) => [keysOf(mutations), txnSize]);
  // Two batches go to the split region, and each fits in one of the new regions.
  assert.deepEqual(sizes.slice(0, 3), [["ab", 3n], ["f", 3n], ["x", 1n]]);
  for (const [keys, size] of sizes.slice(3)) {
    assert.ok(keys === "ab" || keys === "f");
    assert.equal(size, 3n);
  }
});

test("[TXN-074] txn_size is set to the maximum uint64 if a region split divides a batch", async () => {
  await using fixture = await CommitFixture.start();
  const txn = await fixture.beginWithWrites(["a", "b", "f"], { commit: "2pc" });
  await fixture.cluster.split("e");
  await fixture.run(txn.commit());
  assert.deepEqual(
    fixture.bodies("Prewrite").map(({ mutations, txnSize }) => [keysOf(mutations), txnSize]),
    [["abf", 3n], ["ab", MAX_U64], ["f", MAX_U64]],
  );
});

test("[TXN-038] [TXN-074] [TXN-079] Prewrite and Commit carry disk_full_opt and txn_source, and PessimisticLock does not", async () => {
  await using fixture = await CommitFixture.start();
  const txn = await fixture.begin({
    mode: "pessimistic",
    commit: "2pc",
    priority: "high",
    syncLog: true,
    onFullDisk: "write-almost-full",
    txnSource: 7n,
    requestSource: "test",
    resourceGroup: "group",
    resourceGroupTag: bytes("tag"),
  });
  await fixture.run(txn.lock(["a"]));
  txn.put("a", "1");
  txn.put("x", "2");
  await fixture.run(txn.commit());
  await fixture.settle();
  const read = (name: "Prewrite" | "Commit" | "PessimisticLock"): unknown[] =>
    fixture.contexts(name).map((context) => [
      context.priority,
      context.syncLog,
      context.diskFullOpt,
      context.txnSource,
      context.requestSource,
      context.resourceControlContext?.resourceGroupName,
      text(context.resourceGroupTag),
      context.maxExecutionDurationMs > 0n,
    ]);
  const writeContext = [2, true, 1, 7n, "leader_test", "group", "tag", true];
  assert.deepEqual(read("Prewrite"), [writeContext, writeContext]);
  assert.deepEqual(read("Commit"), [writeContext, writeContext]);
  assert.deepEqual(read("PessimisticLock")[0], [2, true, 0, 0n, "leader_test", "group", "tag", true]);
});

test("[TXN-038] BatchRollback carries neither disk_full_opt nor txn_source", async () => {
  await using fixture = await CommitFixture.start({ limits: { batchBytes: 1 } });
  const txn = await fixture.beginWithWrites(["a", "b", "x"], {
    commit: "2pc",
    onFullDisk: "write-full",
    txnSource: 9n,
  });
  await fixture.base.put("x");
  await assert.rejects(fixture.run(txn.commit()), { kind: "write-conflict" });
  await fixture.settle();
  const contexts = fixture.contexts("BatchRollback").map((
    { diskFullOpt, txnSource },
  ) => [diskFullOpt, txnSource]);
  assert.deepEqual(contexts, [[0, 0n], [0, 0n]]);
});

test("[TXN-038] a full disk rejects commits regardless of onFullDisk", async () => {
  await using fixture = await CommitFixture.start({ client: { timeoutMs: 3_000 } });
  for (const { id } of fixture.cluster.stores()) fixture.cluster.fillDisk(id);
  const rejected = await fixture.beginWithWrites(["a"], { commit: "2pc" });
  await assert.rejects(fixture.run(rejected.commit()), { kind: "server-busy" });
  const allowedTxn = await fixture.beginWithWrites(["b"], { commit: "2pc", onFullDisk: "write-full" });
  await assert.rejects(fixture.run(allowedTxn.commit()), { kind: "server-busy" });
  assert.deepEqual(await fixture.read("a", "b"), [undefined, undefined]);
});

test("[TXN-075] the lock TTL grows with the transaction's age and size", async () => {
  await using fixture = await CommitFixture.start();
  const ttlOf = async (valueBytes: number, waitMs = 0): Promise<bigint | undefined> => {
    const txn = await fixture.beginWithWrites(["a"], { commit: "2pc" });
    const elapsed = fixture.clock.now() - physicalMsOf(txn.startTs);
    if (valueBytes > 0) txn.put("b", new Uint8Array(valueBytes).fill(1));
    await fixture.settle(waitMs);
    await fixture.run(txn.commit());
    await fixture.settle();
    return (fixture.bodies("Prewrite")[0]?.lockTtl ?? 0n) - BigInt(Math.ceil(elapsed));
  };
  await ttlOf(0);
  assert.equal(await ttlOf(0), 3_000n);
  assert.equal(await ttlOf(0, 700), 3_700n);
  // From 16 KiB, the TTL is 6 s * sqrt(size in MiB), clamped to [3 s, 20 s].
  assert.equal(await ttlOf(16 * 1024 - 3 - 1), 3_000n);
  assert.equal(await ttlOf(200 * 1024), 3_000n);
  assert.equal(await ttlOf(1024 * 1024 - 3), 6_000n);
  assert.equal(await ttlOf(4 * 1024 * 1024 - 3), 12_000n);
});

test("[TXN-075] the lock TTL of a pessimistic async commit extends past max_commit_ts", async () => {
  await using fixture = await CommitFixture.start({ limits: { safeWindowMs: 30_000 } });
  const txn = await fixture.begin({ mode: "pessimistic", commit: "async" });
  await fixture.run(txn.lock(["a"]));
  txn.put("a", "1");
  await fixture.run(txn.commit());
  const [request] = fixture.bodies("Prewrite");
  assert.ok(request?.useAsyncCommit === true);
  const windowMs = (request.maxCommitTs >> 18n) - (request.startVersion >> 18n);
  assert.equal(request.lockTtl, windowMs + 1n);
  assert.equal(request.maxCommitTs - request.startVersion, timestampOf(windowMs, 0n));
  assert.ok(windowMs >= 30_000n);
});
