// SPDX-License-Identifier: Apache-2.0
// Written by `deno task api`. Do not edit.

import type { Client } from "./client.d.ts";
import type { StoreOptions } from "./keyv.d.ts";
export { StoreOptions } from "./keyv.d.ts";

export interface NextCacheEntry {
  value: ReadableStream<Uint8Array>;
  tags: string[];
  stale: number;
  timestamp: number;
  expire: number;
  revalidate: number;
}
export interface NextCacheHandler {
  get(key: string, softTags: string[]): Promise<NextCacheEntry | undefined>;
  set(key: string, pending: Promise<NextCacheEntry>): Promise<void>;
  refreshTags(): Promise<void>;
  getExpiration(tags: string[]): Promise<number>;
  updateTags(tags: string[], durations?: {
    expire?: number;
  }): Promise<void>;
}
export interface NextCacheOptions extends StoreOptions {
  readonly maxTtlMs?: number | undefined;
}
export declare function createNextCacheHandler(client: Client, options?: NextCacheOptions): NextCacheHandler;
