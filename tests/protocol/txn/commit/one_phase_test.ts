// SPDX-License-Identifier: Apache-2.0
// Async commit and 1PC, where the prewrite is the commit point.

import assert from "node:assert/strict";
import { test } from "node:test";
import { fault } from "../../../../src/playground/mod.ts";
import type { PrewriteResponse } from "../../../../src/rpc/commands/bodies.ts";
import type { Timestamp } from "../../../../src/types.ts";
import type { BeginOptions } from "../../../../src/txn/transaction/options.ts";
import { CommitFixture, failureOf, textOf } from "../../../helpers/commit_fixture.ts";

type PrewriteFlags = [usesAsyncCommit: boolean, triesOnePc: boolean];

function prewriteFlags(fixture: CommitFixture): PrewriteFlags[] {
  return fixture.bodies("Prewrite").map(({ useAsyncCommit, tryOnePc }) => [useAsyncCommit, tryOnePc]);
}

/** Starts a fixture that rewrites Prewrite responses. */
function withPrewriteResponse(
  change: (response: PrewriteResponse, responseIndex: number) => Partial<PrewriteResponse>,
  options: Parameters<typeof CommitFixture.start>[0] = {},
): Promise<CommitFixture> {
  let responseIndex = 0;
  return CommitFixture.start({
    ...options,
    client: {
      ...options.client,
      interceptors: [async (call, next) => {
        const response = await next(call);
        return call.method === "KvPrewrite" && responseIndex < 100
          ? { ...response as PrewriteResponse, ...change(response as PrewriteResponse, responseIndex++) }
          : response;
      }],
    },
  });
}

test("[TXN-090] [TXN-091] [CFG-031] the commit option and the number of regions select 1PC, async commit or 2PC", async () => {
  await using fixture = await CommitFixture.start();
  const cases: [keys: string[], commit: BeginOptions["commit"], path: PrewriteFlags, result: string][] = [
    [["a"], "auto", [true, true], "1pc"],
    [["a"], "1pc", [false, true], "1pc"],
    [["a"], "async", [true, false], "async"],
    [["a"], "2pc", [false, false], "2pc"],
    [["a", "x"], "auto", [true, false], "async"],
    [["a", "x"], "1pc", [false, false], "2pc"],
    [["a", "x"], "async", [true, false], "async"],
  ];
  for (const [keys, commit, expected, result] of cases) {
    const txn = await fixture.beginWithWrites(keys, { commit });
    const { path } = await fixture.run(txn.commit());
    assert.deepEqual([path, prewriteFlags(fixture)], [result, keys.map(() => expected)], `${keys} ${commit}`);
    await fixture.settle();
  }
});

test("[TXN-090] async commit is limited to 256 keys and 4 KiB of keys", async () => {
  const usesAsyncCommit = async (keys: readonly string[]): Promise<boolean> => {
    await using fixture = await CommitFixture.start();
    const txn = await fixture.begin({ commit: "async" });
    for (const key of keys) txn.put(key, "v");
    const { path } = await fixture.run(txn.commit());
    await fixture.settle();
    return path === "async";
  };
  const makeKeys = (count: number): string[] => Array.from({ length: count }, (_, n) => `k${n}`);
  assert.equal(await usesAsyncCommit(makeKeys(256)), true);
  assert.equal(await usesAsyncCommit(makeKeys(257)), false);
  assert.equal(await usesAsyncCommit(["a".repeat(4095), "b"]), true);
  assert.equal(await usesAsyncCommit(["a".repeat(4095), "bb"]), false);
});

test("[TXN-091] 1PC has no key limit but requires a single prewrite batch", async () => {
  await using fixture = await CommitFixture.start();
  const txn = await fixture.begin();
  for (let n = 0; n < 300; n++) txn.put(`k${n}`, "v");
  assert.equal((await fixture.run(txn.commit())).path, "1pc");
  const largeTxn = await fixture.beginWithWrites([]);
  largeTxn.put("a", new Uint8Array(16 * 1024));
  largeTxn.put("b", "v");
  // Two batches rule out 1PC, even in one region.
  assert.equal((await fixture.run(largeTxn.commit())).path, "async");
});

test("[TXN-090] [TXN-091] acceptsCommitTs or a shared lock forces 2PC", async () => {
  await using fixture = await CommitFixture.start();
  const txnWithCommitTsCheck = await fixture.beginWithWrites(["a"], { acceptsCommitTs: () => true });
  assert.equal((await fixture.run(txnWithCommitTsCheck.commit())).path, "2pc");
  const sharedLockTxn = await fixture.begin({ mode: "pessimistic" });
  await fixture.run(sharedLockTxn.lock(["a"]));
  await fixture.run(sharedLockTxn.lock(["b"], { shared: true }));
  sharedLockTxn.put("a", "1");
  assert.equal((await fixture.run(sharedLockTxn.commit())).path, "2pc");
});

test("[TXN-091] 1PC falls back to 2PC and is not attempted again after the region splits", async () => {
  await using fixture = await CommitFixture.start();
  const txn = await fixture.beginWithWrites(["a", "f"], { commit: "1pc" });
  await fixture.cluster.split("e");
  const { path } = await fixture.run(txn.commit());
  assert.equal(path, "2pc");
  assert.deepEqual(prewriteFlags(fixture), [[false, true], [false, false], [false, false]]);
  assert.deepEqual(await fixture.read("a", "f"), ["a", "f"]);
  // Retrying a single batch must not enable 1PC again.
  const secondTxn = await fixture.beginWithWrites(["a", "f"], { commit: "1pc" });
  fixture.fault({ method: "KvPrewrite", key: "f", times: 1 }, fault.staleCommand());
  assert.equal((await fixture.run(secondTxn.commit())).path, "2pc");
});

test("[TXN-092] async commit and 1PC fetch min_commit_ts from the TSO to guarantee linearizability", async () => {
  await using fixture = await CommitFixture.start();
  for (const commit of ["async", "1pc"] as const) {
    const txn = await fixture.beginWithWrites(["a"], { commit });
    const readTs = await fixture.base.ts();
    const tsoBefore = fixture.timestamps();
    const { commitTs } = await fixture.run(txn.commit());
    assert.equal(fixture.timestamps() - tsoBefore, 1);
    const [request] = fixture.bodies("Prewrite");
    assert.ok(request !== undefined && request.minCommitTs > readTs + 1n);
    assert.ok(commitTs !== undefined && commitTs >= request.minCommitTs);
    await fixture.settle();
  }
});

test("[TXN-092] [TXN-021] causal consistency skips the TSO request for min_commit_ts", async () => {
  await using fixture = await CommitFixture.start();
  for (const commit of ["async", "1pc"] as const) {
    const txn = await fixture.beginWithWrites(["a"], { commit, causalConsistency: true });
    const tsoBefore = fixture.timestamps();
    const { path } = await fixture.run(txn.commit());
    assert.deepEqual([path, fixture.timestamps() - tsoBefore], [commit, 0]);
    assert.deepEqual(fixture.bodies("Prewrite").map(({ minCommitTs }) => minCommitTs), [txn.startTs + 1n]);
    await fixture.settle();
  }
});

test("[TXN-092] async commit writes nothing if the TSO request for min_commit_ts times out", async () => {
  await using fixture = await CommitFixture.start({ client: { timeoutMs: 1_000 } });
  const txn = await fixture.beginWithWrites(["a"], { commit: "async" });
  fixture.cluster.stallTso(5_000);
  await assert.rejects(fixture.run(txn.commit()), { kind: "timeout" });
  await fixture.settle(5_000);
  assert.deepEqual(fixture.order(), []);
});

test("[TXN-093] [TXN-085] max_commit_ts is 2 s after the timestamp of the schema check", async () => {
  await using fixture = await CommitFixture.start();
  for (const commit of ["async", "1pc"] as const) {
    const checkedTimestamps: Timestamp[] = [];
    const txn = await fixture.beginWithWrites(["a", "b"], {
      commit,
      checkSchema: (ts) => void checkedTimestamps.push(ts),
    });
    await fixture.settle(3_000);
    await fixture.run(txn.commit());
    const [request] = fixture.bodies("Prewrite");
    assert.ok(request !== undefined);
    // The checked timestamp is startTs plus the elapsed local time.
    const elapsedMs = (checkedTimestamps[0] ?? 0n) - txn.startTs >> 18n;
    assert.ok(elapsedMs >= 3_000n && elapsedMs < 5_000n, String(elapsedMs));
    assert.equal(request.maxCommitTs, (checkedTimestamps[0] ?? 0n) + (2_000n << 18n));
    assert.equal(checkedTimestamps.length, 1);
    await fixture.settle();
  }
});

test("[TXN-085] [TXN-093] a failed schema check aborts async commit and 1PC before the prewrite", async () => {
  await using fixture = await CommitFixture.start();
  const reason = new Error("the schema has changed");
  for (const mode of ["optimistic", "pessimistic"] as const) {
    const txn = await fixture.begin({ mode, checkSchema: () => Promise.reject(reason) });
    if (mode === "pessimistic") await fixture.run(txn.lock(["a"]));
    txn.put("a", "1");
    fixture.clearSent();
    assert.equal(await failureOf(fixture.run(txn.commit())), reason);
    await fixture.settle();
    assert.deepEqual(fixture.order(), mode === "optimistic" ? [] : ["PessimisticRollback"]);
    assert.deepEqual(await fixture.locked(), []);
  }
});

test("[TXN-083] async commit and 1PC abort before the prewrite if the transaction exceeds its maximum lifetime", async () => {
  await using fixture = await CommitFixture.start();
  for (const commit of ["async", "1pc"] as const) {
    for (const causalConsistency of [false, true]) {
      const txn = await fixture.beginWithWrites(["a"], { commit, causalConsistency });
      fixture.cluster.jumpTso(24 * 3_600_000);
      // With causal consistency, commit skips the TSO request, so the transaction's age is computed from the
      // last cached timestamp.
      if (causalConsistency) await fixture.begin();
      fixture.clearSent();
      await assert.rejects(fixture.run(txn.commit()), { kind: "txn-aborted", startTs: txn.startTs });
      await fixture.settle();
      assert.deepEqual(fixture.order(), [], `${commit} ${causalConsistency}`);
    }
  }
});

test("[TXN-094] the commitTs of an async commit is the largest min_commit_ts returned", async () => {
  for (const largest of ["a", "x"]) {
    await using fixture = await CommitFixture.start();
    const txn = await fixture.beginWithWrites(["a", "x"], { commit: "async", causalConsistency: true });
    const readTs = await fixture.base.ts();
    const snapshot = await fixture.base.snapshot();
    await fixture.run(snapshot.get(`${largest}!`));
    const { commitTs } = await fixture.run(txn.commit());
    await fixture.settle();
    assert.ok(commitTs !== undefined && commitTs > readTs);
    assert.deepEqual(
      fixture.bodies("Commit").map(({ commitVersion, useAsyncCommit }) => [commitVersion, useAsyncCommit]),
      [[commitTs, true], [commitTs, true]],
    );
    assert.deepEqual(await fixture.read("a", "x"), ["a", "x"]);
  }
});

test("[TXN-072] [TXN-094] async commit returns after the prewrite and commits all keys concurrently in the background", async () => {
  await using fixture = await CommitFixture.start({ limits: { batchBytes: 1 } });
  const txn = await fixture.beginWithWrites(["a", "b", "x"], { commit: "async" });
  fixture.fault({ method: "KvCommit" }, fault.delay(1_000));
  const before = fixture.clock.now();
  await fixture.run(txn.commit());
  assert.ok(fixture.clock.now() - before < 500);
  await fixture.settle(2_000);
  const sent = fixture.sent("Commit");
  assert.deepEqual(sent.map(({ body }) => textOf(body.keys)[0]), ["a", "b", "x"]);
  assert.equal(new Set(sent.map(({ at }) => at)).size, 1);
});

test("[TXN-094] async commit falls back to 2PC if a store returns min_commit_ts 0", async () => {
  for (const fallbackResponseIndex of [0, 1]) {
    await using fixture = await withPrewriteResponse((_, responseIndex) =>
      responseIndex === fallbackResponseIndex ? { minCommitTs: 0n } : {}
    );
    const txn = await fixture.beginWithWrites(["a", "x"], { commit: "async" });
    const { path, commitTs } = await fixture.run(txn.commit());
    await fixture.settle();
    assert.equal(path, "2pc");
    assert.ok(
      fixture.bodies("Commit").every((request) =>
        request.commitVersion === commitTs && !request.useAsyncCommit
      ),
    );
    assert.deepEqual(await fixture.read("a", "x"), ["a", "x"]);
  }
});

test("[TXN-093] [TXN-094] async commit and 1PC fall back to 2PC if the commitTs would exceed max_commit_ts", async () => {
  await using fixture = await CommitFixture.start({ limits: { safeWindowMs: -1_000_000 } });
  for (const [commit, keys] of [["async", ["a", "x"]], ["1pc", ["a"]], ["auto", ["a"]]] as const) {
    const txn = await fixture.beginWithWrites(keys, { commit });
    const tsoBefore = fixture.timestamps();
    const { path } = await fixture.run(txn.commit());
    await fixture.settle();
    // One timestamp for min_commit_ts, one for the commitTs.
    assert.deepEqual([path, fixture.timestamps() - tsoBefore], ["2pc", 2]);
    assert.deepEqual(
      fixture.bodies("Commit").map((request) => request.useAsyncCommit),
      keys.map(() => false),
    );
    assert.deepEqual(await fixture.read(...keys), [...keys]);
  }
});

test("[TXN-095] 1PC uses the store's commitTs and sends only the prewrite", async () => {
  await using fixture = await CommitFixture.start();
  for (const mode of ["optimistic", "pessimistic"] as const) {
    const txn = await fixture.begin({ mode });
    if (mode === "pessimistic") await fixture.run(txn.lock(["a"]));
    txn.put("a", mode);
    fixture.clearSent();
    const { commitTs, path } = await fixture.run(txn.commit());
    await fixture.settle();
    assert.deepEqual([path, fixture.order()], ["1pc", ["Prewrite"]]);
    assert.deepEqual([await fixture.read("a"), await fixture.locked()], [[mode], []]);
    // The version is visible at commitTs but not before.
    const at = await fixture.base.snapshot({ ts: commitTs });
    const before = await fixture.base.snapshot({ ts: (commitTs ?? 0n) - 1n as Timestamp });
    assert.notDeepEqual(await fixture.run(at.get("a")), await fixture.run(before.get("a")));
  }
});

test("[TXN-095] a 1PC that the store declines falls back to 2PC, not to async commit", async () => {
  await using fixture = await CommitFixture.start({ limits: { safeWindowMs: -1_000_000 } });
  const txn = await fixture.beginWithWrites(["a", "b"], { commit: "auto" });
  const { path } = await fixture.run(txn.commit());
  await fixture.settle();
  assert.equal(path, "2pc");
  assert.deepEqual(prewriteFlags(fixture), [[true, true]]);
  assert.deepEqual(fixture.bodies("Commit").map(({ useAsyncCommit }) => useAsyncCommit), [false]);
});

test("[TXN-095] a 1PC fallback response with a min_commit_ts is a protocol error and rolls back", async () => {
  await using fixture = await withPrewriteResponse(() => ({ onePcCommitTs: 0n, minCommitTs: 7n }), {
    limits: { safeWindowMs: -1_000_000 },
  });
  const txn = await fixture.beginWithWrites(["a"], { commit: "1pc" });
  await assert.rejects(fixture.run(txn.commit()), { kind: "protocol" });
  await fixture.settle();
  assert.deepEqual(fixture.order(), ["Prewrite", "BatchRollback"]);
  assert.deepEqual(await fixture.locked(), []);
});

test("[TXN-095] an unexpected one_pc_commit_ts in the response returns an undetermined error without a rollback", async () => {
  await using fixture = await withPrewriteResponse(() => ({ onePcCommitTs: 7n }));
  const txn = await fixture.beginWithWrites(["a"], { commit: "2pc" });
  await assert.rejects(fixture.run(txn.commit()), { kind: "undetermined" });
  await fixture.settle();
  assert.deepEqual([fixture.order(), txn.state], [["Prewrite"], "undetermined"]);
});

test("[TXN-097] only the primary's prewrite lists the secondaries", async () => {
  await using fixture = await CommitFixture.start({ limits: { batchBytes: 2 } });
  const txn = await fixture.beginWithWrites(["b", "c", "d", "x"], { commit: "async" });
  await fixture.run(txn.commit());
  assert.deepEqual(
    fixture.bodies("Prewrite").map(({ mutations, secondaries }) => [
      textOf(mutations.map(({ key }) => key)).join(""),
      textOf(secondaries).join(""),
    ]),
    [["b", "cdx"], ["c", ""], ["d", ""], ["x", ""]],
  );
});

test("[TXN-097] after a region split, the batch with the primary lists the secondaries", async () => {
  await using fixture = await CommitFixture.start();
  const txn = await fixture.begin({ mode: "pessimistic", commit: "async" });
  await fixture.run(txn.lock(["f"]));
  for (const key of ["a", "f"]) txn.put(key, key);
  await fixture.run(txn.lock(["a"]));
  await fixture.cluster.split("e");
  fixture.clearSent();
  await fixture.run(txn.commit());
  assert.deepEqual(
    fixture.bodies("Prewrite").slice(1).map(({ mutations, secondaries }) => [
      textOf(mutations.map(({ key }) => key)).join(""),
      textOf(secondaries).join(""),
    ]),
    [["f", "a"], ["a", ""]],
  );
});
