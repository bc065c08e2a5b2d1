// SPDX-License-Identifier: Apache-2.0
// The second phase of 2PC: commit timestamp, primary, secondaries and rollback.

import assert from "node:assert/strict";
import { test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { CommitRole, KeyErrorSchema } from "../../../../gen/kvrpcpb_pb.ts";
import { fault } from "../../../../src/playground/mod.ts";
import type { RegionCache } from "../../../../src/region/cache/regions.ts";
import type { CommitResponse } from "../../../../src/rpc/commands/bodies.ts";
import type { BackgroundTask } from "../../../../src/txn/context.ts";
import type { CommitInfo } from "../../../../src/txn/transaction/options.ts";
import type { Timestamp } from "../../../../src/types.ts";
import { bytes } from "../../../helpers/fake_store.ts";
import { CommitFixture, failureOf, textOf } from "../../../helpers/commit_fixture.ts";

const HOUR = 3_600_000n << 18n;

test("[TXN-070] [TXN-021] 2PC prewrites, fetches a timestamp, and commits the primary and then the secondaries", async () => {
  await using fixture = await CommitFixture.start();
  const txn = await fixture.beginWithWrites(["a", "x"], { commit: "2pc" });
  const tsoBefore = fixture.timestamps();
  const { commitTs, path } = await fixture.run(txn.commit());
  assert.equal(fixture.timestamps() - tsoBefore, 1);
  await fixture.settle();
  assert.equal(path, "2pc");
  assert.ok(commitTs !== undefined && commitTs > txn.startTs);
  assert.deepEqual(fixture.order(), ["Prewrite", "Prewrite", "Commit", "Commit"]);
  const commits = fixture.bodies("Commit").map((request) => ({
    keys: textOf(request.keys),
    role: request.commitRole,
    primary: textOf([request.primaryKey])[0],
    startTs: request.startVersion,
    commitTs: request.commitVersion,
    usesAsyncCommit: request.useAsyncCommit,
  }));
  const commonFields = { primary: "a", startTs: txn.startTs, commitTs, usesAsyncCommit: false };
  assert.deepEqual(commits, [
    { ...commonFields, keys: ["a"], role: CommitRole.Primary },
    { ...commonFields, keys: ["x"], role: CommitRole.Secondary },
  ]);
  assert.deepEqual(await fixture.read("a", "x"), ["a", "x"]);
});

test("[TXN-070] [TXN-039] a read-only transaction commits without a request or an onCommit call", async () => {
  await using fixture = await CommitFixture.start();
  const reported: CommitInfo[] = [];
  for (const mode of ["optimistic", "pessimistic"] as const) {
    const txn = await fixture.beginWithWrites([], { mode, onCommit: (info) => reported.push(info) });
    assert.deepEqual(await fixture.run(txn.commit()), { commitTs: undefined, path: "none" });
    assert.deepEqual([fixture.order(), txn.state], [[], "committed"]);
  }
  assert.deepEqual(reported, []);
});

test("[TXN-070] repeated and concurrent commit() calls share one commit", async () => {
  await using fixture = await CommitFixture.start();
  const txn = await fixture.beginWithWrites(["a", "x"], { commit: "2pc" });
  const [first, second] = await fixture.run(Promise.all([txn.commit(), txn.commit()]));
  const third = await fixture.run(txn.commit());
  await fixture.settle();
  assert.deepEqual([second, third], [first, first]);
  assert.equal(fixture.bodies("Commit").length, 2);
  const conflictingTxn = await fixture.beginWithWrites(["a"]);
  await fixture.base.put("a");
  const errors = await Promise.all([
    failureOf(fixture.run(conflictingTxn.commit())),
    failureOf(conflictingTxn.commit()),
  ]);
  assert.equal(errors[0], errors[1]);
});

test("[TXN-072] [TXN-080] secondaries are committed in the background after the primary", async () => {
  await using fixture = await CommitFixture.start({ limits: { batchBytes: 1 } });
  const txn = await fixture.beginWithWrites(["b", "a", "x"], { commit: "2pc" });
  fixture.fault({ method: "KvCommit" }, fault.delay(100));
  const before = fixture.clock.now();
  await fixture.run(txn.commit());
  const elapsedMs = fixture.clock.now() - before;
  assert.ok(elapsedMs >= 100 && elapsedMs < 200, String(elapsedMs));
  await fixture.settle(1_000);
  const sent = fixture.sent("Commit");
  // The primary's batch goes first, then the others concurrently.
  assert.deepEqual(
    sent.map(({ body, at }) => [textOf(body.keys)[0], at - before >= 100]),
    [["a", false], ["b", true], ["x", true]],
  );
  assert.deepEqual(await fixture.locked(), []);
});

test("[TXN-080] a failed secondary batch affects neither the commit nor the other batches", async () => {
  await using fixture = await CommitFixture.start({ limits: { batchBytes: 1 } });
  const txn = await fixture.beginWithWrites(["a", "b", "x", "y"], { commit: "2pc" });
  fixture.fault({ method: "KvCommit", key: "b" }, fault.requestError("no"));
  await fixture.run(txn.commit());
  assert.equal(txn.state, "committed");
  await fixture.settle(50_000);
  assert.deepEqual(await fixture.locked(), ["b"]);
  const warnings = fixture.base.events.filter(({ type }) => type === "warning");
  assert.ok(warnings.length >= 1);
  // A reader commits the leftover lock.
  assert.deepEqual(await fixture.read("a", "b", "x", "y"), ["a", "b", "x", "y"]);
});

test("[TXN-080] with regionConcurrency 1, secondary batches after a failed one are still sent", async () => {
  const lockNotFoundError = create(KeyErrorSchema, { txnLockNotFound: { key: bytes("b") } });
  await using fixture = await CommitFixture.start({
    limits: { batchBytes: 1 },
    client: {
      regionConcurrency: 1,
      interceptors: [async (call, next) => {
        const { keys } = call.request as { keys?: readonly Uint8Array[] };
        if (call.method === "KvCommit" && textOf(keys ?? [])[0] === "b") {
          return { regionError: undefined, error: lockNotFoundError };
        }
        return await next(call);
      }],
    },
  });
  const txn = await fixture.beginWithWrites(["a", "b", "x", "y"], { commit: "2pc" });
  await fixture.run(txn.commit());
  await fixture.settle();
  assert.deepEqual(await fixture.locked(), ["b"]);
});

test("[CFG-023] regionConcurrency bounds the prewrites in flight", async () => {
  let [inFlight, maxInFlight] = [0, 0];
  await using fixture = await CommitFixture.start({
    limits: { batchBytes: 1 },
    client: {
      regionConcurrency: 2,
      interceptors: [async (call, next) => {
        if (call.method !== "KvPrewrite") return await next(call);
        maxInFlight = Math.max(maxInFlight, ++inFlight);
        return await next(call).finally(() => inFlight--);
      }],
    },
  });
  const txn = await fixture.beginWithWrites(["a", "b", "c", "x", "y", "z"], { commit: "2pc" });
  await fixture.run(txn.commit());
  await fixture.settle();
  assert.deepEqual([inFlight, maxInFlight], [0, 2]);
});

test("[TXN-080] secondaries are still committed after the caller aborts", async () => {
  await using fixture = await CommitFixture.start();
  const controller = new AbortController();
  const txn = await fixture.beginWithWrites(["a", "x"], { commit: "2pc" });
  fixture.fault({ method: "KvCommit", key: "x" }, fault.delay(5_000));
  await fixture.run(txn.commit({ signal: controller.signal, timeoutMs: 1_000 }));
  controller.abort(new Error("gone"));
  await fixture.settle(10_000);
  assert.deepEqual(await fixture.locked(), []);
});

test("[TXN-079] [TXN-078] after CommitTsExpired on the primary, the commit retries with a new commitTs and uses it for all keys", async () => {
  await using fixture = await CommitFixture.start();
  const txn = await fixture.beginWithWrites(["a", "x"], { commit: "2pc" });
  let readPromise: Promise<unknown> | undefined;
  const acceptedTimestamps: Timestamp[] = [];
  const reported: Timestamp[] = [];
  const other = await fixture.begin({
    commit: "2pc",
    acceptsCommitTs: (ts) => {
      acceptedTimestamps.push(ts);
      return true;
    },
    checkSchema: async (ts) => {
      reported.push(ts);
      // A read after the commitTs was fetched pushes the lock's min_commit_ts.
      readPromise ??= fixture.base.snapshot().then((snapshot) => snapshot.get("a"));
      await readPromise;
    },
  });
  await fixture.run(txn.rollback());
  other.put("a", "1");
  other.put("x", "2");
  const { commitTs } = await fixture.run(other.commit());
  await fixture.settle();
  const versions = fixture.bodies("Commit").map(({ commitVersion }) => commitVersion);
  assert.equal(versions.length, 3);
  assert.ok(versions[0] !== undefined && commitTs !== undefined && versions[0] < commitTs);
  assert.deepEqual(versions.slice(1), [commitTs, commitTs]);
  // Both timestamps were validated.
  assert.deepEqual([acceptedTimestamps, reported], [[versions[0], commitTs], [versions[0], commitTs]]);
});

/** Starts a fixture that rewrites the first Commit response. */
async function withCommitResponse(
  rewrite: (response: CommitResponse) => CommitResponse,
): Promise<CommitFixture> {
  let isFirst = true;
  return await CommitFixture.start({
    client: {
      interceptors: [async (call, next) => {
        if (call.method !== "KvCommit" || !isFirst) return await next(call);
        isFirst = false;
        return rewrite(await next(call) as CommitResponse);
      }],
    },
  });
}

function commitTsExpiredResponse(
  key: string,
  tsOffset: bigint,
): (response: CommitResponse) => CommitResponse {
  return (response) => ({
    ...response,
    error: create(KeyErrorSchema, {
      commitTsExpired: { startTs: 1n, attemptedCommitTs: 5n, key: bytes(key), minCommitTs: 5n + tsOffset },
    }),
  });
}

test("[TXN-079] CommitTsExpired for a key other than the primary aborts the transaction", async () => {
  await using fixture = await withCommitResponse(commitTsExpiredResponse("b", 1n));
  const txn = await fixture.beginWithWrites(["a", "b"], { commit: "2pc" });
  await assert.rejects(fixture.run(txn.commit()), { kind: "txn-aborted" });
  assert.equal(fixture.bodies("Commit").length, 1);
});

test("[TXN-079] CommitTsExpired with a min_commit_ts more than an hour ahead is a protocol error", async () => {
  await using farFixture = await withCommitResponse(commitTsExpiredResponse("a", HOUR + 1n));
  const txn = await farFixture.beginWithWrites(["a"], { commit: "2pc" });
  await assert.rejects(farFixture.run(txn.commit()), { kind: "protocol" });
  await using nearFixture = await withCommitResponse(commitTsExpiredResponse("a", HOUR));
  const other = await nearFixture.beginWithWrites(["a"], { commit: "2pc" });
  await nearFixture.run(other.commit());
  assert.equal(nearFixture.bodies("Commit").length, 2);
});

test("[TXN-081] [TXN-072] a failed commit rolls back the primary first, then the secondaries", async () => {
  await using fixture = await CommitFixture.start({ limits: { batchBytes: 1 } });
  const txn = await fixture.beginWithWrites(["b", "a", "x", "y"], { commit: "2pc" });
  await fixture.base.put("y");
  fixture.clearSent();
  fixture.fault({ method: "KvBatchRollback" }, fault.delay(100));
  await assert.rejects(fixture.run(txn.commit()), { kind: "write-conflict" });
  await fixture.settle(1_000);
  const sent = fixture.sent("BatchRollback");
  assert.deepEqual(sent.map(({ body }) => textOf(body.keys)), [["a"], ["b"], ["x"]]);
  const [first, ...rest] = sent.map(({ at }) => at);
  assert.ok(rest.every((at) => first !== undefined && at - first >= 100));
  assert.deepEqual(sent.map(({ body }) => body.startVersion), [txn.startTs, txn.startTs, txn.startTs]);
  assert.deepEqual(await fixture.locked(), []);
});

test("[TXN-081] secondaries are not rolled back if the primary's rollback fails", async () => {
  await using fixture = await CommitFixture.start({ limits: { batchBytes: 1 } });
  const txn = await fixture.beginWithWrites(["a", "b", "x"], { commit: "2pc" });
  await fixture.base.put("b");
  fixture.clearSent();
  fixture.fault({ method: "KvBatchRollback", key: "a" }, fault.requestError("no"));
  await assert.rejects(fixture.run(txn.commit()), { kind: "write-conflict" });
  await fixture.settle(30_000);
  const rollbackBatches = new Set(fixture.bodies("BatchRollback").map(({ keys }) => textOf(keys).join("")));
  assert.deepEqual(rollbackBatches, new Set(["a"]));
});

for (const commit of ["2pc", "async"] as const) {
  for (const [conflicts, rolledBack] of [["a", ["a", "x"]], ["x", ["a"]], ["ax", []]] as const) {
    test(`${commit}: after conflicts on "${conflicts}", only the prewritten keys and their primary are rolled back`, async () => {
      await using fixture = await CommitFixture.start();
      const txn = await fixture.beginWithWrites(["a", "x"], { commit });
      for (const key of conflicts) await fixture.base.put(key);
      fixture.clearSent();
      fixture.fault({ method: "KvPrewrite", key: "x" }, fault.delay(500));
      await assert.rejects(fixture.run(txn.commit()), { kind: "write-conflict" });
      await fixture.settle(1_000);
      assert.deepEqual(fixture.bodies("BatchRollback").flatMap(({ keys }) => textOf(keys)), rolledBack);
      assert.deepEqual(await fixture.locked(), []);
    });
  }
}

test("a rejected batch is rolled back if an earlier request may still be in flight", async () => {
  await using fixture = await CommitFixture.start({ client: { attemptTimeoutMs: 100 } });
  const txn = await fixture.beginWithWrites(["a", "x"], { commit: "2pc", onLock: "conflict" });
  const holder = await fixture.begin({ mode: "pessimistic" });
  await fixture.run(holder.lock(["x"]));
  fixture.fault({ method: "KvPrewrite", key: "x", times: 1 }, fault.delay(5_000));
  await assert.rejects(fixture.run(txn.commit()), { kind: "write-conflict" });
  await fixture.run(holder.rollback());
  await fixture.settle(6_000);
  assert.deepEqual(fixture.bodies("BatchRollback").flatMap(({ keys }) => textOf(keys)), ["a", "x"]);
  assert.deepEqual(await fixture.locked(), []);
});

test("the pessimistic locks of a rejected batch are rolled back", async () => {
  await using fixture = await CommitFixture.start();
  const txn = await fixture.begin({ mode: "pessimistic" });
  await fixture.run(txn.lock(["a", "x"]));
  txn.insert("y", "1", { lazy: true });
  await fixture.base.put("y");
  await assert.rejects(fixture.run(txn.commit()), { kind: "write-conflict" });
  await fixture.settle(1_000);
  assert.deepEqual(fixture.bodies("BatchRollback").flatMap(({ keys }) => textOf(keys)), ["a", "x"]);
  assert.deepEqual(await fixture.locked(), []);
});

test("[TXN-081] a commit that fails before any prewrite only releases its pessimistic locks", async () => {
  await using fixture = await CommitFixture.start({ client: { timeoutMs: 2_000 } });
  for (const mode of ["optimistic", "pessimistic"] as const) {
    const txn = await fixture.begin({ mode, commit: "2pc" });
    if (mode === "pessimistic") await fixture.run(txn.lock(["a"]));
    txn.put("a", "1");
    txn.insert("x", "2", { lazy: true });
    // The region lookup for the second key times out.
    const rule = fixture.fault(
      { method: ["GetRegion", "ScanRegions", "BatchScanRegions"] },
      fault.dropRequest(),
    );
    const { regions } = fixture.base.session.routing;
    const region = regions.peek(bytes("x"));
    if (region !== undefined) (regions as RegionCache).invalidate(region, "other");
    fixture.clearSent();
    await assert.rejects(fixture.run(txn.commit()));
    rule.remove();
    await fixture.settle(1_000);
    assert.deepEqual(fixture.order(), mode === "optimistic" ? [] : ["PessimisticRollback"]);
    assert.deepEqual(await fixture.locked(), []);
  }
});

test("[TXN-081] [REG-054] the rollback continues after the caller aborts", async () => {
  await using fixture = await CommitFixture.start();
  const controller = new AbortController();
  const txn = await fixture.beginWithWrites(["a", "x"], { commit: "2pc" });
  fixture.fault({ method: "KvPrewrite", key: "x" }, fault.delay(10_000));
  fixture.fault({ method: "KvBatchRollback" }, fault.delay(1_000));
  const commitPromise = failureOf(txn.commit({ signal: controller.signal }));
  await fixture.settle(100);
  const reason = new Error("gone");
  controller.abort(reason);
  assert.equal(await fixture.run(commitPromise), reason);
  await fixture.settle(15_000);
  assert.deepEqual(fixture.bodies("BatchRollback").map(({ keys }) => textOf(keys)), [["a"], ["x"]]);
  assert.deepEqual(await fixture.locked(), []);
});

test("[TXN-081] a failed 1PC only releases its pessimistic locks", async () => {
  await using fixture = await CommitFixture.start();
  const optimisticTxn = await fixture.beginWithWrites(["a"], { commit: "1pc" });
  await fixture.base.put("a");
  fixture.clearSent();
  await assert.rejects(fixture.run(optimisticTxn.commit()), { kind: "write-conflict" });
  await fixture.settle();
  assert.deepEqual(fixture.order(), ["Prewrite"]);

  const pessimisticTxn = await fixture.begin({ mode: "pessimistic", commit: "1pc" });
  await fixture.run(pessimisticTxn.lock(["b", "c"]));
  for (const key of ["b", "c"]) pessimisticTxn.put(key, "1");
  pessimisticTxn.insert("a", "1", { lazy: true });
  fixture.clearSent();
  await assert.rejects(fixture.run(pessimisticTxn.commit()), { kind: "key-exists" });
  await fixture.settle();
  assert.deepEqual(fixture.order(), ["Prewrite", "PessimisticRollback"]);
  assert.deepEqual(textOf(fixture.bodies("PessimisticRollback")[0]?.keys ?? []), ["b", "c"]);
  assert.deepEqual(await fixture.locked(), []);
});

test("[TXN-084] acceptsCommitTs forces 2PC and aborts the commit if it returns false", async () => {
  await using fixture = await CommitFixture.start();
  let proposedCommitTs: Timestamp | undefined;
  const txn = await fixture.beginWithWrites(["a"], {
    acceptsCommitTs: (ts) => {
      proposedCommitTs = ts;
      return false;
    },
  });
  await assert.rejects(fixture.run(txn.commit()), { kind: "txn-aborted", startTs: txn.startTs });
  await fixture.settle();
  assert.ok(proposedCommitTs !== undefined && proposedCommitTs > txn.startTs);
  assert.deepEqual(fixture.order(), ["Prewrite", "BatchRollback"]);
  assert.deepEqual(
    fixture.bodies("Prewrite").map(({ tryOnePc, useAsyncCommit }) => tryOnePc || useAsyncCommit),
    [false],
  );
  assert.deepEqual(await fixture.read("a"), [undefined]);
});

test("[TXN-085] an error thrown by checkSchema at commitTs rolls back and is rethrown", async () => {
  await using fixture = await CommitFixture.start();
  const reason = new Error("the schema has changed");
  const checkedTimestamps: Timestamp[] = [];
  const txn = await fixture.beginWithWrites(["a", "x"], {
    commit: "2pc",
    checkSchema: (ts) => {
      checkedTimestamps.push(ts);
      throw reason;
    },
  });
  assert.equal(await failureOf(fixture.run(txn.commit())), reason);
  await fixture.settle();
  assert.deepEqual(fixture.order(), ["Prewrite", "Prewrite", "BatchRollback", "BatchRollback"]);
  const [ts] = checkedTimestamps;
  assert.ok(checkedTimestamps.length === 1 && ts !== undefined && ts > txn.startTs);
  assert.equal(txn.state, "rolled-back");
});

test("[TXN-085] [TXN-086] [TXN-021] a schema change takes precedence over a failed assertion", async () => {
  await using fixture = await CommitFixture.start();
  const reason = new Error("the schema has changed");
  for (const isChanged of [false, true]) {
    const checkedTimestamps: Timestamp[] = [];
    const txn = await fixture.beginWithWrites(["a"], {
      commit: "2pc",
      checkSchema: (ts) => {
        checkedTimestamps.push(ts);
        return isChanged ? Promise.reject(reason) : undefined;
      },
    });
    txn.assertExists("a");
    const tsoBefore = fixture.timestamps();
    const error = await failureOf(fixture.run(txn.commit()));
    assert.equal(fixture.timestamps() - tsoBefore, 1);
    assert.ok(
      checkedTimestamps.length === 1 && checkedTimestamps[0] !== undefined &&
        checkedTimestamps[0] > txn.startTs,
    );
    if (isChanged) assert.equal(error, reason);
    else assert.equal((error as { kind: string }).kind, "assertion-failed");
  }
});

test("[TXN-083] a transaction older than 24 hours is aborted before the prewrite", async () => {
  await using fixture = await CommitFixture.start();
  const txn = await fixture.beginWithWrites(["a"], { commit: "2pc" });
  await fixture.settle(24 * 3_600_000 + 1);
  fixture.clearSent();
  await assert.rejects(fixture.run(txn.commit()), { kind: "txn-aborted", startTs: txn.startTs });
  assert.deepEqual(fixture.order(), []);
});

test("[TXN-083] the age of a transaction is measured by the TSO, not the local clock", async () => {
  await using fixture = await CommitFixture.start();
  const expiredTxn = await fixture.begin({ commit: "2pc" });
  expiredTxn.put("a", "1");
  // The client only notices the TSO jump when it fetches the commitTs.
  fixture.cluster.jumpTso(24 * 3_600_000);
  await assert.rejects(fixture.run(expiredTxn.commit()), { kind: "txn-aborted" });
  await fixture.settle();
  assert.deepEqual(fixture.order(), ["Prewrite", "BatchRollback"]);
  const recentTxn = await fixture.beginWithWrites(["a"], { commit: "2pc" });
  fixture.cluster.jumpTso(24 * 3_600_000 - 120_000);
  await fixture.run(recentTxn.commit());
});

test("[TXN-039] [OBS-042] [OBS-043] onCommit receives the outcome of each commit, and its exceptions are ignored", async () => {
  await using fixture = await CommitFixture.start();
  const reported: CommitInfo[] = [];
  const onCommit = (info: CommitInfo): void => {
    reported.push(info);
    throw new Error("ignored");
  };
  const txns = [];
  for (
    const [keys, commit] of [[["a"], "auto"], [["a", "x"], "auto"], [["a", "x"], "1pc"], [
      ["a"],
      "2pc",
    ]] as const
  ) {
    const txn = await fixture.beginWithWrites(keys, { commit, onCommit });
    txns.push([txn.startTs, (await fixture.run(txn.commit())).commitTs]);
  }
  const conflictingTxn = await fixture.beginWithWrites(["a", "x"], { onCommit });
  await fixture.base.put("a");
  const error = await failureOf(fixture.run(conflictingTxn.commit()));
  const base = { hasAsyncFallback: false, hasOnePcFallback: false, lag: undefined, error: undefined };
  assert.deepEqual(reported, [
    { ...base, startTs: txns[0]?.[0], commitTs: txns[0]?.[1], path: "1pc" },
    { ...base, startTs: txns[1]?.[0], commitTs: txns[1]?.[1], path: "async", hasOnePcFallback: true },
    { ...base, startTs: txns[2]?.[0], commitTs: txns[2]?.[1], path: "2pc", hasOnePcFallback: true },
    { ...base, startTs: txns[3]?.[0], commitTs: txns[3]?.[1], path: "2pc" },
    {
      ...base,
      startTs: conflictingTxn.startTs,
      commitTs: undefined,
      path: "async",
      hasOnePcFallback: true,
      error,
    },
  ]);
  // The exceptions only surface as warnings.
  const warnings = fixture.base.events.filter(({ type }) => type === "warning");
  assert.equal(warnings.length, 5);
});

test("[TXN-040] onBackground receives each task before it starts, with a promise for its completion", async () => {
  await using fixture = await CommitFixture.start();
  const tasks: BackgroundTask[] = [];
  const sentBefore: string[][] = [];
  const finishedKinds: BackgroundTask["kind"][] = [];
  const onBackground = (task: BackgroundTask): void => {
    tasks.push(task);
    sentBefore.push(fixture.order());
    void task.done.then(() => finishedKinds.push(task.kind));
  };
  const asyncCommitTxn = await fixture.beginWithWrites(["a", "x"], { commit: "async", onBackground });
  await fixture.run(asyncCommitTxn.commit());
  const twoPhaseTxn = await fixture.beginWithWrites(["a", "x"], { commit: "2pc", onBackground });
  fixture.fault({ method: "KvCommit", key: "x" }, fault.delay(100));
  await fixture.run(twoPhaseTxn.commit());
  assert.deepEqual(finishedKinds, ["commit"]);
  await fixture.settle(200);
  assert.deepEqual(finishedKinds, ["commit", "commit"]);
  const conflictingTxn = await fixture.beginWithWrites(["a", "x"], { commit: "2pc", onBackground });
  await fixture.base.put("x");
  fixture.clearSent();
  await assert.rejects(fixture.run(conflictingTxn.commit()), { kind: "write-conflict" });
  await fixture.settle();
  assert.deepEqual([tasks.map(({ kind }) => kind), finishedKinds], [["commit", "commit", "clean-up"], [
    "commit",
    "commit",
    "clean-up",
  ]]);
  assert.deepEqual(sentBefore, [
    ["Prewrite", "Prewrite"],
    ["Prewrite", "Prewrite", "Commit"],
    ["Prewrite", "Prewrite"],
  ]);
});

test("[TXN-040] done resolves for a failed task, and an exception from onBackground is ignored", async () => {
  await using fixture = await CommitFixture.start();
  let hasFinished = false;
  const txn = await fixture.beginWithWrites(["a", "x"], {
    commit: "2pc",
    onBackground: ({ done }) => {
      void done.then(() => hasFinished = true);
      throw new Error("ignored");
    },
  });
  fixture.fault({ method: "KvCommit", key: "x" }, fault.requestError("no"));
  await fixture.run(txn.commit());
  await fixture.settle(50_000);
  assert.equal(hasFinished, true);
});

test("[TXN-040] [TXN-080] a commit succeeds without background tasks while the client is closing", async () => {
  await using fixture = await CommitFixture.start();
  const tasks: BackgroundTask[] = [];
  for (const commit of ["2pc", "async"] as const) {
    const txn = await fixture.beginWithWrites(["a", "x"], {
      commit,
      onBackground: (task) => tasks.push(task),
    });
    const { background } = fixture.base.session;
    const start = background.start;
    // Simulates a closing client.
    background.start = () => false;
    const { path } = await fixture.run(txn.commit());
    background.start = start;
    assert.equal(path, commit);
  }
  assert.deepEqual(tasks, []);
  assert.deepEqual(await fixture.read("a", "x"), ["a", "x"]);
});

test("[TXN-073] a large transaction pre-splits and scatters the regions that receive many mutations", async () => {
  const limits = { preSplitKeys: 6, preSplitBytes: 20 };
  await using fixture = await CommitFixture.start({ limits });
  const txn = await fixture.beginWithWrites([], { commit: "2pc" });
  for (const key of ["a", "b", "c", "d", "e", "f", "n", "o", "p"]) txn.put(key, key.repeat(9));
  await fixture.run(txn.commit());
  await fixture.settle();
  // Entries are 10 bytes, so every second key starts a region. The other region has too few keys.
  assert.deepEqual(fixture.regionStarts(), ["", "b", "d", "f", "m"]);
  const batches = fixture.bodies("Prewrite").map(({ mutations, txnSize }) => [
    textOf(mutations.map(({ key }) => key)).join(""),
    txnSize,
  ]);
  assert.deepEqual(batches.sort(), [["a", 1n], ["bc", 2n], ["de", 2n], ["f", 1n], ["nop", 3n]]);
  assert.ok(fixture.cluster.calls.get("GetOperator") >= 3);
});

test("[TXN-034] a large-commit event is emitted above 10,000 keys or 4 MiB", async () => {
  await using fixture = await CommitFixture.start();
  const reported = (): unknown[] =>
    fixture.base.events.splice(0).filter(({ type }) => type === "large-commit");
  const commitManyKeys = async (keys: number): Promise<Timestamp> => {
    const txn = await fixture.beginWithWrites([]);
    for (let n = 0; n < keys; n++) txn.put(String(10_000 + n), "v");
    await fixture.run(txn.commit());
    return txn.startTs;
  };
  const commitLargeValue = async (bytes: number): Promise<Timestamp> => {
    const txn = await fixture.beginWithWrites([]);
    txn.put("a", new Uint8Array(bytes - 1));
    await fixture.run(txn.commit());
    return txn.startTs;
  };
  await commitManyKeys(10_000);
  await commitLargeValue(4 * 1024 * 1024);
  assert.deepEqual(reported(), []);
  const manyKeysStartTs = await commitManyKeys(10_001);
  const largeValueStartTs = await commitLargeValue(4 * 1024 * 1024 + 1);
  assert.deepEqual(reported(), [
    { type: "large-commit", startTs: manyKeysStartTs, keys: 10_001, sizeBytes: 60_006 },
    { type: "large-commit", startTs: largeValueStartTs, keys: 1, sizeBytes: 4 * 1024 * 1024 + 1 },
  ]);
});

test("[TXN-073] a transaction below the pre-split thresholds splits no region", async () => {
  await using fixture = await CommitFixture.start({ limits: { preSplitKeys: 3, preSplitBytes: 20 } });
  const smallTxn = await fixture.beginWithWrites(["a", "b"], { commit: "2pc" });
  smallTxn.put("c", "c".repeat(100));
  smallTxn.delete("b");
  smallTxn.delete("c");
  await fixture.run(smallTxn.commit());
  assert.deepEqual(fixture.regionStarts(), ["", "m"]);
});

test("[TXN-073] a failed pre-split emits a warning and does not fail the commit", async () => {
  await using fixture = await CommitFixture.start({ limits: { preSplitKeys: 2, preSplitBytes: 2 } });
  const txn = await fixture.beginWithWrites(["a", "b", "c"], { commit: "2pc" });
  fixture.fault({ method: "SplitRegions" }, fault.grpcStatus(12));
  await fixture.run(txn.commit());
  assert.deepEqual(fixture.regionStarts(), ["", "m"]);
  const warnings = fixture.base.events.flatMap((event) => event.type === "warning" ? [event.message] : []);
  assert.equal(warnings.length, 1);
  assert.match(warnings[0] ?? "", /split/);
});
