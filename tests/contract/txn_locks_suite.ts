// SPDX-License-Identifier: Apache-2.0
// Pessimistic transactions: locking, lock waits, deadlocks and heartbeats.

import assert from "node:assert/strict";
import { DeadlockError, KeyExistsError, LockWaitTimeoutError, type Transaction } from "../../mod.ts";
import { until } from "../helpers/until.ts";
import { type Backend, contract, type Fixture } from "./backend.ts";
import {
  acceleratedEnvironment,
  crash,
  entriesOf,
  lockedKeys,
  namesOf,
  resolveAllLocks,
  scanAll,
  snapshotNow,
  splitAt,
  text,
  untilUnlocked,
  write,
} from "./txn_fixture.ts";
import { rejectsKind } from "../helpers/error_kind.ts";

/** Begins a pessimistic transaction, with a view of the test's prefix. */
async function lockingTxn({ client, prefix }: Pick<Fixture, "client" | "prefix">): Promise<{
  readonly txn: Transaction;
  readonly view: Transaction;
}> {
  const txn = await client.begin({ mode: "pessimistic" });
  return { txn, view: txn.sub(prefix) };
}

/** Returns whether a call is blocked, by checking that it is still pending after ten unrelated reads. */
async function isPending(fixture: Fixture, call: Promise<unknown>): Promise<boolean> {
  let isSettled = false;
  call.finally(() => isSettled = true).catch(() => {});
  for (let i = 0; i < 10; i++) await (await fixture.client.snapshot()).get(`${fixture.prefix}unrelated`);
  return !isSettled;
}

export function txnLocksSuite(backend: Backend): void {
  contract(backend, "a retry claims the next job while the first stays locked", {}, async (fixture) => {
    await write(fixture, { a: "ready", b: "ready" });
    let worker: Transaction | undefined;
    const claimed = await (await fixture.connect()).transaction(async (root) => {
      const jobs = root.sub(fixture.prefix);
      const job = text(await jobs.get("a")) === "ready" ? "a" : "b";
      jobs.put(job, "claimed");
      if (worker === undefined) {
        await write(fixture, { a: "claimed" });
        worker = (await lockingTxn(fixture)).view;
        await worker.lock(["a"]);
      }
      return job;
    });
    await worker?.rollback();
    assert.deepEqual([claimed, await scanAll(fixture)], ["b", { a: "claimed", b: "claimed" }]);
  });

  contract(
    backend,
    "[TXN-114] batchGetForUpdate() returns values whose total size exceeds maxResponseBytes",
    { client: { maxResponseBytes: 1_000_000 } },
    async (fixture) => {
      const names = namesOf(30);
      for (const name of names) await write(fixture, { [name]: name.repeat(30_000) });
      const { txn, view } = await lockingTxn(fixture);
      const result = await view.batchGetForUpdate(names);
      assert.deepEqual([...result.keys()].map(text), names);
      for (const name of names) assert.equal(text(result.get(name)), name.repeat(30_000));
      assert.deepEqual(await lockedKeys(fixture), names);
      for (const name of names) view.put(name, "short");
      await txn.commit();
      assert.deepEqual(await scanAll(fixture), Object.fromEntries(names.map((name) => [name, "short"])));
    },
  );

  contract(
    backend,
    "[TXN-111] [TXN-114] getForUpdate() reads the latest value and blocks writers until the commit",
    {},
    async (fixture) => {
      await write(fixture, { a: "1" });
      const { txn, view } = await lockingTxn(fixture);
      await write(fixture, { a: "2", b: "2" });
      assert.equal(text(await view.get("a")), "1");
      assert.equal(text(await view.getForUpdate("a")), "2");
      assert.equal(text(await view.getForUpdate("b")), "2");
      assert.equal(await view.getForUpdate("absent"), undefined);
      assert.deepEqual(await lockedKeys(fixture), ["a", "absent", "b"]);
      // Reads do not block on a pessimistic lock.
      assert.deepEqual(await scanAll(fixture), { a: "2", b: "2" });
      const writePromise = write(fixture, { a: "3" });
      assert.equal(await isPending(fixture, writePromise), true);
      view.put("a", "mine");
      await txn.commit();
      await writePromise;
      assert.deepEqual(await scanAll(fixture), { a: "3", b: "2" });
      await untilUnlocked(fixture);
    },
  );

  contract(
    backend,
    "[TXN-113] waitMs bounds the lock wait, and 0 means no wait",
    {},
    async (fixture) => {
      await write(fixture, { a: "1" });
      const holder = await lockingTxn(fixture);
      await holder.view.lock(["a"]);
      const waits: bigint[] = [];
      const client = await fixture.connect({
        interceptors: [(call, next) => {
          if (call.method === "KvPessimisticLock") {
            waits.push((call.request as { waitTimeout: bigint }).waitTimeout);
          }
          return next(call);
        }],
      });
      const waiter = await lockingTxn({ ...fixture, client });
      await client.warmUp({ ranges: [{ prefix: fixture.prefix }] });
      for (const waitMs of [0, 500]) {
        waits.length = 0;
        const error = await rejectsKind(waiter.view.getForUpdate("a", { waitMs }), "lock-wait-timeout");
        // -1 means no wait. 0 would select the store's default of one second.
        assert.ok(waits.length > 0 && waits.every((wait) => wait !== 0n && wait <= waitMs), `${waits}`);
        assert.equal(waits.some((wait) => wait > 0n), waitMs > 0);
        assert.ok(error instanceof LockWaitTimeoutError);
        assert.equal(text(error.key), `${fixture.prefix}a`);
        assert.equal(error.lockTs, holder.txn.startTs);
      }
      // The transaction remains usable after a lock wait timeout.
      await waiter.view.lock(["b"]);
      assert.deepEqual(await lockedKeys(fixture), ["a", "b"]);
      await Promise.all([holder.txn.rollback(), waiter.txn.rollback()]);
      assert.deepEqual(await lockedKeys(fixture), []);
    },
  );

  contract(
    backend,
    "[TXN-117] [TXN-119] a waiter acquires a released lock and reads the latest value",
    {},
    async (fixture) => {
      await write(fixture, { a: "1", b: "1" });
      const first = await lockingTxn(fixture);
      await first.view.lock(["a", "b"]);
      first.view.put("a", "2");
      const second = await lockingTxn(fixture);
      const getPromise = second.view.getForUpdate("a");
      assert.equal(await isPending(fixture, getPromise), true);
      await first.txn.commit();
      assert.equal(text(await getPromise), "2");
      const third = await lockingTxn({ ...fixture, client: await fixture.connect() });
      const lockPromise = third.view.batchGetForUpdate(["b", "a"], { waitMs: 10_000 });
      assert.equal(await isPending(fixture, lockPromise), true);
      await second.txn.rollback();
      assert.deepEqual(entriesOf(await lockPromise), { a: "2", b: "1" });
      await third.txn.rollback();
      assert.deepEqual(await lockedKeys(fixture), []);
    },
  );

  contract(
    backend,
    "[TXN-118] [TXN-119] rollback, a throwing callback and disposal release pessimistic locks",
    { needs: ["split"] },
    async (fixture) => {
      await splitAt(fixture, "m");
      const { txn, view } = await lockingTxn(fixture);
      await view.lock(["a", "z"]);
      assert.deepEqual(await lockedKeys(fixture), ["a", "z"]);
      await txn.rollback();
      assert.deepEqual(await lockedKeys(fixture), []);
      {
        await using scopedTxn = await fixture.client.begin({ mode: "pessimistic" });
        await scopedTxn.sub(fixture.prefix).lock(["a", "z"]);
      }
      assert.deepEqual(await lockedKeys(fixture), []);
      const reason = new Error("no");
      const failedCall = fixture.client.transaction(async (own) => {
        await own.sub(fixture.prefix).lock(["z", "a"]);
        throw reason;
      }, { mode: "pessimistic" });
      await assert.rejects(failedCall, (error) => error === reason);
      assert.deepEqual(await lockedKeys(fixture), []);
      const lockHolder = await lockingTxn(fixture);
      await lockHolder.view.lock(["a", "z"]);
      assert.deepEqual(await lockHolder.txn.commit(), { commitTs: undefined, path: "none" });
      assert.deepEqual(await lockedKeys(fixture), []);
    },
  );

  contract(
    backend,
    "[TXN-120] a deadlock fails one transaction and reports the wait chain",
    { needs: ["split"] },
    async (fixture) => {
      await splitAt(fixture, "m");
      await write(fixture, { a: "1", z: "1" });
      const first = await lockingTxn(fixture);
      const second = await lockingTxn({ ...fixture, client: await fixture.connect() });
      await first.view.lock(["a"]);
      await second.view.lock(["z"]);
      const blockedGet = first.view.getForUpdate("z");
      assert.equal(await isPending(fixture, blockedGet), true);
      const error = await rejectsKind(second.view.getForUpdate("a"), "deadlock");
      assert.ok(error instanceof DeadlockError);
      assert.equal(error.retry, "transaction");
      assert.equal(text(error.key), `${fixture.prefix}a`);
      assert.equal(error.lockTs, first.txn.startTs);
      assert.ok(error.deadlockKeyHash > 0n);
      const chain = error.waitChain.map(({ startTs, waitsForTs, key }) => [startTs, waitsForTs, text(key)]);
      assert.deepEqual(chain, [
        [first.txn.startTs, second.txn.startTs, `${fixture.prefix}z`],
        [second.txn.startTs, first.txn.startTs, `${fixture.prefix}a`],
      ]);
      await second.txn.rollback();
      assert.equal(text(await blockedGet), "1");
      await first.txn.rollback();
      assert.deepEqual(await lockedKeys(fixture), []);
    },
  );

  contract(
    backend,
    "[TXN-120] transaction() retries after a deadlock",
    { needs: ["split"] },
    async (fixture) => {
      await splitAt(fixture, "m");
      await write(fixture, { a: "0", z: "0" });
      let deadlocks = 0;
      const heldKeys = new Set<string>();
      const add = (keys: readonly string[]): Promise<void> =>
        fixture.client.transaction(async (txn) => {
          const view = txn.sub(fixture.prefix);
          for (const key of keys) {
            const result = await view.getForUpdate(key).catch((error) => {
              if (error instanceof DeadlockError) deadlocks++;
              throw error;
            });
            view.put(key, String(Number(text(result)) + 1));
            // Wait until the other transaction holds its first key.
            heldKeys.add(key);
            await until(() => heldKeys.size === 2, "both keys are locked");
          }
        }, { mode: "pessimistic", maxAttempts: 100 });
      await Promise.all([
        add(["a", "z"]),
        add(["z", "a"]),
        add(["a", "z"]),
        add(["z", "a"]),
      ]);
      assert.deepEqual(await scanAll(fixture), { a: "4", z: "4" });
      assert.ok(deadlocks > 0, "no deadlock occurred");
      await untilUnlocked(fixture);
    },
  );

  contract(backend, "[TXN-115] onlyIfExists does not lock a missing key", {}, async (fixture) => {
    await write(fixture, { there: "1" });
    const { txn, view } = await lockingTxn(fixture);
    assert.equal(await view.getForUpdate("absent", { onlyIfExists: true }), undefined);
    assert.deepEqual(await lockedKeys(fixture), []);
    assert.equal(text(await view.getForUpdate("there", { onlyIfExists: true })), "1");
    const values = await view.batchGetForUpdate(["other", "there"], { onlyIfExists: true });
    assert.deepEqual(entriesOf(values), { there: "1" });
    assert.deepEqual(await lockedKeys(fixture), ["there"]);
    view.put("there", "2");
    view.put("absent", "2");
    await txn.commit();
    assert.deepEqual(await scanAll(fixture), { absent: "2", there: "2" });
    await untilUnlocked(fixture);
  });

  contract(
    backend,
    "[TXN-114] hasForUpdate() and batchGetForUpdate() lock keys and see buffered writes",
    { needs: ["split"] },
    async (fixture) => {
      await splitAt(fixture, "m");
      await write(fixture, { a: "1", y: "1", z: "1" });
      const { txn, view } = await lockingTxn(fixture);
      view.put("a", "own");
      view.delete("y");
      assert.equal(await view.hasForUpdate("z"), true);
      assert.equal(await view.hasForUpdate("b"), false);
      const result = await view.batchGetForUpdate(["z", "y", "b", "a"]);
      assert.deepEqual(entriesOf(result), { z: "1", a: "own" });
      assert.deepEqual(await lockedKeys(fixture), ["a", "b", "y", "z"]);
      await txn.commit();
      await untilUnlocked(fixture);
      assert.deepEqual(await scanAll(fixture), { a: "own", z: "1" });
    },
  );

  contract(
    backend,
    "[TXN-112] [TXN-116] locking a buffered insert fails if the key exists, without aborting the transaction",
    {},
    async (fixture) => {
      await write(fixture, { there: "1" });
      const { txn, view } = await lockingTxn(fixture);
      await view.lock(["first"]);
      const savepoint = view.savepoint();
      view.insert("there", "2");
      const error = await rejectsKind(view.lock(["there"]), "key-exists");
      assert.ok(error instanceof KeyExistsError);
      assert.equal(text(error.key), `${fixture.prefix}there`);
      view.rollbackTo(savepoint);
      assert.deepEqual(await lockedKeys(fixture), ["first"]);
      await view.lock(["there"]);
      assert.throws(() => view.insert("there", "3"), KeyExistsError);
      view.insert("first", "1");
      await txn.commit();
      assert.deepEqual(await scanAll(fixture), { first: "1", there: "1" });
      const second = await lockingTxn(fixture);
      second.view.insert("there", "4");
      await rejectsKind(second.txn.commit(), "key-exists");
      await untilUnlocked(fixture);
    },
  );

  contract(
    backend,
    "[TXN-070] [TXN-110] every commit protocol releases pessimistic locks on unwritten keys",
    { needs: ["split"] },
    async (fixture) => {
      await splitAt(fixture, "m");
      const run = async (
        commit: "1pc" | "async" | "2pc",
        keys: readonly string[],
        locked: string,
      ): Promise<string> => {
        const txn = await fixture.client.begin({ mode: "pessimistic", commit });
        const view = txn.sub(fixture.prefix);
        await view.lock([locked]);
        for (const key of keys) view.put(key, commit);
        const { path } = await txn.commit();
        assert.deepEqual(
          entriesOf(await (await snapshotNow(fixture)).batchGet(keys)),
          Object.fromEntries(
            keys.map((key) => [key, commit]),
          ),
        );
        await untilUnlocked(fixture);
        return path;
      };
      assert.equal(await run("1pc", ["a"], "b"), "1pc");
      assert.equal(await run("1pc", ["a"], "z"), "2pc");
      assert.equal(await run("async", ["a", "y"], "z"), "async");
      assert.equal(await run("2pc", ["a", "y"], "z"), "2pc");
    },
  );

  contract(
    backend,
    "[TXN-110] commit checks a write without a pessimistic lock for conflicts since startTs",
    {},
    async (fixture) => {
      await write(fixture, { a: "1", b: "1" });
      const { txn, view } = await lockingTxn(fixture);
      await view.lock(["b"]);
      view.put("a", "2");
      await write(fixture, { a: "3" });
      await rejectsKind(txn.commit(), "write-conflict");
      assert.deepEqual(await scanAll(fixture), { a: "3", b: "1" });
      await untilUnlocked(fixture);
    },
  );

  contract(
    backend,
    "write skew is possible with plain reads but not with locking reads",
    {},
    async (fixture) => {
      const runOnCallScenario = async (
        mode: "optimistic" | "pessimistic",
        locks: boolean,
      ): Promise<number> => {
        await write(fixture, { ann: "on", bob: "on" });
        const txns = [await fixture.client.begin({ mode }), await fixture.client.begin({ mode })];
        let readers = 0;
        const results = await Promise.allSettled(txns.map(async (txn, index) => {
          const view = txn.sub(fixture.prefix);
          const result = locks
            ? await view.batchGetForUpdate(["ann", "bob"])
            : await view.batchGet(["ann", "bob"]);
          const count = [...result.values()].filter((value) => text(value) === "on").length;
          if (count === 2) view.put(index === 0 ? "ann" : "bob", "off");
          readers++;
          // With pessimistic locks, the second transaction reads only after the first has finished.
          if (!locks || mode === "optimistic") await until(() => readers === 2, "both have read");
          await txn.commit();
        }));
        for (const outcome of results) {
          if (outcome.status === "rejected") {
            await rejectsKind(Promise.reject(outcome.reason), "write-conflict");
          }
        }
        return Object.values(await scanAll(fixture)).filter((value) => value === "on").length;
      };
      assert.equal(await runOnCallScenario("optimistic", false), 0);
      assert.equal(await runOnCallScenario("optimistic", true), 1);
      assert.equal(await runOnCallScenario("pessimistic", false), 0);
      assert.equal(await runOnCallScenario("pessimistic", true), 1);
      await untilUnlocked(fixture);
    },
  );

  contract(
    backend,
    "[TXN-124] shared locks are compatible with each other and block writers",
    { needs: ["shared-locks"] },
    async (fixture) => {
      await write(fixture, { a: "1" });
      const holders = await Promise.all(["x", "y"].map(async (own) => {
        const holder = await lockingTxn(fixture);
        await holder.view.lock([own]);
        await holder.view.lock(["a"], { shared: true, waitMs: 0 });
        return holder;
      }));
      const writer = await lockingTxn(fixture);
      await rejectsKind(writer.view.lock(["a"], { waitMs: 0 }), "lock-wait-timeout");
      const getPromise = writer.view.getForUpdate("a");
      assert.equal(await isPending(fixture, getPromise), true);
      await holders[0]?.txn.rollback();
      assert.equal(await isPending(fixture, getPromise), true);
      holders[1]?.view.put("y", "1");
      await holders[1]?.txn.commit();
      assert.equal(text(await getPromise), "1");
      await writer.txn.rollback();
      await untilUnlocked(fixture);
      assert.deepEqual(await scanAll(fixture), { a: "1", y: "1" });
    },
  );

  contract(backend, "[TXN-123] heartbeats keep locks alive beyond their initial TTL", {}, async (fixture) => {
    let heartbeats = 0;
    const client = await fixture.connect({
      // Speed up the client's timers, so that heartbeats arrive before the 600 ms TTL expires.
      environment: acceleratedEnvironment(fixture.cluster.options.environment, 40),
      interceptors: [(call, next) => {
        if (call.method === "KvTxnHeartBeat") heartbeats++;
        if (call.method !== "KvPessimisticLock") return next(call);
        return next({ ...call, request: { ...call.request as object, lockTtl: 600n } });
      }],
    });
    const { txn, view } = await lockingTxn({ ...fixture, client });
    await view.lock(["a", "b"]);
    const other = await lockingTxn(fixture);
    await until(() => heartbeats >= 3, "heartbeats are sent", 5_000);
    const expiryTs = txn.startTs + (700n << 18n);
    await until(async () => await client.pd.timestamp() > expiryTs, "the locks' initial TTL has expired");
    await rejectsKind(other.view.lock(["b"], { waitMs: 0 }), "lock-wait-timeout");
    view.put("b", "1");
    await txn.commit();
    await other.txn.rollback();
    assert.deepEqual(await scanAll(fixture), { b: "1" });
    await untilUnlocked(fixture);
  });

  contract(
    backend,
    "[TXN-167] a crashed client's pessimistic locks are resolved after their TTL",
    { needs: ["split"] },
    async (fixture) => {
      await splitAt(fixture, "m");
      await write(fixture, { a: "1", z: "1" });
      await crash(fixture, { before: { KvTxnHeartBeat: 0, KvGet: 0 } }, async (client) => {
        const { view } = await lockingTxn({ ...fixture, client });
        await view.lock(["a", "y", "z"]);
        await view.get("a");
      });
      assert.deepEqual(await lockedKeys(fixture), ["a", "y", "z"]);
      const { txn, view } = await lockingTxn(fixture);
      assert.equal(text(await view.getForUpdate("z", { waitMs: 5_000 })), "1");
      view.put("z", "2");
      await txn.commit();
      await write(fixture, { a: "2" });
      assert.deepEqual(await scanAll(fixture), { a: "2", z: "2" });
      await write(fixture, { y: "2" });
      await resolveAllLocks(fixture);
    },
  );

  contract(
    backend,
    "[TXN-052] a failed statement discards its writes but keeps its locks",
    {},
    async (fixture) => {
      const { txn, view } = await lockingTxn(fixture);
      view.put("a", "1");
      const reason = new Error("no");
      const failedCall = view.statement(async () => {
        view.put("a", "2");
        view.put("b", "2");
        await view.lock(["b"]);
        throw reason;
      });
      await assert.rejects(failedCall, (error) => error === reason);
      assert.deepEqual(await lockedKeys(fixture), ["b"]);
      await txn.commit();
      assert.deepEqual(await scanAll(fixture), { a: "1" });
      await untilUnlocked(fixture);
    },
  );
}
