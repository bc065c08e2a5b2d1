// SPDX-License-Identifier: Apache-2.0
// The requests that pipelined transactions send.

import assert from "node:assert/strict";
import { test } from "node:test";
import { AssertionLevel, Op } from "../../../../gen/kvrpcpb_pb.ts";
import { fault } from "../../../../src/playground/mod.ts";
import { CommitFixture, textOf } from "../../../helpers/commit_fixture.ts";
import { rejectsKind } from "../../../helpers/error_kind.ts";

const FLUSH_EVERY_WRITE = { pipelined: { flushBytes: 1 } } as const;

/** Returns the keys of each Flush request, by generation. */
function flushesOf(fixture: CommitFixture): Record<string, string[]> {
  const flushes: Record<string, string[]> = {};
  for (const { generation, mutations } of fixture.bodies("Flush")) {
    (flushes[`${generation}`] ??= []).push(textOf(mutations.map(({ key }) => key)).join(""));
  }
  return flushes;
}

test("[TXN-130] [TXN-131] [TXN-132] flushes carry increasing generations, one primary and the pipelined request source", async () => {
  await using fixture = await CommitFixture.start();
  const txn = await fixture.begin({ ...FLUSH_EVERY_WRITE, assertions: "fast" });
  txn.insert("c", "gone");
  txn.delete("c");
  await fixture.run(txn.ready());
  txn.insert("b", "new");
  txn.delete("z");
  await fixture.run(txn.ready());
  txn.put("a", "3");
  await fixture.run(txn.commit());
  await fixture.settle(1_000);
  assert.deepEqual(flushesOf(fixture), { "1": ["c"], "2": ["b", "z"], "3": ["a"] });
  const bodies = fixture.bodies("Flush");
  assert.deepEqual(
    bodies.flatMap(({ mutations }) => mutations.map(({ op }) => op)),
    [Op.CheckNotExists, Op.Insert, Op.Del, Op.Put],
  );
  // A CheckNotExists key is not locked, so it cannot remain the primary.
  assert.deepEqual(textOf(bodies.map(({ primaryKey }) => primaryKey)), ["c", "b", "b", "b"]);
  for (const { startTs, minCommitTs, lockTtl, assertionLevel, context } of bodies) {
    assert.deepEqual([startTs, minCommitTs], [txn.startTs, txn.startTs + 1n]);
    assert.ok(lockTtl >= 18_000n && lockTtl < 19_000n, `${lockTtl}`);
    assert.equal(assertionLevel, AssertionLevel.Fast);
    assert.equal(context?.requestSource, "leader_external_pdml");
  }
  assert.deepEqual(textOf(fixture.bodies("Commit").flatMap(({ keys }) => keys)), ["b"]);
  assert.equal(fixture.bodies("ResolveLock")[0]?.context?.requestSource, "leader_external_pdml");
  assert.deepEqual(await fixture.read("a", "b", "c", "z"), ["3", "new", undefined, undefined]);
});

test("[TXN-132] flushes are batched by region and by size", async () => {
  await using fixture = await CommitFixture.start({ limits: { batchBytes: 10 } });
  const txn = await fixture.begin({ pipelined: { flushBytes: 1 } });
  for (const key of ["x", "d", "a", "c", "b", "z", "y"]) txn.put(key, `${key}${key}${key}${key}`);
  txn.put("e", "e".repeat(50));
  txn.put("f", "f");
  await fixture.run(txn.ready());
  await fixture.run(txn.commit());
  assert.deepEqual(Object.values(flushesOf(fixture)).map((keys) => keys.sort()), [[
    "ab",
    "cd",
    "e",
    "f",
    "xy",
    "z",
  ]]);
});

test("[TXN-132] flushConcurrency bounds the Flush requests in flight", async () => {
  for (const flushConcurrency of [1, 3]) {
    await using fixture = await CommitFixture.start({ limits: { batchBytes: 1 } });
    const txn = await fixture.begin({ pipelined: { flushBytes: 1, flushConcurrency } });
    fixture.fault({ method: "KvFlush" }, fault.delay(100));
    for (const key of "abcdef") txn.put(key, key);
    await fixture.run(txn.commit());
    const times = fixture.sent("Flush").map(({ at }) => at);
    assert.equal(times.length, 6);
    assert.equal(new Set(times).size, 6 / flushConcurrency);
  }
});

test("[TXN-132] a flush is idempotent across lost, duplicated and retried requests and splits", async () => {
  const effects = [
    fault.dropResponse(),
    fault.dropRequest(),
    fault.staleCommand({ isExecuted: true }),
    fault.duplicate(),
  ];
  for (const effect of effects) {
    await using fixture = await CommitFixture.start({ client: { attemptTimeoutMs: 1_000 } });
    const txn = await fixture.beginWithWrites([], FLUSH_EVERY_WRITE);
    for (const value of ["1", "2"]) {
      fixture.fault("KvFlush", effect);
      for (const key of ["a", "b", "c"]) txn.put(key, value);
      await fixture.run(txn.ready());
      await fixture.cluster.split(value === "1" ? "b" : "c");
    }
    await fixture.run(txn.commit());
    assert.deepEqual(await fixture.read("a", "b", "c"), ["2", "2", "2"]);
  }
});

test("[TXN-130] a transaction does not check the status of its own flushed locks", async () => {
  await using fixture = await CommitFixture.start();
  const txn = await fixture.beginWithWrites(["a", "z"], FLUSH_EVERY_WRITE);
  await fixture.settle(1_000);
  assert.equal((await fixture.run(txn.scan({}).toArray())).length, 2);
  assert.equal((await fixture.run(txn.batchGet(["a", "b", "z"]))).size, 2);
  assert.deepEqual(fixture.sent("CheckTxnStatus"), []);
  // TiKV 8.0 needs resolved_locks to skip these locks; newer versions do not.
  const resolvedLockLists = fixture.contexts("Scan").map(({ resolvedLocks }) => resolvedLocks);
  assert.deepEqual(resolvedLockLists, [[txn.startTs], [txn.startTs]]);
  await fixture.run(txn.commit());
});

test("[TXN-136] BroadcastTxnStatus follows each successful heartbeat, commit and rollback", async () => {
  await using fixture = await CommitFixture.start();
  const broadcasts = (): string[][] => {
    const statuses = fixture.bodies("BroadcastTxnStatus").flatMap(({ txnStatus }) => txnStatus);
    fixture.clearSent();
    return statuses.map((status) => {
      assert.equal(status.startTs, txn.startTs);
      const fields = ["minCommitTs", "commitTs", "rolledBack", "isCompleted"] as const;
      return fields.filter((name) => Boolean(status[name]));
    });
  };
  let txn = await fixture.beginWithWrites(["a", "z"], FLUSH_EVERY_WRITE);
  await fixture.settle(1_000);
  assert.deepEqual(broadcasts(), []);
  await fixture.settle(10_000);
  const heartbeatMinCommitTs = fixture.bodies("TxnHeartBeat").at(-1)?.minCommitTs ?? 0n;
  assert.ok(heartbeatMinCommitTs > txn.startTs);
  for (const { txnStatus } of fixture.bodies("BroadcastTxnStatus")) {
    assert.equal(txnStatus[0]?.minCommitTs, heartbeatMinCommitTs);
  }
  assert.deepEqual(broadcasts(), Array(3).fill(["minCommitTs"]));
  const { commitTs = 0n } = await fixture.run(txn.commit());
  // TiKV panics on a commitTs below the broadcast min_commit_ts.
  assert.ok(commitTs > heartbeatMinCommitTs);
  await fixture.settle(1_000);
  assert.deepEqual(broadcasts(), Array(3).fill(["commitTs"]));
  await fixture.settle(5_000);
  assert.deepEqual(broadcasts(), Array(3).fill(["commitTs", "isCompleted"]));
  await fixture.settle(60_000);
  assert.deepEqual(broadcasts(), []);

  txn = await fixture.beginWithWrites(["a", "z"], FLUSH_EVERY_WRITE);
  await fixture.settle(1_000);
  await fixture.run(txn.rollback());
  await fixture.settle(1_000);
  assert.deepEqual(broadcasts(), Array(3).fill(["rolledBack"]));
  await fixture.settle(5_000);
  assert.deepEqual(broadcasts(), Array(3).fill(["rolledBack", "isCompleted"]));
});

test("if heartbeats to the primary fail, no status is broadcast and the commit aborts without a flush", async () => {
  await using fixture = await CommitFixture.start();
  const txn = await fixture.beginWithWrites(["a"], FLUSH_EVERY_WRITE);
  fixture.fault({ method: "KvTxnHeartBeat" }, fault.dropRequest());
  await fixture.settle(130_000);
  assert.ok(fixture.sent("TxnHeartBeat").length > 5);
  assert.equal(fixture.sent("BroadcastTxnStatus").length, 0);
  fixture.clearSent();
  await rejectsKind(fixture.run(txn.commit()), "txn-aborted");
  assert.equal(fixture.sent("Flush").length, 0);
});

test("[TXN-135] ResolveLock is sent only to the regions with flushed keys, even after a split", async () => {
  for (const end of ["commit", "rollback"] as const) {
    await using fixture = await CommitFixture.start({ cluster: { splitKeys: ["d", "h", "m", "t"] } });
    const txn = await fixture.beginWithWrites(["b", "c", "m"], {
      pipelined: { flushBytes: 1, resolveConcurrency: 1 },
    });
    await fixture.settle(1_000);
    await fixture.cluster.split("c");
    fixture.fault("KvResolveLock", fault.dropResponse());
    await fixture.run<unknown>(txn[end]());
    await fixture.settle(60_000);
    assert.deepEqual(await fixture.locked(), [], end);
    // Three regions have locks, plus one retry for the lost response.
    assert.equal(fixture.bodies("ResolveLock").length, 4);
    const expected = end === "commit" ? ["b", "c", "m"] : [undefined, undefined, undefined];
    assert.deepEqual(await fixture.read("b", "c", "m"), expected);
  }
});

test("[TXN-135] the first ResolveLock of each region is not sent as a retry", async () => {
  for (const resolveConcurrency of [1, 3]) {
    await using fixture = await CommitFixture.start({ cluster: { splitKeys: ["b", "c"] } });
    const options = { pipelined: { flushBytes: 1, resolveConcurrency } };
    const txn = await fixture.beginWithWrites(["a", "b", "c"], options);
    await fixture.run(txn.commit());
    await fixture.settle(1_000);
    assert.deepEqual(
      fixture.bodies("ResolveLock").map(({ context }) => [context?.isRetryRequest, context?.requestSource]),
      Array(3).fill([false, "leader_external_pdml"]),
    );
  }
});

test("[TXN-135] a lost BroadcastTxnStatus does not delay lock resolution", async () => {
  await using fixture = await CommitFixture.start();
  const txn = await fixture.beginWithWrites(["a", "z"], FLUSH_EVERY_WRITE);
  fixture.fault({ method: "BroadcastTxnStatus" }, fault.dropRequest());
  await fixture.run(txn.commit());
  await fixture.settle(100);
  assert.deepEqual(await fixture.locked(), []);
});

test("[TXN-135] an unavailable region does not block lock resolution in other regions", async () => {
  for (const effect of [fault.dropRequest(), fault.regionNotFound()]) {
    for (const end of ["commit", "rollback"] as const) {
      await using fixture = await CommitFixture.start({ cluster: { splitKeys: ["b", "c", "d"] } });
      const options = { pipelined: { flushBytes: 1, resolveConcurrency: 1 } };
      const txn = await fixture.beginWithWrites(["a", "b", "c", "d"], options);
      await fixture.settle(1_000);
      fixture.fault({ method: "KvResolveLock", regionId: fixture.cluster.regionOf("b").id }, effect);
      await fixture.run<unknown>(txn[end]());
      await fixture.settle(60_000);
      assert.deepEqual(await fixture.locked(), ["b"], `${end}, ${effect.type}`);
    }
  }
});
