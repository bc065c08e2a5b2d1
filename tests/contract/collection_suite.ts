// SPDX-License-Identifier: Apache-2.0
// Collection indexes stay consistent with their entries under concurrent writes.

import assert from "node:assert/strict";
import { codec, type Entry, KeyExistsError, type Reader, type Transaction } from "../../mod.ts";
import { defineCollection, UniqueIndexError } from "../../src/collection/mod.ts";
import { rejectsKind } from "../helpers/error_kind.ts";
import { until } from "../helpers/until.ts";
import { type Backend, contract } from "./backend.ts";

interface User {
  readonly email?: string;
  readonly city: string;
  readonly age: number;
}

const users = defineCollection({
  prefix: "user/",
  key: codec.utf8,
  value: codec.json<User>(),
  indexes: { byCity: ({ city, age }) => [city, age] },
  unique: { byEmail: (user) => user.email },
});
const MODES = ["optimistic", "pessimistic"] as const;

function keysOf(entries: readonly Entry<string, User>[]): string[] {
  return entries.map(({ key }) => key);
}

/** Counts all index keys, to detect stale ones. */
async function indexSize(view: Reader): Promise<number> {
  return (await view.scanKeys({ prefix: "index/" }).toArray()).length;
}

export function collectionSuite(backend: Backend): void {
  contract(
    backend,
    "index lookups return the entries as of their snapshot",
    {},
    async ({ client, prefix }) => {
      for (const mode of MODES) {
        const keyPrefix = `${prefix}${mode}/`;
        const write = (body: (txn: Transaction) => Promise<unknown>): Promise<unknown> =>
          client.transaction((txn) => body(txn.sub(keyPrefix)), { mode });
        await write(async (txn) => {
          const collection = users.in(txn);
          await collection.put("ada", { email: "a", city: "London", age: 36 });
          await collection.insert("bob", { email: "b", city: "Paris", age: 41 });
          await collection.insert("cy", { city: "London", age: 20 });
          // A transaction sees its own writes.
          assert.deepEqual(keysOf(await collection.byCity.scan({ prefix: ["London"] }).toArray()), [
            "cy",
            "ada",
          ]);
          assert.equal((await collection.byEmail.get("b"))?.key, "bob");
        });
        const before = (await client.snapshot()).sub(keyPrefix);
        await write(async (txn) => {
          const collection = users.in(txn);
          await collection.put("ada", { email: "a2", city: "Rome", age: 36 });
          await collection.update("cy", (user) => user && { ...user, email: "a", age: 21 });
          await collection.delete("bob");
          await collection.delete("nobody");
        });
        const current = users.in((await client.snapshot()).sub(keyPrefix));
        assert.deepEqual(await current.byEmail.get("a2"), {
          key: "ada",
          value: { email: "a2", city: "Rome", age: 36 },
        });
        assert.equal((await current.byEmail.get("a"))?.key, "cy");
        assert.equal(await current.byEmail.get("b"), undefined);
        assert.deepEqual(keysOf(await current.byCity.find(["London", 21]).toArray()), ["cy"]);
        assert.deepEqual(await current.byCity.scanKeys({}, { reverse: true }).toArray(), ["ada", "cy"]);
        assert.equal(await indexSize((await client.snapshot()).sub(keyPrefix)), 4);
        const previous = users.in(before);
        assert.deepEqual(keysOf(await previous.byCity.scan({}).toArray()), ["cy", "ada", "bob"]);
        assert.equal((await previous.byEmail.get("a"))?.key, "ada");
      }
    },
  );

  contract(
    backend,
    "an index scan paginates with cursors",
    {},
    async ({ client, prefix }) => {
      const names = Array.from({ length: 10 }, (_, i) => `u${i}`);
      await client.transaction(async (txn) => {
        const collection = users.in(txn.sub(prefix));
        await Promise.all(
          names.map((name, i) => collection.put(name, { city: i % 2 === 0 ? "A" : "B", age: i })),
        );
      });
      const current = users.in((await client.snapshot()).sub(prefix));
      const first = await current.byCity.scan({ prefix: ["A"] }, { limit: 3 }).toPage();
      assert.deepEqual(keysOf(first.items), ["u0", "u2", "u4"]);
      const second = await current.byCity.scan({ prefix: ["A"] }, { limit: 3, cursor: first.cursor })
        .toPage();
      assert.deepEqual(keysOf(second.items), ["u6", "u8"]);
      assert.equal(second.cursor, undefined);
      assert.deepEqual(keysOf(await current.byCity.scan({ start: ["B", 5] }).toArray()), ["u5", "u7", "u9"]);
      const recordPage = await current.scan({}, { limit: 2, after: "u3" }).toPage();
      assert.deepEqual(keysOf(recordPage.items), ["u4", "u5"]);
    },
  );

  contract(
    backend,
    "one of two concurrent inserts of a unique value fails with UniqueIndexError",
    {},
    async ({ client, prefix, connect }) => {
      const clients = [client, await connect()];
      for (const mode of MODES) {
        const keyPrefix = `${prefix}${mode}/`;
        let attempts = 0;
        let inserted = 0;
        const results = await Promise.allSettled(
          ["ada", "eve"].map((name, i) =>
            (clients[i] ?? client).transaction(async (txn) => {
              attempts++;
              await users.in(txn.sub(keyPrefix)).insert(name, { email: "same", city: "x", age: 1 });
              // Optimistic: both transactions find the unique value unused before either commits.
              // Pessimistic: the second waits for the lock.
              inserted++;
              if (mode === "optimistic") await until(() => inserted >= 2, "both insert");
            }, { mode })
          ),
        );
        const errors = results.flatMap((result) => result.status === "rejected" ? [result.reason] : []);
        assert.equal(errors.length, 1, String(errors));
        const [error] = errors;
        assert.ok(error instanceof UniqueIndexError, String(error));
        assert.deepEqual([error.index, error.kind], ["byEmail", "key-exists"]);
        assert.match(error.message, /"byEmail"/);
        const current = users.in((await client.snapshot()).sub(keyPrefix));
        assert.equal((await current.scan({}).toArray()).length, 1);
        // In optimistic mode, the transaction that lost the write conflict was retried.
        assert.equal(attempts, mode === "optimistic" ? 3 : 2);
      }
    },
  );

  contract(
    backend,
    "a rejected collection write leaves no partial writes in its transaction",
    {},
    async ({ client, prefix }) => {
      for (const mode of MODES) {
        const keyPrefix = `${prefix}${mode}/`;
        await client.transaction(async (txn) => {
          const collection = users.in(txn.sub(keyPrefix));
          await collection.put("ada", { email: "a", city: "x", age: 1 });
          const duplicatePut = collection.put("eve", { email: "a", city: "y", age: 2 });
          await assert.rejects(duplicatePut, UniqueIndexError);
          await assert.rejects(
            collection.insert("ada", { city: "z", age: 3 }),
            (error) => error instanceof KeyExistsError && !(error instanceof UniqueIndexError),
          );
          // Concurrent puts of one unique value in the same transaction: only one may succeed.
          const results = await Promise.allSettled(
            ["b1", "b2"].map((name) => collection.put(name, { email: "b", city: "y", age: 2 })),
          );
          assert.deepEqual(results.map(({ status }) => status).sort(), ["fulfilled", "rejected"]);
          // Concurrent puts of one entry leave only the last value indexed.
          await Promise.all([1, 2, 3].map((age) => collection.put("c", { city: "c", age })));
        }, { mode });
        const view = (await client.snapshot()).sub(keyPrefix);
        const current = users.in(view);
        assert.deepEqual((await current.scanKeys({}).toArray()).map((key) => key[0]), ["a", "b", "c"]);
        assert.equal((await current.byCity.scan({ prefix: ["c"] }).toArray()).length, 1);
        assert.equal(await indexSize(view), 5);
      }
    },
  );

  contract(
    backend,
    "indexes stay consistent while several clients update the same entries",
    {},
    async ({ client, prefix, connect }) => {
      const clients = [client, await connect()];
      await Promise.all(
        Array.from({ length: 16 }, (_, i) =>
          (clients[i % 2] ?? client).transaction(async (txn) => {
            const collection = users.in(txn.sub(prefix));
            const name = `u${i % 3}`;
            if (i % 5 === 4) await collection.delete(name);
            else await collection.update(name, (user) => ({ city: `c${i}`, age: (user?.age ?? 0) + 1 }));
          }, { mode: MODES[i % 2] ?? "optimistic", maxAttempts: 100 })),
      );
      const view = (await client.snapshot()).sub(prefix);
      const entries = await users.in(view).scan({}).toArray();
      const indexedEntries = await users.in(view).byCity.scan({}).toArray();
      assert.deepEqual(keysOf(indexedEntries).sort(), keysOf(entries));
      assert.equal(await indexSize(view), entries.length);
    },
  );

  contract(
    backend,
    "reindex() backfills existing entries during concurrent writes",
    {},
    async ({ client, prefix }) => {
      const codecs = { key: codec.utf8, value: codec.json<User>() };
      const names = Array.from({ length: 600 }, (_, i) => `u${String(i).padStart(3, "0")}`);
      await client.transaction((txn) => {
        const unindexed = txn.sub(prefix).sub("user/", codecs);
        names.forEach((name, age) => unindexed.put(name, { email: name, city: "old", age }));
      });
      const indexed = defineCollection({
        ...codecs,
        prefix: "user/",
        indexes: { byAge: (user) => user.age },
        unique: { byEmail: (user) => user.email },
      });
      const progressCounts: number[] = [];
      let changes = 0;
      let isDone = false;
      const writer = (async () => {
        for (; !isDone; changes++) {
          const name = names[(changes * 37) % names.length] ?? "";
          await client.transaction(async (txn) => {
            const collection = indexed.in(txn.sub(prefix));
            if (changes % 3 === 0) await collection.delete(name);
            else {await collection.put(name, {
                email: `${name}+${changes}`,
                city: "new",
                age: 1_000 + changes,
              });}
          }, { maxAttempts: 100 });
        }
      })();
      await indexed.reindex(client, {
        within: prefix,
        onProgress: ({ entries }) => progressCounts.push(entries),
      });
      isDone = true;
      await writer;
      assert.ok(changes > 0 && progressCounts.length >= 3);
      const view = (await client.snapshot()).sub(prefix);
      const current = indexed.in(view);
      const entries = await current.scan({}).toArray();
      assert.deepEqual(keysOf(await current.byAge.scan({}).toArray()).sort(), keysOf(entries));
      assert.deepEqual(keysOf(await current.byEmail.scan({}).toArray()).sort(), keysOf(entries));
      assert.equal(await indexSize(view), entries.length * 2);
      assert.deepEqual(await indexed.reindex(client, { within: prefix }), {
        entries: entries.length,
        added: 0,
        removed: 0,
      });
      // reindex() drops indexes removed from the definition and rebuilds changed ones.
      const redefined = defineCollection({
        ...codecs,
        prefix: "user/",
        indexes: { byAge: (user) => -user.age },
      });
      const summary = await redefined.reindex(client, { within: prefix });
      assert.deepEqual(summary, {
        entries: entries.length,
        added: entries.length,
        removed: entries.length * 2,
      });
      assert.deepEqual(
        keysOf(await redefined.in(view).byAge.scan({}).toArray()),
        [],
        "an older snapshot has the older index",
      );
      const uniqueByCity = defineCollection({
        ...codecs,
        prefix: "user/",
        unique: { byCity: (user) => user.city },
      });
      const error = await rejectsKind(uniqueByCity.reindex(client, { within: prefix }), "key-exists");
      assert.ok(error instanceof UniqueIndexError && error.index === "byCity");
    },
  );
}

export function rawCollectionSuite(backend: Backend): void {
  contract(
    backend,
    "a collection supports RawKV unless it has indexes",
    { needs: ["atomic"] },
    async ({ client, prefix }) => {
      const counts = defineCollection({ prefix: "n/", key: codec.utf8, value: codec.uint64 });
      const raw = client.raw.sub(prefix);
      await counts.in(raw).put("a", 1n);
      assert.equal(await counts.in(raw.atomic()).increment("a"), 2n);
      assert.deepEqual(await raw.scanKeys({}).toArray(), [new TextEncoder().encode("n/a")]);
      assert.throws(() => users.in(raw as never), {
        name: "TypeError",
        message: /"user\/" on raw data: its indexes \("byCity", "byEmail"\)/,
      });
    },
  );
}
