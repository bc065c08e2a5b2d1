// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { type Client, codec } from "../../../mod.ts";
import { UniqueKeyReservations } from "../../../src/collection/reservations.ts";
import { defineCollection, type TransactionRunner } from "../../../src/collection/mod.ts";
import { withAdapterFixture } from "../../helpers/virtual_cluster.ts";
import { schemaOf } from "../../helpers/function_schema.ts";
import {
  FIRST_SCHEMA,
  SECOND_SCHEMA,
  storedEntries,
  UPGRADES,
  type User,
  usersWith,
} from "../../helpers/user_releases.ts";

const first = usersWith(codec.json<User>());
const second = usersWith(codec.json(SECOND_SCHEMA, { upgrades: UPGRADES }));

function fill(client: Client, count: number, overrides: Record<string, User> = {}): Promise<unknown> {
  const keys = Array.from({ length: count }, (_, i) => `u${100 + i}`);
  return client.transaction((txn) =>
    Promise.all(keys.map((key) => first.in(txn).put(key, overrides[key] ?? { name: "N", email: `${key}@X` })))
  );
}

async function scanAll(client: Client): Promise<unknown> {
  return await (await client.snapshot()).scan({}).toArray();
}

test("a dry run writes nothing and reports the same failures as a real run, including duplicates across pages", () =>
  withAdapterFixture(async ({ client, warnings }) => {
    await fill(client, 300, {
      u101: { name: "" },
      u102: { name: "A", email: "Same@x" },
      u103: { name: "B", email: "SAME@x" },
      u399: { name: "C", email: "same@X" },
    });
    const before = await scanAll(client);
    const dryResult = await second.migrate(client, { dryRun: true });
    assert.deepEqual([await scanAll(client), warnings], [before, []]);
    const realResult = await second.migrate(client);
    assert.deepEqual(dryResult, realResult);
    const { skipped, ...counts } = realResult;
    assert.deepEqual(counts, { entries: 300, rewritten: 297, added: 594, removed: 297, failed: 3 });
    assert.deepEqual(skipped.map(({ key, index }) => `${key} ${index}`), [
      "u101 undefined",
      "u103 byEmail",
      "u399 byEmail",
    ]);
    assert.match(skipped[0]?.reason ?? "", /name is empty/);
    assert.match(warnings.join(), /cannot be migrated/);
    const view = (await client.snapshot()).sub("user/", { value: codec.utf8 });
    assert.equal(await view.get("u102"), 'v2:{"name":"A","email":"same@x","role":"member"}');
    assert.equal(await view.get("u103"), '{"name":"B","email":"SAME@x"}');
    assert.deepEqual(await second.migrate(client), { ...realResult, rewritten: 0, added: 0, removed: 0 });
  }));

test("migrate() resumes after the last committed page, and rejects a cursor from a run with different options", () =>
  withAdapterFixture(async ({ client }) => {
    await fill(client, 300);
    let cursor: string | undefined;
    const totals = { entries: 0, runs: 0 };
    for (let isDone = false; !isDone; totals.runs++) {
      isDone = await second.migrate(client, {
        cursor,
        onProgress: (progress) => {
          cursor = progress.cursor;
          totals.entries += progress.entries;
          return Promise.reject(new Error("crashed"));
        },
      }).then(() => true, (error) => (assert.equal(error.message, "crashed"), false));
    }
    // Two pages of records, four of index entries, and a final empty run.
    assert.deepEqual(totals, { entries: 300, runs: 7 });
    assert.deepEqual(await second.migrate(client), {
      entries: 300,
      rewritten: 0,
      added: 0,
      removed: 0,
      failed: 0,
      skipped: [],
    });
    for (const other of [{ dryRun: true }, { within: "t/" }, { cursor: "x" }]) {
      await assert.rejects(second.migrate(client, { cursor, ...other }), RangeError);
    }
    await assert.rejects(second.migrate(client, { dry: true } as never), TypeError);
  }));

test("migrate() returns only the first 1,000 failures, but reports every failure to onProgress", () =>
  withAdapterFixture(async ({ client }) => {
    await client.transaction((txn) => {
      for (let i = 0; i < 1_100; i++) txn.put(`user/${i}`, "{");
    });
    let reported = 0;
    const result = await second.migrate(client, { onProgress: ({ skipped }) => reported += skipped.length });
    assert.deepEqual([result.failed, reported, result.skipped.length], [1_100, 1_100, 1_000]);
  }));

test("migrate() lets two records swap their unique values", () =>
  withAdapterFixture(async ({ client }) => {
    await fill(client, 2, { u100: { name: "b", email: "a" }, u101: { name: "a", email: "b" } });
    const upgrades = [(user: User): User => ({ ...user, email: user.name })];
    assert.equal((await usersWith(codec.json(FIRST_SCHEMA, { upgrades })).migrate(client)).failed, 0);
    assert.deepEqual((await storedEntries(await client.snapshot())).slice(0, 2), [
      "byEmail a u101",
      "byEmail b u100",
    ]);
  }));

test("reindex() skips a record with a nondeterministic default, and migrate() persists the default", () =>
  withAdapterFixture(async ({ client }) => {
    await fill(client, 1, { u100: { name: "N" } });
    let next = 0;
    const users = usersWith(
      codec.json(schemaOf((user: User): User => ({ ...user, email: user.email ?? `${next++}` }))),
    );
    const { added, skipped } = await users.reindex(client);
    assert.deepEqual([added, skipped?.map(({ index }) => index)], [0, ["byEmail"]]);
    assert.equal((await users.migrate(client)).failed, 0);
    const collection = users.in(await client.snapshot());
    assert.equal((await collection.byEmail.get((await collection.get("u100"))?.email ?? ""))?.key, "u100");
  }));

test("migrate() does not rewrite a record if the codec's transform is not idempotent, or if the codec is plain JSON", () =>
  withAdapterFixture(async ({ client }) => {
    await client.transaction((txn) => txn.put("n/a", "5.0"));
    const before = await scanAll(client);
    const plain = codec.json<number>();
    const custom = { encode: plain.encode, decode: (bytes: Uint8Array) => plain.decode(bytes) * 100 };
    const failed = [];
    for (const value of [plain, custom, codec.json(schemaOf((n: number) => n * 100))]) {
      failed.push((await defineCollection({ prefix: "n/", key: codec.utf8, value }).migrate(client)).failed);
    }
    assert.deepEqual([failed, await scanAll(client)], [[0, 1, 1], before]);
  }));

test("migrate() splits a page above the transaction size limit, and reports a single oversized record", () =>
  withAdapterFixture(async ({ client }) => {
    await client.transaction((txn) => {
      for (const [key, size] of Object.entries({ a: 700, b: 700, c: 3_000, d: 700 })) {
        txn.put(`n/${key}`, `${size}`);
      }
    });
    const value = codec.json(schemaOf((text: string) => text), {
      upgrades: [(size: number) => "x".repeat(size)],
    });
    const texts = defineCollection({ prefix: "n/", key: codec.utf8, value });
    const limitedRunner: TransactionRunner = {
      snapshot: (options) => client.snapshot(options),
      transaction: (body, options) => client.transaction(body, { ...options, maxTotalBytes: 1_000 }),
    };
    for (const dryRun of [true, false]) {
      const { rewritten, skipped } = await texts.migrate(limitedRunner, { dryRun });
      assert.deepEqual([rewritten, skipped.map(({ key }) => key)], [3, ["c"]]);
    }
  }));

test("migrate() rewrites records with a randomized codec, as in encryption key rotation", () =>
  withAdapterFixture(async ({ client }) => {
    let nonce = 0;
    const notesWith = (keyId: number) =>
      defineCollection({
        prefix: "n/",
        key: codec.utf8,
        value: {
          encode: (text: string) => Uint8Array.of(keyId, nonce++, ...codec.utf8.encode(text)),
          decode: (bytes: Uint8Array) => codec.utf8.decode(bytes.subarray(2)),
        },
      });
    await client.transaction((txn) => notesWith(1).in(txn).put("a", "text"));
    const { rewritten, skipped } = await notesWith(2).migrate(client);
    const snapshot = await client.snapshot();
    assert.deepEqual([rewritten, skipped], [1, []]);
    assert.deepEqual([(await snapshot.get("n/a"))?.[0], await notesWith(2).in(snapshot).get("a")], [
      2,
      "text",
    ]);
  }));

test("Reservations calls onFull once at capacity and keeps its existing entries", () => {
  const spec = { name: "byEmail", isUnique: true, isMultiEntry: false, extract: () => undefined };
  const entry = (key: number, owner = key) => ({
    spec,
    key: Uint8Array.of(key),
    value: Uint8Array.of(owner),
  });
  let reports = 0;
  const reservations = new UniqueKeyReservations(() => reports++, 8);
  const keys = Array.from({ length: 10 }, (_, i) => i);
  assert.deepEqual(keys.map((key) => (reservations.add(entry(key)), reports)), [
    0,
    0,
    0,
    0,
    0,
    0,
    1,
    1,
    1,
    1,
  ]);
  assert.deepEqual(
    keys.map((key) => reservations.isOwner(entry(key))),
    keys.map((key) => key < 6 || undefined),
  );
  assert.equal(reservations.isOwner(entry(1, 2)), false);
});

test("migrate() keeps a duplicate's index entries unchanged, so the previous release can still delete them", () =>
  withAdapterFixture(async ({ client }) => {
    await fill(client, 2, { u100: { name: "A", email: "Same@x" }, u101: { name: "B", email: "SAME@x" } });
    assert.deepEqual((await second.migrate(client)).skipped.map(({ key }) => key), ["u101"]);
    await client.transaction((txn) => first.in(txn).delete("u101"));
    const entries = await storedEntries(await client.snapshot());
    assert.deepEqual(entries.filter((entry) => entry.endsWith("u101")), []);
  }));
