// SPDX-License-Identifier: Apache-2.0
// Lost requests and responses during a commit: when the outcome is undetermined, and when it is not.

import assert from "node:assert/strict";
import { test } from "node:test";
import { UndeterminedError } from "../../../../src/errors.ts";
import { fault } from "../../../../src/playground/mod.ts";
import type { Timestamp } from "../../../../src/types.ts";
import type { Transaction } from "../../../../src/txn/transaction/api.ts";
import { bytes } from "../../../helpers/fake_store.ts";
import { CommitFixture, failureOf, textOf } from "../../../helpers/commit_world.ts";

const SHORT_ATTEMPTS = { client: { attemptTimeoutMs: 1_000 } } as const;

/** Commits and expects an `UndeterminedError`. */
async function commitUndetermined(
  world: CommitFixture,
  txn: Transaction,
  timeoutMs = 3_000,
): Promise<UndeterminedError> {
  const error = await failureOf(world.run(txn.commit({ timeoutMs })));
  assert.ok(error instanceof UndeterminedError, String(error));
  assert.equal(error.startTs, txn.startTs);
  assert.equal(txn.state, "undetermined");
  await world.settle();
  // A transaction that may be committed is never rolled back.
  assert.deepEqual([world.bodies("BatchRollback"), world.bodies("PessimisticRollback")], [[], []]);
  return error;
}

/** Matches prewrites by region, because a match by key would also hit `primary_lock`. */
function ofRegion(world: CommitFixture, key: string): { readonly method: string; readonly regionId: bigint } {
  return { method: "KvPrewrite", regionId: world.cluster.regionOf(key).id };
}

/** Asserts that the key's first version starts at `around`, and returns it. */
async function versionOf(world: CommitFixture, key: string, around: Timestamp): Promise<bigint> {
  const valueAt = async (ts: bigint): Promise<Uint8Array | undefined> =>
    await world.run((await world.base.snapshot({ ts: ts as Timestamp })).get(key));
  const [at, before] = [await valueAt(around), await valueAt(around - 1n)];
  assert.ok(at !== undefined && before === undefined, "no version begins at this timestamp");
  return around;
}

for (const [what, effect] of [["response", fault.dropReply()], ["request", fault.dropRequest()]] as const) {
  test(`[TXN-079] [T-01] [T-21] commit is undetermined but resolvable if every ${what} of the primary's Commit is lost`, async () => {
    await using world = await CommitFixture.start(SHORT_ATTEMPTS);
    const txn = await world.beginWithWrites(["a", "x"], { commit: "2pc" });
    const rule = world.fault({ method: "KvCommit" }, effect);
    const error = await commitUndetermined(world, txn);
    assert.deepEqual(error.primary, bytes("a"));
    assert.equal((error.cause as { kind?: string }).kind, "timeout");
    rule.remove();
    const outcome = await world.run(error.resolve());
    assert.equal(outcome.state, what === "response" ? "committed" : "rolled-back");
    if (outcome.state === "committed") {
      assert.ok(outcome.commitTs !== undefined && outcome.commitTs > txn.startTs);
    }
    const expected = what === "response" ? ["a", "x"] : [undefined, undefined];
    assert.deepEqual(await world.read("a", "x"), expected);
  });
}

test("[TXN-079] [T-02] a region error after a lost Commit response leaves the commit undetermined", async () => {
  await using world = await CommitFixture.start(SHORT_ATTEMPTS);
  const txn = await world.beginWithWrites(["a"], { commit: "2pc" });
  world.fault("KvCommit", fault.dropReply());
  // Applies from the second attempt, once the previous rule is used up.
  const rule = world.fault({ method: "KvCommit" }, fault.staleCommand());
  await commitUndetermined(world, txn);
  rule.remove();
  assert.deepEqual(await world.read("a"), ["a"]);
});

test("[TXN-079] [T-02] a Commit retried after a lost response succeeds at the same commitTs", async () => {
  await using world = await CommitFixture.start(SHORT_ATTEMPTS);
  const txn = await world.beginWithWrites(["a"], { commit: "2pc" });
  world.fault("KvCommit", fault.dropReply());
  const { commitTs } = await world.run(txn.commit());
  assert.ok(commitTs !== undefined);
  assert.equal(await versionOf(world, "a", commitTs), commitTs);
  assert.equal(world.bodies("Commit").length, 2);
});

test("[TXN-079] [T-02] a key error after a lost Commit request is a definite failure and rolls back", async () => {
  await using world = await CommitFixture.start(SHORT_ATTEMPTS);
  const txn = await world.beginWithWrites(["a", "x"], { commit: "2pc" });
  world.fault("KvCommit", fault.dropRequest());
  const committing = failureOf(txn.commit());
  await world.settle(500);
  // A reader rolls back the expired transaction.
  world.cluster.jumpTso(60_000);
  assert.deepEqual(await world.read("a"), [undefined]);
  const error = await world.run(committing) as { kind: string };
  assert.equal(error.kind, "txn-aborted");
  await world.settle();
  assert.deepEqual([txn.state, world.bodies("BatchRollback").length], ["rolled-back", 2]);
  assert.deepEqual(await world.locked(), []);
});

test("[TXN-079] [T-71] UndeterminedResult on the primary's Commit is not retried", async () => {
  await using world = await CommitFixture.start();
  const txn = await world.beginWithWrites(["a"], { commit: "2pc" });
  world.fault("KvCommit", fault.undeterminedResult());
  await commitUndetermined(world, txn);
  assert.equal(world.bodies("Commit").length, 1);
});

test("[TXN-080] [T-71] UndeterminedResult on a secondary's Commit is retried", async () => {
  await using world = await CommitFixture.start();
  const txn = await world.beginWithWrites(["a", "x"], { commit: "2pc" });
  world.fault({ method: "KvCommit", key: "x", times: 2 }, fault.undeterminedResult());
  await world.run(txn.commit());
  await world.settle(5_000);
  assert.deepEqual(await world.locked(), []);
});

test("[TXN-081] [T-71] UndeterminedResult on a BatchRollback is retried", async () => {
  await using world = await CommitFixture.start();
  const txn = await world.beginWithWrites(["a", "x"], { commit: "2pc" });
  await world.base.put("x");
  world.clearSent();
  world.fault({ method: "KvBatchRollback", times: 2 }, fault.undeterminedResult());
  await assert.rejects(world.run(txn.commit()), { kind: "write-conflict" });
  await world.settle(5_000);
  assert.deepEqual(await world.locked(), []);
  assert.ok(world.bodies("BatchRollback").length >= 3);
});

test("[TXN-096] [T-71] a 2PC prewrite is retried after UndeterminedResult or a lost request or response", async () => {
  await using world = await CommitFixture.start(SHORT_ATTEMPTS);
  for (const effect of [fault.undeterminedResult(), fault.dropReply(), fault.dropRequest()]) {
    const txn = await world.beginWithWrites(["a", "x"], { commit: "2pc" });
    world.fault("KvPrewrite", effect);
    await world.run(txn.commit());
    assert.deepEqual(world.contexts("Prewrite").map(({ isRetryRequest }) => isRetryRequest), [
      false,
      false,
      true,
    ]);
    await world.settle();
  }
});

test("[TXN-096] a 2PC prewrite that never gets a response fails and rolls back", async () => {
  await using world = await CommitFixture.start(SHORT_ATTEMPTS);
  const txn = await world.beginWithWrites(["a", "x"], { commit: "2pc" });
  const rule = world.fault({ method: "KvPrewrite", key: "x" }, fault.dropReply());
  await assert.rejects(world.run(txn.commit({ timeoutMs: 3_000 })), { kind: "timeout" });
  await world.settle(2_000);
  rule.remove();
  assert.deepEqual([txn.state, await world.locked()], ["rolled-back", []]);
});

for (const commit of ["async", "1pc"] as const) {
  test(`[TXN-096] [T-71] UndeterminedResult on the deciding prewrite makes the commit undetermined (${commit})`, async () => {
    await using world = await CommitFixture.start();
    const txn = await world.beginWithWrites(["a"], { commit });
    world.fault("KvPrewrite", fault.undeterminedResult());
    await commitUndetermined(world, txn);
    assert.equal(world.bodies("Prewrite").length, 1);
  });

  for (const [what, effect] of [["response", fault.dropReply()], ["request", fault.dropRequest()]] as const) {
    test(`[TXN-096] [T-03] commit is undetermined but resolvable if every ${what} of the deciding prewrite is lost (${commit})`, async () => {
      await using world = await CommitFixture.start(SHORT_ATTEMPTS);
      const txn = await world.beginWithWrites(commit === "async" ? ["a", "x"] : ["a", "b"], { commit });
      const rule = world.fault(ofRegion(world, "a"), effect);
      const error = await commitUndetermined(world, txn);
      rule.remove();
      const outcome = await world.run(error.resolve());
      assert.equal(outcome.state, what === "response" ? "committed" : "rolled-back");
      assert.deepEqual(await world.read("a"), [what === "response" ? "a" : undefined]);
    });
  }

  test(`[TXN-095] [TXN-096] a prewrite retried after a lost response returns the original commitTs (${commit})`, async () => {
    await using world = await CommitFixture.start(SHORT_ATTEMPTS);
    const txn = await world.beginWithWrites(["a", "b"], { commit });
    world.fault("KvPrewrite", fault.dropReply());
    const { commitTs, path } = await world.run(txn.commit());
    assert.ok(path === commit && commitTs !== undefined);
    await world.settle();
    assert.equal(await versionOf(world, "a", commitTs), commitTs);
  });

  test(`[TXN-096] [T-03] a lock that blocks the retry leaves the first prewrite undetermined (${commit})`, async () => {
    await using world = await CommitFixture.start(SHORT_ATTEMPTS);
    const txn = await world.beginWithWrites(["a"], { commit });
    // The first request is delayed. The retry hits a lock that is gone when the first arrives.
    const lockTs = txn.startTs - 1n;
    world.fault("KvPrewrite", fault.delay(6_000));
    const caller = new AbortController();
    const committing = failureOf(txn.commit({ signal: caller.signal }));
    await world.settle(100);
    await world.base.prewrite(["a"], { startTs: lockTs, ttlMs: 3_000n });
    await world.settle(2_000);
    const reason = new Error("gone");
    caller.abort(reason);
    const error = await world.run(committing) as UndeterminedError;
    assert.ok(error instanceof UndeterminedError);
    assert.equal(error.cause, reason);
    await world.base.rollBack(["a"], lockTs);
    await world.settle(6_000);
    if (commit === "1pc") assert.deepEqual(await world.locked(), []);
    assert.deepEqual(await world.read("a"), ["a"]);
  });

  test(`[TXN-096] [T-03] a conflict, existing key or failed assertion on the retry is a definite failure (${commit})`, async () => {
    await using world = await CommitFixture.start(SHORT_ATTEMPTS);
    const txn = await world.beginWithWrites(["a"], { commit });
    await world.base.put("a");
    world.fault("KvPrewrite", fault.dropReply());
    await assert.rejects(world.run(txn.commit()), { kind: "write-conflict" });
    const insert = await world.begin({ commit });
    insert.insert("a", "1");
    world.fault("KvPrewrite", fault.dropReply());
    await assert.rejects(world.run(insert.commit()), { kind: "key-exists" });
    const assertion = await world.begin({ commit });
    assertion.put("b", "1");
    assertion.assertExists("b");
    world.fault("KvPrewrite", fault.dropReply());
    await assert.rejects(world.run(assertion.commit()), { kind: "assertion-failed" });
  });
}

test("[TXN-096] [T-03] a conflict on a CheckNotExists key on the retry leaves 1PC undetermined", async () => {
  await using world = await CommitFixture.start(SHORT_ATTEMPTS);
  const txn = await world.beginWithWrites(["b"], { commit: "1pc" });
  txn.insert("a", "1");
  txn.delete("a");
  world.fault("KvPrewrite", fault.dropReply());
  const committing = failureOf(txn.commit());
  await world.settle(500);
  await world.base.put("a");
  const error = await world.run(committing);
  assert.ok(error instanceof UndeterminedError);
  const outcome = await world.run(error.resolve());
  assert.equal(outcome.state, "committed");
});

test("[TXN-096] [T-03] a missing pessimistic lock on the retry leaves 1PC undetermined", async () => {
  await using world = await CommitFixture.start(SHORT_ATTEMPTS);
  const txn = await world.begin({ mode: "pessimistic", commit: "1pc" });
  await world.run(txn.lock(["a"]));
  txn.put("a", "1");
  world.fault("KvPrewrite", fault.dropRequest());
  const committing = failureOf(txn.commit());
  await world.settle(500);
  world.cluster.losePessimisticLocks("a");
  const other = await world.base.ts();
  await world.base.prewrite(["a"], { startTs: other, ttlMs: 60_000n });
  const error = await world.run(committing);
  assert.ok(error instanceof UndeterminedError, String(error));
});

test("[TXN-096] [T-04] batches canceled by a write conflict in another batch do not make async commit undetermined", async () => {
  await using world = await CommitFixture.start();
  const txn = await world.beginWithWrites(["a", "x"], { commit: "async" });
  await world.base.put("x");
  world.clearSent();
  world.fault(ofRegion(world, "a"), fault.delay(3_000));
  await assert.rejects(world.run(txn.commit()), { kind: "write-conflict" });
  await world.settle(10_000);
  assert.deepEqual(world.order(), ["Prewrite", "Prewrite", "BatchRollback", "BatchRollback"]);
  assert.deepEqual([txn.state, await world.locked()], ["rolled-back", []]);
});

test("[TXN-096] [T-04] a failed assertion makes async commit a definite failure despite lost responses", async () => {
  await using world = await CommitFixture.start(SHORT_ATTEMPTS);
  const txn = await world.beginWithWrites(["a", "x"], { commit: "async" });
  txn.assertExists("x");
  const rule = world.fault(ofRegion(world, "a"), fault.dropReply());
  await assert.rejects(world.run(txn.commit({ timeoutMs: 3_000 })), { kind: "timeout" });
  rule.remove();
  await world.settle(30_000);
  assert.equal(txn.state, "rolled-back");
  assert.deepEqual(await world.read("a", "x"), [undefined, undefined]);
});

test("[TXN-096] [T-04] async commit is a definite failure if one batch was never sent", async () => {
  await using world = await CommitFixture.start({ client: { regionConcurrency: 1 } });
  const txn = await world.beginWithWrites(["a", "x"], { commit: "async" });
  world.fault("KvPrewrite", fault.undeterminedResult());
  await assert.rejects(world.run(txn.commit()), { kind: "txn-aborted", startTs: txn.startTs });
  await world.settle();
  assert.deepEqual(world.order(), ["Prewrite", "BatchRollback", "BatchRollback"]);
  assert.deepEqual([txn.state, await world.locked()], ["rolled-back", []]);
});

test("[TXN-091] [TXN-095] [T-06] 1PC detects its commit if the response is lost and the region then splits", async () => {
  await using world = await CommitFixture.start(SHORT_ATTEMPTS);
  const txn = await world.beginWithWrites(["a", "f"], { commit: "1pc" });
  world.fault("KvPrewrite", fault.dropReply());
  const committing = txn.commit();
  await world.settle(500);
  await world.cluster.split("e");
  const { commitTs, path } = await world.run(committing);
  await world.settle();
  // The commitTs is that of the first request, and no Commit is sent.
  assert.ok(commitTs !== undefined && path === "1pc");
  assert.equal(await versionOf(world, "a", commitTs), commitTs);
  assert.equal(await versionOf(world, "f", commitTs), commitTs);
  assert.deepEqual(world.bodies("Commit"), []);
  const [check] = world.bodies("CheckTxnStatus");
  assert.ok(check !== undefined);
  assert.deepEqual(
    [textOf([check.primaryKey])[0], check.lockTs, check.callerStartTs, check.currentTs],
    ["a", txn.startTs, 0n, 0n],
  );
  assert.equal(check.rollbackIfNotExist, false);
});

test("[TXN-091] [T-06] 1PC falls back to 2PC if the request is lost and the region then splits", async () => {
  await using world = await CommitFixture.start(SHORT_ATTEMPTS);
  const txn = await world.beginWithWrites(["a", "f"], { commit: "1pc" });
  world.fault("KvPrewrite", fault.dropRequest());
  const committing = txn.commit();
  await world.settle(500);
  await world.cluster.split("e");
  const { commitTs, path } = await world.run(committing);
  await world.settle();
  assert.ok(commitTs !== undefined && path === "2pc");
  assert.deepEqual(world.bodies("Commit").map(({ keys }) => textOf(keys)), [["a"], ["f"]]);
  assert.equal(await versionOf(world, "f", commitTs), commitTs);
});

test("[TXN-096] [T-06] a write conflict after a lost 1PC request and a split is a definite failure", async () => {
  await using world = await CommitFixture.start(SHORT_ATTEMPTS);
  const txn = await world.beginWithWrites(["a", "f"], { commit: "1pc" });
  world.fault("KvPrewrite", fault.dropRequest());
  const committing = failureOf(txn.commit());
  await world.settle(500);
  await world.cluster.split("e");
  await world.base.put("f");
  assert.equal((await world.run(committing) as { kind: string }).kind, "write-conflict");
  await world.settle();
  assert.deepEqual([txn.state, await world.locked()], ["rolled-back", []]);
});

test("[TXN-096] [T-03] [T-06] a blocking lock after a lost 1PC request and a split leaves the commit undetermined", async () => {
  await using world = await CommitFixture.start(SHORT_ATTEMPTS);
  const txn = await world.beginWithWrites(["a", "f"], { commit: "1pc" });
  world.fault("KvPrewrite", fault.dropRequest());
  const caller = new AbortController();
  const committing = failureOf(txn.commit({ signal: caller.signal }));
  await world.settle(500);
  await world.cluster.split("e");
  await world.base.prewrite(["f"], { startTs: txn.startTs - 1n, ttlMs: 60_000n });
  await world.settle(2_000);
  caller.abort(new Error("gone"));
  assert.ok(await world.run(committing) instanceof UndeterminedError);
});

test("[TXN-095] [TXN-096] 1PC is undetermined after a lost response and a split if CheckTxnStatus times out", async () => {
  await using world = await CommitFixture.start(SHORT_ATTEMPTS);
  const txn = await world.beginWithWrites(["a", "f"], { commit: "1pc" });
  world.fault("KvPrewrite", fault.dropReply());
  world.fault({ method: "KvCheckTxnStatus" }, fault.dropRequest());
  const committing = commitUndetermined(world, txn, 10_000);
  await world.settle(500);
  await world.cluster.split("e");
  await committing;
  assert.deepEqual(world.bodies("Commit"), []);
});

test("[TXN-094] an async commit that a reader has recovered returns the recovered commitTs", async () => {
  await using world = await CommitFixture.start(SHORT_ATTEMPTS);
  const txn = await world.beginWithWrites(["a", "x"], { commit: "async" });
  world.fault({ ...ofRegion(world, "a"), times: 1 }, fault.dropReply());
  const committing = txn.commit();
  await world.settle(500);
  world.cluster.jumpTso(60_000);
  assert.deepEqual(await world.read("a", "x"), ["a", "x"]);
  const { commitTs, path } = await world.run(committing);
  assert.ok(commitTs !== undefined && path === "async");
  assert.equal(await versionOf(world, "x", commitTs), commitTs);
});
