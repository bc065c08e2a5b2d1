// SPDX-License-Identifier: Apache-2.0
// Compile-time checks of collection types. The functions never run.

import { test } from "node:test";
import {
  type AtomicRaw,
  type Client,
  codec,
  type Entry,
  type Raw,
  type Reader,
  type Snapshot,
  type Transaction,
} from "../../mod.ts";
import { type Collection, defineCollection, type EntryOf, type NoIndexes } from "../../src/collection/mod.ts";

interface User {
  readonly email?: string;
  readonly city: string;
  readonly age: number;
}

type Same<A, B> = (<T>() => T extends A ? 1 : 2) extends (<T>() => T extends B ? 1 : 2) ? true : false;

function assertType<_ extends true>(): void {}

const users = defineCollection({
  prefix: "user/",
  key: codec.utf8,
  value: codec.json<User>(),
  indexes: { byCity: (user) => user.city, byCityAndAge: (user) => [user.city, user.age] },
  unique: { byEmail: (user) => user.email },
});
const unindexed = defineCollection({ prefix: "plain/", key: codec.uint64, value: codec.json<User>() });

async function checkTransaction(txn: Transaction): Promise<void> {
  const view = users.in(txn);
  await view.put("a", { city: "x", age: 1 });
  await view.update("a", (user) => user && { ...user, age: user.age + 1 });
  const entry = await view.byEmail.get("a@example.org");
  assertType<Same<typeof entry, Entry<string, User> | undefined>>();
  const entries = await view.byCityAndAge.scan({ start: ["x", 18], end: ["x", 65] }, { limit: 3 }).toArray();
  assertType<Same<typeof entries, Entry<string, User>[]>>();
  await view.byCityAndAge.scan({ prefix: ["x"] }).toPage();
  await view.byCity.find("x").toArray();
  await users.in(txn.sub("tenant/", { key: codec.uint64, value: codec.utf8 })).delete("a");
  // @ts-expect-error: a city is a string
  view.byCity.find(3);
  // @ts-expect-error: get() needs a unique index
  await view.byCity.get("x");
  // @ts-expect-error: the age is the second tuple item
  view.byCityAndAge.scan({ prefix: [3] });
  // @ts-expect-error: no such index
  await view.byName;
}

async function checkReaders(snapshot: Snapshot, reader: Reader, raw: Raw): Promise<void> {
  await users.in(reader).byCity.find("x").toArray();
  const view = users.in(snapshot);
  assertType<Same<Awaited<ReturnType<typeof view.get>>, User | undefined>>();
  // @ts-expect-error: a snapshot is read-only
  await view.put("a", { city: "x", age: 1 });
  // @ts-expect-error: indexes need a transaction
  users.in(raw);
  const rawView = unindexed.in(raw);
  assertType<Same<typeof rawView, Raw<typeof codec.uint64, ReturnType<typeof codec.json<User>>>>>();
  await rawView.put(1n, { city: "x", age: 1 }, { ttlSeconds: 3 });
  const atomic: AtomicRaw<typeof codec.uint64, ReturnType<typeof codec.json<User>>> = unindexed.in(
    raw.atomic(),
  );
  await atomic.update(1n, (user) => user);
}

/** A generic repository, as an application would write it. */
class Repository<T> {
  readonly #collection: Collection<typeof codec.utf8, ReturnType<typeof codec.json<T>>, NoIndexes, NoIndexes>;

  constructor(prefix: string) {
    this.#collection = defineCollection({ prefix, key: codec.utf8, value: codec.json<T>() });
  }

  async save(client: Client, id: string, value: T): Promise<T | undefined> {
    await client.transaction((txn) => this.#collection.in(txn).put(id, value));
    await this.#collection.reindex(client);
    return await this.#collection.in(await client.snapshot()).get(id);
  }
}

test("collection types are inferred from the definition", () => {
  assertType<Same<EntryOf<typeof users>, User>>();
  void [checkTransaction, checkReaders, Repository];
});
