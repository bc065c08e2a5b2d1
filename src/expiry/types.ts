// SPDX-License-Identifier: Apache-2.0
// What users see of entries that expire. The implementation is in the files beside.

import type { Environment } from "../async/clock.ts";
import type { ReadonlyKeyMap } from "../bytes/key_map.ts";
import type { KeyInput } from "../bytes/utf8.ts";
import type { Codec, KeyCodec } from "../codec/codec.ts";
import type { KeyIn, KeyOut, RawRange, ValueIn, ValueOut } from "../codec/coding.ts";
import type { ScanResult } from "../plan/scan_result.ts";
import type { Reader } from "../txn/snapshot/reader.ts";
import type { Transaction } from "../txn/transaction/api.ts";
import type { CallOptions, Entry, Timestamp } from "../types.ts";

/** What {@linkcode defineExpiring} makes a place for entries of. */
export interface ExpiringOptions<K, V> {
  /** What all its keys begin with, such as `"session/"`. */
  readonly prefix: KeyInput;
  /** Codec of the keys. */
  readonly key: K;
  /** Codec of the values. */
  readonly value: V;
  /**
   * What the keys of its index begin with.
   *
   * @default "expiry/" and the prefix
   */
  readonly indexPrefix?: KeyInput | undefined;
}

/** When an entry expires: after a time, or at one. Without either it stays. */
export interface ExpiryOptions {
  /** Milliseconds from the start of the transaction on. */
  readonly ttlMs?: number | undefined;
  /** Milliseconds since 1970. */
  readonly expiresAtMs?: number | undefined;
}

/** Options of a scan over entries that expire. */
export interface ExpiringScanOptions extends CallOptions {
  /** The most entries that come out. */
  readonly limit?: number | undefined;
  /** Whether to begin at the end. @default {false} */
  readonly reverse?: boolean | undefined;
  /** How many entries are read at once. */
  readonly batchSize?: number | undefined;
}

/**
 * Entries that expire, as they are at one moment. What is over at the time of that moment is not there, whether it
 * was removed yet or not: all readers of a moment see the same, whatever their own clocks say.
 */
export interface ExpiringReader<K extends KeyCodec<unknown>, V extends Codec<unknown>> {
  /** Reads the value of a key; `undefined` if there is none. */
  get(key: KeyIn<K>, options?: CallOptions): Promise<ValueOut<V> | undefined>;
  /** Tells whether a key has a value. */
  has(key: KeyIn<K>, options?: CallOptions): Promise<boolean>;
  /** Reads many keys, as {@linkcode Reader.batchGet}. */
  batchGet(keys: Iterable<KeyIn<K>>, options?: CallOptions): Promise<ReadonlyKeyMap<ValueOut<V>, KeyOut<K>>>;
  /** Reads the entries of a range in the order of their keys. */
  scan(range: RawRange<K>, options?: ExpiringScanOptions): ScanResult<Entry<KeyOut<K>, ValueOut<V>>>;
  /**
   * Tells when an entry expires, in milliseconds since 1970: `Infinity` if it does not, `undefined` if there is
   * none.
   */
  expiresAtMs(key: KeyIn<K>, options?: CallOptions): Promise<number | undefined>;
}

/** Entries that expire, in a transaction. */
export interface ExpiringWriter<K extends KeyCodec<unknown>, V extends Codec<unknown>>
  extends ExpiringReader<K, V> {
  /** Writes a value, over any that is there. It costs no request, as `put()` of a transaction. */
  put(key: KeyIn<K>, value: ValueIn<V>, options?: ExpiryOptions): void;
  /** Gives an entry another time; `false` if there is none. */
  touch(key: KeyIn<K>, options: ExpiryOptions & CallOptions): Promise<boolean>;
  /** Removes an entry, whether it is there or not. */
  delete(key: KeyIn<K>): void;
}

/** A snapshot, or a view of one. */
export type ExpiringViews = Reader & { readonly ts: Timestamp };

/** What a client has to have for reading one entry. */
export interface NewestClient {
  /** As in `Client`. */
  snapshot(options?: CallOptions & { readonly ts?: "latest" | undefined }): Promise<ExpiringViews>;
}

/** What a client has to have for sweeping. */
export interface SweepClient {
  /** As in `Client`. */
  transaction<T>(
    body: (txn: Transaction) => Promise<T> | T,
    options?: CallOptions & { readonly maxAttempts?: number; readonly onLock?: "conflict" },
  ): Promise<T>;
}

/** Options of {@linkcode Expiring.sweep}. `timeoutMs` is for each transaction, `signal` for all. */
export interface SweepOptions extends CallOptions {
  /** What the keys of all of it begin with, when it is used on a view. @default "" */
  readonly within?: KeyInput | undefined;
}

/** What a sweep has done. */
export interface SweepResult {
  /** Entries that were removed. */
  readonly removed: number;
}

/** Options of {@linkcode Expiring.startSweeper}. */
export interface SweeperOptions extends SweepOptions {
  /**
   * The time from one sweep to the next; a part of it is chance, so that processes do not meet.
   *
   * @default {30000}
   */
  readonly everyMs?: number | undefined;
  /** Is told when a sweep has failed. The next one is made all the same. */
  readonly onError?: ((error: unknown) => void) | undefined;
  /** Time and chance, for tests. */
  readonly environment?: Environment | undefined;
}

/** A sweeper that runs. It keeps no program alive. */
export interface Sweeper extends AsyncDisposable {
  /** Ends it; resolves when nothing of it runs any more. */
  close(): Promise<void>;
}

/** A place for entries that expire; see {@linkcode defineExpiring}. */
export interface Expiring<K extends KeyCodec<unknown>, V extends Codec<unknown>> {
  /** The entries in a transaction, or a view of one. */
  in(txn: Transaction): ExpiringWriter<K, V>;
  /** The entries in a snapshot, where they are read. */
  in(snapshot: ExpiringViews): ExpiringReader<K, V>;

  /**
   * Reads the newest value of a key; `undefined` if there is none. It costs one request, and more only for an entry
   * that is over by this machine's clock: that one is looked at by the time of the cluster.
   */
  get(client: NewestClient, key: KeyIn<K>, options?: CallOptions): Promise<ValueOut<V> | undefined>;

  /**
   * Removes what is over, in transactions of 256 entries. Any number of processes may do so at once: one that meets
   * another leaves the rest of that part to it. An entry that somebody writes meanwhile stays.
   */
  sweep(client: SweepClient, options?: SweepOptions): Promise<SweepResult>;

  /**
   * Sweeps from time to time until it is closed. Let each process do it; it does not matter how many there are. What
   * is over is removed a minute later or so, and nobody sees it until then. Close it before the client.
   */
  startSweeper(client: SweepClient, options?: SweeperOptions): Sweeper;
}
