// SPDX-License-Identifier: Apache-2.0
// The public interfaces of `@tikv/client/expiry`.

import type { Environment } from "../async/time/clock.ts";
import type { ReadonlyKeyMap } from "../bytes/key_map.ts";
import type { KeyInput } from "../bytes/utf8.ts";
import type { Codec, KeyCodec } from "../codec/codec.ts";
import type { KeyIn, KeyOut, ValueIn, ValueOut, ViewRange } from "../codec/coding.ts";
import type { ScanOptions } from "../plan/scan_options.ts";
import type { ScanResult } from "../plan/scan_result.ts";
import type { Reader, ReaderLike } from "../txn/snapshot/reader.ts";
import type { Transaction } from "../txn/transaction/api.ts";
import type { CallOptions, Entry, Timestamp } from "../types.ts";

/** Options of {@linkcode defineExpiring}. */
export interface ExpiringOptions<K, V> {
  /** The key prefix, such as `"session/"`. */
  readonly prefix: KeyInput;
  /** Codec of the keys. */
  readonly key: K;
  /** Codec of the values. */
  readonly value: V;
  /**
   * The key prefix of the expiry index.
   *
   * @default `"expiry/" + prefix`
   */
  readonly indexPrefix?: KeyInput | undefined;
}

/** A TTL or an absolute expiry time. Without either, the entry never expires. */
export interface ExpiryOptions {
  /** The TTL in milliseconds, counted from the transaction's read timestamp. */
  readonly ttlMs?: number | undefined;
  /** The expiry time in Unix milliseconds. */
  readonly expiresAtMs?: number | undefined;
}

/** Scan options for expiring entries. Expired entries do not count toward `limit`. */
export type ExpiringScanOptions<K = never> = ScanOptions<K>;

/**
 * Expiring entries at one timestamp. Entries that have expired by then are invisible, swept or not, so all
 * readers of a snapshot agree regardless of their clocks.
 */
export interface ExpiringReader<K extends KeyCodec<unknown>, V extends Codec<unknown>> {
  /** Reads the value of a key; `undefined` if there is none. */
  get(key: KeyIn<K>, options?: CallOptions): Promise<ValueOut<V> | undefined>;
  /** Returns whether a key has a value. */
  has(key: KeyIn<K>, options?: CallOptions): Promise<boolean>;
  /** Reads many keys, as {@linkcode Reader.batchGet}. */
  batchGet(keys: Iterable<KeyIn<K>>, options?: CallOptions): Promise<ReadonlyKeyMap<ValueOut<V>, KeyOut<K>>>;
  /** Scans a range in key order. */
  scan(
    range: ViewRange<K>,
    options?: ExpiringScanOptions<KeyIn<K>>,
  ): ScanResult<Entry<KeyOut<K>, ValueOut<V>>>;
  /** Scans the keys of a range. Values are transferred, because they hold the expiry time, but not decoded. */
  scanKeys(range: ViewRange<K>, options?: ExpiringScanOptions<KeyIn<K>>): ScanResult<KeyOut<K>>;
  /**
   * Counts the unexpired entries in a range. TiKV counts all stored entries, and the client subtracts those
   * that have expired but are not yet swept. `timeoutMs` applies to each step.
   */
  count(range: ViewRange<K>, options?: CallOptions): Promise<number>;
  /**
   * Returns the expiry time in Unix milliseconds: `Infinity` without a TTL, `undefined` for a missing key.
   */
  expiresAtMs(key: KeyIn<K>, options?: CallOptions): Promise<number | undefined>;
}

/** Expiring entries in a transaction. */
export interface ExpiringWriter<K extends KeyCodec<unknown>, V extends Codec<unknown>>
  extends ExpiringReader<K, V> {
  /** Buffers a write that replaces any existing value and TTL. Sends no request. */
  put(key: KeyIn<K>, value: ValueIn<V>, options?: ExpiryOptions): void;
  /** Sets a new TTL; returns `false` if the entry is missing. */
  touch(key: KeyIn<K>, options: ExpiryOptions & CallOptions): Promise<boolean>;
  /** Deletes an entry if it exists. */
  delete(key: KeyIn<K>): void;
}

/** A snapshot, or a view of one. */
export type ExpiringViews = Reader & { readonly ts: Timestamp };

/** The client methods that {@linkcode Expiring.get} uses. */
export interface SnapshotClient {
  /** Takes a snapshot, like `Client.snapshot()`. */
  snapshot(
    options?: CallOptions & { readonly ts?: "latest" | undefined },
  ): Promise<ReaderLike & { readonly ts: Timestamp }>;
}

/** The client methods that a sweep uses. */
export interface SweepClient {
  /** Runs a transaction, like `Client.transaction()`. */
  transaction<T>(
    body: (txn: Transaction) => Promise<T> | T,
    options?: CallOptions & {
      readonly maxAttempts?: number;
      readonly onLock?: "conflict";
      readonly isolation?: "snapshot";
    },
  ): Promise<T>;
}

/**
 * Options of {@linkcode Expiring.sweep}. `timeoutMs` applies to each transaction, `signal` to the whole
 * sweep.
 */
export interface SweepOptions extends CallOptions {
  /** The prefix passed to `sub()`, if the entries were written through a sub-view. @default "" */
  readonly within?: KeyInput | undefined;
}

/** The result of a sweep. */
export interface SweepResult {
  /** The number of entries removed. */
  readonly removed: number;
}

/** Options of {@linkcode Expiring.startSweeper}. */
export interface SweeperOptions extends SweepOptions {
  /**
   * The mean interval between sweeps in milliseconds, with 50% jitter.
   *
   * @default {30000}
   */
  readonly everyMs?: number | undefined;
  /** Called when a sweep fails. The failure is also logged, and the sweeper continues. */
  readonly onError?: ((error: unknown) => void) | undefined;
  /** The clock and RNG of the schedule; by default those of the client. */
  readonly environment?: Environment | undefined;
}

/** A running sweeper. It does not keep the process alive. */
export interface Sweeper extends AsyncDisposable {
  /** Stops the sweeper and waits for a running sweep to abort. */
  close(): Promise<void>;
}

/** A definition of expiring entries; see {@linkcode defineExpiring}. */
export interface Expiring<K extends KeyCodec<unknown>, V extends Codec<unknown>> {
  /** Binds the definition to a transaction, or a view of one. */
  in(txn: Transaction): ExpiringWriter<K, V>;
  /** Binds the definition to a snapshot, for reading. */
  in(snapshot: ReaderLike & { readonly ts: Timestamp }): ExpiringReader<K, V>;

  /**
   * Reads the latest value; `undefined` if there is none. Costs one request, plus a TSO request if the entry
   * may have expired or the client has no estimate of the TSO yet.
   */
  get(client: SnapshotClient, key: KeyIn<K>, options?: CallOptions): Promise<ValueOut<V> | undefined>;

  /**
   * Deletes expired entries, up to 256 per transaction, scanning the index from its start. Any number of
   * processes may sweep concurrently. An entry that is written concurrently is kept.
   */
  sweep(client: SweepClient, options?: SweepOptions): Promise<SweepResult>;

  /**
   * Starts a background sweeper, which deletes entries about a minute after they expire. It runs until it or
   * the client is closed. Every process may run one.
   */
  startSweeper(client: SweepClient, options?: SweeperOptions): Sweeper;
}
