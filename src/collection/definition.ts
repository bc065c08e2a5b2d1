// SPDX-License-Identifier: Apache-2.0

import { startsWith } from "../bytes/compare.ts";
import { concatBytes, copyBytes } from "../bytes/concat.ts";
import { hex } from "../bytes/hex.ts";
import { describeType, toBytes } from "../bytes/utf8.ts";
import type { Codec, KeyCodec, ValueOf } from "../codec/codec.ts";
import { type KeyOut, ROOT_CODEC, subCodec } from "../codec/coding.ts";
import { bytes } from "../codec/scalars.ts";
import { checkMethods, checkNames, optionNames } from "../config/checks.ts";
import type { Raw } from "../raw/api.ts";
import type { ReaderLike } from "../txn/snapshot/reader.ts";
import type { Transaction } from "../txn/transaction/api.ts";
import { type IndexSpec, Layout } from "./layout.ts";
import { BoundReader } from "./reader.ts";
import { migrate, reindex } from "./reindex.ts";
import type {
  Collection,
  CollectionOptions,
  DeclaredIndexes,
  IndexDefinitions,
  MigrateOptions,
  MigrateResult,
  ReindexOptions,
  ReindexResult,
  TransactionRunner,
  ViewsOf,
} from "./types.ts";
import { BoundWriter } from "./writer.ts";

/**
 * Defines a collection: typed records under a prefix, with secondary indexes. The definition holds no
 * connection and can be shared by the whole program; `in()` binds it to a transaction or a snapshot.
 *
 * @example Look up users by email
 * ```ts
 * import assert from "node:assert/strict";
 * import { codec, connect } from "@tikv/client";
 * import { defineCollection } from "@tikv/client/collection";
 *
 * interface User {
 *   email: string;
 *   city: string;
 * }
 * const users = defineCollection({
 *   prefix: "user/",
 *   key: codec.utf8,
 *   value: codec.json<User>(),
 *   indexes: { byCity: (user) => user.city },
 *   unique: { byEmail: (user) => user.email },
 * });
 *
 * const client = await connect("http://127.0.0.1:2379");
 * await client.transaction(async (txn) => {
 *   await users.in(txn).insert("ada", { email: "ada@example.org", city: "London" });
 * });
 * const now = users.in(await client.snapshot());
 * assert.equal((await now.byEmail.get("ada@example.org"))?.key, "ada");
 * assert.equal((await now.byCity.find("London").toArray()).length, 1);
 * await client.close();
 * ```
 */
export function defineCollection<
  K extends KeyCodec<unknown>,
  V extends Codec<unknown>,
  I extends IndexDefinitions<ValueOf<V>>,
  U extends IndexDefinitions<ValueOf<V>>,
>(options: CollectionOptions<K, V, I, U>): Collection<K, V, DeclaredIndexes<I>, DeclaredIndexes<U>> {
  checkNames("the options of the collection", options, OPTION_NAMES);
  const { key, value, indexes = {}, unique = {} } = options;
  for (const [name, codec] of Object.entries({ key, value })) {
    if (codec === undefined) {
      throw new TypeError(`Missing option: expected a codec as "${name}"`);
    }
    checkMethods(name, codec, ["encode", "decode"]);
  }
  // Copied, because the caller may modify the arrays later.
  const prefix = copyBytes(toBytes(options.prefix));
  const indexPrefix = options.indexPrefix === undefined
    ? concatBytes(toBytes("index/"), prefix)
    : copyBytes(toBytes(options.indexPrefix));
  const specs = [...toIndexSpecs(indexes, false), ...toIndexSpecs(unique, true)];
  const name = typeof options.prefix === "string" ? options.prefix : hex(prefix);
  for (const { name: index } of specs) {
    if (Object.hasOwn(indexes, index) && Object.hasOwn(unique, index)) {
      throw new TypeError(`Index "${index}" is in both "indexes" and "unique"`);
    }
  }
  if (specs.length > 0 && (startsWith(indexPrefix, prefix) || startsWith(prefix, indexPrefix))) {
    throw new RangeError(
      `Index keys would overlap the records: expected ` +
        `a "prefix" and an "indexPrefix" of which neither begins with the other`,
    );
  }
  const coding = subCodec<K, V>(ROOT_CODEC, "", { key, value });
  return new CollectionDefinition<K, V>(
    new Layout({
      name,
      prefix,
      indexPrefix,
      hasCustomIndexPrefix: options.indexPrefix !== undefined,
      coding,
      specs,
    }),
  );
}

class CollectionDefinition<K extends KeyCodec<unknown>, V extends Codec<unknown>> {
  readonly #layout: Layout<K, V>;

  constructor(layout: Layout<K, V>) {
    this.#layout = layout;
  }

  // The overloads of `Collection.in` declare the return type for each target.
  in(target: ViewsOf<Transaction | Raw | ReaderLike>): never {
    if (typeof target?.sub !== "function") {
      throw new TypeError(
        `Invalid argument of in(), ${
          describeType(target)
        }: expected a transaction, a snapshot or "client.raw"`,
      );
    }
    const root = target.sub("", { key: bytes, value: bytes });
    return this.#bind(root) as never;
  }

  get prefix(): Uint8Array {
    return copyBytes(this.#layout.prefix);
  }

  get indexPrefix(): Uint8Array {
    return copyBytes(this.#layout.indexPrefix);
  }

  get codecs(): { readonly key: K; readonly value: V } {
    return { key: this.#layout.coding.keys, value: this.#layout.coding.values };
  }

  reindex(client: TransactionRunner, options?: ReindexOptions): Promise<ReindexResult<KeyOut<K>>> {
    return reindex(this.#layout, client, options) as Promise<ReindexResult<KeyOut<K>>>;
  }

  migrate(client: TransactionRunner, options?: MigrateOptions<KeyOut<K>>): Promise<MigrateResult<KeyOut<K>>> {
    return migrate(this.#layout, client, options as MigrateOptions) as Promise<MigrateResult<KeyOut<K>>>;
  }

  #bind(root: Transaction | Raw | ReaderLike): unknown {
    const { name, prefix, coding: { keys: key, values: value }, specs } = this.#layout;
    if ("commit" in root) return new BoundWriter(root, new Layout(this.#layout, root));
    if (!("checksum" in root)) return new BoundReader(root, new Layout(this.#layout, root));
    if (specs.length === 0) return root.sub<K, V>(prefix, { key, value });
    const names = specs.map((spec) => `"${spec.name}"`).join(", ");
    throw new TypeError(
      `Cannot use the collection "${name}" on raw data: its indexes (${names}) are consistent only if a ` +
        "transaction writes them with the entry, expected a transaction or a snapshot",
    );
  }
}

function toIndexSpecs(indexes: Readonly<Record<string, unknown>>, isUnique: boolean): IndexSpec[] {
  return Object.entries(indexes).map(([name, definition]) => {
    const isMultiEntry = typeof definition === "object" && definition !== null && "multiEntry" in definition;
    if (isMultiEntry) checkNames(`index "${name}"`, definition, new Set(["multiEntry"]));
    const extract = isMultiEntry ? definition.multiEntry : definition;
    if (typeof extract !== "function") {
      throw new TypeError(
        `Index "${name}" is ${
          describeType(extract)
        }: expected a function of the value, or { multiEntry } with one`,
      );
    }
    // "count" stays a valid index name for compatibility; such an index shadows the method.
    if ((name in BoundWriter.prototype && name !== "count") || name === "then") {
      throw new TypeError(`Index name "${name}" is reserved`);
    }
    return { name, isUnique, isMultiEntry, extract: extract as IndexSpec["extract"] };
  });
}

const OPTION_NAMES: ReadonlySet<string> = optionNames<CollectionOptions<unknown, unknown, unknown, unknown>>({
  prefix: true,
  key: true,
  value: true,
  indexes: true,
  unique: true,
  indexPrefix: true,
});
