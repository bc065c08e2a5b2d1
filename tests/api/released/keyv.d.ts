// SPDX-License-Identifier: Apache-2.0
// Written by `deno task api`. Do not edit.

import type { Client } from "./client.d.ts";

export interface KeyvStore {
  namespace?: string | undefined;
  readonly opts: {
    readonly dialect: string;
    readonly url: string;
  };
  get<T>(key: string): Promise<T | undefined>;
  getMany<T>(keys: string[]): Promise<(T | undefined)[]>;
  set(key: string, value: unknown, ttl?: number): Promise<boolean>;
  setMany(entries: {
    key: string;
    value: unknown;
    ttl?: number;
  }[]): Promise<boolean[]>;
  delete(key: string): Promise<boolean>;
  deleteMany(keys: string[]): Promise<boolean>;
  has(key: string): Promise<boolean>;
  clear(): Promise<void>;
  iterator<T>(namespace?: string): AsyncGenerator<[string, T], void, undefined>;
  disconnect(): Promise<void>;
}
export interface StoreOptions {
  readonly prefix?: string | undefined;
  readonly sweepEveryMs?: number | undefined;
}
export declare function createKeyvStore(client: Client, options?: StoreOptions): KeyvStore;
