// SPDX-License-Identifier: Apache-2.0

import { startsWith } from "../bytes/compare.ts";
import { concatBytes, copyBytes } from "../bytes/concat.ts";
import { describeType, toBytes } from "../bytes/utf8.ts";
import type { Codec, KeyCodec } from "../codec/codec.ts";
import { ROOT_CODEC, subCodec } from "../codec/coding.ts";
import { checkMethods, checkNames, optionNames } from "../config/checks.ts";
import type { ReaderLike } from "../txn/snapshot/reader.ts";
import type { Timestamp } from "../types.ts";
import type { Transaction } from "../txn/transaction/api.ts";
import { ExpiringEntries, ExpiringTxnView, readLatest } from "./entries.ts";
import type { ExpiringLayout } from "./layout.ts";
import { startSweeper, sweep } from "./sweep.ts";
import type { Expiring, ExpiringOptions } from "./types.ts";

/**
 * Defines a key prefix whose entries can expire. The definition holds no connection and can be shared by the
 * whole program; `in()` binds it to a transaction or a snapshot.
 *
 * @example Expired entries are invisible
 * ```ts
 * import assert from "node:assert/strict";
 * import { codec, connect } from "@tikv/client";
 * import { defineExpiring } from "@tikv/client/expiry";
 *
 * const codes = defineExpiring({ prefix: "code/", key: codec.utf8, value: codec.utf8 });
 * const client = await connect("http://127.0.0.1:2379");
 * await client.transaction((txn) => {
 *   codes.in(txn).put("ada", "4711", { ttlMs: 60_000 });
 *   codes.in(txn).put("bob", "0815", { expiresAtMs: Date.now() - 1_000 });
 * });
 * const now = codes.in(await client.snapshot());
 * assert.equal(await now.get("ada"), "4711");
 * assert.equal(await now.get("bob"), undefined);
 * await client.close();
 * ```
 */
export function defineExpiring<K extends KeyCodec<unknown>, V extends Codec<unknown>>(
  options: ExpiringOptions<K, V>,
): Expiring<K, V> {
  return new ExpiringDefinition(createLayout(options));
}

export function createLayout<K extends KeyCodec<unknown>, V extends Codec<unknown>>(
  options: ExpiringOptions<K, V>,
): ExpiringLayout<K, V> {
  checkNames("the options of the definition", options, OPTION_NAMES);
  const { key, value } = options;
  for (const [name, codec] of Object.entries({ key, value })) {
    if (codec === undefined) throw new TypeError(`Missing option: expected a codec as "${name}"`);
    checkMethods(name, codec, ["encode", "decode"]);
  }
  // Copied, because the caller may modify the arrays later.
  const prefix = copyBytes(toBytes(options.prefix));
  const indexPrefix = options.indexPrefix === undefined
    ? concatBytes(toBytes("expiry/"), prefix)
    : copyBytes(toBytes(options.indexPrefix));
  if (startsWith(indexPrefix, prefix) || startsWith(prefix, indexPrefix)) {
    throw new RangeError(
      'Index keys would overlap the entries: expected a "prefix" and an ' +
        '"indexPrefix" of which neither begins with the other',
    );
  }
  return {
    prefix,
    indexPrefix,
    codec: subCodec<K, V>(ROOT_CODEC, "", { key, value }),
    backdatedAtMs: new Map(),
  };
}

type SnapshotReader = ReaderLike & { readonly ts: Timestamp };

class ExpiringDefinition<K extends KeyCodec<unknown>, V extends Codec<unknown>> implements Expiring<K, V> {
  readonly #layout: ExpiringLayout<K, V>;

  constructor(layout: ExpiringLayout<K, V>) {
    this.#layout = layout;
  }

  in(view: Transaction): ExpiringTxnView<K, V>;
  in(view: SnapshotReader): ExpiringEntries<K, V>;
  in(view: Transaction | SnapshotReader): ExpiringEntries<K, V> {
    if (typeof view?.sub === "function") {
      if ("commit" in view) return new ExpiringTxnView(view, this.#layout);
      if ("ts" in view) return new ExpiringEntries(view, view.ts, this.#layout);
    }
    throw new TypeError(
      `Invalid argument of in(), ${describeType(view)}: expected a transaction or a snapshot`,
    );
  }

  async get(
    ...[client, key, options]: Parameters<Expiring<K, V>["get"]>
  ): ReturnType<Expiring<K, V>["get"]> {
    return (await readLatest(this.#layout, client, { ...options, key }))?.value;
  }

  sweep(...[client, options]: Parameters<Expiring<K, V>["sweep"]>): ReturnType<Expiring<K, V>["sweep"]> {
    return sweep(this.#layout, client, options);
  }

  startSweeper(
    ...[client, options]: Parameters<Expiring<K, V>["startSweeper"]>
  ): ReturnType<Expiring<K, V>["startSweeper"]> {
    return startSweeper(this.#layout, client, options);
  }
}

const OPTION_NAMES: ReadonlySet<string> = optionNames<ExpiringOptions<unknown, unknown>>({
  prefix: true,
  key: true,
  value: true,
  indexPrefix: true,
});
