// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { codec } from "../../../mod.ts";
import { defineCollection } from "../../../src/collection/mod.ts";
import { withAdapterFixture } from "../../helpers/virtual_cluster.ts";

const items = defineCollection({
  prefix: "item/",
  key: codec.uint64,
  value: codec.utf8,
  indexes: { byValue: (value) => value },
});

for (const reverse of [false, true]) {
  test(`the limit of ${reverse ? "a reverse" : "an"} index scan counts records, not stale entries`, () =>
    withAdapterFixture(async ({ client, countRpcs }) => {
      const ids = Array.from({ length: 200 }, (_, index) => BigInt(index));
      const kept = [90n, 91n, 92n, 93n, 120n];
      await client.transaction((txn) => Promise.all(ids.map((id) => items.in(txn).put(id, "x"))));
      await client.transaction((txn) => {
        for (const id of ids) if (!kept.includes(id)) txn.sub("item/", items.codecs).delete(id);
      });
      const expected = reverse ? kept.toReversed() : kept;
      const { byValue } = items.in(await client.snapshot());
      for (const limit of [1, 2, 6]) {
        const [, requests] = await countRpcs(async () => {
          const found = await byValue.scan({}, { limit, reverse }).toArray();
          assert.deepEqual(found.map(({ key }) => key), expected.slice(0, limit));
        });
        assert.ok(requests < 25, `${requests} requests`);
        const pages: bigint[][] = [];
        let cursor: string | undefined;
        do {
          const page = await byValue.find("x", { limit, reverse, cursor }).toPage();
          pages.push(page.items.map(({ key }) => key));
          cursor = page.cursor;
        } while (cursor !== undefined);
        assert.deepEqual(pages.flat(), expected);
        assert.ok(pages.slice(0, -1).every(({ length }) => length === limit));
      }
    }));
}
