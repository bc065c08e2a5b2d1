// SPDX-License-Identifier: Apache-2.0
// Transactional read-modify-write operations and work queues.

import assert from "node:assert/strict";
import { codec, type Transaction } from "../../mod.ts";
import { rejectsKind } from "../helpers/error_kind.ts";
import { type Backend, contract } from "./backend.ts";

const COUNTS = { key: codec.utf8, value: codec.uint64 };
const LISTS = { key: codec.utf8, value: codec.json<string[]>() };
const JOBS = { key: codec.uint64, value: codec.utf8 };

export function txnChangeSuite(backend: Backend): void {
  contract(
    backend,
    "update() and increment() lose no update in either mode",
    {},
    async ({ client, prefix, connect }) => {
      const clients = [client, await connect()];
      const names = Array.from({ length: 8 }, (_, i) => `n${i}`);
      await Promise.all(names.map((name, i) =>
        (clients[i % 2] ?? client).transaction(async (txn) => {
          await txn.sub(prefix, COUNTS).increment("count");
          await txn.sub(prefix, LISTS).update("list", (list = []) => [...list, name]);
        }, { mode: i % 3 === 0 ? "optimistic" : "pessimistic", maxAttempts: 100 })
      ));
      const snapshot = await client.snapshot();
      assert.equal(await snapshot.sub(prefix, COUNTS).get("count"), 8n);
      assert.deepEqual((await snapshot.sub(prefix, LISTS).get("list"))?.toSorted(), names);
    },
  );

  contract(
    backend,
    "concurrent updates of a key in one transaction are serialized, and returning undefined is a no-op",
    {},
    async ({ client, prefix }) => {
      for (const mode of ["optimistic", "pessimistic"] as const) {
        await client.transaction(async (txn) => {
          const counts = txn.sub(`${prefix}${mode}/`, COUNTS);
          const sums = await Promise.all([1, 2, 3, 4].map(() => counts.increment("a")));
          assert.deepEqual(sums.toSorted(), [1n, 2n, 3n, 4n]);
          const slowIncrement = async (value: bigint = 0n): Promise<bigint> => {
            await client.pd.timestamp();
            return value + 1n;
          };
          await Promise.all([1, 2, 3].map(() => counts.update("a", slowIncrement)));
          assert.equal(await counts.get("a"), 7n);
          assert.equal(await counts.update("a", () => undefined), 7n);
          assert.equal(await counts.update("b", () => undefined), undefined);
          counts.delete("a");
          assert.equal(await counts.increment("a", 5n), 5n);
          await assert.rejects(counts.increment("a", -6n), RangeError);
          await assert.rejects(txn.sub(prefix).increment("x"), TypeError);
          const incrementInPlace = async (bytes: Uint8Array = new Uint8Array(1)): Promise<Uint8Array> => {
            bytes[0] = (bytes[0] ?? 0) + 1;
            return await Promise.resolve(bytes);
          };
          const bytes = txn.sub(`${prefix}bytes/${mode}/`);
          await Promise.all([1, 2, 3].map(() => bytes.update("a", incrementInPlace)));
          assert.deepEqual(await bytes.get("a"), Uint8Array.of(3));
        }, { mode });
        const entries = await (await client.snapshot()).sub(`${prefix}${mode}/`, COUNTS).scan({}).toArray();
        assert.deepEqual(entries, [{ key: "a", value: 5n }]);
      }
    },
  );

  contract(
    backend,
    "skipLocked skips keys locked by other transactions, without waiting",
    {},
    async ({ client, prefix }) => {
      await client.transaction((txn) => {
        const jobs = txn.sub(prefix, JOBS);
        for (let id = 1n; id <= 6n; id++) jobs.put(id, `job ${id}`);
      });
      const dequeue = async (txn: Transaction, limit: number, reverse = false): Promise<bigint[]> => {
        const entries = await txn.sub(prefix, JOBS).scanForUpdate({}, { limit, reverse, skipLocked: true });
        assert.deepEqual(entries.map(({ value }) => value), entries.map(({ key }) => `job ${key}`));
        return entries.map(({ key }) => key);
      };
      const mode = "pessimistic";
      const [a, b, c] = [
        await client.begin({ mode }),
        await client.begin({ mode }),
        await client.begin({ mode }),
      ];
      assert.deepEqual(await dequeue(a, 1), [1n]);
      assert.deepEqual(await dequeue(b, 2), [2n, 3n]);
      assert.deepEqual(await dequeue(c, 1, true), [6n]);
      assert.deepEqual(await dequeue(c, 9), [4n, 5n, 6n]);
      const jobs = c.sub(prefix, JOBS);
      assert.equal(await jobs.getForUpdate(1n, { skipLocked: true }), undefined);
      assert.equal(await jobs.hasForUpdate(2n, { skipLocked: true }), false);
      const entries = await jobs.batchGetForUpdate([1n, 4n, 3n], { skipLocked: true });
      assert.deepEqual([...entries], [[4n, "job 4"]]);
      // A job deleted before it is locked is skipped, even though the locking transaction started before the
      // delete.
      a.sub(prefix, JOBS).delete(1n);
      await a.commit();
      await b.rollback();
      assert.deepEqual(await dequeue(c, 1), [2n]);
      await c.rollback();
    },
  );

  contract(
    backend,
    "scanForUpdate() locks the entries and returns their latest values",
    {},
    async ({ client, prefix }) => {
      const write = (id: bigint, text: string): Promise<void> =>
        client.transaction((txn) => txn.sub(prefix, JOBS).put(id, text));
      for (const id of [1n, 2n, 3n]) await write(id, "old");
      const txn = await client.begin({ mode: "pessimistic" });
      await write(2n, "new");
      const jobs = txn.sub(prefix, JOBS);
      assert.deepEqual(await jobs.scanForUpdate({}, { limit: 1, after: 1n }), [{ key: 2n, value: "new" }]);
      const other = await client.begin({ mode: "pessimistic" });
      await rejectsKind(other.sub(prefix, JOBS).getForUpdate(2n, { waitMs: 0 }), "lock-wait-timeout");
      await rejectsKind(
        other.sub(prefix, JOBS).scanForUpdate({}, { limit: 2, waitMs: 0 }),
        "lock-wait-timeout",
      );
      await other.rollback();
      await txn.rollback();
      await assert.rejects(async () => {
        await using txn = await client.begin({ mode: "pessimistic" });
        await txn.scanForUpdate({}, {} as never);
      }, TypeError);
      await using optimisticTxn = await client.begin();
      await rejectsKind(optimisticTxn.getForUpdate("a", { skipLocked: true }), "misuse");
    },
  );
}
