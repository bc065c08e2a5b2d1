// SPDX-License-Identifier: Apache-2.0
// Transactions that write to stores while they still run, as stores see them.

import assert from "node:assert/strict";
import { test } from "node:test";
import { AssertionLevel, Op } from "../../../../gen/kvrpcpb_pb.ts";
import { fault } from "../../../../src/playground/mod.ts";
import { CommitWorld, textOf } from "../../../helpers/commit_world.ts";
import { rejectsKind } from "../../../helpers/error_kind.ts";

const EACH = { pipelined: { flushBytes: 1 } } as const;

/** The keys of the requests of each flush, in order. */
function flushesOf(world: CommitWorld): Record<string, string[]> {
  const flushes: Record<string, string[]> = {};
  for (const { generation, mutations } of world.bodies("Flush")) {
    (flushes[`${generation}`] ??= []).push(textOf(mutations.map(({ key }) => key)).join(""));
  }
  return flushes;
}

test("[TXN-130] [TXN-131] [TXN-132] flushes are counted, name one primary, and say what they are for", async () => {
  await using world = await CommitWorld.start();
  const txn = await world.begin({ ...EACH, assertions: "fast" });
  txn.insert("c", "gone");
  txn.delete("c");
  await world.run(txn.ready());
  txn.insert("b", "new");
  txn.delete("z");
  await world.run(txn.ready());
  txn.put("a", "3");
  await world.run(txn.commit());
  await world.settle(1_000);
  assert.deepEqual(flushesOf(world), { "1": ["c"], "2": ["b", "z"], "3": ["a"] });
  const bodies = world.bodies("Flush");
  assert.deepEqual(
    bodies.flatMap(({ mutations }) => mutations.map(({ op }) => op)),
    [Op.CheckNotExists, Op.Insert, Op.Del, Op.Put],
  );
  // What is only checked has no lock, and stands for nobody.
  assert.deepEqual(textOf(bodies.map(({ primaryKey }) => primaryKey)), ["c", "b", "b", "b"]);
  for (const { startTs, minCommitTs, lockTtl, assertionLevel, context } of bodies) {
    assert.deepEqual([startTs, minCommitTs], [txn.startTs, txn.startTs + 1n]);
    assert.ok(lockTtl >= 18_000n && lockTtl < 19_000n, `${lockTtl}`);
    assert.equal(assertionLevel, AssertionLevel.Fast);
    assert.equal(context?.requestSource, "leader_external_pdml");
  }
  assert.deepEqual(textOf(world.bodies("Commit").flatMap(({ keys }) => keys)), ["b"]);
  assert.equal(world.bodies("ResolveLock")[0]?.context?.requestSource, "leader_external_pdml");
  assert.deepEqual(await world.read("a", "b", "c", "z"), ["3", "new", undefined, undefined]);
});

test("[TXN-132] [T-78] flushes are cut by regions, and by the bytes of keys and values", async () => {
  await using world = await CommitWorld.start({ limits: { batchBytes: 10 } });
  const txn = await world.begin({ pipelined: { flushBytes: 1 } });
  for (const key of ["x", "d", "a", "c", "b", "z", "y"]) txn.put(key, `${key}${key}${key}${key}`);
  txn.put("e", "e".repeat(50));
  txn.put("f", "f");
  await world.run(txn.ready());
  await world.run(txn.commit());
  assert.deepEqual(Object.values(flushesOf(world)).map((keys) => keys.sort()), [[
    "ab",
    "cd",
    "e",
    "f",
    "xy",
    "z",
  ]]);
});

test("[TXN-132] a flush has as many requests on their way as it may have", async () => {
  for (const flushConcurrency of [1, 3]) {
    await using world = await CommitWorld.start({ limits: { batchBytes: 1 } });
    const txn = await world.begin({ pipelined: { flushBytes: 1, flushConcurrency } });
    world.fault({ method: "KvFlush" }, fault.delay(100));
    for (const key of "abcdef") txn.put(key, key);
    await world.run(txn.commit());
    const times = world.sent("Flush").map(({ at }) => at);
    assert.equal(times.length, 6);
    assert.equal(new Set(times).size, 6 / flushConcurrency);
  }
});

test("[TXN-132] a flush is done once, whatever becomes of its answers and its region", async () => {
  const troubles = [
    fault.dropReply(),
    fault.dropRequest(),
    fault.staleCommand({ isExecuted: true }),
    fault.duplicate(),
  ];
  for (const effect of troubles) {
    await using world = await CommitWorld.start({ client: { attemptTimeoutMs: 1_000 } });
    const txn = await world.writing([], EACH);
    for (const value of ["1", "2"]) {
      world.fault("KvFlush", effect);
      for (const key of ["a", "b", "c"]) txn.put(key, value);
      await world.run(txn.ready());
      await world.cluster.split(value === "1" ? "b" : "c");
    }
    await world.run(txn.commit());
    assert.deepEqual(await world.read("a", "b", "c"), ["2", "2", "2"]);
  }
});

test("[TXN-130] [T-60] a transaction does not ask about the locks that it has flushed itself", async () => {
  await using world = await CommitWorld.start();
  const txn = await world.writing(["a", "z"], EACH);
  await world.settle(1_000);
  assert.equal((await world.run(txn.scan({}).toArray())).length, 2);
  assert.equal((await world.run(txn.batchGet(["a", "b", "z"]))).size, 2);
  assert.deepEqual(world.sent("CheckTxnStatus"), []);
  // Newer stores see by themselves that it cannot be in the way; those of 8.0 do not.
  const known = world.contexts("Scan").map(({ resolvedLocks }) => resolvedLocks);
  assert.deepEqual(known, [[txn.startTs], [txn.startTs]]);
  await world.run(txn.commit());
});

test("[TXN-136] stores hear how it is doing once the primary knows, and of its end", async () => {
  await using world = await CommitWorld.start();
  const told = (): string[][] => {
    const all = world.bodies("BroadcastTxnStatus").flatMap(({ txnStatus }) => txnStatus);
    world.forget();
    return all.map((one) => {
      assert.equal(one.startTs, txn.startTs);
      const fields = ["minCommitTs", "commitTs", "rolledBack", "isCompleted"] as const;
      return fields.filter((name) => Boolean(one[name]));
    });
  };
  let txn = await world.writing(["a", "z"], EACH);
  await world.settle(1_000);
  assert.deepEqual(told(), []);
  await world.settle(10_000);
  const alive = world.bodies("TxnHeartBeat").at(-1)?.minCommitTs ?? 0n;
  assert.ok(alive > txn.startTs);
  for (const { txnStatus } of world.bodies("BroadcastTxnStatus")) {
    assert.equal(txnStatus[0]?.minCommitTs, alive);
  }
  assert.deepEqual(told(), Array(3).fill(["minCommitTs"]));
  const { commitTs = 0n } = await world.run(txn.commit());
  // A store that was told otherwise ends its process.
  assert.ok(commitTs > alive);
  await world.settle(1_000);
  assert.deepEqual(told(), Array(3).fill(["commitTs"]));
  await world.settle(5_000);
  assert.deepEqual(told(), Array(3).fill(["commitTs", "isCompleted"]));
  await world.settle(60_000);
  assert.deepEqual(told(), []);

  txn = await world.writing(["a", "z"], EACH);
  await world.settle(1_000);
  await world.run(txn.rollback());
  await world.settle(1_000);
  assert.deepEqual(told(), Array(3).fill(["rolledBack"]));
  await world.settle(5_000);
  assert.deepEqual(told(), Array(3).fill(["rolledBack", "isCompleted"]));
});

test("[T-61] stores hear nothing of a primary that does not answer, and nothing is flushed after that", async () => {
  await using world = await CommitWorld.start();
  const txn = await world.writing(["a"], EACH);
  world.fault({ method: "KvTxnHeartBeat" }, fault.dropRequest());
  await world.settle(130_000);
  assert.ok(world.sent("TxnHeartBeat").length > 5);
  assert.equal(world.sent("BroadcastTxnStatus").length, 0);
  world.forget();
  await rejectsKind(world.run(txn.commit()), "txn-aborted");
  assert.equal(world.sent("Flush").length, 0);
});

test("[TXN-135] all regions that have its keys are resolved, those that split meanwhile too, and no others", async () => {
  for (const end of ["commit", "rollback"] as const) {
    await using world = await CommitWorld.start({ cluster: { splitKeys: ["d", "h", "m", "t"] } });
    const txn = await world.writing(["b", "c", "m"], { pipelined: { flushBytes: 1, resolveConcurrency: 1 } });
    await world.settle(1_000);
    await world.cluster.split("c");
    world.fault("KvResolveLock", fault.dropReply());
    await world.run<unknown>(txn[end]());
    await world.settle(60_000);
    assert.deepEqual(await world.locked(), [], end);
    // Those that have none of its locks are not asked: one reply was lost, and three regions have some.
    assert.equal(world.bodies("ResolveLock").length, 4);
    const wanted = end === "commit" ? ["b", "c", "m"] : [undefined, undefined, undefined];
    assert.deepEqual(await world.read("b", "c", "m"), wanted);
  }
});

test("[TXN-135] a store that is told nothing keeps nobody from being resolved", async () => {
  await using world = await CommitWorld.start();
  const txn = await world.writing(["a", "z"], EACH);
  world.fault({ method: "BroadcastTxnStatus" }, fault.dropRequest());
  await world.run(txn.commit());
  await world.settle(100);
  assert.deepEqual(await world.locked(), []);
});

test("[TXN-135] a region that is away keeps the locks of no other region", async () => {
  for (const effect of [fault.dropRequest(), fault.regionNotFound()]) {
    for (const end of ["commit", "rollback"] as const) {
      await using world = await CommitWorld.start({ cluster: { splitKeys: ["b", "c", "d"] } });
      const options = { pipelined: { flushBytes: 1, resolveConcurrency: 1 } };
      const txn = await world.writing(["a", "b", "c", "d"], options);
      await world.settle(1_000);
      world.fault({ method: "KvResolveLock", regionId: world.cluster.regionOf("b").id }, effect);
      await world.run<unknown>(txn[end]());
      await world.settle(60_000);
      assert.deepEqual(await world.locked(), ["b"], `${end}, ${effect.type}`);
    }
  }
});
