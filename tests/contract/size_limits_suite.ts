// SPDX-License-Identifier: Apache-2.0
// The client measures sizes as TiKV does: it accepts what a store accepts, and rejects the rest before sending.

import assert from "node:assert/strict";
import type { Transaction } from "../../mod.ts";
import * as codec from "../../src/codec/mod.ts";
import { defineCollection } from "../../src/collection/mod.ts";
import { type Backend, contract, type Scene } from "./backend.ts";

const TOO_LARGE = { kind: "too-large" };
const needs = ["size-limits"] as const;

/** The longest transactional key with TiKV's defaults. A keyspace prefix takes four bytes. */
function longestTxnKeyBytes({ cluster }: Scene): number {
  return cluster.options.apiVersion === 2 ? 7_275 : 7_279;
}

/** Registers the tests on transactional data. */
export function txnSizeLimitsSuite(backend: Backend): void {
  contract(backend, "a transaction rejects a key exactly when a store would", { needs }, async (scene) => {
    const longest = scene.prefix.padEnd(longestTxnKeyBytes(scene), "k");
    const longer = `${longest}k`;
    const unchecked = await scene.connect({ maxKeyBytes: 16_384 });
    for (const options of [{}, { mode: "pessimistic" }, { pipelined: { flushBytes: 1 } }] as const) {
      await scene.client.transaction((txn) => txn.put(longest, "1"), options);
      await assert.rejects(unchecked.transaction((txn) => txn.put(longer, "1"), options), TOO_LARGE);
    }
    await using txn = await scene.client.begin({ mode: "pessimistic" });
    const rejected = { ...TOO_LARGE, message: new RegExp(`the limit is ${longest.length} .*encod`) };
    assert.throws(() => txn.put(longer, "1"), rejected);
    assert.throws(() => txn.insert(longer, "1"), rejected);
    assert.throws(() => txn.delete(longer), rejected);
    assert.throws(() => txn.sub(longest).put("k", "1"), rejected);
    await assert.rejects(txn.lock([longer]), rejected);
    await assert.rejects(txn.getForUpdate(longer), rejected);
    await assert.rejects(txn.update(longer, () => "1"), rejected);
    // Stores do not limit the keys of reads.
    assert.equal(await txn.get(longer), undefined);
    txn.assertNotExists(longer);
    txn.delete(longest);
    await txn.commit();
  });

  contract(backend, "a collection rejects an index key that a store would", { needs }, async (scene) => {
    const names = defineCollection({
      prefix: `${scene.prefix}name/`,
      key: codec.utf8,
      value: codec.utf8,
      indexes: { byName: (name) => name },
    });
    await scene.client.transaction(async (txn) => {
      await assert.rejects(names.in(txn).put("a", "n".repeat(7_500)), { ...TOO_LARGE, message: /byName/ });
      await names.in(txn).put("b", "n".repeat(7_200));
    });
    assert.deepEqual(await names.in(await scene.client.snapshot()).byName.scanKeys({}).toArray(), ["b"]);
  });

  const writes = {
    optimistic: { commit: "2pc" },
    pessimistic: { commit: "2pc", mode: "pessimistic" },
    pipelined: { pipelined: { flushBytes: 20_000 } },
  } as const;
  for (const [name, options] of Object.entries(writes)) {
    contract(backend, `many short keys commit with a long primary key: ${name}`, { needs }, async (scene) => {
      // The prefix lengthens the keys, so larger batches are needed to hold as many of them.
      const client = await scene.connect({ commitBatchBytes: 64 * 1024 });
      const keys = Array.from({ length: 2_400 }, (_, n) => `w/${n}`);
      await client.transaction(async (whole: Transaction) => {
        const txn = whole.sub(scene.prefix);
        const primary = "doc/".padEnd(7_000, "p");
        if (name === "pessimistic") await txn.lock([primary, ...keys]);
        for (const key of [primary, ...keys]) txn.put(key, "1");
        await txn.ready();
      }, { ...options, timeoutMs: 120_000 });
      const found = await (await client.snapshot()).scanKeys({ prefix: scene.prefix }).toArray();
      assert.equal(found.length, keys.length + 1);
    });
  }
}
