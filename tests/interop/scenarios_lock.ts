// SPDX-License-Identifier: Apache-2.0
// Conflicting pessimistic transactions of two clients.

import assert from "node:assert/strict";
import type { DeadlockWait } from "../../mod.ts";
import { assertContent, type Scenario, type ScenarioContext, whenCalled, write } from "./scenario.ts";
import { type DriverError, errorKindOf, errorOf } from "./txn_client.ts";

/** Starts a blocking lock call and resolves once a store has received it. */
async function startWaiting<T>(
  context: ScenarioContext,
  lock: () => Promise<T>,
): Promise<{ readonly locked: Promise<T> }> {
  let locked: Promise<T> | undefined;
  await whenCalled(context, "KvPessimisticLock", () => {
    locked = lock();
    locked.catch(() => {});
  });
  return { locked: locked as Promise<T> };
}

/** Returns the wait-for edges of a deadlock error. */
function waitChainOf({ details }: DriverError): readonly (readonly bigint[])[] {
  const chain = details["waitChain"] as readonly (readonly string[] | DeadlockWait)[];
  return chain.map((wait) => "startTs" in wait ? [wait.startTs, wait.waitsForTs] : wait.map(BigInt));
}

export const LOCK_SCENARIOS: readonly Scenario[] = [
  ...(["2pc", "async", "1pc"] as const).map((commit): Scenario => ({
    name: `the other client reads a pessimistic transaction committed with "${commit}"`,
    run: async (context) => {
      const { client1, client2, key, range } = context;
      await write(client2, { [key("a")]: "old" });
      const txn = await client1.begin({ mode: "pessimistic", commit });
      const names = commit === "1pc" ? ["a", "b"] : ["a", "m", "t"];
      assert.deepEqual(await txn.lock(names.map(key)), { [key("a")]: "old" });
      for (const name of names) await txn.put(key(name), "new");
      // Pessimistic locks do not block readers.
      assert.deepEqual(await client2.snapshot(await client2.timestamp()).scan(range), [[key("a"), "old"]]);
      assert.equal((await txn.commit()).path, commit);
      await assertContent(context, Object.fromEntries(names.map((name) => [name, "new"])));
    },
  })),
  {
    name: "locking a held key without waiting or with a short wait fails with lock-wait-timeout",
    run: async (context) => {
      const { client1, client2, key } = context;
      const holder = await client1.begin({ mode: "pessimistic" });
      await holder.lock([key("a"), key("m")]);
      const lateTxn = await client2.begin({ mode: "pessimistic" });
      assert.equal(await errorKindOf(lateTxn.lock([key("a")], { waitMs: 0 })), "lock-wait-timeout");
      assert.equal(await errorKindOf(lateTxn.lock([key("m")], { waitMs: 100 })), "lock-wait-timeout");
      // The transaction remains usable.
      await lateTxn.lock([key("t")], { waitMs: 0 });
      await lateTxn.put(key("t"), "other");
      await lateTxn.commit();
      await holder.put(key("a"), "holder");
      await holder.commit();
      await assertContent(context, { a: "holder", t: "other" });
    },
  },
  {
    name: "a waiter gets the lock and the new value when the holder commits",
    run: async (context) => {
      const { client1, client2, pair, key } = context;
      await write(client1, { [key("a")]: "old" });
      const holder = await client1.begin({ mode: "pessimistic" });
      await holder.lock([key("a")]);
      await holder.put(key("a"), "holder");
      const lateTxn = await client2.begin({ mode: "pessimistic" });
      const { locked } = await startWaiting(context, () => lateTxn.lock([key("a")]));
      await holder.commit();
      assert.deepEqual(await locked, { [key("a")]: "holder" });
      // This client reads a locked key at forUpdateTs, and client-go at startTs.
      assert.equal(await lateTxn.get(key("a")), client2 === pair.ours ? "holder" : "old");
      await lateTxn.put(key("a"), "late");
      await lateTxn.commit();
      await assertContent(context, { a: "late" });
    },
  },
  {
    name: "a waiter gets the lock when the holder rolls back",
    run: async (context) => {
      const { client1, client2, key } = context;
      await write(client1, { [key("a")]: "old" });
      const holder = await client1.begin({ mode: "pessimistic" });
      await holder.lock([key("a"), key("m")]);
      await holder.put(key("a"), "holder");
      const lateTxn = await client2.begin({ mode: "pessimistic" });
      const { locked } = await startWaiting(context, () => lateTxn.lock([key("a")]));
      await holder.rollback();
      assert.deepEqual(await locked, { [key("a")]: "old" });
      await lateTxn.put(key("a"), "late");
      await lateTxn.commit();
      await assertContent(context, { a: "late" });
    },
  },
  {
    name: "a deadlock fails one of the two transactions and reports the wait chain",
    run: async (context) => {
      const { client1, client2, key } = context;
      const [first, second] = [
        await client1.begin({ mode: "pessimistic" }),
        await client2.begin({ mode: "pessimistic" }),
      ];
      await first.lock([key("a")]);
      await second.lock([key("m")]);
      const { locked } = await startWaiting(context, () => first.lock([key("m")]));
      const error = await errorOf(second.lock([key("a")]));
      assert.equal(error.kind, "deadlock");
      assert.equal(String(error.details["lockTs"]), String(first.startTs));
      // The last edge of the cycle is the rejected wait.
      const cycle = [[first.startTs, second.startTs], [second.startTs, first.startTs]];
      assert.deepEqual(waitChainOf(error), cycle);
      await second.rollback();
      assert.deepEqual(await locked, {});
      await first.put(key("m"), "first");
      await first.commit();
      await assertContent(context, { m: "first" });
    },
  },
  {
    name: "locking returns the latest or buffered values, and onlyIfExists skips missing keys",
    run: async (context) => {
      const { client1, client2, key } = context;
      await write(client2, { [key("a")]: "1", [key("m")]: "2" });
      const txn = await client1.begin({ mode: "pessimistic" });
      await write(client2, { [key("m")]: "3" });
      assert.deepEqual(await txn.lock([key("a"), key("b"), key("m")]), { [key("a")]: "1", [key("m")]: "3" });
      await txn.put(key("b"), "own");
      await txn.delete(key("a"));
      assert.deepEqual(await txn.lock([key("a"), key("b"), key("m")]), {
        [key("b")]: "own",
        [key("m")]: "3",
      });
      assert.deepEqual(await txn.lock([key("s")], { onlyIfExists: true }), {});
      // `onlyIfExists` did not lock the missing key.
      const unblockedTxn = await client2.begin({ mode: "pessimistic" });
      await unblockedTxn.lock([key("s")], { waitMs: 0 });
      assert.equal(await errorKindOf(unblockedTxn.lock([key("a")], { waitMs: 0 })), "lock-wait-timeout");
      await unblockedTxn.rollback();
      await txn.commit();
      await assertContent(context, { b: "own", m: "3" });
    },
  },
  {
    name: "a locking insert of an existing key fails without aborting the transaction",
    run: async (context) => {
      const { client1, client2, key } = context;
      await write(client2, { [key("a")]: "old", [key("m")]: "old" });
      const txn = await client1.begin({ mode: "pessimistic" });
      assert.equal(await errorKindOf(txn.insertLocked(key("a"), "new")), "key-exists");
      assert.equal(await txn.get(key("a")), "old", "the insert is undone");
      await txn.insertLocked(key("b"), "new");
      await txn.lock([key("m")]);
      assert.equal(await errorKindOf(txn.insertLocked(key("m"), "new")), "key-exists");
      await txn.delete(key("m"));
      await txn.insertLocked(key("m"), "over a delete");
      await txn.commit();
      await assertContent(context, { a: "old", b: "new", m: "over a delete" });
    },
  },
  {
    name: "an optimistic commit waits for a pessimistic lock, and fails only if the holder commits",
    run: async (context) => {
      const { client1, client2, key } = context;
      for (const end of ["commit", "rollback"] as const) {
        const holder = await client1.begin({ mode: "pessimistic" });
        await holder.lock([key("a")]);
        await holder.put(key("a"), "holder");
        const noWaitTxn = await client2.begin({ failsOnLock: true });
        await noWaitTxn.put(key("a"), "eager");
        assert.equal(await errorKindOf(noWaitTxn.commit()), "write-conflict");
        const lateTxn = await client2.begin();
        await lateTxn.put(key("a"), "late");
        let commitPromise: Promise<string> | undefined;
        await whenCalled(context, "KvPrewrite", () => commitPromise = errorKindOf(lateTxn.commit()));
        await holder[end]();
        assert.equal(await commitPromise, end === "commit" ? "write-conflict" : "none");
        await assertContent(context, { a: end === "commit" ? "holder" : "late" });
      }
    },
  },
  {
    name: "lost pessimistic locks abort the commit only if another transaction wrote a key",
    run: async (context) => {
      const { client1, client2, pair, key } = context;
      for (const isWritten of [false, true]) {
        const txn = await client1.begin({ mode: "pessimistic" });
        await txn.lock([key("a"), key("m")]);
        for (const name of ["a", "m"]) await txn.put(key(name), `locked ${isWritten}`);
        for (const name of ["a", "m"]) pair.losePessimisticLocks(key(name));
        if (isWritten) await write(client2, { [key("m")]: "between" });
        assert.equal(await errorKindOf(txn.commit()), isWritten ? "txn-aborted" : "none");
      }
      await assertContent(context, { a: "locked false", m: "between" });
    },
  },
  {
    name: "concurrent increments under locks lose no update",
    run: async (context) => {
      const { client1, client2, key } = context;
      await write(client1, { [key("a")]: "0" });
      await Promise.all([client1, client2].map(async (client) => {
        for (let done = 0; done < 10;) {
          const txn = await client.begin({ mode: "pessimistic", commit: "auto" });
          const { [key("a")]: value } = await txn.lock([key("a")]);
          await txn.put(key("a"), String(Number(value) + 1));
          await txn.commit();
          done++;
        }
      }));
      await assertContent(context, { a: "20" });
    },
  },
];
