// SPDX-License-Identifier: Apache-2.0

/**
 * A handler for `cacheHandlers` in Next.js: all servers share `'use cache'` entries and tag invalidations.
 * {@linkcode createNextCacheHandler} creates one.
 *
 * @example `cache-handler.mjs`, registered in `next.config.js` as `cacheHandlers: { default }`
 * ```ts ignore
 * import { connect } from "@tikv/client";
 * import { createNextCacheHandler } from "@tikv/client/next-cache";
 *
 * export default createNextCacheHandler(await connect("http://127.0.0.1:2379", { dataMode: "txn" }));
 * ```
 *
 * @module
 */

import { systemClock } from "../async/time/clock.ts";
import { joinBytes } from "../bytes/concat.ts";
import { crc64 } from "../bytes/crc64.ts";
import { utf8Encode } from "../bytes/utf8.ts";
import type { Client } from "../client/client.ts";
import { getInternals } from "../client/internals.ts";
import { TikvError } from "../errors.ts";
import * as schema from "../config/schema.ts";
import { EntryStore, STORE_SCHEMA, type StoreOptions } from "./entry_store.ts";

export type { StoreOptions } from "./entry_store.ts";

/** Options of {@linkcode createNextCacheHandler}. */
export interface NextCacheOptions extends StoreOptions {
  /**
   * The maximum TTL of an entry, in milliseconds. Next.js leaves eviction to the handler, and entries of its default
   * profile never expire.
   *
   * @default {2592000000} 30 days
   */
  readonly maxTtlMs?: number | undefined;
}

/** A Next.js cache entry. */
export interface NextCacheEntry {
  /** The rendered output or return value. */
  value: ReadableStream<Uint8Array>;
  /** The tags that invalidate the entry. */
  tags: string[];
  /** How long a browser may cache the entry, in seconds. */
  stale: number;
  /** The creation time in Unix milliseconds. */
  timestamp: number;
  /** Seconds until the entry expires. */
  expire: number;
  /** Seconds until the entry is regenerated in the background. */
  revalidate: number;
}

/** The structural type of a Next.js cache handler. */
export interface NextCacheHandler {
  /** Reads an entry, unless it or one of its tags has expired. */
  get(key: string, softTags: string[]): Promise<NextCacheEntry | undefined>;
  /** Writes an entry once its value stream has ended. */
  set(key: string, pending: Promise<NextCacheEntry>): Promise<void>;
  /** Does nothing: tags are read on demand. */
  refreshTags(): Promise<void>;
  /** Returns the latest invalidation time of the tags in Unix milliseconds; 0 if there is none. */
  getExpiration(tags: string[]): Promise<number>;
  /** Invalidates tags now, or marks them stale and invalidates them in `expire` seconds. */
  updateTags(tags: string[], durations?: { expire?: number }): Promise<void>;
}

interface StoredCacheEntry extends Omit<NextCacheEntry, "value"> {
  readonly bytes: Uint8Array;
  /** The full key. Long keys are hashed, and on a collision the last write wins. */
  readonly key: string;
}

/**
 * A tag's invalidation times in Unix milliseconds; 0 if unset. The field names are part of the stored format.
 */
interface TagState {
  /** Entries created before this time are expired. */
  readonly endedAtMs: number;
  /** Entries created before this time are stale, and are revalidated on next use. */
  readonly staleAtMs: number;
  /** The time at which stale entries expire. */
  readonly endsAtMs: number;
}

/** Creates a cache handler. The default `prefix` is `next/`. */
export function createNextCacheHandler(client: Client, options: NextCacheOptions = {}): NextCacheHandler {
  const { prefix = "next/", sweepEveryMs, maxTtlMs } = OPTIONS_SCHEMA.read(
    "the options of the store",
    options,
  );
  const store = new EntryStore<StoredCacheEntry | TagState>(client, { prefix, sweepEveryMs });
  const pendingWrites = new Map<string, Promise<void>>();
  // Caches the soft tags' expiration by array identity: after a hit, Next.js calls `getExpiration()` with the
  // array that it passed to `get()`.
  let expirations = new WeakMap<readonly string[], number>();
  const readTagStates = async (tags: readonly string[]): Promise<TagState[]> => {
    const states = await store.getMany(tags.map((tag) => `t${tag}`));
    const nowMs = systemClock.wallNow();
    return states.map((state) => tagStateAt(state as TagState | undefined, nowMs));
  };
  // Treat a failed read as a miss: Next.js then renders the page, whereas a rejection produces an error page.
  const treatAsMiss = (error: unknown): undefined => {
    if (!TikvError.is(error)) throw error;
    getInternals(client).warn("A read of the Next.js cache failed and is treated as a miss", error);
  };
  const write = async (key: string, pending: Promise<NextCacheEntry>): Promise<void> => {
    const { value, ...entry } = await pending;
    const chunks: Uint8Array[] = [];
    for await (const chunk of value) chunks.push(chunk);
    const expiresAtMs = Math.min(entry.timestamp + Math.min(entry.expire * 1_000, maxTtlMs), MAX_TIME_MS);
    await store.set([{
      key: storedKey(key),
      value: { ...entry, key, bytes: joinBytes(chunks) },
      expiresAtMs,
    }]);
  };
  const read = async (key: string, softTags: string[]): Promise<NextCacheEntry | undefined> => {
    const storedEntry = await store.get(storedKey(key)) as StoredCacheEntry | undefined;
    if (storedEntry?.key !== key) return undefined;
    const cached = expirations;
    const states = await readTagStates([...storedEntry.tags, ...softTags]);
    const { endedAtMs, staleAtMs } = mergeTagStates(states);
    if (endedAtMs > storedEntry.timestamp) return undefined;
    cached.set(softTags, mergeTagStates(states.slice(storedEntry.tags.length)).endedAtMs);
    const { bytes, key: _, ...entry } = storedEntry;
    const value = new Response(bytes as Uint8Array<ArrayBuffer>).body ?? new ReadableStream();
    // A negative `revalidate` marks the entry stale: it is served once more and regenerated in the
    // background.
    return { ...entry, revalidate: staleAtMs > storedEntry.timestamp ? -1 : entry.revalidate, value };
  };
  return {
    getExpiration: async (tags) => {
      const cached = expirations.get(tags);
      expirations.delete(tags);
      // With `Infinity`, Next.js leaves the check to `get()`.
      return cached ?? (await readTagStates(tags).then(mergeTagStates, treatAsMiss))?.endedAtMs ?? Infinity;
    },
    refreshTags: () => Promise.resolve(),
    get: async (key, softTags) => {
      // A failed write is reported by its `set()` call.
      await pendingWrites.get(key)?.catch(() => {});
      return await read(key, softTags).catch(treatAsMiss);
    },
    set: async (key, pending) => {
      const writePromise = write(key, pending);
      pendingWrites.set(key, writePromise);
      try {
        await writePromise;
      } finally {
        if (pendingWrites.get(key) === writePromise) pendingWrites.delete(key);
      }
    },
    updateTags: async (tags, durations) => {
      const nowMs = systemClock.wallNow();
      const keys = tags.map((tag) => `t${tag}`);
      expirations = new WeakMap();
      await store.write(keys, async (txn) => {
        const view = store.in(txn);
        const previousStates = await view.batchGet(keys);
        for (const key of keys) {
          const { endedAtMs, ...otherFields } = tagStateAt(
            previousStates.get(key) as TagState | undefined,
            nowMs,
          );
          view.put(
            key,
            durations === undefined ? { ...otherFields, endedAtMs: Math.max(endedAtMs, nowMs) } : {
              endedAtMs,
              staleAtMs: Math.max(otherFields.staleAtMs, nowMs),
              endsAtMs: durations.expire === undefined
                ? otherFields.endsAtMs
                : nowMs + durations.expire * 1_000,
            },
          );
        }
      });
    },
  };
}

/** Hashes long keys: Next.js keys include function arguments, and TiKV limits keys to 8 KiB. */
function storedKey(key: string): string {
  return key.length <= MAX_KEY_LENGTH ? `e${key}` : `h${crc64(utf8Encode(key)).toString(16)}`;
}

/** Applies a scheduled expiry that is due at `nowMs`. */
function tagStateAt(state: TagState = NO_INVALIDATION, nowMs: number): TagState {
  const { endedAtMs, endsAtMs } = state;
  if (endsAtMs === 0 || endsAtMs > nowMs) return state;
  return { ...state, endedAtMs: Math.max(endedAtMs, endsAtMs), endsAtMs: 0 };
}

function mergeTagStates(states: readonly TagState[]): TagState {
  return {
    endedAtMs: Math.max(0, ...states.map(({ endedAtMs }) => endedAtMs)),
    staleAtMs: Math.max(0, ...states.map(({ staleAtMs }) => staleAtMs)),
    endsAtMs: 0,
  };
}

const NO_INVALIDATION: TagState = { endedAtMs: 0, staleAtMs: 0, endsAtMs: 0 };
const MAX_KEY_LENGTH = 1_000;
const MAX_TIME_MS = 8e15;
const OPTIONS_SCHEMA = schema.object<NextCacheOptions, StoreOptions>({
  ...STORE_SCHEMA.fields,
  maxTtlMs: schema.number(1).default(30 * 86_400_000),
});
