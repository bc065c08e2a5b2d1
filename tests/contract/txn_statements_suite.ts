// SPDX-License-Identifier: Apache-2.0
// Current-read statements, fair locking and lazy inserts.

import assert from "node:assert/strict";
import { codec, KeyExistsError } from "../../mod.ts";
import { until } from "../helpers/until.ts";
import { type Backend, contract } from "./backend.ts";
import { lockedKeys, resolveAllLocks, scanAll, text, untilUnlocked, write } from "./txn_fixture.ts";
import { rejectsKind } from "../helpers/error_kind.ts";

const CURRENT = { current: true };
const COUNTS = { key: codec.utf8, value: codec.uint64 };

export function txnStatementsSuite(backend: Backend): void {
  contract(
    backend,
    "[TXN-121] [TXN-122] a current-read statement is retried after a concurrent write and loses no update",
    {},
    async (fixture) => {
      for (const fairLocking of [true, false]) {
        await write(fixture, { a: "1", b: "1" });
        const txn = await fixture.client.begin({ mode: "pessimistic", fairLocking });
        const view = txn.sub(fixture.prefix);
        let runs = 0;
        await txn.statement(async () => {
          const [a, b] = [text(await view.get("a")), text(await view.get("b"))];
          if (++runs === 1) await write(fixture, { a: "2", c: "2" });
          await view.lock(["a"]);
          view.put("a", `${a}+`);
          view.put("b", `${b}+`);
        }, CURRENT);
        assert.equal(runs, 2);
        assert.deepEqual(await lockedKeys(fixture), ["a", "b"]);
        assert.equal((await view.batchGet(["c"])).size, fairLocking ? 0 : 1);
        await txn.commit();
        await resolveAllLocks(fixture);
        assert.deepEqual(await scanAll(fixture), { a: "2+", b: "1+", c: "2" });
        await untilUnlocked(fixture);
      }
    },
  );

  contract(
    backend,
    "locking reads in a retried statement return buffers that no earlier run has modified",
    {},
    async (fixture) => {
      for (const isBatch of [false, true]) {
        await write(fixture, { a: "1", b: "1", c: "1" });
        const txn = (await fixture.client.begin({ mode: "pessimistic" })).sub(fixture.prefix);
        let runs = 0;
        await txn.statement(async () => {
          const value = isBatch ? (await txn.batchGetForUpdate(["a"])).get("a") : await txn.getForUpdate("a");
          assert.ok(value !== undefined);
          txn.put("a", value.fill((value[0] ?? 0) + 1));
          const key = ++runs === 1 ? "b" : "c";
          await txn.get(key);
          if (runs <= 2) await write(fixture, { [key]: "2" });
          txn.put(key, "3");
        }, CURRENT);
        await txn.commit();
        await resolveAllLocks(fixture);
        assert.deepEqual([runs, (await scanAll(fixture)).a], [3, "2"]);
      }
    },
  );

  contract(
    backend,
    "[TXN-121] a statement that fails leaves neither writes nor locks",
    {},
    async (fixture) => {
      await write(fixture, { a: "1" });
      const txn = await fixture.client.begin({ mode: "pessimistic" });
      const view = txn.sub(fixture.prefix);
      await view.lock(["kept"]);
      const failedStatement = txn.statement(async () => {
        view.put("b", "1");
        await view.lock(["c"]);
        view.insert("a", "2");
      }, CURRENT);
      await assert.rejects(failedStatement, (error) => error instanceof KeyExistsError);
      await until(
        async () => (await lockedKeys(fixture)).join() === "kept",
        "the statement's locks are released",
        10_000,
      );
      await txn.statement(() => view.put("a", "3"), CURRENT);
      await txn.commit();
      await resolveAllLocks(fixture);
      assert.deepEqual(await scanAll(fixture), { a: "3" });
      await untilUnlocked(fixture);
    },
  );

  contract(
    backend,
    "[TXN-121] contended increments queue on the lock and need no transaction retry",
    {},
    async (fixture) => {
      const { client, prefix } = fixture;
      const variants = [true, false].flatMap((fairLocking) =>
        [true, false].map((isStatement) => ({ fairLocking, isStatement }))
      );
      await client.transaction((txn) => txn.sub(prefix, COUNTS).put("n", 0n));
      let attempts = 0;
      await Promise.all(
        variants.flatMap(({ fairLocking, isStatement }) =>
          [1, 2, 3].map(() =>
            client.transaction(async (txn) => {
              attempts++;
              const counts = txn.sub(prefix, COUNTS);
              const add = (count = 0n): void => counts.put("n", count + 1n);
              if (isStatement) await txn.statement(async () => add(await counts.get("n")), CURRENT);
              else add(await counts.getForUpdate("n"));
              // Use 2PC: not every store isolates a 1PC commit from the next lock holder.
            }, { mode: "pessimistic", fairLocking, commit: "2pc" })
          )
        ),
      );
      const total = await client.transaction((txn) => txn.sub(prefix, COUNTS).get("n"));
      assert.equal(total, 12n);
      assert.equal(attempts, 12);
      await untilUnlocked(fixture);
    },
  );

  contract(
    backend,
    "[TXN-125] a lazy insert defers its uniqueness check to the commit",
    {},
    async (fixture) => {
      await write(fixture, { old: "1" });
      const insert = async (key: string): Promise<void> => {
        const txn = await fixture.client.begin({ mode: "pessimistic" });
        const view = txn.sub(fixture.prefix);
        await view.lock(["own"]);
        view.insert(key, "2", { lazy: true });
        assert.deepEqual(await lockedKeys(fixture), ["own"]);
        if (key === "late") await write(fixture, { late: "1" });
        await txn.commit();
      };
      await insert("new");
      await rejectsKind(insert("old"), "key-exists");
      await resolveAllLocks(fixture);
      await rejectsKind(insert("late"), "write-conflict");
      await resolveAllLocks(fixture);
      assert.deepEqual(await scanAll(fixture), { late: "1", new: "2", old: "1" });
      await untilUnlocked(fixture);
    },
  );
}
