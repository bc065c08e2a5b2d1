// SPDX-License-Identifier: Apache-2.0
// Code that is generic over its key and value types must compile. The functions never run.

import { test } from "node:test";
import type {
  AtomicRaw,
  Client,
  Codec,
  Entry,
  KeyCodec,
  KeyIn,
  KeyOut,
  PrefixKeyCodec,
  Raw,
  Reader,
  Snapshot,
  Transaction,
  ValueIn,
} from "../../mod.ts";
import { codec } from "../../mod.ts";
import type { TupleItem, TuplePrefix } from "../../src/codec/mod.ts";

async function save<T>(raw: Raw, id: string, value: T): Promise<T | undefined> {
  const view = raw.sub("r/", { key: codec.utf8, value: codec.json<T>() });
  await view.put(id, value);
  await view.put(id, value, { ttlSeconds: 3 });
  await view.batchPut([[id, value], { key: id, value, ttlSeconds: 1 }]);
  await view.batchPut(new Map([[id, value]]));
  const results: ReadonlyMap<string, T> = new Map(await view.batchGet([id]));
  const items: Entry<string, T>[] = await view.scan({ prefix: id }).toArray();
  const pages: Entry<string, T>[][] = await view.batchScan([{ prefix: id }, { start: id }], { eachLimit: 1 });
  for await (const { key, value } of view.scan({ start: id })) await view.put(key, value);
  const atomic = view.atomic();
  const swap = await atomic.compareAndSwap(id, { expect: value, value });
  const before: T | undefined = swap.previous;
  void (await atomic.putIfAbsent(id, value)).previous;
  const changed: T | undefined = await atomic.update(id, (old) => old ?? value);
  await view.load([[id, value]]);
  void changed;
  void [items, pages, before];
  return results.get(id) ?? await view.get(id);
}

async function change<T>(txn: Transaction, id: string, value: T): Promise<T | undefined> {
  const view = txn.sub("r/", { key: codec.utf8, value: codec.json<T>() });
  view.put(id, value);
  view.insert(id, value, { lazy: true });
  const locked: T | undefined = await view.getForUpdate(id);
  const batch: ReadonlyMap<string, T> = new Map(await view.batchGetForUpdate([id]));
  for await (const entry of view.scan({ prefix: id })) view.put(entry.key, entry.value);
  await view.statement(async (before) => view.put(id, await before.get(id) ?? value));
  return locked ?? batch.get(id) ?? await view.get(id);
}

async function read<T>(snapshot: Snapshot, id: string): Promise<T[]> {
  const view = snapshot.sub("r/", { key: codec.utf8, value: codec.json<T>() });
  const single: T | undefined = await view.get(id);
  const batch = await view.batchGet([id]);
  const batchValue: T | undefined = batch.get(id);
  const items: T[] = (await view.scan({}).toArray()).map((entry) => entry.value);
  return [single, batchValue, ...items].filter((value) => value !== undefined);
}

/** A typical generic repository. */
class Repository<T extends { readonly id: string }> {
  readonly #client: Client;
  readonly #codecs = { key: codec.utf8, value: codec.json<T>() };

  constructor(client: Client) {
    this.#client = client;
  }

  async find(id: string): Promise<T | undefined> {
    return await this.#client.raw.sub("x/", this.#codecs).get(id);
  }

  async list(): Promise<T[]> {
    const results: T[] = [];
    for await (const { value } of this.#client.raw.sub("x/", this.#codecs).scan({})) results.push(value);
    return results;
  }

  async save(value: T): Promise<void> {
    await this.#client.raw.sub("x/", this.#codecs).put(value.id, value);
    await this.#client.transaction((txn) => txn.sub("x/", this.#codecs).put(value.id, value));
  }

  async change(id: string, fields: Partial<T>): Promise<T | undefined> {
    return await this.#client.transaction(async (txn) => {
      const view = txn.sub("x/", this.#codecs);
      const value = await view.get(id);
      if (value === undefined) return undefined;
      const next: T = { ...value, ...fields };
      view.put(id, next);
      return next;
    });
  }
}

/** Generic over both the key and the value codec. */
class Table<I, T> {
  readonly #key: KeyCodec<I>;
  readonly #value: Codec<T>;

  constructor(key: KeyCodec<I>, value: Codec<T>) {
    this.#key = key;
    this.#value = value;
  }

  async copy(raw: Raw, txn: Transaction, from: I, to: I): Promise<T | undefined> {
    const view = raw.sub("t/", { key: this.#key, value: this.#value });
    const value = await view.get(from);
    if (value !== undefined) await view.put(to, value);
    const txnView = txn.sub("t/", { key: this.#key, value: this.#value });
    if (value !== undefined) txnView.put(to, value);
    await txnView.lock([from, to]);
    const results: I[] = await txnView.scanKeys({ start: from, end: to }).toArray();
    for (const key of results) await view.delete(key);
    return value;
  }
}

/** Stores its views in fields, and has a generic tuple item in its keys. */
class Log<I extends TupleItem, T> {
  readonly #view: Raw<PrefixKeyCodec<[string, I], TuplePrefix<[string, I]>>, Codec<T>>;
  readonly #others: Raw<KeyCodec<string>, Codec<T>>;

  constructor(raw: Raw) {
    this.#view = raw.sub("log/", { key: codec.tuple<[string, I]>(), value: codec.json<T>() });
    this.#others = raw.sub("other/", { key: codec.utf8, value: codec.json<T>() });
  }

  async add(day: string, id: I, value: T): Promise<number> {
    await this.#view.put([day, id], value);
    await this.#others.put(day, value);
    return (await this.#view.scan({ prefix: [day] }).toArray()).length;
  }
}

async function move<K extends KeyCodec<unknown>, V extends Codec<unknown>>(
  from: Raw<K, V>,
  to: AtomicRaw<K, V>,
  key: KeyIn<K>,
  value: ValueIn<V>,
): Promise<KeyOut<K>[]> {
  await to.put(key, value);
  await from.delete(key);
  return await from.scanKeys({}).toArray();
}

async function firstOf<T>(reader: Reader<KeyCodec<string>, Codec<T>>, id: string): Promise<T | undefined> {
  return await reader.get(id);
}

test("generic code compiles on raw data, transactions and snapshots", () => {
  void [save, change, read, Repository, Table, Log, move, firstOf];
});
