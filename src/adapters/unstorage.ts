// SPDX-License-Identifier: Apache-2.0

/**
 * A driver for unstorage, and so for the storage and the cache of Nitro, Nuxt and h3.
 * {@linkcode createUnstorageDriver} creates one.
 *
 * @example Share storage between servers
 * ```ts ignore
 * import { createStorage } from "unstorage";
 * import { connect } from "@tikv/client";
 * import { createUnstorageDriver } from "@tikv/client/unstorage";
 *
 * const client = await connect("http://127.0.0.1:2379", { dataMode: "txn" });
 * const storage = createStorage({ driver: createUnstorageDriver(client) });
 * await storage.setItem("users:ada", { city: "London" });
 * ```
 *
 * @example Call the driver directly
 * ```ts
 * import assert from "node:assert/strict";
 * import { connect } from "@tikv/client";
 * import { createUnstorageDriver } from "@tikv/client/unstorage";
 *
 * const client = await connect("http://127.0.0.1:2379");
 * const driver = createUnstorageDriver(client);
 * await driver.setItem("users:ada", '{"city":"London"}', { ttl: 60 });
 * assert.deepEqual(await driver.getKeys("users:"), ["users:ada"]);
 * await driver.dispose();
 * await client.close();
 * ```
 *
 * @module
 */

import type { Client } from "../client/client.ts";
import { checkNumber } from "../config/checks.ts";
import type { Timestamp } from "../types.ts";
import { EntryStore, type StoreOptions, storeOptions } from "./entry_store.ts";
import { type KeyEvent, KeyWatch } from "./key_watch.ts";

export type { StoreOptions } from "./entry_store.ts";

/** Options of `setItem()`. */
export interface ItemOptions {
  /** Seconds until the item expires. */
  readonly ttl?: number | undefined;
}

/** The structural type of an unstorage driver. */
export interface UnstorageDriver {
  /** The driver's name. */
  readonly name: string;
  /** Features that the driver implements natively. */
  readonly flags: { readonly ttl: true };
  /** Returns the client. */
  getInstance(): Client;
  /** Returns whether the item exists. */
  hasItem(key: string): Promise<boolean>;
  /** Reads an item; null if there is none. */
  getItem(key: string): Promise<string | null>;
  /** Reads items from one snapshot. */
  getItems(items: { key: string }[]): Promise<{ key: string; value: string | null }[]>;
  /** Writes an item. */
  setItem(key: string, value: string, options?: ItemOptions): Promise<void>;
  /** Writes items atomically. */
  setItems(items: { key: string; value: string; options?: ItemOptions }[]): Promise<void>;
  /** Reads a value written by `setItemRaw()`, or an item's string value. */
  getItemRaw(key: string): Promise<unknown>;
  /** Writes a raw value, such as bytes. */
  setItemRaw(key: string, value: unknown, options?: ItemOptions): Promise<void>;
  /** Removes an item. */
  removeItem(key: string): Promise<void>;
  /** Returns the remaining TTL in seconds. */
  getMeta(key: string): Promise<{ ttl?: number } | null>;
  /** Lists the keys that start with `base`. */
  getKeys(base?: string): Promise<string[]>;
  /** Removes the items whose keys start with `base`. */
  clear(base?: string): Promise<void>;
  /**
   * Reports changes from any process, and resolves to a function that stops the watch. Feed failures and
   * exceptions in the callback are logged and do not end it.
   */
  watch(callback: (event: "update" | "remove", key: string) => unknown): Promise<() => Promise<void>>;
  /** Stops background work and waits for queued writes. The client stays open. */
  dispose(): Promise<void>;
}

/** Creates an unstorage driver. The default `prefix` is `storage/`. */
export function createUnstorageDriver(client: Client, options: StoreOptions = {}): UnstorageDriver {
  const store = new EntryStore<unknown>(client, storeOptions(options, "storage/"));
  const watches = new Set<KeyWatch>();
  const notify = (event: KeyEvent, key: string, commitTs: Timestamp | undefined): void => {
    if (commitTs === undefined) return;
    for (const watch of watches) watch.notify(event, key, commitTs);
  };
  const setItems = async (
    items: { key: string; value: unknown; options?: ItemOptions | undefined }[],
  ): Promise<void> => {
    const entries = items.map(({ key, value, options }) => ({ key, value, ttlMs: msOf(options?.ttl) }));
    const commitTs = await store.set(entries);
    for (const { key } of entries) notify("update", key, commitTs);
  };
  const set = (key: string, value: unknown, options?: ItemOptions): Promise<void> =>
    setItems([{ key, value, options }]);
  const stop = async (watch: KeyWatch): Promise<void> => {
    watches.delete(watch);
    await watch.stop();
  };
  return {
    name: "tikv",
    flags: { ttl: true },
    getInstance: () => client,
    hasItem: async (key) => await store.get(key) !== undefined,
    getItem: async (key) => textOf(await store.get(key)),
    getItems: async (items) => {
      const values = await store.getMany(items.map(({ key }) => key));
      return items.map(({ key }, i) => ({ key, value: textOf(values[i]) }));
    },
    setItem: set,
    setItems,
    getItemRaw: async (key) => await store.get(key) ?? null,
    setItemRaw: set,
    removeItem: async (key) => notify("remove", key, await store.delete([key])),
    getMeta: async (key) => {
      const snapshot = await store.snapshot([key]);
      const endsAtMs = await snapshot.expiresAtMs(key);
      if (endsAtMs === undefined) return null;
      return endsAtMs === Infinity ? {} : { ttl: Math.ceil((endsAtMs - snapshot.nowMs) / 1_000) };
    },
    getKeys: (base = "") => store.keys(base),
    clear: (base = "") => store.clear(base),
    watch: async (callback) => {
      const watch = new KeyWatch(client, store.prefix, callback);
      watches.add(watch);
      try {
        await watch.start();
      } catch (error) {
        await stop(watch);
        throw error;
      }
      return () => stop(watch);
    },
    dispose: async () => {
      await Promise.all([...watches].map(stop));
      await store.close();
    },
  };
}

function msOf(ttlSeconds: number | undefined): number | undefined {
  // As in other unstorage drivers, 0 means no expiry.
  return ttlSeconds ? checkNumber("ttl", Number(ttlSeconds), { min: 0, max: Infinity }) * 1_000 : undefined;
}

/** Raw bytes are read as text, as in the file and Redis drivers. unstorage passes other raw objects through. */
function textOf(value: unknown): string | null {
  if (value === undefined) return null;
  if (value instanceof Uint8Array) return new TextDecoder().decode(value);
  return typeof value === "object" ? value as string | null : String(value);
}
