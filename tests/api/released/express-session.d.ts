// SPDX-License-Identifier: Apache-2.0
// Written by `deno task api`. Do not edit.

import type { Client } from "./client.d.ts";
import type { NodeCallback } from "./internal.d.ts";
import type { StoreOptions } from "./keyv.d.ts";
export { StoreOptions } from "./keyv.d.ts";

export interface SessionPackage {
  readonly Store: abstract new (...args: any[]) => object;
}
export interface SessionStore {
  get(sid: string, callback: NodeCallback<StoredSession | null>): void;
  set(sid: string, session: StoredSession, callback?: NodeCallback<void>): void;
  touch(sid: string, session: StoredSession, callback?: NodeCallback<void>): void;
  destroy(sid: string, callback?: NodeCallback<void>): void;
  all(callback: NodeCallback<StoredSession[]>): void;
  length(callback: NodeCallback<number>): void;
  clear(callback?: NodeCallback<void>): void;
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
