// SPDX-License-Identifier: Apache-2.0
// Written by `deno task api`. Do not edit.

import type { Client } from "./client.d.ts";
import type { Callback } from "./internal.d.ts";
import type { StoreOptions } from "./keyv.d.ts";
export { StoreOptions } from "./keyv.d.ts";

export interface SessionPackage {
  readonly Store: abstract new (...args: any[]) => object;
}
export interface SessionStore {
  get(sid: string, callback: Callback<StoredSession | null>): void;
  set(sid: string, session: StoredSession, callback?: Callback<void>): void;
  touch(sid: string, session: StoredSession, callback?: Callback<void>): void;
  destroy(sid: string, callback?: Callback<void>): void;
  all(callback: Callback<StoredSession[]>): void;
  length(callback: Callback<number>): void;
  clear(callback?: Callback<void>): void;
  close(): Promise<void>;
}
export type SessionStoreClass<P extends SessionPackage> = new (
  client: Client,
  options?: SessionStoreOptions,
) => InstanceType<P["Store"]> & SessionStore;
export interface SessionStoreOptions extends StoreOptions {
  readonly ttlMs?: number | undefined;
  readonly touchAfterMs?: number | undefined;
}
export interface StoredSession {
  readonly cookie?: {
    readonly expires?: Date | string | null | undefined;
  } | undefined;
}
export declare function defineSessionStore<P extends SessionPackage>({ Store }: P): SessionStoreClass<P>;
