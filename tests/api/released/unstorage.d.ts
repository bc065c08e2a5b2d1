// SPDX-License-Identifier: Apache-2.0
// Written by `deno task api`. Do not edit.

import type { Client } from "./client.d.ts";
import type { StoreOptions } from "./keyv.d.ts";
export { StoreOptions } from "./keyv.d.ts";

export interface ItemOptions {
  readonly ttl?: number | undefined;
}
export interface UnstorageDriver {
  readonly name: string;
  readonly flags: {
    readonly ttl: true;
  };
  getInstance(): Client;
  hasItem(key: string): Promise<boolean>;
  getItem(key: string): Promise<string | null>;
  getItems(items: {
    key: string;
  }[]): Promise<{
    key: string;
    value: string | null;
  }[]>;
  setItem(key: string, value: string, options?: ItemOptions): Promise<void>;
  setItems(items: {
    key: string;
    value: string;
    options?: ItemOptions;
  }[]): Promise<void>;
  getItemRaw(key: string): Promise<unknown>;
  setItemRaw(key: string, value: unknown, options?: ItemOptions): Promise<void>;
  removeItem(key: string): Promise<void>;
  getMeta(key: string): Promise<
    {
      ttl?: number;
    } | null
  >;
  getKeys(base?: string): Promise<string[]>;
  clear(base?: string): Promise<void>;
  watch(callback: (event: "update" | "remove", key: string) => unknown): Promise<() => Promise<void>>;
  dispose(): Promise<void>;
}
export declare function createUnstorageDriver(client: Client, options?: StoreOptions): UnstorageDriver;
