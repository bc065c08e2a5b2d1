// SPDX-License-Identifier: Apache-2.0
// Pipelined transactions, which flush writes to the stores before the commit.

import assert from "node:assert/strict";
import type { Transaction } from "../../mod.ts";
import { type Backend, contract } from "./backend.ts";
import {
  crash,
  entriesOf,
  lockedKeys,
  namesOf,
  resolveAllLocks,
  scanAll,
  splitAt,
  text,
  untilUnlocked,
  write,
} from "./txn_fixture.ts";
import { until } from "../helpers/until.ts";
import { rejectsKind } from "../helpers/error_kind.ts";

/** Flushes every write at the next await. */
const FLUSH_ALWAYS = { pipelined: { flushBytes: 1 } } as const;

/** Runs `work` and waits until its writes are flushed. */
async function writeAndFlush(txn: Transaction, work: () => void): Promise<void> {
  work();
  await txn.ready();
  await until(() => txn.memoryBytes === 0, "the writes are flushed");
}

export function txnPipelinedSuite(backend: Backend): void {
  contract(
    backend,
    "[TXN-131] [TXN-134] [TXN-143] flushed writes are readable by their transaction and commit atomically",
    { needs: ["split"] },
    async (fixture) => {
      await splitAt(fixture, "h", "p");
      await write(fixture, { a: "old", h: "old", m: "old", z: "old" });
      const txn = await fixture.client.begin(FLUSH_ALWAYS);
      const view = txn.sub(fixture.prefix);
      await writeAndFlush(txn, () => {
        view.put("a", "new");
        view.delete("h");
        view.put("z", "new");
      });
      await writeAndFlush(txn, () => {
        view.put("b", "x".repeat(2_000));
        view.delete("z");
      });
      await writeAndFlush(txn, () => view.put("z", "newest"));
      const expected = { a: "new", b: "x".repeat(2_000), m: "old", z: "newest" };
      assert.deepEqual(entriesOf(await view.scan({}).toArray()), expected);
      assert.deepEqual(entriesOf(await view.scan({}, { batchSize: 1 }).toArray()), expected);
      assert.deepEqual(entriesOf(await view.batchGet(["a", "b", "h", "m", "nowhere", "z"])), expected);
      assert.deepEqual([text(await view.get("z")), await view.get("h")], ["newest", undefined]);
      assert.deepEqual(await lockedKeys(fixture), ["a", "b", "h", "z"]);
      const { commitTs, path } = await txn.commit();
      assert.ok(commitTs !== undefined && path === "2pc");
      assert.deepEqual(await scanAll(fixture), expected);
      await untilUnlocked(fixture);
    },
  );

  contract(
    backend,
    "[TXN-132] a pipelined transaction detects conflicts and can insert a key that it deleted",
    {},
    async (fixture) => {
      await write(fixture, { a: "old", b: "old" });
      const txn = await fixture.client.begin(FLUSH_ALWAYS);
      const view = txn.sub(fixture.prefix);
      await writeAndFlush(txn, () => view.delete("a"));
      await writeAndFlush(txn, () => view.insert("a", "new"));
      await txn.commit();
      assert.deepEqual(await scanAll(fixture), { a: "new", b: "old" });

      const second = await fixture.client.begin(FLUSH_ALWAYS);
      second.sub(fixture.prefix).insert("b", "mine");
      await rejectsKind(second.commit(), "key-exists");

      const third = await fixture.client.begin(FLUSH_ALWAYS);
      await writeAndFlush(third, () => third.sub(fixture.prefix).put("c", "mine"));
      await write(fixture, { b: "other" });
      third.sub(fixture.prefix).put("b", "mine");
      await rejectsKind(third.commit(), "write-conflict");
      await untilUnlocked(fixture);
      assert.deepEqual(await scanAll(fixture), { a: "new", b: "other" });
    },
  );

  contract(
    backend,
    "[TXN-132] an insert fails on a key that its own transaction has flushed",
    {},
    async (fixture) => {
      const txn = await fixture.client.begin(FLUSH_ALWAYS);
      await writeAndFlush(txn, () => txn.sub(fixture.prefix).put("a", "mine"));
      txn.sub(fixture.prefix).insert("a", "again");
      await rejectsKind(txn.commit(), "key-exists");
      await untilUnlocked(fixture);
      assert.deepEqual(await scanAll(fixture), {});
    },
  );

  contract(
    backend,
    "[TXN-135] rolling back a small pipelined transaction removes all its locks",
    { needs: ["split"] },
    async (fixture) => {
      await splitAt(fixture, "m");
      for (const keys of [["a"], ["m"], ["a", "m"]]) {
        const txn = await fixture.client.begin(FLUSH_ALWAYS);
        await writeAndFlush(txn, () => keys.forEach((key) => txn.sub(fixture.prefix).put(key, "1")));
        assert.deepEqual(await lockedKeys(fixture), keys);
        await txn.rollback();
        await untilUnlocked(fixture);
      }
      assert.deepEqual(await scanAll(fixture), {});
    },
  );

  contract(
    backend,
    "[TXN-131] a pipelined transaction commits 10,000 keys",
    { needs: ["split"] },
    async (fixture) => {
      await splitAt(fixture, "k03000", "k07000");
      const names = namesOf(10_000);
      await fixture.client.transaction(async (txn) => {
        const view = txn.sub(fixture.prefix);
        for (const name of names) {
          view.put(name, name);
          await txn.ready();
        }
      }, { pipelined: { flushBytes: 100_000 } });
      assert.deepEqual(Object.keys(await scanAll(fixture)), names);
    },
  );

  contract(
    backend,
    "[TXN-132] [TXN-134] a pipelined transaction stays atomic if its client crashes during any flush",
    { needs: ["split"] },
    async (fixture) => {
      await splitAt(fixture, "m");
      const entries = (value: string) => Object.fromEntries(["a", "b", "m", "z"].map((key) => [key, value]));
      await write(fixture, entries("old"));
      const before = [0, 1, 2, 3, 4, 5].map((count) => ({ KvFlush: count, KvCommit: 0 }));
      for (const [index, crashPoint] of [...before, { KvCommit: 1, KvResolveLock: 0 }].entries()) {
        await crash(fixture, { before: crashPoint }, (client) =>
          client.transaction(async (txn) => {
            for (const [key, value] of Object.entries(entries(`new${index}`))) {
              txn.sub(fixture.prefix).put(key, value);
              await txn.ready();
            }
          }, FLUSH_ALWAYS));
        assert.deepEqual(
          await scanAll(fixture),
          entries(index === before.length ? `new${index}` : "old"),
          `${index}`,
        );
        await resolveAllLocks(fixture);
      }
    },
  );
}
