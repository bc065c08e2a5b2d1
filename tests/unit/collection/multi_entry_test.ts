// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { type Client, type Codec, codec } from "../../../mod.ts";
import { type Collection, defineCollection, UniqueIndexError } from "../../../src/collection/mod.ts";
import { live } from "../../../src/live/mod.ts";
import { SeededRandom } from "../../../src/testing/mod.ts";
import { schemaOf } from "../../helpers/function_schema.ts";
import { withAdapterFixture } from "../../helpers/virtual_cluster.ts";

interface Card {
  readonly tags: readonly string[];
  readonly aliases?: readonly string[] | undefined;
}

const INDEXES = { byTag: { multiEntry: (card: Card) => card.tags } };
const UNIQUE = { byAlias: { multiEntry: (card: Card) => card.aliases } };

function cardsWith(
  value: Codec<Card>,
): Collection<typeof codec.utf8, Codec<Card>, typeof INDEXES, typeof UNIQUE> {
  return defineCollection({ prefix: "card/", key: codec.utf8, value, indexes: INDEXES, unique: UNIQUE });
}

const cards = cardsWith(codec.json<Card>());
const unindexed = defineCollection({ prefix: "card/", ...cards.codecs });
const lower = (texts: readonly string[] = []): string[] => texts.map((text) => text.toLowerCase());
const LOWER_CASE = schemaOf((card: Card): Card => ({ tags: lower(card.tags), aliases: lower(card.aliases) }));
const keysOf = (entries: readonly { key: string }[]): string[] => entries.map(({ key }) => key);

/** Every stored entry as "value owner", read without the collection. */
async function storedEntries(client: Client): Promise<string[]> {
  const entries = await (await client.snapshot()).sub("index/card/", { key: codec.tuple() }).scan({})
    .toArray();
  return entries.map(({ key: [, item, id], value }) =>
    `${item} ${codec.utf8.decode(id as Uint8Array | undefined ?? value.subarray(1))}`
  ).sort();
}

test("a multi-entry index finds a record by each distinct element", () =>
  withAdapterFixture(async ({ client }) => {
    await client.transaction(async (txn) => {
      await cards.in(txn).put("a", { tags: ["bug", "ui", "bug"], aliases: ["one", "uno", "one"] });
      await cards.in(txn).put("b", { tags: ["ui"] });
      await cards.in(txn).put("c", { tags: [] });
    });
    assert.deepEqual(await storedEntries(client), ["bug a", "one a", "ui a", "ui b", "uno a"]);
    const { byTag, byAlias } = cards.in(await client.snapshot());
    assert.deepEqual(keysOf(await byTag.find("ui").toArray()), ["a", "b"]);
    assert.deepEqual(keysOf(await byTag.scan({}).toArray()), ["a", "a", "b"]);
    assert.equal(await byTag.count({ prefix: ["ui"] }), 2);
    assert.equal((await byAlias.get("uno"))?.key, "a");
  }));

test("a multi-entry index accepts a Set and composite elements, and rejects other results", () =>
  withAdapterFixture(async ({ client }) => {
    const define = (index: unknown) =>
      defineCollection({ prefix: "x/", ...cards.codecs, indexes: { index: index as () => string } });
    assert.throws(() => define({ multiEntry: true }), TypeError);
    assert.throws(() => define({ multiEntry: () => [], unique: true }), TypeError);
    const sized = defineCollection({
      prefix: "x/",
      ...cards.codecs,
      indexes: {
        byTag: { multiEntry: ({ tags }) => new Set(tags.map((tag) => [tag, tags.length] as const)) },
      },
    });
    await client.transaction(async (txn) => {
      await assert.rejects(
        define({ multiEntry: () => "ui" }).in(txn).put("a", { tags: [] }),
        /an array or a Set/,
      );
      await sized.in(txn).put("a", { tags: ["bug", "ui"] });
      await sized.in(txn).put("b", { tags: ["ui"] });
      assert.deepEqual(keysOf(await sized.in(txn).byTag.scan({ prefix: ["ui"] }).toArray()), ["b", "a"]);
      assert.deepEqual(keysOf(await sized.in(txn).byTag.find(["ui", 2]).toArray()), ["a"]);
    });
  }));

for (
  const [name, value] of Object.entries({ JSON: codec.json<Card>(), "a schema": codec.json(LOWER_CASE) })
) {
  test(`random concurrent writes keep multi-entry indexes exact, with ${name}`, () =>
    withAdapterFixture(async ({ client }) => {
      const [random, collection] = [new SeededRandom(1), cardsWith(value)];
      const some = (prefix: string, most: number): string[] =>
        Array.from({ length: random.int(most) }, () => `${prefix}${random.int(14)}`);
      let violations = 0;
      for (let round = 0; round < 12; round++) {
        await Promise.all(Array.from({ length: 4 }, () => {
          const [key, card] = [`k${random.int(5)}`, { tags: some("t", 14), aliases: some("u", 4) }];
          const isDelete = random.int(6) === 0;
          return client.transaction(
            (txn) => isDelete ? collection.in(txn).delete(key) : collection.in(txn).put(key, card),
            { mode: random.pick(["optimistic", "pessimistic"] as const) },
          ).catch((error) => void (error instanceof UniqueIndexError ? violations++ : assert.fail(error)));
        }));
        const records = await collection.in(await client.snapshot()).scan({}).toArray();
        const expected = records.flatMap(({ key, value: { tags, aliases = [] } }) =>
          [...new Set([...tags, ...aliases])].map((item) => `${item} ${key}`)
        );
        assert.deepEqual(await storedEntries(client), expected.sort());
      }
      assert.ok(violations > 0);
    }));
}

test("reindex() backfills and cleans a multi-entry index, and a record with an old duplicate stays writable", () =>
  withAdapterFixture(async ({ client }) => {
    await client.transaction((txn) => cards.in(txn).put("a", { tags: ["gone", "kept"] }));
    await client.transaction(async (txn) => {
      await unindexed.in(txn).put("a", { tags: ["kept", "new"], aliases: ["x"] });
      await unindexed.in(txn).put("b", { tags: [], aliases: ["x", "y"] });
    });
    await assert.rejects(cards.reindex(client), (error: UniqueIndexError) => error.skipped?.[0]?.key === "b");
    assert.deepEqual(await storedEntries(client), ["kept a", "new a", "x a", "y b"]);
    await client.transaction((txn) => cards.in(txn).put("b", { tags: ["t"], aliases: ["x", "y"] }));
    await client.transaction((txn) => cards.in(txn).delete("b"));
    assert.deepEqual(await storedEntries(client), ["kept a", "new a", "x a"]);
  }));

test("a schema that changes elements: scans find the record, and writes and migrate() replace its entries", () =>
  withAdapterFixture(async ({ client }) => {
    await client.transaction(async (txn) => {
      await cards.in(txn).put("a", { tags: ["Bug", "ui"], aliases: ["One", "two"] });
      await cards.in(txn).put("b", { tags: ["Doc", "ui"] });
    });
    const next = cardsWith(codec.json(LOWER_CASE));
    const { byTag } = next.in(await client.snapshot());
    assert.deepEqual(keysOf(await byTag.scan({ end: ["e"] }).toArray()), ["a", "b"]);
    const copy = client.transaction((txn) => next.in(txn).put("c", { tags: [], aliases: ["x", "One"] }));
    await assert.rejects(copy, UniqueIndexError);
    await client.transaction((txn) => next.in(txn).update("b", (card) => card));
    const predicted = await next.migrate(client, { dryRun: true });
    assert.deepEqual(await next.migrate(client), predicted);
    assert.deepEqual(await storedEntries(client), ["bug a", "doc b", "one a", "two a", "ui a", "ui b"]);
  }));

test("a live query over a multi-entry index follows added and removed elements", () =>
  withAdapterFixture(async ({ client }) => {
    const ranges = [{ prefix: cards.prefix }, { prefix: cards.indexPrefix }];
    const query = live(client, ranges, (snapshot) => cards.in(snapshot).byTag.find("ui").toArray());
    const results = query[Symbol.asyncIterator]();
    const seen = [keysOf((await results.next()).value.value)];
    for (const tags of [["bug", "ui"], ["bug"]]) {
      await client.transaction((txn) => cards.in(txn).put("a", { tags }));
      seen.push(keysOf((await results.next()).value.value));
    }
    await results.return?.();
    assert.deepEqual(seen, [[], ["a"], []]);
  }));

test("the requests of a write do not grow with the number of elements", () =>
  withAdapterFixture(async ({ client, countRpcs }) => {
    const counts = [];
    for (const length of [2, 200]) {
      const aliases = Array.from({ length }, (_, index) => `${length}.${index}`);
      const txn = await client.begin();
      counts.push(await countRpcs(() => cards.in(txn).put("a", { tags: aliases, aliases })));
      await txn.rollback();
    }
    assert.deepEqual(counts[1], counts[0]);
  }));

test("get() of an index that is not unique throws instead of missing the record", () =>
  withAdapterFixture(async ({ client }) => {
    await client.transaction((txn) => cards.in(txn).put("a", { tags: ["bug"] }));
    const { byTag } = cards.in(await client.snapshot());
    // @ts-expect-error: only a program that is not type-checked can call it.
    await assert.rejects(byTag.get("bug"), { name: "TypeError", message: /"byTag" is not unique.*find\(\)/ });
  }));
