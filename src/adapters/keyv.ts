// SPDX-License-Identifier: Apache-2.0

/**
 * A Keyv storage adapter, also usable with `cacheable`, `cache-manager` and NestJS caching. See
 * {@linkcode createKeyvStore}.
 *
 * @example Share a cache between processes
 * ```ts ignore
 * import Keyv from "keyv";
 * import { connect } from "@tikv/client";
 * import { createKeyvStore } from "@tikv/client/keyv";
 *
 * const client = await connect("http://127.0.0.1:2379", { dataMode: "txn" });
 * const cache = new Keyv({ store: createKeyvStore(client), namespace: "pages" });
 * await cache.set("/", "<html>", 60_000);
 * ```
 *
 * @example Call the adapter directly
 * ```ts
 * import assert from "node:assert/strict";
 * import { connect } from "@tikv/client";
 * import { createKeyvStore } from "@tikv/client/keyv";
 *
 * const client = await connect("http://127.0.0.1:2379");
 * const store = createKeyvStore(client);
 * await store.set("pages:/", "<html>", 60_000);
 * assert.equal(await store.get("pages:/"), "<html>");
 * await store.disconnect();
 * await client.close();
 * ```
 *
 * @module
 */

import type { Client } from "../client/client.ts";
import { getInternals } from "../client/internals.ts";
import { TikvError } from "../errors.ts";
import type { Transaction } from "../txn/transaction/api.ts";
import { EntryStore, parseStoreOptions, type StoreOptions } from "./entry_store.ts";
import { type MarkedValue, markedValueCodec } from "./marked_value.ts";

export type { StoreOptions } from "./entry_store.ts";

/** The structural type of a Keyv storage adapter. */
export interface KeyvStore {
  /** Set by Keyv 5; the scope of `clear()`. */
  namespace?: string | undefined;
  /** Enables `iterator()` in Keyv 5. */
  readonly opts: { readonly dialect: string; readonly url: string };
  /** Reads a value; `undefined` if there is none. */
  get<T>(key: string): Promise<T | undefined>;
  /** Reads values from one snapshot. */
  getMany<T>(keys: string[]): Promise<(T | undefined)[]>;
  /** Writes a value, with an optional TTL in milliseconds. */
  set(key: string, value: unknown, ttl?: number): Promise<boolean>;
  /** Writes values atomically. */
  setMany(entries: { key: string; value: unknown; ttl?: number }[]): Promise<boolean[]>;
  /** Removes an entry; `false` if there was none. */
  delete(key: string): Promise<boolean>;
  /**
   * Deletes entries atomically and returns whether any existed. When called by Keyv, the result follows
   * Keyv's contract: whether all existed in version 5, one result per key in version 6.
   */
  deleteMany(keys: string[]): Promise<boolean>;
  /** Returns whether the key exists. */
  has(key: string): Promise<boolean>;
  /** Removes all entries of the namespace. */
  clear(): Promise<void>;
  /** Reads all entries of a namespace. */
  iterator<T>(namespace?: string): AsyncGenerator<[string, T], void, undefined>;
  /** Stops background work and waits for queued writes. The client stays open. */
  disconnect(): Promise<void>;
}

/** Creates a Keyv storage adapter. The default `prefix` is `keyv/`. */
export function createKeyvStore(client: Client, options: StoreOptions = {}): KeyvStore {
  return new KeyvAdapter(new EntryStore(client, parseStoreOptions(options, "keyv/"), markedValueCodec()));
}

/**
 * Keyv normally prefixes keys with the namespace. Keyv 5 with `useKeyPrefix: false` passes unprefixed keys,
 * which are stored under the namespace and `UNPREFIXED_MARKER`. Earlier releases stored them unchanged. Such legacy
 * entries have no namespace, so every namespace falls back to them until its first `clear()` stores a marker.
 *
 * `hasMany()` is omitted on purpose: if it existed, Keyv 6 would stop prefixing keys, and instances could no
 * longer share a store.
 */
class KeyvAdapter implements KeyvStore {
  namespace: string | undefined;
  // Keyv 5 enables iteration only for a known dialect.
  readonly opts = { dialect: "etcd", url: "" };
  readonly #store: EntryStore<MarkedValue<unknown>>;
  /** The key prefixes of the Keyv instances that were attached earlier. */
  readonly #attachedPrefixes = new Set<string>();
  #version: 5 | 6 | undefined;
  /** Whether Keyv has passed unprefixed keys; undefined until the first key. */
  #hasUnprefixedKeys: boolean | undefined;

  constructor(store: EntryStore<MarkedValue<unknown>>) {
    this.#store = store;
  }

  /** Detects Keyv 6: only that version reads this property, and it does so before calling `on()`. */
  get capabilities(): undefined {
    this.#version = 6;
    return undefined;
  }

  /**
   * Each Keyv instance calls this when it attaches, before setting `namespace`. The store emits no events.
   */
  on(): this {
    if (this.#version !== undefined) this.#attachedPrefixes.add(prefixOf(this.namespace));
    this.#version ??= 5;
    return this;
  }

  async get<T>(key: string): Promise<T | undefined> {
    if (this.#storedKey(key) !== key) return (await this.getMany<T>([key]))[0];
    // The caller is responsible for the value's type.
    return (await this.#store.get(key))?.value as T | undefined;
  }

  async getMany<T>(keys: string[]): Promise<(T | undefined)[]> {
    if (keys.length === 0) return [];
    const { mappings, stored, legacy, marker } = this.#mapKeys(keys);
    const existing = await (await this.#store.snapshot(stored)).batchGet([...stored, ...legacy]);
    return mappings.map(({ key, storedKey }) => {
      const usesLegacy = !existing.has(storedKey) && !existing.has(marker) &&
        existing.get(key)?.isLegacy === true;
      return existing.get(usesLegacy ? key : storedKey)?.value as T | undefined;
    });
  }

  async set(key: string, value: unknown, ttl?: number): Promise<boolean> {
    await this.setMany([{ key, value, ttl }]);
    return true;
  }

  async setMany(entries: { key: string; value: unknown; ttl?: number | undefined }[]): Promise<boolean[]> {
    const keyMapping = this.#mapKeys(entries.map(({ key }) => key));
    await this.#store.set(
      entries.map(({ key, value, ttl }) => ({
        key: this.#storedKey(key),
        value: { value, isLegacy: false },
        ttlMs: ttl ?? undefined,
      })),
      // Delete legacy entries, which would otherwise reappear when the new ones expire.
      (txn) => this.#deleteLegacy(txn, keyMapping),
    );
    return entries.map(() => true);
  }

  async delete(key: string): Promise<boolean> {
    return (await this.#delete([key]))[0] === true;
  }

  async deleteMany(keys: string[]): Promise<boolean> {
    const results = await this.#delete(keys);
    // Keyv 6 expects an array, but the declared type must be Keyv 5's boolean.
    if (this.#version === 6) return results as unknown as boolean;
    return this.#version === 5 ? !results.includes(false) : results.includes(true);
  }

  async has(key: string): Promise<boolean> {
    return await this.get(key) !== undefined;
  }

  async clear(): Promise<void> {
    this.#assertNotShared();
    const prefix = prefixOf(this.namespace);
    if (this.#version === 5 && prefix !== "" && this.#hasUnprefixedKeys !== false) {
      await this.#store.set([{ key: UNPREFIXED_MARKER + prefix, value: { value: true, isLegacy: false } }]);
    }
    await this.#store.clear(prefix);
  }

  async *iterator<T>(namespace?: string): AsyncGenerator<[string, T], void, undefined> {
    const unprefixed = prefixOf(namespace) + UNPREFIXED_MARKER;
    for await (const { key, value: { value } } of this.#store.list(prefixOf(namespace))) {
      if (!key.startsWith(UNPREFIXED_MARKER)) {
        yield [key.startsWith(unprefixed) ? key.slice(unprefixed.length) : key, value as T];
      }
    }
  }

  disconnect(): Promise<void> {
    return this.#store.close();
  }

  async #delete(keys: readonly string[]): Promise<boolean[]> {
    if (keys.length === 0) return [];
    const keyMapping = this.#mapKeys(keys);
    return await this.#store.write(keyMapping.stored, async (txn) => {
      const view = this.#store.in(txn);
      const existing = new Set((await view.batchGet(keyMapping.stored)).keys());
      for (const key of existing) view.delete(key);
      const legacy = await this.#deleteLegacy(txn, keyMapping);
      return keyMapping.mappings.map(({ key, storedKey }) =>
        existing.delete(storedKey) || legacy.delete(key)
      );
    });
  }

  /** Returns the keys that existed. */
  async #deleteLegacy(txn: Transaction, { legacy, marker }: KeyMapping): Promise<Set<string>> {
    if (legacy.length === 0) return new Set();
    const view = this.#store.in(txn);
    const existing = await view.batchGet(legacy);
    if (existing.has(marker)) return new Set();
    const keys = legacy.filter((key) => existing.get(key)?.isLegacy);
    for (const key of keys) view.delete(key);
    return new Set(keys);
  }

  #mapKeys(keys: readonly string[]): KeyMapping {
    const mappings = keys.map((key) => ({ key, storedKey: this.#storedKey(key) }));
    const unprefixed = mappings.filter(({ key, storedKey }) => key !== storedKey).map(({ key }) => key);
    const marker = UNPREFIXED_MARKER + prefixOf(this.namespace);
    return {
      mappings,
      stored: mappings.map(({ storedKey }) => storedKey),
      legacy: unprefixed.length === 0 ? [] : [...unprefixed, marker],
      marker,
    };
  }

  #storedKey(key: string): string {
    const prefix = prefixOf(this.namespace);
    // Only Keyv 5 passes the namespace to the store.
    const isUnprefixed = this.#version === 5 && !key.startsWith(prefix) && !this.#isShared();
    this.#hasUnprefixedKeys ||= isUnprefixed;
    return isUnprefixed ? prefix + UNPREFIXED_MARKER + key : key;
  }

  /** Keyv 5 instances that share a store overwrite each other's `namespace`. */
  #isShared(): boolean {
    return this.#version === 5 &&
      this.#attachedPrefixes.size > (this.#attachedPrefixes.has(prefixOf(this.namespace)) ? 1 : 0);
  }

  #assertNotShared(): void {
    if (!this.#isShared()) return;
    const message = "Keyv instances with different namespaces share this store, so clear() is ambiguous: " +
      "call createKeyvStore() once for each";
    // Also log it: by default Keyv 5 turns the error into an event, which is easy to miss.
    getInternals(this.#store.client).warn(message);
    throw new TikvError("misuse", message);
  }
}

/** The storage keys of a set of Keyv keys. */
interface KeyMapping {
  readonly mappings: readonly { readonly key: string; readonly storedKey: string }[];
  readonly stored: readonly string[];
  /** The keys of possible legacy entries, plus `marker`; empty if all keys have the namespace prefix. */
  readonly legacy: readonly string[];
  readonly marker: string;
}

function prefixOf(namespace: string | undefined): string {
  return namespace === undefined || namespace === "" ? "" : `${namespace}:`;
}

/** Starts with a Unicode noncharacter, so that it does not occur in application keys. */
const UNPREFIXED_MARKER = "\uffffbare:";
