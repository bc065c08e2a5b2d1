// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { codec } from "../../../mod.ts";
import { defineCollection, type TransactionRunner, UniqueIndexError } from "../../../src/collection/mod.ts";
import { withAdapterFixture } from "../../helpers/virtual_cluster.ts";

interface User {
  readonly city: string;
  readonly age?: number;
  readonly email?: string;
  readonly visits?: number;
}

const BASE = { prefix: "user/", key: codec.utf8, value: codec.json<User>() };
const unindexed = defineCollection(BASE);
const users = defineCollection({
  ...BASE,
  indexes: { byCity: (user) => [user.city, user.age as number] },
  unique: { byEmail: (user) => user.email },
});
const VALID_USER = { city: "Rome", age: 1 };
const UNINDEXABLE = [{ city: "Rome" }, { ...VALID_USER, city: "x".repeat(9_000) }, {
  ...VALID_USER,
  email: "x".repeat(9_000),
}];

for (const mode of ["optimistic", "pessimistic"] as const) {
  test(`records that cannot be indexed by a new index can be updated, repaired and deleted (${mode})`, () =>
    withAdapterFixture(async ({ client }) => {
      for (const old of UNINDEXABLE) {
        await client.transaction(async (txn) => {
          for (const key of ["a", "b"]) await unindexed.in(txn).put(key, old);
          txn.put("user/c", "not JSON");
        });
        await client.transaction(async (txn) => {
          const collection = users.in(txn);
          assert.deepEqual(await collection.update("a", (user) => user && { ...user, visits: 1 }), {
            ...old,
            visits: 1,
          });
          const repaired = { city: "Oslo", age: 2 };
          await collection.put("a", repaired);
          for (const key of ["a", "new"]) await assert.rejects(collection.put(key, old));
          assert.deepEqual(await collection.byCity.scan({}).toArray(), [{ key: "a", value: repaired }]);
          for (const key of ["a", "b", "c"]) await collection.delete(key);
        }, { mode });
        assert.deepEqual(await (await client.snapshot()).scanKeys({}).toArray(), []);
      }
    }));
}

test("reindex() indexes valid records and reports the others as skipped", () =>
  withAdapterFixture(async ({ client, warnings }) => {
    const first = defineCollection({ ...BASE, indexes: { byCity: (user) => user.city.length } });
    await client.transaction(async (txn) => {
      for (const [i, user] of [...UNINDEXABLE, VALID_USER].entries()) await first.in(txn).put(`u${i}`, user);
      txn.put("user/z", "not JSON");
    });
    assert.deepEqual(await users.in(await client.snapshot()).byCity.scan({}).toArray(), []);
    const { skipped, ...counts } = await users.reindex(client);
    assert.deepEqual(counts, { entries: 5, added: 2, removed: 4 });
    assert.deepEqual(skipped?.map(({ key, index }) => `${key} ${index}`), [
      "u0 byCity",
      "u1 byCity",
      "u2 byEmail",
      "z undefined",
    ]);
    assert.match(warnings.join(), /cannot be indexed/);
  }));

test("reindex() reports duplicates in a new unique index, and the duplicate records can still be updated", () =>
  withAdapterFixture(async ({ client }) => {
    await client.transaction(async (txn) => {
      for (const key of ["a", "b", "c"]) await unindexed.in(txn).put(key, { ...VALID_USER, email: "same" });
    });
    const error = await users.reindex(client).catch((error) => error);
    assert.ok(error instanceof UniqueIndexError);
    assert.deepEqual(error.skipped?.map(({ key }) => key), ["b", "c"]);
    await client.transaction(async (txn) => {
      await users.in(txn).put("b", { ...VALID_USER, email: "same", visits: 1 });
      await users.in(txn).put("b", { ...VALID_USER, email: "other" });
      await assert.rejects(
        users.in(txn).update("b", () => ({ ...VALID_USER, email: "same" })),
        UniqueIndexError,
      );
      await users.in(txn).delete("c");
    });
    assert.deepEqual(await users.reindex(client), { entries: 2, added: 0, removed: 0 });
  }));

test("reindex() finishes although its first 15 commits race with a writer", () =>
  withAdapterFixture(async ({ client }) => {
    await client.transaction(async (txn) => {
      for (let i = 10; i < 40; i++) await unindexed.in(txn).put(`u${i}`, VALID_USER);
    });
    let next = 10;
    const racingRunner: TransactionRunner = {
      snapshot: (options) => client.snapshot(options),
      transaction: (body, options) =>
        client.transaction(async (txn) => {
          const result = await body(txn);
          const key = `u${next++}`;
          if (next <= 25) {
            await client.transaction((other) => users.in(other).put(key, { ...VALID_USER, age: 2 }));
          }
          return result;
        }, options),
    };
    assert.equal((await users.reindex(racingRunner)).entries, 30);
    assert.deepEqual(await users.reindex(client), { entries: 30, added: 0, removed: 0 });
  }));

test("an update that changes no index takes one read and one commit, plus one read to verify a unique index entry", () =>
  withAdapterFixture(async ({ client, countRpcs }) => {
    await client.transaction((txn) => users.in(txn).put("a", VALID_USER));
    await client.transaction((txn) => users.in(txn).put("b", { ...VALID_USER, email: "b" }));
    const update = (key: string) => (): Promise<unknown> =>
      client.transaction((txn) => users.in(txn).update(key, (user) => user && { ...user, visits: 1 }));
    assert.deepEqual([await countRpcs(update("a")), await countRpcs(update("b"))], [[2, 2], [2, 3]]);
  }));

test("find() matches the exact index value, and accepts the prefix scan cursors of earlier releases", () =>
  withAdapterFixture(async ({ client }) => {
    type Path = [string, ...(string | null | Uint8Array)[]];
    const paths = defineCollection({
      ...BASE,
      value: codec.structured<Path>(),
      indexes: { plain: (path) => path },
      unique: { once: (path) => path },
    });
    const values: Path[] = [["a"], ["a", "b"], ["a", null], ["a", Uint8Array.of(255)], ["a\0"]];
    await client.transaction(async (txn) => {
      for (const [i, path] of values.entries()) await paths.in(txn).put(`${i}`, path);
    });
    const { plain, once: uniqueIndex } = paths.in(await client.snapshot());
    for (const index of [plain, uniqueIndex]) {
      for (const [i, value] of values.entries()) {
        for (const limit of [1, 9]) {
          assert.deepEqual(await index.find(value, { limit }).toArray(), [{ key: `${i}`, value }]);
        }
      }
    }
    const { cursor } = await plain.scan({ prefix: ["a"] }, { limit: 1 }).toPage();
    assert.deepEqual(await plain.find(["a"], { cursor }).toArray(), [{ key: "0", value: ["a"] }]);
  }));
