// SPDX-License-Identifier: Apache-2.0
// The storage shared by the cache and session adapters: string keys, arbitrary values and TTLs.

import type { Client } from "../client/client.ts";
import type { Codec, PrefixKeyCodec } from "../codec/codec.ts";
import { ROOT_CODEC, subCodec } from "../codec/coding.ts";
import { bytes, utf8 } from "../codec/scalars.ts";
import { structured } from "../codec/structured.ts";
import { createLayout } from "../expiry/definition.ts";
import { ExpiringEntries, ExpiringTxnView, readLatest } from "../expiry/entries.ts";
import type { ExpiringLayout, ExpiringValue } from "../expiry/layout.ts";
import { liveKeys } from "../expiry/source.ts";
import { startSweeper } from "../expiry/sweep.ts";
import type { ExpiryOptions, Sweeper } from "../expiry/types.ts";
import { checkMethods, checkNumber } from "../config/checks.ts";
import * as schema from "../config/schema.ts";
import type { Transaction } from "../txn/transaction/api.ts";
import type { Entry, Timestamp } from "../types.ts";
import { getWriteQueue, waitForWrites } from "./writes.ts";

/** Options common to the adapters. */
export interface StoreOptions {
  /**
   * The key prefix in TiKV. Two adapters are isolated if neither prefix starts with the other, so end it with
   * a separator.
   */
  readonly prefix?: string | undefined;
  /**
   * The mean interval between sweeps of expired entries, in milliseconds. 0 disables the sweeper in this
   * process.
   *
   * @default {30000}
   */
  readonly sweepEveryMs?: number | undefined;
}

export interface EntryToWrite<T> extends ExpiryOptions {
  readonly key: string;
  readonly value: T;
}

type EntryKeyCodec = PrefixKeyCodec<string>;

/** Entries under a prefix. Writes of a key apply in call order, and reads wait for earlier writes of their keys. */
export class EntryStore<T> {
  readonly client: Client;
  readonly prefix: string;
  readonly #layout: ExpiringLayout<EntryKeyCodec, Codec<T>>;
  /** The layout for writing values that are already encoded. */
  readonly #bytesLayout: ExpiringLayout<EntryKeyCodec, typeof bytes>;
  readonly #sweeper: Sweeper | undefined;

  constructor(
    client: Client,
    { prefix = "", sweepEveryMs = 30_000 }: StoreOptions,
    values: Codec<T> = structured<T>(),
  ) {
    checkMethods("client", client, ["transaction", "snapshot"]);
    checkNumber("sweepEveryMs", sweepEveryMs, { min: 0, max: 1_000_000_000 });
    this.client = client;
    this.prefix = prefix;
    this.#layout = createLayout({ prefix, key: utf8, value: values });
    this.#bytesLayout = {
      ...this.#layout,
      codec: subCodec(ROOT_CODEC, "", { key: utf8, value: bytes }),
    };
    this.#sweeper = sweepEveryMs === 0
      ? undefined
      : startSweeper(this.#layout, client, { everyMs: sweepEveryMs });
  }

  /** Reads one value, usually without a TSO request. */
  async get(key: string): Promise<T | undefined> {
    return (await this.getEntry(key))?.value;
  }

  /** Like `get()`, with the expiry time. */
  async getEntry(key: string): Promise<ExpiringValue<T> | undefined> {
    await this.#waitForWrites([key]);
    return await readLatest(this.#layout, this.client, { key });
  }

  /** Reads values from one snapshot, in the order of `keys`. */
  async getMany(keys: readonly string[]): Promise<(T | undefined)[]> {
    if (keys.length === 0) return [];
    const values = await (await this.snapshot(keys)).batchGet(keys);
    return keys.map((key) => values.get(key));
  }

  /** Takes a snapshot that includes the queued writes of `keys` (default: all). */
  async snapshot(keys?: readonly string[]): Promise<ExpiringEntries<EntryKeyCodec, Codec<T>>> {
    await this.#waitForWrites(keys);
    const snapshot = await this.client.snapshot();
    return new ExpiringEntries(snapshot, snapshot.ts, this.#layout);
  }

  in(txn: Transaction): ExpiringTxnView<EntryKeyCodec, Codec<T>> {
    return new ExpiringTxnView(txn, this.#layout);
  }

  write<R>(
    keys: readonly string[],
    apply: (txn: Transaction) => R | Promise<R>,
    sizeBytes: number = 0,
  ): Promise<R> {
    return getWriteQueue(this.client).submit(keys.map((key) => this.prefix + key), {
      apply,
      sizeBytes,
    }) as Promise<R>;
  }

  /**
   * Writes entries, and runs `extraWrites` in the same transaction. Returns the commit timestamp, or
   * undefined if the commit response was lost.
   */
  async set(
    entries: readonly EntryToWrite<T>[],
    extraWrites?: (txn: Transaction) => unknown,
  ): Promise<Timestamp | undefined> {
    // Encoded before the first await, since the caller may modify a value after the call.
    const encoded = entries.map((entry) => ({
      ...entry,
      value: this.#layout.codec.values.encode(entry.value),
    }));
    const apply = async (txn: Transaction): Promise<Transaction> => {
      await extraWrites?.(txn);
      const view = new ExpiringTxnView(txn, this.#bytesLayout);
      for (const { key, value, ttlMs = Infinity, expiresAtMs } of encoded) {
        if (ttlMs <= 0 || (expiresAtMs ?? Infinity) <= view.nowMs) view.delete(key);
        else view.put(key, value, ttlMs >= NO_EXPIRY_THRESHOLD_MS ? { expiresAtMs } : { ttlMs });
      }
      return txn;
    };
    const sizeBytes = encoded.reduce((sum, { value }) => sum + value.length, 0);
    return (await this.write(encoded.map(({ key }) => key), apply, sizeBytes)).commitTs;
  }

  /** Deletes entries atomically without reading them. Returns the commit timestamp, like `set()`. */
  async delete(keys: readonly string[]): Promise<Timestamp | undefined> {
    const committedTxn = await this.write(keys, (txn) => {
      const view = this.in(txn);
      for (const key of keys) view.delete(key);
      return txn;
    });
    return committedTxn.commitTs;
  }

  /** Reads the entries with a prefix, in key order. */
  async *list(prefix: string): AsyncGenerator<Entry<string, T>, void, undefined> {
    yield* (await this.snapshot()).scan({ prefix });
  }

  /** Lists the keys with a prefix, in order. */
  async keys(prefix: string): Promise<string[]> {
    await this.#waitForWrites();
    return (await liveKeys(this.#layout, await this.client.snapshot(), prefix)).map((key) =>
      utf8.decode(key)
    );
  }

  /** Deletes the entries with a prefix, expired ones included. Concurrent writes may or may not survive. */
  async clear(prefix: string): Promise<void> {
    await this.#waitForWrites();
    const snapshot = await this.client.snapshot();
    const keys = snapshot.sub(this.prefix, { key: utf8 }).scanKeys({ prefix }, {
      batchSize: CLEAR_BATCH_SIZE,
    });
    for await (const page of keys.pages()) await this.delete(page);
  }

  /** Stops the sweeper and waits for queued writes. The client stays open. */
  async close(): Promise<void> {
    await this.#sweeper?.close();
    await this.#waitForWrites();
  }

  #waitForWrites(keys?: readonly string[]): Promise<void> {
    if (keys === undefined) return waitForWrites(this.client, this.prefix);
    return getWriteQueue(this.client).settled(keys.map((key) => this.prefix + key));
  }
}

export function parseStoreOptions(options: StoreOptions, defaultPrefix: string): StoreOptions {
  const { prefix, sweepEveryMs } = STORE_SCHEMA.read("the options of the store", options);
  return { prefix: prefix ?? defaultPrefix, sweepEveryMs };
}

/** Callers pass `Infinity` or `Number.MAX_SAFE_INTEGER` for no TTL. */
const NO_EXPIRY_THRESHOLD_MS = 8e15;
const CLEAR_BATCH_SIZE = 1_000;

/** The schema of {@linkcode StoreOptions}. `EntryStore` validates the values. */
export const STORE_SCHEMA: schema.Of<StoreOptions, StoreOptions> = schema.object<StoreOptions, StoreOptions>({
  prefix: schema.any(),
  sweepEveryMs: schema.any(),
});
