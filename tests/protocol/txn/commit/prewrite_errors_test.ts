// SPDX-License-Identifier: Apache-2.0
// Prewrite errors: conflicting locks, existing keys, failed assertions and lost responses.

import assert from "node:assert/strict";
import { test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { KeyErrorSchema, Op } from "../../../../gen/kvrpcpb_pb.ts";
import { fault } from "../../../../src/playground/mod.ts";
import type { PrewriteResponse } from "../../../../src/rpc/commands/bodies.ts";
import type { KeyExistsError, WriteConflictError } from "../../../../src/errors.ts";
import { physicalMsOf } from "../../../../src/types.ts";
import { bytes } from "../../../helpers/fake_store.ts";
import { CommitFixture, failureOf, textOf } from "../../../helpers/commit_fixture.ts";

function keysOf(mutations: readonly { readonly key: Uint8Array }[]): string {
  return textOf(mutations.map(({ key }) => key)).join("");
}

test("[TXN-076] inserting an existing key fails with the key and the attempted value", async () => {
  await using fixture = await CommitFixture.start();
  await fixture.base.put("a");
  const txn = await fixture.begin();
  txn.insert("a", "mine");
  const error = await failureOf(fixture.run(txn.commit())) as KeyExistsError;
  assert.deepEqual([error.kind, error.key, error.value], ["key-exists", bytes("a"), bytes("mine")]);
  // The value is not serialized with the error.
  assert.ok(!JSON.stringify(error).includes("mine"));
});

test("[TXN-076] AlreadyExist for a key that was not inserted is a protocol error", async () => {
  await using fixture = await CommitFixture.start({
    client: {
      interceptors: [async (call, next) => {
        const response = await next(call);
        if (call.method !== "KvPrewrite") return response;
        const alreadyExist = { key: bytes("a") };
        return { ...response as PrewriteResponse, errors: [create(KeyErrorSchema, { alreadyExist })] };
      }],
    },
  });
  const txn = await fixture.beginWithWrites(["a"], { commit: "2pc" });
  await assert.rejects(fixture.run(txn.commit()), { kind: "protocol" });
});

test("[TXN-076] a prewrite fails with a write conflict on the lock of a younger transaction", async () => {
  await using fixture = await CommitFixture.start();
  const txn = await fixture.beginWithWrites(["a"], { commit: "2pc" });
  const youngerTs = await fixture.base.ts();
  await fixture.base.prewrite(["a"], { startTs: youngerTs });
  fixture.clearSent();
  const error = await failureOf(fixture.run(txn.commit())) as WriteConflictError;
  assert.deepEqual(
    [error.kind, error.key, error.startTs, error.conflictTs, error.conflictCommitTs, error.reason],
    ["write-conflict", bytes("a"), txn.startTs, youngerTs, 0n, "optimistic"],
  );
  assert.deepEqual(fixture.bodies("CheckTxnStatus"), []);
});

test("[TXN-076] a prewrite waits for an older lock until it expires, then resolves it", async () => {
  await using fixture = await CommitFixture.start();
  await fixture.beginWithWrites(["a"]);
  const olderTs = await fixture.base.ts();
  await fixture.base.prewrite(["a", "b"], { startTs: olderTs, ttlMs: 2_000n });
  const txn = await fixture.beginWithWrites(["a"], { commit: "2pc" });
  const before = fixture.clock.now();
  await fixture.run(txn.commit());
  const waitedMs = fixture.clock.now() - before;
  assert.ok(waitedMs >= 1_000 && waitedMs < 4_000, String(waitedMs));
  const checks = fixture.bodies("CheckTxnStatus").map((
    request,
  ) => [
    textOf([request.primaryKey])[0],
    request.lockTs,
    request.callerStartTs,
    request.resolvingPessimisticLock,
  ]);
  assert.ok(checks.length > 1);
  for (const request of checks) assert.deepEqual(request, ["a", olderTs, txn.startTs, false]);
  assert.deepEqual(await fixture.read("a"), ["a"]);
});

test('[TXN-087] with onLock "conflict", an older lock is an immediate write conflict', async () => {
  await using fixture = await CommitFixture.start();
  const olderTs = await fixture.base.ts();
  await fixture.base.prewrite(["a"], { startTs: olderTs, ttlMs: 1n });
  for (const mode of ["optimistic", "pessimistic"] as const) {
    const txn = await fixture.begin({ commit: "2pc", onLock: "conflict", mode });
    txn.insert("a", "1", { lazy: true });
    fixture.clearSent();
    const error = await failureOf(fixture.run(txn.commit())) as WriteConflictError;
    assert.deepEqual([error.kind, error.conflictTs, error.reason], ["write-conflict", olderTs, "optimistic"]);
    assert.deepEqual(fixture.bodies("CheckTxnStatus"), []);
  }
});

test("[TXN-076] a prewrite checks each shared lock on a key against that lock's primary", async () => {
  await using fixture = await CommitFixture.start();
  const holders = [];
  for (const primary of ["p", "q"]) {
    const holder = await fixture.begin({ mode: "pessimistic" });
    await fixture.run(holder.lock([primary]));
    await fixture.run(holder.lock(["s"], { shared: true }));
    holders.push(holder);
  }
  // The commit waits until both holders have released their locks.
  const txn = await fixture.beginWithWrites(["s"], { commit: "2pc" });
  const commitPromise = txn.commit();
  await fixture.settle(500);
  assert.equal(txn.state, "committing");
  const checks = new Set(fixture.bodies("CheckTxnStatus").map(({ primaryKey }) => textOf([primaryKey])[0]));
  assert.deepEqual(checks, new Set(["p", "q"]));
  for (const holder of holders) await fixture.run(holder.rollback());
  await fixture.run(commitPromise);
  assert.deepEqual(await fixture.read("s"), ["s"]);
});

test("[TXN-076] [TXN-086] a failed assertion does not cancel the other prewrite batches, and is reported if they succeed", async () => {
  await using fixture = await CommitFixture.start();
  const txn = await fixture.beginWithWrites(["a", "x"], { commit: "2pc" });
  txn.assertExists("a");
  fixture.fault({ method: "KvPrewrite", key: "x" }, fault.delay(100));
  await assert.rejects(fixture.run(txn.commit()), { kind: "assertion-failed" });
  await fixture.settle(1_000);
  assert.deepEqual(fixture.order(), ["Prewrite", "Prewrite", "BatchRollback", "BatchRollback"]);
  assert.deepEqual(await fixture.locked(), []);
});

test("[TXN-076] [TXN-086] a write conflict takes precedence over an earlier failed assertion", async () => {
  await using fixture = await CommitFixture.start();
  const txn = await fixture.beginWithWrites(["a", "x"], { commit: "2pc" });
  txn.assertExists("a");
  await fixture.base.put("x");
  fixture.fault({ method: "KvPrewrite", key: "x" }, fault.delay(100));
  await assert.rejects(fixture.run(txn.commit()), { kind: "write-conflict" });
});

test("[TXN-071] [TXN-076] the first failed batch cancels the others", async () => {
  await using fixture = await CommitFixture.start();
  const txn = await fixture.beginWithWrites(["a", "x"], { commit: "2pc" });
  await fixture.base.put("a");
  fixture.fault({ method: "KvPrewrite", key: "x" }, fault.delay(20_000));
  const before = fixture.clock.now();
  await assert.rejects(fixture.run(txn.commit()), { kind: "write-conflict" });
  assert.ok(fixture.clock.now() - before < 5_000);
});

test("[TXN-086] an assertion that failed at lock time is reported only if the prewrite succeeds", async () => {
  await using fixture = await CommitFixture.start();
  await fixture.base.put("a", "b");
  const locked = async (): Promise<Awaited<ReturnType<typeof fixture.begin>>> => {
    const txn = await fixture.begin({ mode: "pessimistic" });
    await fixture.run(txn.lock(["a", "b"]));
    txn.put("a", "1");
    txn.put("b", "2");
    txn.assertNotExists("b");
    fixture.clearSent();
    return txn;
  };
  const txn = await locked();
  await assert.rejects(fixture.run(txn.commit()), { kind: "assertion-failed" });
  await fixture.settle();
  // 1PC and async commit are disabled, because they would commit in the prewrite.
  assert.deepEqual(
    fixture.bodies("Prewrite").map(({ tryOnePc, useAsyncCommit }) => [tryOnePc, useAsyncCommit]),
    [[false, false]],
  );
  assert.deepEqual(fixture.order(), ["Prewrite", "BatchRollback"]);
  assert.deepEqual(await fixture.locked(), []);

  // A lost pessimistic lock may have caused the assertion failure, so it takes precedence.
  const lostLockTxn = await locked();
  fixture.cluster.losePessimisticLocks("a");
  await fixture.base.put("a");
  await assert.rejects(fixture.run(lostLockTxn.commit()), { kind: "txn-aborted" });
});

test('[TXN-086] assertions "off" ignores a false assertion', async () => {
  await using fixture = await CommitFixture.start();
  const txn = await fixture.begin({ mode: "pessimistic", assertions: "off" });
  await fixture.run(txn.lock(["a"]));
  txn.put("a", "1");
  txn.assertExists("a");
  await fixture.run(txn.commit());
  assert.deepEqual(await fixture.read("a"), ["1"]);
});

test("[TXN-077] after a lost response, every prewrite of those keys sets is_retry_request", async () => {
  await using fixture = await CommitFixture.start({ client: { attemptTimeoutMs: 1_000 } });
  const txn = await fixture.beginWithWrites(["a", "f"], { commit: "2pc" });
  fixture.fault("KvPrewrite", fault.dropResponse());
  fixture.fault({ method: "KvPrewrite", skip: 1, times: 1 }, fault.delay(1));
  const commitPromise = txn.commit();
  await fixture.settle(500);
  await fixture.cluster.split("e");
  await fixture.run(commitPromise);
  assert.deepEqual(
    fixture.bodies("Prewrite").map(({ mutations, context }) => [keysOf(mutations), context?.isRetryRequest]),
    [["af", false], ["af", true], ["a", true], ["f", true]],
  );
});

test("[TXN-077] a prewrite regrouped after a region error does not set is_retry_request", async () => {
  await using fixture = await CommitFixture.start();
  const txn = await fixture.beginWithWrites(["a", "f"], { commit: "2pc" });
  await fixture.cluster.split("e");
  await fixture.run(txn.commit());
  assert.deepEqual(
    fixture.bodies("Prewrite").map(({ mutations, context }) => [keysOf(mutations), context?.isRetryRequest]),
    [["af", false], ["a", false], ["f", false]],
  );
});

test("[TXN-035] [TXN-082] a CheckNotExists key is neither the primary nor a secondary, and is not committed", async () => {
  await using fixture = await CommitFixture.start();
  for (const commit of ["async", "2pc"] as const) {
    const txn = await fixture.beginWithWrites(["b", "c", "x"], { commit });
    txn.insert("a", "1");
    txn.delete("a");
    await fixture.run(txn.commit());
    await fixture.settle();
    const prewrites = fixture.bodies("Prewrite");
    assert.deepEqual(
      prewrites.flatMap(({ mutations }) => mutations.map(({ op }) => op)).sort(),
      [Op.Put, Op.Put, Op.Put, Op.CheckNotExists].sort(),
    );
    assert.deepEqual(new Set(prewrites.map(({ primaryLock }) => textOf([primaryLock])[0])), new Set(["b"]));
    // Async commit is disabled, because recovery could not determine whether the check passed.
    assert.deepEqual(prewrites.map((request) => [request.useAsyncCommit, request.secondaries]), [
      [false, []],
      [
        false,
        [],
      ],
    ]);
    assert.deepEqual(fixture.bodies("Commit").flatMap(({ keys }) => textOf(keys)).sort(), ["b", "c", "x"]);
    assert.deepEqual(await fixture.locked(), []);
  }
});

for (const commit of ["2pc", "async", "1pc"] as const) {
  test(`[TXN-035] [TXN-082] a transaction with only CheckNotExists keys succeeds if they are absent (${commit})`, async () => {
    await using fixture = await CommitFixture.start();
    await fixture.base.put("y");
    fixture.clearSent();
    const commitChecksOnly = async (...keys: string[]): Promise<unknown> => {
      const txn = await fixture.begin({ commit });
      for (const key of keys) {
        txn.insert(key, "1");
        txn.delete(key);
      }
      return await fixture.run(txn.commit());
    };
    await commitChecksOnly("a", "x");
    await fixture.settle();
    // The first key serves as a placeholder primary; no lock refers to it.
    assert.deepEqual(textOf([fixture.bodies("Prewrite")[0]?.primaryLock ?? bytes("none")]), ["a"]);
    assert.deepEqual([fixture.bodies("Commit"), await fixture.locked()], [[], []]);
    await assert.rejects(commitChecksOnly("a", "y"), { kind: "key-exists" });
  });
}

test("[TXN-035] a key with a shared lock is never the primary", async () => {
  await using fixture = await CommitFixture.start();
  const txn = await fixture.begin({ mode: "pessimistic" });
  await assert.rejects(fixture.run(txn.lock(["a"], { shared: true })), { kind: "misuse" });
  await fixture.run(txn.lock(["b"]));
  await fixture.run(txn.lock(["a"], { shared: true }));
  txn.put("c", "1");
  await fixture.run(txn.commit());
  await fixture.settle();
  const prewrites = fixture.bodies("Prewrite");
  assert.deepEqual(new Set(prewrites.map(({ primaryLock }) => textOf([primaryLock])[0])), new Set(["b"]));
  assert.deepEqual(prewrites.map(({ tryOnePc, useAsyncCommit }) => tryOnePc || useAsyncCommit), [false]);
  assert.deepEqual(
    prewrites[0]?.mutations.map(({ op }) => op),
    [Op.SharedLock, Op.Lock, Op.Put],
  );
  assert.deepEqual(await fixture.locked(), []);
});

test("[TXN-035] the primary of a pessimistic transaction is the smallest key of its first lock call", async () => {
  await using fixture = await CommitFixture.start();
  const txn = await fixture.begin({ mode: "pessimistic", commit: "2pc" });
  await fixture.run(txn.lock(["y", "x"]));
  txn.put("a", "1");
  await fixture.run(txn.commit());
  assert.deepEqual(
    new Set(fixture.bodies("Prewrite").map(({ primaryLock }) => textOf([primaryLock])[0])),
    new Set(["x"]),
  );
});

test("[TXN-034] [TXN-037] a filtered write is dropped, and its pessimistic lock is released", async () => {
  await using fixture = await CommitFixture.start();
  const filterCalls: unknown[] = [];
  const txn = await fixture.begin({
    mode: "pessimistic",
    filter: ({ key, value, isInsert, isLocked }) => {
      filterCalls.push([
        ...textOf([key]),
        value === undefined ? undefined : textOf([value])[0],
        isInsert,
        isLocked,
      ]);
      return key[0] === "d".charCodeAt(0);
    },
  });
  await fixture.run(txn.lock(["a", "c"]));
  txn.put("a", "1");
  txn.insert("b", "2");
  txn.delete("c");
  txn.put("d", "4");
  txn.delete("e");
  fixture.clearSent();
  await fixture.run(txn.commit());
  await fixture.settle();
  assert.deepEqual(filterCalls, [
    ["a", "1", false, true],
    ["b", "2", true, false],
    ["c", undefined, false, true],
    ["d", "4", false, false],
    ["e", undefined, false, false],
  ]);
  assert.deepEqual(
    fixture.bodies("Prewrite").flatMap(({ mutations }) =>
      mutations.map(({ op, key }) => [op, textOf([key])[0]])
    ),
    [[Op.Lock, "a"], [Op.Lock, "c"], [Op.Put, "d"]],
  );
  // The commit does not lock filtered keys.
  assert.deepEqual(fixture.bodies("PessimisticLock").map(({ mutations }) => keysOf(mutations)), ["d"]);
  assert.deepEqual(await fixture.locked(), []);
  assert.deepEqual(await fixture.read("a", "b", "c", "d"), [undefined, undefined, undefined, "4"]);
});

test("[TXN-037] a filter that throws fails the commit, and one that drops every write sends no request", async () => {
  await using fixture = await CommitFixture.start();
  const reason = new Error("no");
  const failingTxn = await fixture.beginWithWrites(["a"], {
    filter: () => {
      throw reason;
    },
  });
  assert.equal(await failureOf(fixture.run(failingTxn.commit())), reason);
  assert.equal(failingTxn.state, "rolled-back");
  const emptyTxn = await fixture.beginWithWrites(["a"], { filter: () => false });
  assert.deepEqual(await fixture.run(emptyTxn.commit()), { commitTs: undefined, path: "none" });
  assert.deepEqual(fixture.order(), []);
});

test("[TXN-123] heartbeats keep the primary alive during a slow commit and stop afterwards", async () => {
  for (const [method, key] of [["KvPrewrite", "x"], ["KvCommit", "a"]] as const) {
    await using fixture = await CommitFixture.start({ client: { attemptTimeoutMs: 30_000 } });
    const txn = await fixture.beginWithWrites(["a", "x"], { commit: "2pc" });
    const startedAt = fixture.clock.now();
    fixture.fault({ method, key, times: 1 }, fault.delay(15_000));
    await fixture.run(txn.commit());
    await fixture.settle(60_000);
    const heartbeats = fixture.sent("TxnHeartBeat");
    assert.deepEqual(heartbeats.map(({ at }) => at - startedAt), [1_500, 3_000, 6_000, 12_000]);
    for (const { at, body: { primaryLock, startVersion, adviseLockTtl } } of heartbeats) {
      assert.deepEqual([textOf([primaryLock])[0], startVersion], ["a", txn.startTs]);
      // The TTL bounds the wait after a client crash.
      const ttlMs = Math.min(2 * (at - startedAt), 18_000);
      assert.equal(Number(adviseLockTtl) + physicalMsOf(txn.startTs) - at, ttlMs);
    }
    assert.deepEqual(await fixture.read("a", "x"), ["a", "x"]);
  }
});

test("[TXN-123] a commit that waits for a lock sends no heartbeats, so a deadlock ends when its lock TTL expires", async () => {
  for (const commit of ["auto", "2pc"] as const) {
    await using fixture = await CommitFixture.start();
    const pessimisticTxn = await fixture.begin({ mode: "pessimistic" });
    await fixture.run(pessimisticTxn.getForUpdate("x"));
    pessimisticTxn.put("x", "locked");
    // Prewrites "a" and waits for "x", whose holder then requests "a".
    const committingTxn = await fixture.beginWithWrites(["a", "x"], { commit });
    const before = fixture.clock.now();
    const commitError = failureOf(committingTxn.commit());
    await fixture.settle(100);
    const locked = pessimisticTxn.getForUpdate("a").then(async () => {
      pessimisticTxn.put("a", "locked");
      await pessimisticTxn.commit();
      return fixture.clock.now();
    });
    const [finishedAt, { kind }] = await fixture.run(Promise.all([locked, commitError])) as [
      number,
      { kind: string },
    ];
    assert.ok(finishedAt - before < 4_000, `it took ${finishedAt - before} ms`);
    assert.equal(kind, "write-conflict");
    assert.deepEqual(await fixture.read("a", "x"), ["locked", "locked"]);
  }
});

test("[TXN-076] of two transactions that prewrite each other's keys, the older fails and the younger commits", async () => {
  await using fixture = await CommitFixture.start();
  const olderTxn = await fixture.beginWithWrites(["a", "x"], { commit: "2pc" });
  const youngerTxn = await fixture.begin({ commit: "2pc" });
  for (const key of ["a", "x"]) youngerTxn.put(key, "younger");
  // Each transaction locks one key and encounters the other's lock on the second key.
  const [first, second] = ["a", "x"].map((key) => fixture.cluster.regionOf(key).id);
  fixture.fault({ method: "KvPrewrite", regionId: second, times: 1 }, fault.delay(1_000));
  fixture.fault({ method: "KvPrewrite", regionId: first, skip: 1, times: 1 }, fault.delay(1_000));
  const before = fixture.clock.now();
  const commits = [failureOf(olderTxn.commit()), youngerTxn.commit().then(() => "committed")];
  const outcomes = await fixture.run(Promise.all(commits)) as [{ kind: string }, string];
  assert.deepEqual([outcomes[0].kind, outcomes[1]], ["write-conflict", "committed"]);
  assert.ok(fixture.clock.now() - before < 10_000);
  assert.deepEqual(await fixture.read("a", "x"), ["younger", "younger"]);
});
