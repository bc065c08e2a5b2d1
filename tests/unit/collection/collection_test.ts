// SPDX-License-Identifier: Apache-2.0
// The storage format of collections, validation of definitions, and index maintenance.

import assert from "node:assert/strict";
import { test } from "node:test";
import { codec, connect } from "../../../mod.ts";
import { defineCollection } from "../../../src/collection/mod.ts";
import { Playground } from "../../../src/playground/mod.ts";

interface Book {
  readonly isbn?: string | null;
  readonly author: string;
  readonly year: number;
}

const books = defineCollection({
  prefix: "book/",
  key: codec.uint64,
  value: codec.json<Book>(),
  indexes: { byAuthor: (book) => [book.author, book.year], byYear: (book) => book.year },
  unique: { byIsbn: (book) => book.isbn },
});

test("records and index entries match the golden bytes", async () => {
  await using cluster = await Playground.start();
  await using client = await connect(cluster);
  await client.transaction(async (txn) => {
    await books.in(txn).put(7n, { isbn: "x-1", author: "Lem", year: 1961 });
    await books.in(txn).put(8n, { author: "Lem", year: 1 });
  });
  const hex = (bytes: Uint8Array): string =>
    Array.from(bytes, (b) => b.toString(16).padStart(2, "0")).join("");
  const entries = await (await client.snapshot()).scan({}).toArray();
  assert.deepEqual(entries.map(({ key, value }) => [hex(key), hex(value)]), GOLDEN);
});

test("defineCollection() rejects an invalid definition", () => {
  const codecs = { key: codec.utf8, value: codec.json<Book>() };
  const byYear = (book: Book): number => book.year;
  const define = (options: object): unknown => defineCollection({ prefix: "b/", ...codecs, ...options });
  assert.throws(() => define({ index: {} }), { name: "TypeError", message: /unknown option "index"/ });
  assert.throws(() => define({ key: undefined }), {
    name: "TypeError",
    message: /expected a codec as "key"/,
  });
  assert.throws(() => define({ value: {} }), TypeError);
  assert.throws(() => define({ prefix: undefined }), TypeError);
  assert.throws(() => define({ indexes: { byYear: "year" } }), { name: "TypeError", message: /"byYear"/ });
  assert.throws(() => define({ indexes: { scan: byYear } }), { name: "TypeError", message: /"scan"/ });
  assert.throws(() => define({ indexes: { byYear }, unique: { byYear } }), TypeError);
  assert.throws(() => define({ prefix: "", indexes: { byYear } }), RangeError);
  assert.throws(() => define({ indexPrefix: "b/index/", indexes: { byYear } }), RangeError);
  define({ prefix: "" });
  assert.throws(() => books.in({} as never), { name: "TypeError", message: /expected a transaction/ });
});

test("the next write or reindex() repairs the index after a write that bypassed the collection", async () => {
  await using cluster = await Playground.start();
  await using client = await connect(cluster);
  const codecs = { key: codec.uint64, value: codec.json<Book>() };
  const book = { isbn: "1", author: "Lem", year: 1961 };
  const indexedKeys = async (): Promise<unknown[]> => {
    const view = books.in(await client.snapshot());
    return [(await view.byIsbn.get("1"))?.key, (await view.byIsbn.get("2"))?.key];
  };
  const writeBypassingIndexes = (isbn: string): Promise<void> =>
    client.transaction((txn) => txn.sub("book/", codecs).put(1n, { ...book, isbn }));
  await client.transaction((txn) => books.in(txn).put(1n, book));
  await writeBypassingIndexes("2");
  assert.deepEqual(await indexedKeys(), [undefined, undefined]);
  await client.transaction((txn) => books.in(txn).put(1n, book));
  assert.deepEqual(await indexedKeys(), [1n, undefined]);
  await writeBypassingIndexes("2");
  assert.deepEqual(await books.reindex(client), { entries: 1, added: 1, removed: 1 });
  assert.deepEqual(await indexedKeys(), [undefined, 1n]);
});

test("changing or deleting an unindexed duplicate keeps the other record's unique index entry", async () => {
  await using cluster = await Playground.start();
  await using client = await connect(cluster);
  const codecs = { key: codec.uint64, value: codec.json<Book>() };
  const book = { isbn: "1", author: "Lem", year: 1961 };
  for (const mode of ["optimistic", "pessimistic"] as const) {
    for (const action of ["put", "delete"] as const) {
      await client.transaction((txn) => txn.sub("book/", codecs).put(1n, book));
      await client.transaction((txn) => books.in(txn).put(2n, book), { mode });
      await client.transaction(
        (txn) => action === "put" ? books.in(txn).put(1n, { ...book, isbn: "3" }) : books.in(txn).delete(1n),
        { mode },
      );
      assert.equal((await books.in(await client.snapshot()).byIsbn.get("1"))?.key, 2n);
      const copy = client.transaction((txn) => books.in(txn).insert(4n, book), { mode });
      await assert.rejects(copy, { name: "UniqueIndexError" });
      await client.transaction(async (txn) => {
        await books.in(txn).delete(1n);
        await books.in(txn).delete(2n);
      }, { mode });
      assert.deepEqual(await (await client.snapshot()).scanKeys({}).toArray(), []);
    }
  }
});

test("update() accepts bytes that the callback modified in place", async () => {
  await using cluster = await Playground.start();
  await using client = await connect(cluster);
  const blobs = defineCollection({
    prefix: "blob/",
    key: codec.utf8,
    value: codec.bytes,
    indexes: { byFirst: (blob) => blob.subarray(0, 1) },
  });
  await client.transaction((txn) => blobs.in(txn).put("a", Uint8Array.of(1)));
  const updatedValue = await client.transaction((txn) => blobs.in(txn).update("a", (blob) => blob?.fill(2)));
  assert.deepEqual(updatedValue, Uint8Array.of(2));
  const entries = await blobs.in(await client.snapshot()).byFirst.find(Uint8Array.of(2)).toArray();
  assert.deepEqual(entries, [{ key: "a", value: Uint8Array.of(2) }]);
});

test("put() and delete() send the expected RPCs", async () => {
  const methods: string[] = [];
  await using cluster = await Playground.start();
  await using client = await connect(cluster, {
    observe: (event) => event.type === "rpc" && event.method.startsWith("Kv") && methods.push(event.method),
  });
  const book = { isbn: "1", author: "Lem", year: 1961 };
  await client.transaction((txn) => books.in(txn).put(1n, book));
  assert.deepEqual(methods.splice(0), ["KvBatchGet", "KvPrewrite"]);
  await client.transaction((txn) => books.in(txn).put(1n, { ...book, year: 1962 }));
  assert.deepEqual(methods.splice(0), ["KvBatchGet", "KvPrewrite"]);
  // Before deleting the old unique index entry, put() reads it to verify that it points to this record.
  await client.transaction((txn) => books.in(txn).put(1n, { ...book, isbn: "2" }));
  assert.deepEqual(methods.splice(0), ["KvBatchGet", "KvBatchGet", "KvPrewrite"]);
  await client.transaction((txn) => books.in(txn).delete(1n));
  assert.deepEqual(methods.splice(0), ["KvBatchGet", "KvBatchGet", "KvPrewrite"]);
});

const GOLDEN: readonly (readonly [key: string, value: string])[] = [
  // The records.
  [
    "626f6f6b2f0000000000000007",
    "7b226973626e223a22782d31222c22617574686f72223a224c656d222c2279656172223a313936317d",
  ],
  ["626f6f6b2f0000000000000008", "7b22617574686f72223a224c656d222c2279656172223a317d"],
  // byAuthor entries: "index/book/", index name, author, year, record ID.
  [
    "696e6465782f626f6f6b2f026279417574686f7200024c656d0021bff00000000000000100ff00ff00ff00ff00ff00ff00ff0800",
    "01",
  ],
  [
    "696e6465782f626f6f6b2f026279417574686f7200024c656d0021c09ea400000000000100ff00ff00ff00ff00ff00ff00ff0700",
    "01",
  ],
  // The byIsbn entry: "index/book/", index name, ISBN. The value holds the record ID.
  ["696e6465782f626f6f6b2f0262794973626e0002782d3100", "010000000000000007"],
  // byYear entries: "index/book/", index name, year, record ID.
  ["696e6465782f626f6f6b2f026279596561720021bff00000000000000100ff00ff00ff00ff00ff00ff00ff0800", "01"],
  ["696e6465782f626f6f6b2f026279596561720021c09ea400000000000100ff00ff00ff00ff00ff00ff00ff0700", "01"],
];
