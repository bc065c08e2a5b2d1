// SPDX-License-Identifier: Apache-2.0
// migrate() and reindex() beside data that is not the collection's own.

import assert from "node:assert/strict";
import { test } from "node:test";
import { type Client, codec } from "../../../mod.ts";
import { defineCollection } from "../../../src/collection/mod.ts";
import { schemaOf } from "../../helpers/function_schema.ts";
import { withAdapterFixture } from "../../helpers/virtual_cluster.ts";

interface Titled {
  readonly title: string;
}
const TITLE_ONLY = codec.json(schemaOf(({ title }: Titled): Titled => ({ title })));
const boards = defineCollection({ prefix: "board/", key: codec.utf8, value: TITLE_ONLY });
const CARD = { title: "c", body: "text" };

function store(client: Client, values: Record<string, unknown>): Promise<void> {
  return client.transaction((txn) => {
    for (const [key, value] of Object.entries(values)) txn.put(key, JSON.stringify(value));
  });
}

async function scanAll(client: Client): Promise<unknown> {
  return await (await client.snapshot()).scan({}).toArray();
}

test("migrate() reports the records of a nested collection instead of stripping them", () =>
  withAdapterFixture(async ({ client, warnings }) => {
    await store(client, { "board/b1": { title: "b" }, "board/b1/card/c1": CARD });
    const before = await scanAll(client);
    for (const dryRun of [true, false]) {
      const { failed, skipped } = await boards.migrate(client, { dryRun });
      assert.deepEqual([failed, skipped[0]?.key], [1, "b1/card/c1"]);
      assert.match(skipped[0]?.reason ?? "", /nested collection.*\["body"\]/);
    }
    assert.deepEqual(await scanAll(client), before);
    assert.match(warnings.join(), /cannot be migrated/);
  }));

for (const [name, key, parent] of [["tuple", codec.tuple(), ["b1"]], ["uint64", codec.uint64, 1n]] as const) {
  test(`migrate() leaves a collection alone that is nested under a ${name} key`, () =>
    withAdapterFixture(async ({ client }) => {
      const id = key.encode(parent as never);
      await client.transaction((txn) => {
        txn.sub("board/").put(id, '{"title":"b"}');
        txn.sub("board/").sub(id).put(codec.tuple().encode(["card", 1]), JSON.stringify(CARD));
      });
      const before = await scanAll(client);
      const { failed } = await defineCollection({ prefix: "board/", key, value: TITLE_ONLY }).migrate(client);
      assert.deepEqual([failed, await scanAll(client)], [1, before]);
    }));
}

test("migrate() rewrites hierarchical keys that lose the same fields as their parents, with a warning", () =>
  withAdapterFixture(async ({ client, warnings }) => {
    await store(client, { "board/a": CARD, "board/a/b": CARD, "board/x/y": CARD });
    const { rewritten, failed, droppedFields } = await boards.migrate(client);
    assert.deepEqual([rewritten, failed, droppedFields], [3, 0, ["body"]]);
    assert.match(warnings.join(), /nested collection.*dropped the fields \["body"\]/);
  }));

for (const format of ["json", "structured"] as const) {
  test(`a dry run names the fields that would be dropped from ${format} values`, () =>
    withAdapterFixture(async ({ client, warnings }) => {
      const schema = schemaOf(({ items }: { items: Titled[] }) => ({
        items: items.map(({ title }) => ({ title })),
      }));
      const value = { items: [{ title: "a" }, { title: "b", note: 1 }], legacy: { a: 1 } };
      await client.transaction((txn) => txn.put("list/1", codec[format]().encode(value)));
      const lists = defineCollection({ prefix: "list/", key: codec.utf8, value: codec[format](schema) });
      assert.deepEqual((await lists.migrate(client, { dryRun: true })).droppedFields, [
        "items[].note",
        "legacy",
      ]);
      assert.deepEqual(warnings, []);
      await lists.migrate(client);
      assert.equal((await lists.migrate(client, { dryRun: true })).droppedFields, undefined);
    }));
}

test("reindex() keeps the indexes of another collection with the same indexPrefix, unless they are named", () =>
  withAdapterFixture(async ({ client, warnings }) => {
    const shared = { key: codec.utf8, value: codec.json<Titled>(), indexPrefix: "i/" };
    const books = defineCollection({ ...shared, prefix: "book/", unique: { book: ({ title }) => title } });
    const films = defineCollection({ ...shared, prefix: "film/", unique: { film: ({ title }) => title } });
    await client.transaction(async (txn) => {
      await books.in(txn).put("1", { title: "Solaris" });
      await films.in(txn).put("1", { title: "Solaris" });
    });
    const before = await scanAll(client);
    await books.reindex(client);
    await books.migrate(client);
    assert.deepEqual(await scanAll(client), before);
    assert.match(warnings.join(), /keeps the index "film".*dropIndexes/);
    assert.equal((await books.reindex(client, { dropIndexes: ["film", "book"] })).removed, 1);
    await assert.rejects(books.reindex(client, { dropIndexes: "film" as never }), TypeError);
  }));

test("reindex() keeps the index of a collection with a longer prefix, and names an index that it deletes", () =>
  withAdapterFixture(async ({ client, warnings }) => {
    const indexed = {
      key: codec.utf8,
      value: TITLE_ONLY,
      indexes: { byTitle: ({ title }: Titled) => title },
    };
    const archive = defineCollection({ ...indexed, prefix: "board/archive/" });
    await client.transaction(async (txn) => {
      await archive.in(txn).put("1", { title: "old" });
      await defineCollection({ ...indexed, prefix: "board/" }).in(txn).put("2", { title: "new" });
    });
    assert.equal((await boards.reindex(client)).removed, 1);
    assert.equal(await archive.in(await client.snapshot()).byTitle.count({}), 1);
    assert.match(warnings.join(), /deletes the index "byTitle".*keeps keys under its index prefix/);
  }));

test("migrate() spares the nested records of a deleted parent, and those after them", () =>
  withAdapterFixture(async ({ client }) => {
    const ids = ["a0/card/1", "b1/card/1", "b1/card/1/note/1", ...Array(300).keys()]
      .map((id) => typeof id === "number" ? `c9/card/${id}` : id);
    await store(client, Object.fromEntries(ids.map((id) => [`board/${id}`, CARD])));
    await store(client, { "board/b1": { title: "b" } });
    const before = await scanAll(client);
    const { rewritten, failed } = await boards.migrate(client);
    assert.deepEqual([rewritten, failed], [0, ids.length]);
    assert.deepEqual(await scanAll(client), before);
  }));

test("a migration that is interrupted has reported the fields that it dropped", () =>
  withAdapterFixture(async ({ client, warnings }) => {
    await store(client, { "board/a": CARD });
    const stop = new AbortController();
    await assert.rejects(boards.migrate(client, { signal: stop.signal, onProgress: () => stop.abort() }));
    assert.match(warnings.join(), /dropped the fields \["body"\]/);
  }));

test("a field that a downgrade omits and the upgrade restores is not dropped", () =>
  withAdapterFixture(async ({ client }) => {
    const value = codec.json(schemaOf((board: Titled & { tags: string[] }) => board), {
      upgrades: [(old: Titled) => ({ ...old, tags: [] })],
      downgrade: ({ title }) => ({ title }),
    });
    await client.transaction((txn) => txn.put("board/a", 'v2:{"tags":[],"title":"a"}'));
    const result = await defineCollection({ prefix: "board/", key: codec.utf8, value }).migrate(client);
    assert.deepEqual([result.rewritten, result.droppedFields], [1, undefined]);
  }));

for (const [id, title] of [["1", "Alien"], ["2", "Alien"], ["2", "Solaris"]] as const) {
  test(`reindex() warns if it deletes an entry of a shared index: film ${id}, ${title}`, () =>
    withAdapterFixture(async ({ client, warnings }) => {
      const shared = { key: codec.utf8, value: codec.json<Titled>(), indexPrefix: "i/" };
      const unique = { byTitle: ({ title }: Titled) => title };
      await store(client, { "book/1": { title: "Solaris" } });
      const films = defineCollection({ ...shared, prefix: "film/", unique });
      await client.transaction((txn) => films.in(txn).put(id, { title }));
      await defineCollection({ ...shared, prefix: "book/", unique }).reindex(client);
      assert.match(warnings.join(), /entries of "byTitle".*same "indexPrefix"/);
    }));
}
