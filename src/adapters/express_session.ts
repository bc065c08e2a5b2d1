// SPDX-License-Identifier: Apache-2.0

/**
 * A TiKV session store for express-session. {@linkcode defineSessionStore} subclasses `Store` from the module
 * that you pass in.
 *
 * @example Store Express sessions
 * ```ts ignore
 * import express from "express";
 * import session from "express-session";
 * import { connect } from "@tikv/client";
 * import { defineSessionStore } from "@tikv/client/express-session";
 *
 * const client = await connect("http://127.0.0.1:2379", { dataMode: "txn" });
 * const TikvStore = defineSessionStore(session);
 * const app = express();
 * app.use(session({ store: new TikvStore(client), secret: "…", resave: false, saveUninitialized: false }));
 * ```
 *
 * @module
 */

import { microtask } from "../async/time/clock.ts";
import type { Client } from "../client/client.ts";
import { getInternals } from "../client/internals.ts";
import * as schema from "../config/schema.ts";
import { EntryStore, STORE_SCHEMA, type StoreOptions } from "./entry_store.ts";

export type { StoreOptions } from "./entry_store.ts";

/** The exports of `express-session` that {@linkcode defineSessionStore} uses. */
export interface SessionPackage {
  // deno-lint-ignore no-explicit-any
  readonly Store: abstract new (...args: any[]) => object;
}

/** Constructor options of the session store. */
export interface SessionStoreOptions extends StoreOptions {
  /**
   * The TTL in milliseconds of a session whose cookie has no expiry.
   *
   * @default {86400000} a day
   */
  readonly ttlMs?: number | undefined;
  /**
   * `touch()` is skipped if it would extend a session by less than this many milliseconds and by less than 1% of its
   * TTL, so a session can expire that much before its cookie. 0 writes every touch.
   *
   * @default {60000}
   */
  readonly touchAfterMs?: number | undefined;
}

/** The fields of a session that the adapter reads. */
export interface StoredSession {
  readonly cookie?: { readonly expires?: Date | string | null | undefined } | undefined;
}

/** An error-first callback. */
type NodeCallback<T> = (error: unknown, result?: T) => void;

/** The store interface of express-session. */
export interface SessionStore {
  /** Reads a session; null if there is none. */
  get(sid: string, callback: NodeCallback<StoredSession | null>): void;
  /** Writes a session. */
  set(sid: string, session: StoredSession, callback?: NodeCallback<void>): void;
  /** Updates the cookie and the TTL of an existing session; see `touchAfterMs`. */
  touch(sid: string, session: StoredSession, callback?: NodeCallback<void>): void;
  /** Removes a session. */
  destroy(sid: string, callback?: NodeCallback<void>): void;
  /** Reads all sessions. */
  all(callback: NodeCallback<StoredSession[]>): void;
  /** Counts the sessions. */
  length(callback: NodeCallback<number>): void;
  /** Removes all sessions. */
  clear(callback?: NodeCallback<void>): void;
  /** Stops background work and waits for queued writes. The client stays open. */
  close(): Promise<void>;
}

/** The class that {@linkcode defineSessionStore} returns. */
export type SessionStoreClass<P extends SessionPackage> = new (
  client: Client,
  options?: SessionStoreOptions,
) => InstanceType<P["Store"]> & SessionStore;

/** The part of a stored session that `touch()` updates. */
interface SessionExpiry {
  readonly expiresAtMs: number;
  /** The cookie without `expires` and `originalMaxAge`, as JSON. */
  readonly cookieAttributes: string;
}

/** Creates the store class. The default `prefix` is `session/`. */
export function defineSessionStore<P extends SessionPackage>({ Store }: P): SessionStoreClass<P> {
  class TikvSessionStore extends Store implements SessionStore {
    readonly #sessions: EntryStore<string>;
    readonly #ttlMs: number;
    readonly #touchAfterMs: number;
    /** The results of recent `get()` calls, so that the same request's `touch()` needs no read. */
    readonly #recentReads = new Map<string, { readAtMs: number; sessionExpiry: SessionExpiry | undefined }>();

    constructor(client: Client, options: SessionStoreOptions = {}) {
      super();
      const { ttlMs, touchAfterMs, ...storeOptions } = OPTIONS_SCHEMA.read(
        "the options of the store",
        options,
      );
      this.#touchAfterMs = touchAfterMs;
      this.#ttlMs = ttlMs;
      this.#sessions = new EntryStore(client, { ...storeOptions, prefix: storeOptions.prefix ?? "session/" });
    }

    get(sid: string, callback: NodeCallback<StoredSession | null>): void {
      this.#invokeCallback(this.#get(sid), callback);
    }

    set(sid: string, session: StoredSession, callback?: NodeCallback<void>): void {
      this.#recentReads.delete(sid);
      const entry = { key: sid, value: JSON.stringify(session), ...this.#expiryOf(session) };
      this.#invokeCallback(this.#sessions.set([entry]).then(() => {}), callback);
    }

    touch(sid: string, session: StoredSession, callback?: NodeCallback<void>): void {
      this.#invokeCallback(this.#touch(sid, session), callback);
    }

    destroy(sid: string, callback?: NodeCallback<void>): void {
      this.#recentReads.delete(sid);
      this.#invokeCallback(this.#sessions.delete([sid]).then(() => {}), callback);
    }

    all(callback: NodeCallback<StoredSession[]>): void {
      this.#invokeCallback(this.#all(), callback);
    }

    length(callback: NodeCallback<number>): void {
      this.#invokeCallback(this.#sessions.keys("").then((keys) => keys.length), callback);
    }

    clear(callback?: NodeCallback<void>): void {
      this.#invokeCallback(this.#sessions.clear(""), callback);
    }

    close(): Promise<void> {
      return this.#sessions.close();
    }

    async #get(sid: string): Promise<StoredSession | null> {
      if (this.#recentReads.size >= MAX_RECENT_READS) this.#recentReads.clear();
      // Add the cache entry before the read, so that a concurrent write invalidates it.
      const recentRead = this.#recentReads.get(sid) ?? { readAtMs: 0, sessionExpiry: undefined };
      this.#recentReads.set(sid, recentRead);
      const entry = await this.#sessions.getEntry(sid);
      const session: StoredSession | null = entry === undefined ? null : JSON.parse(entry.value);
      recentRead.readAtMs = this.#nowMs();
      recentRead.sessionExpiry = entry &&
        { expiresAtMs: entry.expiresAtMs, cookieAttributes: serializeCookieAttributes(session) };
      return session;
    }

    async #touch(sid: string, { cookie }: StoredSession): Promise<void> {
      const update: StoredSession = JSON.parse(JSON.stringify({ cookie }));
      const expiry = this.#expiryOf(update);
      const isRedundant = (stored: SessionExpiry, nowMs: number): boolean => {
        const newExpiryMs = "ttlMs" in expiry ? nowMs + expiry.ttlMs : expiry.expiresAtMs;
        // `nowMs` is an estimate, so a TTL can appear slightly shorter than the stored one.
        const extensionMs = "ttlMs" in expiry
          ? Math.abs(newExpiryMs - stored.expiresAtMs)
          : newExpiryMs - stored.expiresAtMs;
        return extensionMs >= 0 && extensionMs < Math.min(this.#touchAfterMs, (newExpiryMs - nowMs) / 100) &&
          stored.cookieAttributes === serializeCookieAttributes(update);
      };
      const { readAtMs = 0, sessionExpiry } = this.#recentReads.get(sid) ?? {};
      const nowMs = this.#nowMs();
      if (
        sessionExpiry !== undefined && nowMs - readAtMs < this.#touchAfterMs &&
        isRedundant(sessionExpiry, nowMs)
      ) return;
      this.#recentReads.delete(sid);
      await this.#sessions.write([sid], async (txn) => {
        const sessions = this.#sessions.in(txn);
        const entry = await sessions.getEntry(sid);
        // Do not recreate a session that was destroyed concurrently.
        if (entry === undefined) return;
        const stored: StoredSession = JSON.parse(entry.value);
        if (
          isRedundant(
            { expiresAtMs: entry.expiresAtMs, cookieAttributes: serializeCookieAttributes(stored) },
            sessions.nowMs,
          )
        ) return;
        await sessions.replace(sid, JSON.stringify({ ...stored, ...update }), expiry);
      });
    }

    #nowMs(): number {
      const { clusterTimeMs, environment } = getInternals(this.#sessions.client);
      return clusterTimeMs() ?? environment.clock.wallNow();
    }

    #invokeCallback<T>(work: Promise<T>, callback: NodeCallback<T> | undefined): void {
      // Call back in a microtask, so that an exception in the callback is not reported as a store error.
      work.then((result) => microtask(() => callback?.(null, result)), (error) => {
        if (typeof callback === "function") microtask(() => callback(error));
        else {getInternals(this.#sessions.client).warn(
            "Error in a session store call without a callback",
            error,
          );}
      });
    }

    async #all(): Promise<StoredSession[]> {
      const sessions: StoredSession[] = [];
      for await (const { value } of this.#sessions.list("")) sessions.push(JSON.parse(value));
      return sessions;
    }

    #expiryOf({ cookie }: StoredSession): { readonly expiresAtMs: number } | { readonly ttlMs: number } {
      const expiresAtMs = cookie?.expires ? Math.max(new Date(cookie.expires).getTime(), 0) : NaN;
      return Number.isNaN(expiresAtMs) ? { ttlMs: this.#ttlMs } : { expiresAtMs };
    }
  }

  return TikvSessionStore as unknown as SessionStoreClass<P>;
}

/** Omits `originalMaxAge`: express-session recomputes it from the clock, so it drifts between requests. */
function serializeCookieAttributes(session: StoredSession | null): string {
  const cookie = {
    ...session?.cookie,
    expires: Boolean(session?.cookie?.expires),
    originalMaxAge: undefined,
  };
  return JSON.stringify(cookie, Object.keys(cookie).sort());
}

const MAX_RECENT_READS = 10_000;
const OPTIONS_SCHEMA = schema.object<SessionStoreOptions, StoreOptions>({
  ...STORE_SCHEMA.fields,
  ttlMs: schema.number(1, 1e15).default(86_400_000),
  touchAfterMs: schema.number(0, 1e15).default(60_000),
});
