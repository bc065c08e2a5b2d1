// SPDX-License-Identifier: Apache-2.0
// Lost requests and responses during a commit: when the outcome is undetermined, and when it is not.

import assert from "node:assert/strict";
import { test } from "node:test";
import { UndeterminedError } from "../../../../src/errors.ts";
import { fault } from "../../../../src/playground/mod.ts";
import type { Timestamp } from "../../../../src/types.ts";
import type { Transaction } from "../../../../src/txn/transaction/api.ts";
import { bytes } from "../../../helpers/fake_store.ts";
import { CommitFixture, failureOf, textOf } from "../../../helpers/commit_fixture.ts";

const SHORT_ATTEMPTS = { client: { attemptTimeoutMs: 1_000 } } as const;

/** Commits and expects an `UndeterminedError`. */
async function commitUndetermined(
  fixture: CommitFixture,
  txn: Transaction,
  timeoutMs = 3_000,
): Promise<UndeterminedError> {
  const error = await failureOf(fixture.run(txn.commit({ timeoutMs })));
  assert.ok(error instanceof UndeterminedError, String(error));
  assert.equal(error.startTs, txn.startTs);
  assert.equal(txn.state, "undetermined");
  await fixture.settle();
  // A transaction that may be committed is never rolled back.
  assert.deepEqual([fixture.bodies("BatchRollback"), fixture.bodies("PessimisticRollback")], [[], []]);
  return error;
}

/** Matches prewrites by region, because a match by key would also hit `primary_lock`. */
function matchRegionPrewrites(
  fixture: CommitFixture,
  key: string,
): { readonly method: string; readonly regionId: bigint } {
  return { method: "KvPrewrite", regionId: fixture.cluster.regionOf(key).id };
}

/** Asserts that the key's first version was committed at `commitTs`, and returns that timestamp. */
async function assertCommitTs(fixture: CommitFixture, key: string, commitTs: Timestamp): Promise<bigint> {
  const valueAt = async (ts: bigint): Promise<Uint8Array | undefined> =>
    await fixture.run((await fixture.base.snapshot({ ts: ts as Timestamp })).get(key));
  const [valueAtCommitTs, before] = [await valueAt(commitTs), await valueAt(commitTs - 1n)];
  assert.ok(valueAtCommitTs !== undefined && before === undefined, "no version begins at this timestamp");
  return commitTs;
}

for (
  const [lostMessage, effect] of [["response", fault.dropResponse()], [
    "request",
    fault.dropRequest(),
  ]] as const
) {
  test(`[TXN-079] commit is undetermined but resolvable if every ${lostMessage} of the primary's Commit is lost`, async () => {
    await using fixture = await CommitFixture.start(SHORT_ATTEMPTS);
    const txn = await fixture.beginWithWrites(["a", "x"], { commit: "2pc" });
    const rule = fixture.fault({ method: "KvCommit" }, effect);
    const error = await commitUndetermined(fixture, txn);
    assert.deepEqual(error.primary, bytes("a"));
    assert.equal((error.cause as { kind?: string }).kind, "timeout");
    rule.remove();
    const outcome = await fixture.run(error.resolve());
    assert.equal(outcome.state, lostMessage === "response" ? "committed" : "rolled-back");
    if (outcome.state === "committed") {
      assert.ok(outcome.commitTs !== undefined && outcome.commitTs > txn.startTs);
    }
    const expected = lostMessage === "response" ? ["a", "x"] : [undefined, undefined];
    assert.deepEqual(await fixture.read("a", "x"), expected);
  });
}

test("[TXN-079] a region error after a lost Commit response leaves the commit undetermined", async () => {
  await using fixture = await CommitFixture.start(SHORT_ATTEMPTS);
  const txn = await fixture.beginWithWrites(["a"], { commit: "2pc" });
  fixture.fault("KvCommit", fault.dropResponse());
  // Applies from the second attempt, once the previous rule is used up.
  const rule = fixture.fault({ method: "KvCommit" }, fault.staleCommand());
  await commitUndetermined(fixture, txn);
  rule.remove();
  assert.deepEqual(await fixture.read("a"), ["a"]);
});

test("[TXN-079] a Commit retried after a lost response succeeds at the same commitTs", async () => {
  await using fixture = await CommitFixture.start(SHORT_ATTEMPTS);
  const txn = await fixture.beginWithWrites(["a"], { commit: "2pc" });
  fixture.fault("KvCommit", fault.dropResponse());
  const { commitTs } = await fixture.run(txn.commit());
  assert.ok(commitTs !== undefined);
  assert.equal(await assertCommitTs(fixture, "a", commitTs), commitTs);
  assert.equal(fixture.bodies("Commit").length, 2);
});

test("[TXN-079] a key error after a lost Commit request is a definite failure and rolls back", async () => {
  await using fixture = await CommitFixture.start(SHORT_ATTEMPTS);
  const txn = await fixture.beginWithWrites(["a", "x"], { commit: "2pc" });
  fixture.fault("KvCommit", fault.dropRequest());
  const commitPromise = failureOf(txn.commit());
  await fixture.settle(500);
  // A reader rolls back the expired transaction.
  fixture.cluster.jumpTso(60_000);
  assert.deepEqual(await fixture.read("a"), [undefined]);
  const error = await fixture.run(commitPromise) as { kind: string };
  assert.equal(error.kind, "txn-aborted");
  await fixture.settle();
  assert.deepEqual([txn.state, fixture.bodies("BatchRollback").length], ["rolled-back", 2]);
  assert.deepEqual(await fixture.locked(), []);
});

test("[TXN-079] UndeterminedResult on the primary's Commit is not retried", async () => {
  await using fixture = await CommitFixture.start();
  const txn = await fixture.beginWithWrites(["a"], { commit: "2pc" });
  fixture.fault("KvCommit", fault.undeterminedResult());
  await commitUndetermined(fixture, txn);
  assert.equal(fixture.bodies("Commit").length, 1);
});

test("[TXN-080] UndeterminedResult on a secondary's Commit is retried", async () => {
  await using fixture = await CommitFixture.start();
  const txn = await fixture.beginWithWrites(["a", "x"], { commit: "2pc" });
  fixture.fault({ method: "KvCommit", key: "x", times: 2 }, fault.undeterminedResult());
  await fixture.run(txn.commit());
  await fixture.settle(5_000);
  assert.deepEqual(await fixture.locked(), []);
});

test("[TXN-081] UndeterminedResult on a BatchRollback is retried", async () => {
  await using fixture = await CommitFixture.start();
  const txn = await fixture.beginWithWrites(["a", "x"], { commit: "2pc" });
  await fixture.base.put("x");
  fixture.clearSent();
  fixture.fault({ method: "KvBatchRollback", times: 2 }, fault.undeterminedResult());
  await assert.rejects(fixture.run(txn.commit()), { kind: "write-conflict" });
  await fixture.settle(5_000);
  assert.deepEqual(await fixture.locked(), []);
  assert.ok(fixture.bodies("BatchRollback").length >= 3);
});

test("[TXN-096] a 2PC prewrite is retried after UndeterminedResult or a lost request or response", async () => {
  await using fixture = await CommitFixture.start(SHORT_ATTEMPTS);
  for (const effect of [fault.undeterminedResult(), fault.dropResponse(), fault.dropRequest()]) {
    const txn = await fixture.beginWithWrites(["a", "x"], { commit: "2pc" });
    fixture.fault("KvPrewrite", effect);
    await fixture.run(txn.commit());
    assert.deepEqual(
      fixture.contexts("Prewrite").map(({ isRetryRequest }) => isRetryRequest),
      [false, false, true],
    );
    await fixture.settle();
  }
});

test("[TXN-096] a 2PC prewrite that never gets a response fails and rolls back", async () => {
  await using fixture = await CommitFixture.start(SHORT_ATTEMPTS);
  const txn = await fixture.beginWithWrites(["a", "x"], { commit: "2pc" });
  const rule = fixture.fault({ method: "KvPrewrite", key: "x" }, fault.dropResponse());
  await assert.rejects(fixture.run(txn.commit({ timeoutMs: 3_000 })), { kind: "timeout" });
  await fixture.settle(2_000);
  rule.remove();
  assert.deepEqual([txn.state, await fixture.locked()], ["rolled-back", []]);
});

for (const commit of ["async", "1pc"] as const) {
  test(`[TXN-096] UndeterminedResult on the prewrite that is the commit point makes the commit undetermined (${commit})`, async () => {
    await using fixture = await CommitFixture.start();
    const txn = await fixture.beginWithWrites(["a"], { commit });
    fixture.fault("KvPrewrite", fault.undeterminedResult());
    await commitUndetermined(fixture, txn);
    assert.equal(fixture.bodies("Prewrite").length, 1);
  });

  for (
    const [lostMessage, effect] of [["response", fault.dropResponse()], [
      "request",
      fault.dropRequest(),
    ]] as const
  ) {
    test(`[TXN-096] commit is undetermined but resolvable if every ${lostMessage} of the primary's prewrite is lost (${commit})`, async () => {
      await using fixture = await CommitFixture.start(SHORT_ATTEMPTS);
      const txn = await fixture.beginWithWrites(commit === "async" ? ["a", "x"] : ["a", "b"], { commit });
      const rule = fixture.fault(matchRegionPrewrites(fixture, "a"), effect);
      const error = await commitUndetermined(fixture, txn);
      rule.remove();
      const outcome = await fixture.run(error.resolve());
      assert.equal(outcome.state, lostMessage === "response" ? "committed" : "rolled-back");
      assert.deepEqual(await fixture.read("a"), [lostMessage === "response" ? "a" : undefined]);
    });
  }

  test(`[TXN-095] [TXN-096] a prewrite retried after a lost response returns the original commitTs (${commit})`, async () => {
    await using fixture = await CommitFixture.start(SHORT_ATTEMPTS);
    const txn = await fixture.beginWithWrites(["a", "b"], { commit });
    fixture.fault("KvPrewrite", fault.dropResponse());
    const { commitTs, path } = await fixture.run(txn.commit());
    assert.ok(path === commit && commitTs !== undefined);
    await fixture.settle();
    assert.equal(await assertCommitTs(fixture, "a", commitTs), commitTs);
  });

  test(`[TXN-096] commit is undetermined if a lock blocks the retry of a delayed prewrite (${commit})`, async () => {
    await using fixture = await CommitFixture.start(SHORT_ATTEMPTS);
    const txn = await fixture.beginWithWrites(["a"], { commit });
    // The first request is delayed. The retry encounters a lock, which is removed before the first request
    // arrives.
    const lockTs = txn.startTs - 1n;
    fixture.fault("KvPrewrite", fault.delay(6_000));
    const controller = new AbortController();
    const commitPromise = failureOf(txn.commit({ signal: controller.signal }));
    await fixture.settle(100);
    await fixture.base.prewrite(["a"], { startTs: lockTs, ttlMs: 3_000n });
    await fixture.settle(2_000);
    const reason = new Error("gone");
    controller.abort(reason);
    const error = await fixture.run(commitPromise) as UndeterminedError;
    assert.ok(error instanceof UndeterminedError);
    assert.equal(error.cause, reason);
    await fixture.base.rollBack(["a"], lockTs);
    await fixture.settle(6_000);
    if (commit === "1pc") assert.deepEqual(await fixture.locked(), []);
    assert.deepEqual(await fixture.read("a"), ["a"]);
  });

  test(`[TXN-096] a conflict, existing key or failed assertion on the retry is a definite failure (${commit})`, async () => {
    await using fixture = await CommitFixture.start(SHORT_ATTEMPTS);
    const txn = await fixture.beginWithWrites(["a"], { commit });
    await fixture.base.put("a");
    fixture.fault("KvPrewrite", fault.dropResponse());
    await assert.rejects(fixture.run(txn.commit()), { kind: "write-conflict" });
    const insert = await fixture.begin({ commit });
    insert.insert("a", "1");
    fixture.fault("KvPrewrite", fault.dropResponse());
    await assert.rejects(fixture.run(insert.commit()), { kind: "key-exists" });
    const assertion = await fixture.begin({ commit });
    assertion.put("b", "1");
    assertion.assertExists("b");
    fixture.fault("KvPrewrite", fault.dropResponse());
    await assert.rejects(fixture.run(assertion.commit()), { kind: "assertion-failed" });
  });
}

test("[TXN-096] 1PC is undetermined if its retry conflicts on a CheckNotExists key", async () => {
  await using fixture = await CommitFixture.start(SHORT_ATTEMPTS);
  const txn = await fixture.beginWithWrites(["b"], { commit: "1pc" });
  txn.insert("a", "1");
  txn.delete("a");
  fixture.fault("KvPrewrite", fault.dropResponse());
  const commitPromise = failureOf(txn.commit());
  await fixture.settle(500);
  await fixture.base.put("a");
  const error = await fixture.run(commitPromise);
  assert.ok(error instanceof UndeterminedError);
  const outcome = await fixture.run(error.resolve());
  assert.equal(outcome.state, "committed");
});

test("[TXN-096] 1PC is undetermined if its retry finds the pessimistic lock missing", async () => {
  await using fixture = await CommitFixture.start(SHORT_ATTEMPTS);
  const txn = await fixture.begin({ mode: "pessimistic", commit: "1pc" });
  await fixture.run(txn.lock(["a"]));
  txn.put("a", "1");
  fixture.fault("KvPrewrite", fault.dropRequest());
  const commitPromise = failureOf(txn.commit());
  await fixture.settle(500);
  fixture.cluster.losePessimisticLocks("a");
  const other = await fixture.base.ts();
  await fixture.base.prewrite(["a"], { startTs: other, ttlMs: 60_000n });
  const error = await fixture.run(commitPromise);
  assert.ok(error instanceof UndeterminedError, String(error));
});

test("[TXN-096] batches canceled by a write conflict in another batch do not make async commit undetermined", async () => {
  await using fixture = await CommitFixture.start();
  const txn = await fixture.beginWithWrites(["a", "x"], { commit: "async" });
  await fixture.base.put("x");
  fixture.clearSent();
  fixture.fault(matchRegionPrewrites(fixture, "a"), fault.delay(5_000));
  const startedAt = fixture.clock.now();
  await assert.rejects(fixture.run(txn.commit()), { kind: "write-conflict" });
  assert.equal(fixture.clock.now() - startedAt, 3_000);
  await fixture.settle(10_000);
  assert.deepEqual(fixture.order(), ["Prewrite", "Prewrite", "BatchRollback"]);
  assert.deepEqual([txn.state, await fixture.locked()], ["rolled-back", []]);
});

test("[TXN-096] a write conflict makes async commit a definite failure even if another batch then times out", async () => {
  await using fixture = await CommitFixture.start();
  const txn = await fixture.beginWithWrites(["a", "x"], { commit: "async" });
  await fixture.base.put("x");
  fixture.fault(matchRegionPrewrites(fixture, "a"), fault.dropResponse());
  await assert.rejects(fixture.run(txn.commit({ timeoutMs: 1_000 })), { kind: "write-conflict" });
  await fixture.settle(1_000);
  assert.deepEqual([txn.state, await fixture.locked()], ["rolled-back", []]);
});

test("[TXN-096] a failed assertion makes async commit a definite failure despite lost responses", async () => {
  await using fixture = await CommitFixture.start(SHORT_ATTEMPTS);
  const txn = await fixture.beginWithWrites(["a", "x"], { commit: "async" });
  txn.assertExists("x");
  const rule = fixture.fault(matchRegionPrewrites(fixture, "a"), fault.dropResponse());
  await assert.rejects(fixture.run(txn.commit({ timeoutMs: 3_000 })), { kind: "timeout" });
  rule.remove();
  await fixture.settle(30_000);
  assert.equal(txn.state, "rolled-back");
  assert.deepEqual(await fixture.read("a", "x"), [undefined, undefined]);
});

test("[TXN-096] async commit is a definite failure if one batch was never sent", async () => {
  await using fixture = await CommitFixture.start({ client: { regionConcurrency: 1 } });
  const txn = await fixture.beginWithWrites(["a", "x"], { commit: "async" });
  fixture.fault("KvPrewrite", fault.undeterminedResult());
  await assert.rejects(fixture.run(txn.commit()), { kind: "txn-aborted", startTs: txn.startTs });
  await fixture.settle();
  assert.deepEqual(fixture.order(), ["Prewrite", "BatchRollback"]);
  assert.deepEqual(fixture.bodies("BatchRollback").map(({ keys }) => textOf(keys)), [["a"]]);
  assert.deepEqual([txn.state, await fixture.locked()], ["rolled-back", []]);
});

test("[TXN-091] [TXN-095] 1PC detects that it committed if the response is lost and the region then splits", async () => {
  await using fixture = await CommitFixture.start(SHORT_ATTEMPTS);
  const txn = await fixture.beginWithWrites(["a", "f"], { commit: "1pc" });
  fixture.fault("KvPrewrite", fault.dropResponse());
  const commitPromise = txn.commit();
  await fixture.settle(500);
  await fixture.cluster.split("e");
  const { commitTs, path } = await fixture.run(commitPromise);
  await fixture.settle();
  // The commitTs is that of the first request, and no Commit is sent.
  assert.ok(commitTs !== undefined && path === "1pc");
  assert.equal(await assertCommitTs(fixture, "a", commitTs), commitTs);
  assert.equal(await assertCommitTs(fixture, "f", commitTs), commitTs);
  assert.deepEqual(fixture.bodies("Commit"), []);
  const [check] = fixture.bodies("CheckTxnStatus");
  assert.ok(check !== undefined);
  assert.deepEqual(
    [textOf([check.primaryKey])[0], check.lockTs, check.callerStartTs, check.currentTs],
    ["a", txn.startTs, 0n, 0n],
  );
  assert.equal(check.rollbackIfNotExist, false);
});

test("[TXN-091] 1PC falls back to 2PC if the request is lost and the region then splits", async () => {
  await using fixture = await CommitFixture.start(SHORT_ATTEMPTS);
  const txn = await fixture.beginWithWrites(["a", "f"], { commit: "1pc" });
  fixture.fault("KvPrewrite", fault.dropRequest());
  const commitPromise = txn.commit();
  await fixture.settle(500);
  await fixture.cluster.split("e");
  const { commitTs, path } = await fixture.run(commitPromise);
  await fixture.settle();
  assert.ok(commitTs !== undefined && path === "2pc");
  assert.deepEqual(fixture.bodies("Commit").map(({ keys }) => textOf(keys)), [["a"], ["f"]]);
  assert.equal(await assertCommitTs(fixture, "f", commitTs), commitTs);
});

test("[TXN-096] a write conflict after a lost 1PC request and a split is a definite failure", async () => {
  await using fixture = await CommitFixture.start(SHORT_ATTEMPTS);
  const txn = await fixture.beginWithWrites(["a", "f"], { commit: "1pc" });
  fixture.fault("KvPrewrite", fault.dropRequest());
  const commitPromise = failureOf(txn.commit());
  await fixture.settle(500);
  await fixture.cluster.split("e");
  await fixture.base.put("f");
  assert.equal((await fixture.run(commitPromise) as { kind: string }).kind, "write-conflict");
  await fixture.settle();
  assert.deepEqual([txn.state, await fixture.locked()], ["rolled-back", []]);
});

test("[TXN-096] a blocking lock after a lost 1PC request and a split leaves the commit undetermined", async () => {
  await using fixture = await CommitFixture.start(SHORT_ATTEMPTS);
  const txn = await fixture.beginWithWrites(["a", "f"], { commit: "1pc" });
  fixture.fault("KvPrewrite", fault.dropRequest());
  const controller = new AbortController();
  const commitPromise = failureOf(txn.commit({ signal: controller.signal }));
  await fixture.settle(500);
  await fixture.cluster.split("e");
  await fixture.base.prewrite(["f"], { startTs: txn.startTs - 1n, ttlMs: 60_000n });
  await fixture.settle(2_000);
  controller.abort(new Error("gone"));
  assert.ok(await fixture.run(commitPromise) instanceof UndeterminedError);
});

test("[TXN-095] [TXN-096] 1PC is undetermined after a lost response and a split if CheckTxnStatus times out", async () => {
  await using fixture = await CommitFixture.start(SHORT_ATTEMPTS);
  const txn = await fixture.beginWithWrites(["a", "f"], { commit: "1pc" });
  fixture.fault("KvPrewrite", fault.dropResponse());
  fixture.fault({ method: "KvCheckTxnStatus" }, fault.dropRequest());
  const commitPromise = commitUndetermined(fixture, txn, 10_000);
  await fixture.settle(500);
  await fixture.cluster.split("e");
  await commitPromise;
  assert.deepEqual(fixture.bodies("Commit"), []);
});

test("[TXN-094] an async commit that a reader has recovered returns the recovered commitTs", async () => {
  await using fixture = await CommitFixture.start(SHORT_ATTEMPTS);
  const txn = await fixture.beginWithWrites(["a", "x"], { commit: "async" });
  fixture.fault({ ...matchRegionPrewrites(fixture, "a"), times: 1 }, fault.dropResponse());
  const commitPromise = txn.commit();
  await fixture.settle(500);
  fixture.cluster.jumpTso(60_000);
  assert.deepEqual(await fixture.read("a", "x"), ["a", "x"]);
  const { commitTs, path } = await fixture.run(commitPromise);
  assert.ok(commitTs !== undefined && path === "async");
  assert.equal(await assertCommitTs(fixture, "x", commitTs), commitTs);
});
