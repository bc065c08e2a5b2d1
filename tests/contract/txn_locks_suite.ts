// SPDX-License-Identifier: Apache-2.0
// Pessimistic transactions: locking, lock waits, deadlocks and heartbeats.

import assert from "node:assert/strict";
import { DeadlockError, KeyExistsError, LockWaitTimeoutError, type Transaction } from "../../mod.ts";
import { until } from "../helpers/until.ts";
import { type Backend, contract, type Scene } from "./backend.ts";
import {
  allOf,
  entriesOf,
  fasterEnvironment,
  lockedKeys,
  namesOf,
  now,
  settle,
  splitAt,
  text,
  untilUnlocked,
  vanish,
  write,
} from "./txn_scene.ts";
import { rejectsKind } from "../helpers/error_kind.ts";

/** Begins a pessimistic transaction, with a view of the test's prefix. */
async function lockingTxn({ client, prefix }: Pick<Scene, "client" | "prefix">): Promise<{
  readonly txn: Transaction;
  readonly view: Transaction;
}> {
  const txn = await client.begin({ mode: "pessimistic" });
  return { txn, view: txn.sub(prefix) };
}

/** Whether a call is still pending after more round trips than it would need if nothing blocked it. */
async function isPending(scene: Scene, call: Promise<unknown>): Promise<boolean> {
  let isSettled = false;
  call.finally(() => isSettled = true).catch(() => {});
  for (let i = 0; i < 10; i++) await (await scene.client.snapshot()).get(`${scene.prefix}unrelated`);
  return !isSettled;
}

export function txnLocksSuite(backend: Backend): void {
  contract(
    backend,
    "[TXN-114] batchGetForUpdate() returns values that exceed one response",
    { client: { maxResponseBytes: 1_000_000 } },
    async (scene) => {
      const names = namesOf(30);
      for (const name of names) await write(scene, { [name]: name.repeat(30_000) });
      const { txn, view } = await lockingTxn(scene);
      const found = await view.batchGetForUpdate(names);
      assert.deepEqual([...found.keys()].map(text), names);
      for (const name of names) assert.equal(text(found.get(name)), name.repeat(30_000));
      assert.deepEqual(await lockedKeys(scene), names);
      for (const name of names) view.put(name, "short");
      await txn.commit();
      assert.deepEqual(await allOf(scene), Object.fromEntries(names.map((name) => [name, "short"])));
    },
  );

  contract(
    backend,
    "[TXN-111] [TXN-114] getForUpdate() reads the latest value and blocks writers until the commit",
    {},
    async (scene) => {
      await write(scene, { a: "1" });
      const { txn, view } = await lockingTxn(scene);
      await write(scene, { a: "2", b: "2" });
      assert.equal(text(await view.get("a")), "1");
      assert.equal(text(await view.getForUpdate("a")), "2");
      assert.equal(text(await view.getForUpdate("b")), "2");
      assert.equal(await view.getForUpdate("absent"), undefined);
      assert.deepEqual(await lockedKeys(scene), ["a", "absent", "b"]);
      // Reads do not block on a pessimistic lock.
      assert.deepEqual(await allOf(scene), { a: "2", b: "2" });
      const writing = write(scene, { a: "3" });
      assert.equal(await isPending(scene, writing), true);
      view.put("a", "mine");
      await txn.commit();
      await writing;
      assert.deepEqual(await allOf(scene), { a: "3", b: "2" });
      await untilUnlocked(scene);
    },
  );

  contract(
    backend,
    "[TXN-113] [T-32] waitMs bounds the lock wait, and 0 means no wait",
    {},
    async (scene) => {
      await write(scene, { a: "1" });
      const holder = await lockingTxn(scene);
      await holder.view.lock(["a"]);
      const waits: bigint[] = [];
      const client = await scene.connect({
        interceptors: [(call, next) => {
          if (call.method === "KvPessimisticLock") {
            waits.push((call.request as { waitTimeout: bigint }).waitTimeout);
          }
          return next(call);
        }],
      });
      const waiter = await lockingTxn({ ...scene, client });
      await client.warmUp({ ranges: [{ prefix: scene.prefix }] });
      for (const waitMs of [0, 500]) {
        waits.length = 0;
        const error = await rejectsKind(waiter.view.getForUpdate("a", { waitMs }), "lock-wait-timeout");
        // -1 means no wait. 0 would select the store's default of one second.
        assert.ok(waits.length > 0 && waits.every((wait) => wait !== 0n && wait <= waitMs), `${waits}`);
        assert.equal(waits.some((wait) => wait > 0n), waitMs > 0);
        assert.ok(error instanceof LockWaitTimeoutError);
        assert.equal(text(error.key), `${scene.prefix}a`);
        assert.equal(error.lockTs, holder.txn.startTs);
      }
      // The transaction remains usable after a lock wait timeout.
      await waiter.view.lock(["b"]);
      assert.deepEqual(await lockedKeys(scene), ["a", "b"]);
      await Promise.all([holder.txn.rollback(), waiter.txn.rollback()]);
      assert.deepEqual(await lockedKeys(scene), []);
    },
  );

  contract(
    backend,
    "[TXN-117] [TXN-119] a waiter acquires a released lock and reads the latest value",
    {},
    async (scene) => {
      await write(scene, { a: "1", b: "1" });
      const first = await lockingTxn(scene);
      await first.view.lock(["a", "b"]);
      first.view.put("a", "2");
      const second = await lockingTxn(scene);
      const getting = second.view.getForUpdate("a");
      assert.equal(await isPending(scene, getting), true);
      await first.txn.commit();
      assert.equal(text(await getting), "2");
      const third = await lockingTxn({ ...scene, client: await scene.connect() });
      const locking = third.view.batchGetForUpdate(["b", "a"], { waitMs: 10_000 });
      assert.equal(await isPending(scene, locking), true);
      await second.txn.rollback();
      assert.deepEqual(entriesOf(await locking), { a: "2", b: "1" });
      await third.txn.rollback();
      assert.deepEqual(await lockedKeys(scene), []);
    },
  );

  contract(
    backend,
    "[TXN-118] [TXN-119] rollback, a throwing callback and disposal release pessimistic locks",
    { needs: ["split"] },
    async (scene) => {
      await splitAt(scene, "m");
      const { txn, view } = await lockingTxn(scene);
      await view.lock(["a", "z"]);
      assert.deepEqual(await lockedKeys(scene), ["a", "z"]);
      await txn.rollback();
      assert.deepEqual(await lockedKeys(scene), []);
      {
        await using scoped = await scene.client.begin({ mode: "pessimistic" });
        await scoped.sub(scene.prefix).lock(["a", "z"]);
      }
      assert.deepEqual(await lockedKeys(scene), []);
      const reason = new Error("no");
      const failing = scene.client.transaction(async (own) => {
        await own.sub(scene.prefix).lock(["z", "a"]);
        throw reason;
      }, { mode: "pessimistic" });
      await assert.rejects(failing, (error) => error === reason);
      assert.deepEqual(await lockedKeys(scene), []);
      const held = await lockingTxn(scene);
      await held.view.lock(["a", "z"]);
      assert.deepEqual(await held.txn.commit(), { commitTs: undefined, path: "none" });
      assert.deepEqual(await lockedKeys(scene), []);
    },
  );

  contract(
    backend,
    "[TXN-120] [T-36] a deadlock fails one transaction and reports the wait chain",
    { needs: ["split"] },
    async (scene) => {
      await splitAt(scene, "m");
      await write(scene, { a: "1", z: "1" });
      const one = await lockingTxn(scene);
      const two = await lockingTxn({ ...scene, client: await scene.connect() });
      await one.view.lock(["a"]);
      await two.view.lock(["z"]);
      const waiting = one.view.getForUpdate("z");
      assert.equal(await isPending(scene, waiting), true);
      const error = await rejectsKind(two.view.getForUpdate("a"), "deadlock");
      assert.ok(error instanceof DeadlockError);
      assert.equal(error.retry, "transaction");
      assert.equal(text(error.key), `${scene.prefix}a`);
      assert.equal(error.lockTs, one.txn.startTs);
      assert.ok(error.deadlockKeyHash > 0n);
      const chain = error.waitChain.map(({ startTs, waitsForTs, key }) => [startTs, waitsForTs, text(key)]);
      assert.deepEqual(chain, [
        [one.txn.startTs, two.txn.startTs, `${scene.prefix}z`],
        [two.txn.startTs, one.txn.startTs, `${scene.prefix}a`],
      ]);
      await two.txn.rollback();
      assert.equal(text(await waiting), "1");
      await one.txn.rollback();
      assert.deepEqual(await lockedKeys(scene), []);
    },
  );

  contract(
    backend,
    "[TXN-120] transaction() retries after a deadlock",
    { needs: ["split"] },
    async (scene) => {
      await splitAt(scene, "m");
      await write(scene, { a: "0", z: "0" });
      let deadlocks = 0;
      const taken = new Set<string>();
      const add = (keys: readonly string[]): Promise<void> =>
        scene.client.transaction(async (txn) => {
          const view = txn.sub(scene.prefix);
          for (const key of keys) {
            const found = await view.getForUpdate(key).catch((error) => {
              if (error instanceof DeadlockError) deadlocks++;
              throw error;
            });
            view.put(key, String(Number(text(found)) + 1));
            // Wait until the other transaction holds its first key.
            taken.add(key);
            await until(() => taken.size === 2, "both keys are locked");
          }
        }, { mode: "pessimistic", maxAttempts: 100 });
      await Promise.all([
        add(["a", "z"]),
        add(["z", "a"]),
        add(["a", "z"]),
        add(["z", "a"]),
      ]);
      assert.deepEqual(await allOf(scene), { a: "4", z: "4" });
      assert.ok(deadlocks > 0, "no deadlock occurred");
      await untilUnlocked(scene);
    },
  );

  contract(
    backend,
    "[TXN-115] onlyIfExists does not lock a missing key",
    {},
    async (scene) => {
      await write(scene, { there: "1" });
      const { txn, view } = await lockingTxn(scene);
      assert.equal(await view.getForUpdate("absent", { onlyIfExists: true }), undefined);
      assert.deepEqual(await lockedKeys(scene), []);
      assert.equal(text(await view.getForUpdate("there", { onlyIfExists: true })), "1");
      const many = await view.batchGetForUpdate(["other", "there"], { onlyIfExists: true });
      assert.deepEqual(entriesOf(many), { there: "1" });
      assert.deepEqual(await lockedKeys(scene), ["there"]);
      view.put("there", "2");
      view.put("absent", "2");
      await txn.commit();
      assert.deepEqual(await allOf(scene), { absent: "2", there: "2" });
      await untilUnlocked(scene);
    },
  );

  contract(
    backend,
    "[TXN-114] hasForUpdate() and batchGetForUpdate() lock keys and see buffered writes",
    { needs: ["split"] },
    async (scene) => {
      await splitAt(scene, "m");
      await write(scene, { a: "1", y: "1", z: "1" });
      const { txn, view } = await lockingTxn(scene);
      view.put("a", "own");
      view.delete("y");
      assert.equal(await view.hasForUpdate("z"), true);
      assert.equal(await view.hasForUpdate("b"), false);
      const found = await view.batchGetForUpdate(["z", "y", "b", "a"]);
      assert.deepEqual(entriesOf(found), { z: "1", a: "own" });
      assert.deepEqual(await lockedKeys(scene), ["a", "b", "y", "z"]);
      await txn.commit();
      await untilUnlocked(scene);
      assert.deepEqual(await allOf(scene), { a: "own", z: "1" });
    },
  );

  contract(
    backend,
    "[TXN-112] [TXN-116] locking an insert of an existing key fails without aborting the transaction",
    {},
    async (scene) => {
      await write(scene, { there: "1" });
      const { txn, view } = await lockingTxn(scene);
      await view.lock(["first"]);
      const place = view.savepoint();
      view.insert("there", "2");
      const error = await rejectsKind(view.lock(["there"]), "key-exists");
      assert.ok(error instanceof KeyExistsError);
      assert.equal(text(error.key), `${scene.prefix}there`);
      view.rollbackTo(place);
      assert.deepEqual(await lockedKeys(scene), ["first"]);
      await view.lock(["there"]);
      assert.throws(() => view.insert("there", "3"), KeyExistsError);
      view.insert("first", "1");
      await txn.commit();
      assert.deepEqual(await allOf(scene), { first: "1", there: "1" });
      const second = await lockingTxn(scene);
      second.view.insert("there", "4");
      await rejectsKind(second.txn.commit(), "key-exists");
      await untilUnlocked(scene);
    },
  );

  contract(
    backend,
    "[TXN-070] [TXN-110] every commit protocol releases pessimistic locks on unwritten keys",
    { needs: ["split"] },
    async (scene) => {
      await splitAt(scene, "m");
      const run = async (
        commit: "1pc" | "async" | "2pc",
        keys: readonly string[],
        locked: string,
      ): Promise<string> => {
        const txn = await scene.client.begin({ mode: "pessimistic", commit });
        const view = txn.sub(scene.prefix);
        await view.lock([locked]);
        for (const key of keys) view.put(key, commit);
        const { path } = await txn.commit();
        assert.deepEqual(
          entriesOf(await (await now(scene)).batchGet(keys)),
          Object.fromEntries(
            keys.map((key) => [key, commit]),
          ),
        );
        await untilUnlocked(scene);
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
    "[TXN-110] an unlocked write is checked for conflicts since startTs at commit",
    {},
    async (scene) => {
      await write(scene, { a: "1", b: "1" });
      const { txn, view } = await lockingTxn(scene);
      await view.lock(["b"]);
      view.put("a", "2");
      await write(scene, { a: "3" });
      await rejectsKind(txn.commit(), "write-conflict");
      assert.deepEqual(await allOf(scene), { a: "3", b: "1" });
      await untilUnlocked(scene);
    },
  );

  contract(
    backend,
    "write skew is possible with plain reads but not with locking reads",
    {},
    async (scene) => {
      const leave = async (mode: "optimistic" | "pessimistic", locks: boolean): Promise<number> => {
        await write(scene, { ann: "on", bob: "on" });
        const both = [await scene.client.begin({ mode }), await scene.client.begin({ mode })];
        let readers = 0;
        const ends = await Promise.allSettled(both.map(async (txn, index) => {
          const view = txn.sub(scene.prefix);
          const found = locks
            ? await view.batchGetForUpdate(["ann", "bob"])
            : await view.batchGet(["ann", "bob"]);
          const count = [...found.values()].filter((value) => text(value) === "on").length;
          if (count === 2) view.put(index === 0 ? "ann" : "bob", "off");
          readers++;
          // With pessimistic locks, the second transaction reads only after the first has finished.
          if (!locks || mode === "optimistic") await until(() => readers === 2, "both have read");
          await txn.commit();
        }));
        for (const end of ends) {
          if (end.status === "rejected") await rejectsKind(Promise.reject(end.reason), "write-conflict");
        }
        return Object.values(await allOf(scene)).filter((value) => value === "on").length;
      };
      assert.equal(await leave("optimistic", false), 0);
      assert.equal(await leave("optimistic", true), 1);
      assert.equal(await leave("pessimistic", false), 0);
      assert.equal(await leave("pessimistic", true), 1);
      await untilUnlocked(scene);
    },
  );

  contract(
    backend,
    "[TXN-124] shared locks are compatible with each other and block writers",
    { needs: ["shared-locks"] },
    async (scene) => {
      await write(scene, { a: "1" });
      const holders = await Promise.all(["x", "y"].map(async (own) => {
        const holder = await lockingTxn(scene);
        await holder.view.lock([own]);
        await holder.view.lock(["a"], { shared: true, waitMs: 0 });
        return holder;
      }));
      const writer = await lockingTxn(scene);
      await rejectsKind(writer.view.lock(["a"], { waitMs: 0 }), "lock-wait-timeout");
      const getting = writer.view.getForUpdate("a");
      assert.equal(await isPending(scene, getting), true);
      await holders[0]?.txn.rollback();
      assert.equal(await isPending(scene, getting), true);
      holders[1]?.view.put("y", "1");
      await holders[1]?.txn.commit();
      assert.equal(text(await getting), "1");
      await writer.txn.rollback();
      await untilUnlocked(scene);
      assert.deepEqual(await allOf(scene), { a: "1", y: "1" });
    },
  );

  contract(
    backend,
    "[TXN-123] heartbeats keep locks alive beyond their initial TTL",
    {},
    async (scene) => {
      let beats = 0;
      const client = await scene.connect({
        // Speed up the client's timers, so that heartbeats arrive before the 600 ms TTL expires.
        environment: fasterEnvironment(scene.cluster.options.environment, 40),
        interceptors: [(call, next) => {
          if (call.method === "KvTxnHeartBeat") beats++;
          if (call.method !== "KvPessimisticLock") return next(call);
          return next({ ...call, request: { ...call.request as object, lockTtl: 600n } });
        }],
      });
      const { txn, view } = await lockingTxn({ ...scene, client });
      await view.lock(["a", "b"]);
      const other = await lockingTxn(scene);
      await until(() => beats >= 3, "heartbeats are sent", 5_000);
      const expiry = txn.startTs + (700n << 18n);
      await until(async () => await client.pd.timestamp() > expiry, "the locks' initial TTL has expired");
      await rejectsKind(other.view.lock(["b"], { waitMs: 0 }), "lock-wait-timeout");
      view.put("b", "1");
      await txn.commit();
      await other.txn.rollback();
      assert.deepEqual(await allOf(scene), { b: "1" });
      await untilUnlocked(scene);
    },
  );

  contract(
    backend,
    "[TXN-167] a crashed client's pessimistic locks are resolved after their TTL",
    { needs: ["split"] },
    async (scene) => {
      await splitAt(scene, "m");
      await write(scene, { a: "1", z: "1" });
      await vanish(scene, { before: { KvTxnHeartBeat: 0, KvGet: 0 } }, async (client) => {
        const { view } = await lockingTxn({ ...scene, client });
        await view.lock(["a", "y", "z"]);
        await view.get("a");
      });
      assert.deepEqual(await lockedKeys(scene), ["a", "y", "z"]);
      const { txn, view } = await lockingTxn(scene);
      assert.equal(text(await view.getForUpdate("z", { waitMs: 5_000 })), "1");
      view.put("z", "2");
      await txn.commit();
      await write(scene, { a: "2" });
      assert.deepEqual(await allOf(scene), { a: "2", z: "2" });
      await write(scene, { y: "2" });
      await settle(scene);
    },
  );

  contract(
    backend,
    "[TXN-052] a failed statement discards its writes but keeps its locks",
    {},
    async (scene) => {
      const { txn, view } = await lockingTxn(scene);
      view.put("a", "1");
      const reason = new Error("no");
      const failing = view.statement(async () => {
        view.put("a", "2");
        view.put("b", "2");
        await view.lock(["b"]);
        throw reason;
      });
      await assert.rejects(failing, (error) => error === reason);
      assert.deepEqual(await lockedKeys(scene), ["b"]);
      await txn.commit();
      assert.deepEqual(await allOf(scene), { a: "1" });
      await untilUnlocked(scene);
    },
  );
}
