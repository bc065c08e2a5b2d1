// SPDX-License-Identifier: Apache-2.0
// Lookups and unique checks between a schema change and migrate().

import assert from "node:assert/strict";
import { test } from "node:test";
import { codec } from "../../../mod.ts";
import { defineCollection, UniqueIndexError } from "../../../src/collection/mod.ts";
import { FIRST_SCHEMA, SECOND_SCHEMA, UPGRADES, type User, usersWith } from "../../helpers/user_releases.ts";
import { withAdapterFixture } from "../../helpers/virtual_cluster.ts";

const first = usersWith(codec.json<User>());
const second = usersWith(codec.json(SECOND_SCHEMA, { upgrades: UPGRADES }));
const ADA = { name: " Ada ", email: "Ada@x" };

for (const mode of ["optimistic", "pessimistic"] as const) {
  test(`an unmigrated record's unique value is rejected if the input has its stored spelling (${mode})`, () =>
    withAdapterFixture(async ({ client }) => {
      await client.transaction((txn) => first.in(txn).put("ada", ADA));
      await client.transaction(async (txn) => {
        const users = second.in(txn);
        await assert.rejects(users.put("eve", ADA), UniqueIndexError);
        await assert.rejects(users.insert("eve", ADA), UniqueIndexError);
        await assert.rejects(users.update("eve", () => ADA), UniqueIndexError);
        await users.put("ada", ADA);
        await users.delete("ada");
        await users.put("eve", ADA);
      }, { mode });
    }));
}

test("a downgrade finds the unmigrated record that has the same unique value", () =>
  withAdapterFixture(async ({ client }) => {
    const next = usersWith(codec.json(FIRST_SCHEMA, {
      upgrades: [(user: User): User => ({ ...user, email: `mailto:${user.email}` })],
      downgrade: (user) => ({ ...user, email: user.email?.slice("mailto:".length) }),
    }));
    await client.transaction((txn) => first.in(txn).put("ada", ADA));
    await client.transaction(async (txn) => {
      await assert.rejects(next.in(txn).put("eve", { name: "Eve", email: "mailto:Ada@x" }), UniqueIndexError);
      await next.in(txn).put("eve", { name: "Eve", email: "mailto:Eve@x" });
    });
  }));

test("an index scan returns an unmigrated record once if its old and new values are both in the range", () =>
  withAdapterFixture(async ({ client }) => {
    await client.transaction(async (txn) => {
      await first.in(txn).put("ada", ADA);
      await first.in(txn).put("bob", { name: "Bob", email: "bob@x" });
    });
    const keys = async (): Promise<string[]> => {
      const { byEmail, byName } = second.in(await client.snapshot());
      const scans = [byEmail.scan({}), byName.scan({}), byEmail.scan({ end: ["B"] }), byEmail.find("Ada@x")];
      return await Promise.all(
        scans.map(async (scan) => (await scan.toArray()).map(({ key }) => key).join()),
      );
    };
    assert.deepEqual(await keys(), ["ada,bob", "ada,bob", "", ""]);
    // Adds the new entry next to the old one.
    await client.transaction((txn) =>
      txn.sub("index/user/", { key: codec.tuple() }).put(["byEmail", "ada@x"], "\x01ada")
    );
    assert.deepEqual(await keys(), ["ada,bob", "ada,bob", "", ""]);
  }));

test("an index scan returns no record twice after two releases indexed it with different functions", () =>
  withAdapterFixture(async ({ client }) => {
    const [older, newer] = [(name: string) => name, (name: string) => name.toUpperCase()].map((byName) =>
      defineCollection({ prefix: "user/", key: codec.utf8, value: codec.json<string>(), indexes: { byName } })
    );
    assert.ok(older && newer);
    await client.transaction((txn) => older.in(txn).put("ada", "Ada"));
    await client.transaction((txn) => newer.in(txn).put("ada", "Lovelace"));
    const { byName } = older.in(await client.snapshot());
    assert.equal(await byName.count({}), 2);
    assert.deepEqual(await byName.scan({}).toArray(), []);
  }));

test("an index scan returns a record once if it has the entries of two earlier versions", () =>
  withAdapterFixture(async ({ client }) => {
    const rename = (user: User): User => ({ ...user, name: `${user.name}!` });
    const third = usersWith(codec.json(FIRST_SCHEMA, { upgrades: [rename, rename] }));
    await client.transaction(async (txn) => {
      await first.in(txn).put("ada", { name: "Ada" });
      txn.sub("index/user/", { key: codec.tuple() }).put(
        ["byName", "Ada!", codec.utf8.encode("ada")],
        "\x01",
      );
    });
    const found = await third.in(await client.snapshot()).byName.scan({}).toArray();
    assert.deepEqual(found, [{ key: "ada", value: { name: "Ada!!" } }]);
  }));

test("an index scan stays ordered if a locked record changed after the transaction began", () =>
  withAdapterFixture(async ({ client }) => {
    await client.transaction(async (txn) => {
      for (const name of ["a", "b"]) await first.in(txn).put(name, { name });
    });
    await using txn = await client.begin({ mode: "pessimistic" });
    await client.transaction((other) => first.in(other).put("a", { name: "z" }));
    await txn.getForUpdate("user/a");
    assert.deepEqual(await first.in(txn).byName.scan({}).toArray(), [{ key: "b", value: { name: "b" } }]);
  }));

test("an index scan succeeds if an upgrade makes an index key too large", () =>
  withAdapterFixture(async ({ client }) => {
    const upgrades = [(user: User): User => ({ ...user, name: user.name.repeat(9_000) })];
    await client.transaction((txn) => first.in(txn).put("ada", { name: "A" }));
    const users = usersWith(codec.json(FIRST_SCHEMA, { upgrades }));
    await using txn = await client.begin();
    for (const { byName } of [users.in(txn), users.in(await client.snapshot())]) {
      assert.deepEqual((await byName.scan({}).toArray()).map(({ key }) => key), ["ada"]);
    }
  }));

test("an index that normalizes in its function stays exact when the schema starts to normalize", () =>
  withAdapterFixture(async ({ client }) => {
    const [before, after] = [codec.json(FIRST_SCHEMA), codec.json(SECOND_SCHEMA)].map((value) =>
      defineCollection({
        prefix: "user/",
        key: codec.utf8,
        value,
        unique: { byEmail: (user) => user.email?.toLowerCase() },
      })
    );
    assert.ok(before && after);
    await client.transaction((txn) => before.in(txn).put("ada", ADA));
    assert.equal((await after.migrate(client, { dryRun: true })).added, 0);
    await client.transaction(async (txn) => {
      assert.equal((await after.in(txn).byEmail.get("ada@x"))?.key, "ada");
      await assert.rejects(after.in(txn).put("eve", { name: "Eve", email: "ADA@x" }), UniqueIndexError);
    });
  }));
