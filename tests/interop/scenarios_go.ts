// SPDX-License-Identifier: Apache-2.0
// Scenarios that only client-go initiates, with this client as the other party.

import assert from "node:assert/strict";
import { until } from "../helpers/until.ts";
import { assertContent, type Scenario, type ScenarioContext, whenCalled, write } from "./scenario.ts";
import { contentOf, errorKindOf } from "./txn_client.ts";
import type { GoTxn } from "./go_client.ts";

/** client-go waits with fair locking for this client's lock, and acquires it despite the newer version. */
async function lockWithConflict(context: ScenarioContext): Promise<GoTxn> {
  const { pair: { go, ours }, key } = context;
  await write(ours, { [key("a")]: "old" });
  const holder = await ours.begin({ mode: "pessimistic" });
  await holder.lock([key("a")]);
  await holder.put(key("a"), "holder");
  const txn = await go.begin({ mode: "pessimistic" });
  await txn.fair("start");
  let lockPromise: ReturnType<GoTxn["lockFairly"]> | undefined;
  await whenCalled(context, "KvPessimisticLock", () => lockPromise = txn.lockFairly([key("a")]));
  const { commitTs } = await holder.commit();
  // The waiter wakes up holding the lock, with the conflicting commit timestamp.
  assert.deepEqual(await lockPromise, {
    found: { [key("a")]: "holder" },
    conflicts: { [key("a")]: commitTs },
  });
  return txn;
}

export const FAIR_SCENARIOS: readonly Scenario[] = [
  {
    name: "fair locking: a lock acquired with a conflict is kept when the statement is retried",
    run: async (context) => {
      const { pair, key } = context;
      const txn = await lockWithConflict(context);
      await txn.fair("retry");
      const before = pair.cluster.calls.get("KvPessimisticLock");
      const secondLock = await txn.lockFairly([key("a")]);
      assert.deepEqual(secondLock, { found: { [key("a")]: "holder" }, conflicts: {} });
      assert.equal(pair.cluster.calls.get("KvPessimisticLock"), before, "the lock is there already");
      await txn.fair("done");
      await txn.put(key("a"), "fair");
      await txn.commit();
      await assertContent(context, { a: "fair" });
    },
  },
  {
    name: "fair locking: locks are released if the retry does not need them or the statement is canceled",
    run: async (context) => {
      const { pair: { ours }, key } = context;
      const txn = await lockWithConflict(context);
      await txn.fair("retry");
      await txn.lockFairly([key("m")]);
      await txn.fair("done");
      const isUnlocked = async (name: string): Promise<boolean> => {
        const probe = await ours.begin({ mode: "pessimistic" });
        const kind = await errorKindOf(probe.lock([key(name)], { waitMs: 0 }));
        await probe.rollback();
        return kind === "none";
      };
      await until(() => isUnlocked("a"), "the lock that was not needed again is released");
      assert.equal(await isUnlocked("m"), false);
      await txn.fair("start");
      await txn.lockFairly([key("a")]);
      assert.equal(await isUnlocked("a"), false);
      await txn.fair("cancel");
      await until(() => isUnlocked("a"), "the cancelled lock is released");
      await txn.put(key("m"), "fair");
      await txn.commit();
      await assertContent(context, { a: "holder", m: "fair" });
    },
  },
  {
    name: "fair locking: commit fails if the lock was lost and another transaction wrote the key",
    run: async (context) => {
      const { pair, key } = context;
      const txn = await lockWithConflict(context);
      await txn.fair("retry");
      await txn.lockFairly([key("a")]);
      await txn.fair("done");
      await txn.put(key("a"), "fair");
      pair.losePessimisticLocks(key("a"));
      await write(pair.ours, { [key("a")]: "between" });
      assert.equal(await errorKindOf(txn.commit()), "txn-aborted");
      await assertContent(context, { a: "between" });
    },
  },
];

/** API V1 only: the pinned client-go omits the keyspace prefix from pipelined requests. */
export const PIPELINED_SCENARIOS: readonly Scenario[] = [
  {
    name: "flushed writes are visible only to their pipelined transaction until it commits",
    run: async (context) => {
      const { pair: { go, ours, cluster }, key, range } = context;
      await write(ours, { [key("a")]: "old", [key("m")]: "old", [key("t")]: "old" });
      const txn = await go.begin({ pipelined: true });
      for (const name of ["a", "m"]) await txn.put(key(name), "first");
      await txn.flush();
      await txn.put(key("a"), "second");
      await txn.delete(key("m"));
      await txn.put(key("b"), "second");
      await txn.flush();
      assert.equal(cluster.calls.get("KvFlush") > 0, true);
      assert.equal(await txn.get(key("a")), "second");
      assert.equal(await txn.get(key("m")), undefined);
      assert.equal(await txn.get(key("t")), "old");
      const oldEntries = ["a", "m", "t"].map((name) => [key(name), "old"]);
      assert.deepEqual(await contentOf(ours, range), oldEntries, "before the commit");
      await txn.put(key("u"), "third");
      assert.equal((await txn.commit()).path, "2pc");
      await assertContent(context, { a: "second", b: "second", t: "old", u: "third" });
    },
  },
  {
    name: "rolling back a pipelined transaction discards its flushed writes",
    run: async (context) => {
      const { pair: { go, ours }, key } = context;
      await write(ours, { [key("a")]: "old" });
      const txn = await go.begin({ pipelined: true });
      for (const name of ["a", "m", "t"]) await txn.put(key(name), "flushed");
      await txn.flush();
      await txn.rollback();
      await assertContent(context, { a: "old" });
      await write(ours, { [key("t")]: "new" });
      await assertContent(context, { a: "old", t: "new" });
    },
  },
  {
    name: "a flush fails on a duplicate insert and on a write conflict",
    run: async (context) => {
      const { pair: { go, ours }, key } = context;
      await write(ours, { [key("a")]: "old" });
      const insertTxn = await go.begin({ pipelined: true });
      await insertTxn.insert(key("a"), "new");
      assert.equal(await errorKindOf(insertTxn.flush()), "key-exists");
      await insertTxn.rollback();
      const lateTxn = await go.begin({ pipelined: true });
      await write(ours, { [key("a")]: "newer" });
      await lateTxn.put(key("a"), "late");
      assert.equal(await errorKindOf(lateTxn.flush()), "write-conflict");
      await lateTxn.rollback();
      await assertContent(context, { a: "newer" });
    },
  },
];

/** Needs its own cluster, because it advances the GC safe point. */
export const GC_SCENARIO: Scenario = {
  name: "both clients reject reads below the GC safe point",
  run: async (context) => {
    const { pair, key } = context;
    const oldCommitTs = await write(pair.ours, { [key("a")]: "old" });
    const ts = await write(pair.go, { [key("a")]: "new" });
    assert.equal(await pair.go.snapshot(oldCommitTs).get(key("a")), "old");
    assert.equal(await pair.go.collectGarbage(ts), ts);
    // Clients cache the safe point, so refresh client-go's and connect a new client.
    await pair.go.call("safePoint");
    const newClient = await pair.connectOurs();
    for (const client of [pair.go, newClient]) {
      assert.equal(
        await errorKindOf(client.snapshot(oldCommitTs).get(key("a"))),
        "snapshot-too-old",
        client.name,
      );
      assert.equal(
        await errorKindOf(client.snapshot(oldCommitTs).scan(context.range)),
        "snapshot-too-old",
        client.name,
      );
      assert.equal(await client.snapshot(ts).get(key("a")), "new", client.name);
    }
  },
};
