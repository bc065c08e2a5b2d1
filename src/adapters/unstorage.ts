// SPDX-License-Identifier: Apache-2.0

/**
 * An unstorage driver, usable for Nitro, Nuxt and h3 storage and caching. See
 * {@linkcode createUnstorageDriver}.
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
import { EntryStore, parseStoreOptions, type StoreOptions } from "./entry_store.ts";
import { Deadline } from "../async/time/deadline.ts";
import { getInternals } from "../client/internals.ts";
import { kindOf } from "../errors.ts";
import type { ChangeEvent } from "../changes/changes.ts";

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
  const store = new EntryStore<unknown>(client, parseStoreOptions(options, "storage/"));
  const watches = new Set<KeyWatch>();
  const notify = (event: KeyEvent, key: string, commitTs: Timestamp | undefined): void => {
    if (commitTs === undefined) return;
    for (const watch of watches) watch.notify(event, key, commitTs);
  };
  const setItems = async (
    items: { key: string; value: unknown; options?: ItemOptions | undefined }[],
  ): Promise<void> => {
    const entries = items.map(({ key, value, options }) => ({ key, value, ttlMs: toTtlMs(options?.ttl) }));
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
    getItem: async (key) => toText(await store.get(key)),
    getItems: async (items) => {
      const values = await store.getMany(items.map(({ key }) => key));
      return items.map(({ key }, i) => ({ key, value: toText(values[i]) }));
    },
    setItem: set,
    setItems,
    getItemRaw: async (key) => await store.get(key) ?? null,
    setItemRaw: set,
    removeItem: async (key) => notify("remove", key, await store.delete([key])),
    getMeta: async (key) => {
      const snapshot = await store.snapshot([key]);
      const expiresAtMs = await snapshot.expiresAtMs(key);
      if (expiresAtMs === undefined) return null;
      return expiresAtMs === Infinity ? {} : { ttl: Math.ceil((expiresAtMs - snapshot.nowMs) / 1_000) };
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

function toTtlMs(ttlSeconds: number | undefined): number | undefined {
  // As in other unstorage drivers, 0 means no expiry.
  return ttlSeconds ? checkNumber("ttl", Number(ttlSeconds), { min: 0, max: Infinity }) * 1_000 : undefined;
}

/**
 * Decodes bytes as UTF-8, like the file and Redis drivers. Other objects are returned unchanged, since
 * unstorage parses only strings.
 */
function toText(value: unknown): string | null {
  if (value === undefined) return null;
  if (value instanceof Uint8Array) return new TextDecoder().decode(value);
  return typeof value === "object" ? value as string | null : String(value);
}

type KeyEvent = "update" | "remove";
type WatchCallback = (event: KeyEvent, key: string) => unknown;

/** Reports changes under a prefix: local ones immediately, others through the change feed. */
class KeyWatch {
  readonly #client: Client;
  readonly #prefix: string;
  readonly #callback: WatchCallback;
  readonly #abortController = new AbortController();
  /** Commit timestamps of local writes that were reported ahead of the feed, in ascending order. */
  readonly #reportedCommits = new Map<string, Timestamp[]>();
  #feedTs = 0n;
  #feedTask: Promise<void> = Promise.resolve();
  #deliveryChain: Promise<unknown> = Promise.resolve();

  constructor(client: Client, prefix: string, callback: WatchCallback) {
    this.#client = client;
    this.#prefix = prefix;
    this.#callback = callback;
  }

  /** Resolves when the feed is open. Failures after that are logged and retried. */
  start(): Promise<void> {
    const opened = Promise.withResolvers<void>();
    this.#feedTask = this.#consumeFeed(opened.resolve).then(opened.resolve, opened.reject);
    return opened.promise;
  }

  /** Reports a committed local write, unless the feed has already reported it. */
  notify(event: KeyEvent, key: string, commitTs: Timestamp): void {
    if (commitTs <= this.#feedTs) return;
    const commits = this.#reportedCommits.get(key) ?? [];
    if (commits.at(-1) !== commitTs) commits.push(commitTs);
    // Bound the memory while the feed is down. A dropped record only causes a duplicate event.
    if (commits.length > MAX_REPORTED_COMMITS) commits.length = 0;
    if (this.#reportedCommits.size < MAX_REPORTED_COMMITS) this.#reportedCommits.set(key, commits);
    this.#deliver(event, key);
  }

  async stop(): Promise<void> {
    this.#abortController.abort();
    await this.#feedTask;
  }

  async #consumeFeed(onOpen: () => void): Promise<void> {
    const { signal } = this.#abortController;
    const { warn, environment: { clock } } = getInternals(this.#client);
    let since: Timestamp | string | undefined;
    let failureCount = 0;
    while (!signal.aborted) {
      try {
        if (failureCount > 0) {
          const backoffMs = Math.min(250 * 2 ** failureCount, MAX_BACKOFF_MS);
          await Deadline.never(clock).withSignal(signal).sleep(backoffMs, "resume the watch");
        }
        since ??= (await this.#client.snapshot({ signal })).ts;
        const changes: AsyncIterable<ChangeEvent> = this.#client.changes({ prefix: this.#prefix }, {
          since,
          signal,
        }).sub(this.#prefix);
        for await (const event of changes) {
          onOpen();
          failureCount = 0;
          since = event.cursor;
          this.#onFeedEvent(event);
          await this.#deliveryChain;
        }
        return;
      } catch (error) {
        if (signal.aborted) return;
        if (this.#feedTs === 0n) throw error;
        if (this.#client.isClosed) return;
        failureCount++;
        if (kindOf(error) === "snapshot-too-old") since = undefined;
        const recoveryMessage = since === undefined
          ? "restarts at the current time, skipping changes"
          : "will resume";
        warn(`The watch of "${this.#prefix}" failed and ${recoveryMessage}`, error);
      }
    }
  }

  #onFeedEvent({ kind, ts, changes }: ChangeEvent): void {
    this.#feedTs = ts;
    for (const change of changes) {
      const key = DECODER.decode(change.key);
      if (this.#reportedCommits.get(key)?.includes(ts) === true) continue;
      // Drop the records of later local writes, so that the feed reports them again after this change. The
      // last event of a key then matches its current state.
      this.#reportedCommits.delete(key);
      this.#deliver(change.value === undefined ? "remove" : "update", key);
    }
    if (kind !== "resolved") return;
    for (const [key, commits] of this.#reportedCommits) {
      const pendingCommits = commits.filter((commitTs) => commitTs > ts);
      if (pendingCommits.length === 0) this.#reportedCommits.delete(key);
      else this.#reportedCommits.set(key, pendingCommits);
    }
  }

  #deliver(event: KeyEvent, key: string): void {
    this.#deliveryChain = this.#deliveryChain
      .then(() => this.#abortController.signal.aborted || this.#callback(event, key))
      .catch((error) =>
        getInternals(this.#client).warn(`A watch callback of "${this.#prefix}" threw`, error)
      );
  }
}

/** Non-fatal decoding, so that a key with invalid UTF-8 from another writer does not stop the watch. */
const DECODER = new TextDecoder("utf-8", { ignoreBOM: true });
const MAX_BACKOFF_MS = 5_000;
const MAX_REPORTED_COMMITS = 100_000;
