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
import type { SchemaOptions, StandardSchema } from "../../src/codec/mod.ts";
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

async function checkMultiEntry(snapshot: Snapshot): Promise<void> {
  const cards = defineCollection({
    prefix: "card/",
    key: codec.utf8,
    value: codec.json<{ tags: ("bug" | "ui")[]; ids?: number[]; at: number }>(),
    indexes: {
      byTag: { multiEntry: (card) => card.tags },
      byTagAndTime: { multiEntry: (card) => card.tags.map((tag) => [tag, card.at] as const) },
      byTime: (card) => card.at,
    },
    unique: { byId: { multiEntry: (card) => card.ids } },
  });
  const { byTag, byTagAndTime, byId } = cards.in(snapshot);
  assertType<Same<Parameters<typeof byTag.find>[0], "bug" | "ui">>();
  assertType<Same<Parameters<typeof byId.get>[0], number>>();
  await byTagAndTime.scan({ prefix: ["ui"] }).toArray();
  // @ts-expect-error: a lookup takes one element
  byTag.find(["ui"]);
  // @ts-expect-error: the first item is a tag
  byTagAndTime.scan({ prefix: [1] });
  defineCollection({
    prefix: "x/",
    ...users.codecs,
    // @ts-expect-error: a string is not a list of elements
    indexes: { byCity: { multiEntry: (user) => user.city } },
  });
}
void checkMultiEntry;

function checkUpgrades(
  schema: StandardSchema<{ email: string; role: "admin" | "guest"; tags: string[] }>,
): void {
  codec.json(schema, {
    upgrades: [() => 1, (old: { email: string }) => ({ ...old, role: "guest", tags: [] })],
  });
  codec.json(schema, { upgrades: [() => ({ email: "", role: "guest", tags: [] })] });
  // An upgrade may describe only some fields, or give them a wider type.
  codec.json(schema, { upgrades: [(old: { role: string }) => ({ ...old, tags: [] })] });
  codec.json(schema, { upgrades: [(old: unknown) => old], downgrade: ({ email }) => ({ email }) });
}
void checkUpgrades;

function checkGenericUpgrades<I, O>(
  schema: StandardSchema<I, O>,
  upgrade: (old: string) => I,
  options: SchemaOptions<O>,
): void {
  codec.json(schema, { upgrades: [upgrade] });
  codec.json(schema, { upgrades: [(old: unknown) => old] });
  codec.json<I, O>(schema, options);
  codec.json(schema, options);
}
void checkGenericUpgrades;

function checkUpgradeList<U extends readonly ((old: never) => unknown)[]>(
  schema: StandardSchema<string>,
  upgrades: U,
): void {
  codec.json(schema, { upgrades });
  codec.structured(schema, { upgrades: [...upgrades, (old: NonNullable<unknown>) => old] });
  codec.json(schema, { upgrades: [] });
}
void checkUpgradeList;
