// SPDX-License-Identifier: Apache-2.0

/**
 * Collections: typed records under a prefix, with secondary indexes that are updated transactionally.
 * {@linkcode defineCollection} creates one.
 *
 * The storage format is stable:
 *
 * - A record maps `prefix` + the encoded key to the encoded value. This matches the layout of a `sub(prefix,
 *   codecs)` view, so such a view's data can become a collection.
 * - Index keys start with `indexPrefix`, by default `index/` + `prefix`. A `codec.tuple()` encoding follows:
 *   the index name, then each item that the index function returns.
 * - In a non-unique index, the last item of the tuple is the record's encoded key, without `prefix`. The
 *   value is one byte, 1.
 * - In a unique index, the value is the byte 1 followed by the record's encoded key, without `prefix`.
 * - A multi-entry index has one such entry per distinct element.
 * - A schema codec starts a value of version 2 or later with `v`, the version in decimal and `:`.
 *
 * @example Query a composite and a unique index
 * ```ts
 * import assert from "node:assert/strict";
 * import { codec, connect } from "@tikv/client";
 * import { defineCollection, UniqueIndexError } from "@tikv/client/collection";
 *
 * const books = defineCollection({
 *   prefix: "book/",
 *   key: codec.uint64,
 *   value: codec.json<{ isbn: string; author: string; year: number }>(),
 *   indexes: { byAuthor: (book) => [book.author, book.year] },
 *   unique: { byIsbn: (book) => book.isbn },
 * });
 *
 * const client = await connect("http://127.0.0.1:2379");
 * await client.transaction(async (txn) => {
 *   await books.in(txn).put(1n, { isbn: "1", author: "Lem", year: 1961 });
 *   await books.in(txn).put(2n, { isbn: "2", author: "Lem", year: 1965 });
 * });
 *
 * const now = books.in(await client.snapshot());
 * const page = await now.byAuthor.scan({ prefix: ["Lem"] }, { reverse: true, limit: 1 }).toPage();
 * assert.deepEqual(page.items.map(({ key }) => key), [2n]);
 * assert.equal((await now.byIsbn.get("1"))?.value.year, 1961);
 *
 * const copy = client.transaction((txn) => books.in(txn).put(3n, { isbn: "1", author: "Eve", year: 2026 }));
 * await assert.rejects(copy, (error) => error instanceof UniqueIndexError && error.index === "byIsbn");
 * await client.close();
 * ```
 *
 * @module
 */

import type { DeclaredIndexes } from "./types.ts";

export { defineCollection } from "./definition.ts";
export type {
  Collection,
  CollectionOptions,
  CollectionReader,
  CollectionWriter,
  DeclaredIndexes,
  EntryOf,
  EntryReader,
  EntryWriter,
  IndexDefinitions,
  IndexedBy,
  Indexes,
  IndexRange,
  IndexReader,
  IndexReaders,
  IndexValue,
  MigrateOptions,
  MigrateProgress,
  MigrateResult,
  MultiEntryIndex,
  NoIndexes,
  PartsOf,
  ReaderViews,
  ReindexOptions,
  ReindexProgress,
  ReindexResult,
  SkippedRecord,
  TransactionRunner,
  UniqueIndexReader,
  ViewsOf,
  WithoutIndexes,
} from "./types.ts";
export { UniqueIndexError } from "./unique_index_error.ts";
export type { UniqueIndexErrorOptions } from "./unique_index_error.ts";

/**
 * Kept for compatibility.
 * @deprecated Use {@linkcode DeclaredIndexes}.
 */
export type Given<I> = DeclaredIndexes<I>;
