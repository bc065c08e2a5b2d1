// SPDX-License-Identifier: Apache-2.0
// Written by `deno task api`. Do not edit.

import type {
  CallOptions,
  Codec,
  Entry,
  Environment,
  KeyCodec,
  KeyIn,
  KeyInput,
  KeyOut,
  Reader,
  ReaderLike,
  ReadonlyKeyMap,
  ScanOptions,
  ScanResult,
  Timestamp,
  Transaction,
  ValueIn,
  ValueOut,
  ViewRange,
} from "./client.d.ts";

export interface Expiring<K extends KeyCodec<unknown>, V extends Codec<unknown>> {
  in(txn: Transaction): ExpiringWriter<K, V>;
  in(
    snapshot: ReaderLike & {
      readonly ts: Timestamp;
    },
  ): ExpiringReader<K, V>;
  get(client: SnapshotClient, key: KeyIn<K>, options?: CallOptions): Promise<ValueOut<V> | undefined>;
  sweep(client: SweepClient, options?: SweepOptions): Promise<SweepResult>;
  startSweeper(client: SweepClient, options?: SweeperOptions): Sweeper;
}
export interface ExpiringOptions<K, V> {
  readonly prefix: KeyInput;
  readonly key: K;
  readonly value: V;
  readonly indexPrefix?: KeyInput | undefined;
}
export interface ExpiringReader<K extends KeyCodec<unknown>, V extends Codec<unknown>> {
  get(key: KeyIn<K>, options?: CallOptions): Promise<ValueOut<V> | undefined>;
  has(key: KeyIn<K>, options?: CallOptions): Promise<boolean>;
  batchGet(keys: Iterable<KeyIn<K>>, options?: CallOptions): Promise<ReadonlyKeyMap<ValueOut<V>, KeyOut<K>>>;
  scan(
    range: ViewRange<K>,
    options?: ExpiringScanOptions<KeyIn<K>>,
  ): ScanResult<Entry<KeyOut<K>, ValueOut<V>>>;
  scanKeys(range: ViewRange<K>, options?: ExpiringScanOptions<KeyIn<K>>): ScanResult<KeyOut<K>>;
  count(range: ViewRange<K>, options?: CallOptions): Promise<number>;
  expiresAtMs(key: KeyIn<K>, options?: CallOptions): Promise<number | undefined>;
}
export type ExpiringScanOptions<K = never> = ScanOptions<K>;
export type ExpiringViews = Reader & {
  readonly ts: Timestamp;
};
export interface ExpiringWriter<K extends KeyCodec<unknown>, V extends Codec<unknown>>
  extends ExpiringReader<K, V> {
  put(key: KeyIn<K>, value: ValueIn<V>, options?: ExpiryOptions): void;
  touch(key: KeyIn<K>, options: ExpiryOptions & CallOptions): Promise<boolean>;
  delete(key: KeyIn<K>): void;
}
export interface ExpiryOptions {
  readonly ttlMs?: number | undefined;
  readonly expiresAtMs?: number | undefined;
}
export type NewestClient = SnapshotClient;
export interface SnapshotClient {
  snapshot(
    options?: CallOptions & {
      readonly ts?: "latest" | undefined;
    },
  ): Promise<
    ReaderLike & {
      readonly ts: Timestamp;
    }
  >;
}
export interface SweepClient {
  transaction<T>(
    body: (txn: Transaction) => Promise<T> | T,
    options?: CallOptions & {
      readonly maxAttempts?: number;
      readonly onLock?: "conflict";
      readonly isolation?: "snapshot";
    },
  ): Promise<T>;
}
export interface SweepOptions extends CallOptions {
  readonly within?: KeyInput | undefined;
}
export interface SweepResult {
  readonly removed: number;
}
export interface Sweeper extends AsyncDisposable {
  close(): Promise<void>;
}
export interface SweeperOptions extends SweepOptions {
  readonly everyMs?: number | undefined;
  readonly onError?: ((error: unknown) => void) | undefined;
  readonly environment?: Environment | undefined;
}
export declare function defineExpiring<K extends KeyCodec<unknown>, V extends Codec<unknown>>(
  options: ExpiringOptions<K, V>,
): Expiring<K, V>;
