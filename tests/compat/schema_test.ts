// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { test } from "node:test";
import { codec } from "../../mod.ts";
import { parseHex } from "../../src/bytes/hex.ts";
import { defineCollection } from "../../src/collection/mod.ts";
import { withAdapterFixture } from "../helpers/virtual_cluster.ts";
import { schemaOf } from "../helpers/function_schema.ts";
import { RELEASES, replay } from "./954aacd/replay.ts";
import { USERS } from "./954aacd/samples.ts";
import { FORMATS, notesOf, record, VERSIONS } from "./schema_1/samples.ts";

const ENTRIES: [string, string][] = JSON.parse(
  await readFile(new URL("./schema_1/entries.json", import.meta.url), "utf8"),
);

test("schema_1: versioned values are written as in the fixture", () =>
  withAdapterFixture(async ({ client }) => assert.deepEqual(await record(client), ENTRIES)));

test("schema_1: stored values of each version are upgraded and found by their index", () =>
  withAdapterFixture(async ({ client }) => {
    await client.transaction((txn) =>
      ENTRIES.forEach(([key, value]) => txn.put(parseHex(key), parseHex(value)))
    );
    for (const format of FORMATS) {
      const { byTitle } = notesOf(format, 11).in(await client.snapshot());
      for (const version of VERSIONS) {
        const value = { title: `é${version}`, upgrades: 11 - version };
        assert.deepEqual(await byTitle.get(value.title), { key: `${version}`, value });
      }
    }
  }));

for (const release of RELEASES) {
  test(
    `${release}: a collection stored without a schema is read as schema version 1 and migrates to version 2`,
    { timeout: 120_000 },
    async () => {
      await using replayFixture = await replay({}, release);
      const { client } = replayFixture;
      type User = typeof USERS[number]["value"];
      const [first, second] = [[], [(user: User): User => ({ ...user, age: user.age + 1 })]].map((upgrades) =>
        defineCollection({
          prefix: "user/",
          key: codec.utf8,
          value: codec.json(schemaOf((user: User) => user), { upgrades }),
          indexes: { byCity: (user) => [user.city, user.age] },
          unique: { byEmail: (user) => user.email },
        })
      );
      const unchanged = { entries: 3, rewritten: 0, added: 0, removed: 0, failed: 0, skipped: [] };
      assert.deepEqual(await first?.migrate(client), unchanged);
      assert.deepEqual(await first?.in(await client.snapshot()).scan({}).toArray(), USERS);
      assert.deepEqual(await second?.migrate(client), { ...unchanged, rewritten: 3, added: 3, removed: 3 });
      const found = await second?.in(await client.snapshot()).byCity.scan({}).toArray();
      assert.deepEqual(found?.map(({ value }) => value.age), [42, 10, 37]);
    },
  );
}
