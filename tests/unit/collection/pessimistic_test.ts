// SPDX-License-Identifier: Apache-2.0
// A read followed by a write has the same outcome in both locking modes.

import assert from "node:assert/strict";
import { test } from "node:test";
import { codec, type Transaction } from "../../../mod.ts";
import { defineCollection } from "../../../src/collection/mod.ts";
import { defineExpiring } from "../../../src/expiry/mod.ts";
import { withAdapterFixture } from "../../helpers/virtual_cluster.ts";

const stock = defineCollection({
  prefix: "stock/",
  key: codec.utf8,
  value: codec.json<number>(),
  indexes: { inStock: (count) => count >= 0 },
});

const READS: Record<string, (txn: Transaction) => Promise<number | undefined>> = {
  "get()": (txn) => stock.in(txn).get("tea"),
  "scan()": async (txn) => (await stock.in(txn).scan({}).toArray())[0]?.value,
  "an index scan": async (txn) => (await stock.in(txn).inStock.scan({}).toArray())[0]?.value,
};

for (const [name, read] of Object.entries(READS)) {
  for (const options of [{ mode: "optimistic" }, { mode: "pessimistic" }, { pessimisticAfter: 1 }] as const) {
    test(`${name} and then put() loses no update with ${JSON.stringify(options)}`, () =>
      withAdapterFixture(async ({ client, open }) => {
        await client.transaction((txn) => stock.in(txn).put("tea", 40));
        const clients = [client, await open()];
        await Promise.all(
          clients.flatMap((client) =>
            Array.from(
              { length: 8 },
              () =>
                client.transaction(
                  async (txn) => await stock.in(txn).put("tea", (await read(txn) ?? 0) - 1),
                  options,
                ),
            )
          ),
        );
        assert.equal(await stock.in(await client.snapshot()).get("tea"), 24);
      }));
  }
}

test("a pessimistic delete() conflicts if the record has changed since it was read, and a blind write does not", () =>
  withAdapterFixture(async ({ client }) => {
    await client.transaction((txn) => stock.in(txn).put("tea", 0));
    const [reader, blind] = [
      await client.begin({ mode: "pessimistic" }),
      await client.begin({ mode: "pessimistic" }),
    ];
    assert.equal(await stock.in(reader).get("tea"), 0);
    await client.transaction((txn) => stock.in(txn).put("tea", 5));
    await assert.rejects(stock.in(reader).delete("tea"), { kind: "write-conflict", retry: "transaction" });
    await reader.rollback();
    await stock.in(blind).put("tea", 7);
    await stock.in(blind).get("tea");
    await Promise.all([stock.in(blind).put("tea", 8), stock.in(blind).put("tea", 8)]);
    await blind.commit();
    assert.deepEqual(await stock.in(await client.snapshot()).inStock.scan({}).toArray(), [{
      key: "tea",
      value: 8,
    }]);
  }));

test("a pessimistic touch() of an expiring entry does not restore a value that was replaced", () =>
  withAdapterFixture(async ({ client }) => {
    const codes = defineExpiring({ prefix: "code/", key: codec.utf8, value: codec.utf8 });
    await client.transaction((txn) => codes.in(txn).put("a", "old", { ttlMs: 60_000 }));
    const txn = await client.begin({ mode: "pessimistic" });
    await codes.in(txn).touch("a", { ttlMs: 120_000 });
    await client.transaction((txn) => codes.in(txn).put("a", "new", { ttlMs: 60_000 }));
    await assert.rejects(txn.commit(), { kind: "write-conflict" });
  }));

test("a pessimistic put() does not conflict after a get() of another record", () =>
  withAdapterFixture(async ({ client }) => {
    const txn = await client.begin({ mode: "pessimistic" });
    await stock.in(txn).get("coffee");
    await client.transaction((txn) => stock.in(txn).put("tea", 5));
    await stock.in(txn).put("tea", 7);
    await txn.commit();
    assert.equal(await stock.in(await client.snapshot()).get("tea"), 7);
  }));
