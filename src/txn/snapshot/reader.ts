// SPDX-License-Identifier: Apache-2.0
// The read interface shared by snapshots and transactions.

import type { ReadonlyKeyMap } from "../../bytes/key_map.ts";
import type { KeyInput } from "../../bytes/utf8.ts";
import type { Codec, KeyCodec } from "../../codec/codec.ts";
import type {
  ByteKeys,
  ByteValues,
  KeyIn,
  KeyOut,
  ValueOut,
  ViewCodecs,
  ViewRange,
} from "../../codec/coding.ts";
import type { ScanOptions } from "../../plan/scan_options.ts";
import type { ScanResult } from "../../plan/scan_result.ts";
import type { CallOptions, Entry } from "../../types.ts";

/** Options of a scan at one timestamp. */
export type ReadScanOptions<K = never> = ScanOptions<K>;

/**
 * Reads at one timestamp. Implemented by snapshots and by transactions, which also see their own writes.
 *
 * All calls accept `signal` and `timeoutMs`. A read waits for the lock of a committing transaction, unless it
 * can push that transaction's min_commit_ts past the read timestamp. It resolves locks whose TTL has expired.
 */
export interface Reader<K extends KeyCodec<unknown> = ByteKeys, V extends Codec<unknown> = ByteValues> {
  /** Reads the value of a key; `undefined` if there is none. */
  get(key: KeyIn<K>, options?: CallOptions): Promise<ValueOut<V> | undefined>;

  /** Returns whether a key has a value. Costs as much as reading it. */
  has(key: KeyIn<K>, options?: CallOptions): Promise<boolean>;

  /**
   * Reads many keys with concurrent requests, one per region. The map compares keys by content, preserves
   * request order and omits missing keys.
   */
  batchGet(keys: Iterable<KeyIn<K>>, options?: CallOptions): Promise<ReadonlyKeyMap<ValueOut<V>, KeyOut<K>>>;

  /**
   * Scans a range in key order, fetching pages lazily. `timeoutMs` applies per page, `signal` to the whole
   * scan.
   */
  scan(range: ViewRange<K>, options?: ReadScanOptions<KeyIn<K>>): ScanResult<Entry<KeyOut<K>, ValueOut<V>>>;

  /** Scans the keys of a range without transferring values. */
  scanKeys(range: ViewRange<K>, options?: ReadScanOptions<KeyIn<K>>): ScanResult<KeyOut<K>>;

  /**
   * Counts the keys that {@linkcode Reader.scanKeys} would return. Counting is pushed down to the stores: it
   * takes two requests per region and transfers no entries. The stores still scan the whole range, so raise
   * `timeoutMs` for a large one.
   *
   * A transaction also reads the keys that it has written or locked in the range, to correct the total. Two
   * cases fall back to a client-side scan, with `timeoutMs` per page: a pipelined transaction that has
   * written, and `"read-committed-check-ts"` isolation.
   */
  count(range: ViewRange<K>, options?: CallOptions): Promise<number>;

  /** Returns a view of the keys under `prefix`, with its own codecs and the same read timestamp. */
  sub<K2 extends KeyCodec<unknown> = K, V2 extends Codec<unknown> = V>(
    prefix: KeyInput,
    codecs?: ViewCodecs<K2, V2>,
  ): Reader<K2, V2>;
}

/**
 * A {@linkcode Reader} whose `count` is optional: the type for wrappers and test doubles. Every function that
 * takes a reader accepts it, and counts by scanning if `count` is missing.
 */
export interface ReaderLike<K extends KeyCodec<unknown> = ByteKeys, V extends Codec<unknown> = ByteValues>
  extends Pick<Reader<K, V>, "get" | "has" | "batchGet" | "scan" | "scanKeys"> {
  /** As {@linkcode Reader.count}. */
  count?(range: ViewRange<K>, options?: CallOptions): Promise<number>;

  /** As {@linkcode Reader.sub}. */
  sub<K2 extends KeyCodec<unknown> = K, V2 extends Codec<unknown> = V>(
    prefix: KeyInput,
    codecs?: ViewCodecs<K2, V2>,
  ): ReaderLike<K2, V2>;
}

/** Counts the keys of a range, by scanning if the reader has no `count`. */
export async function countKeys<K extends KeyCodec<unknown>, V extends Codec<unknown>>(
  reader: ReaderLike<K, V>,
  range: ViewRange<K>,
  options?: CallOptions,
): Promise<number> {
  if (reader.count !== undefined) return await reader.count(range, options);
  let count = 0;
  for await (const keys of reader.scanKeys(range, options).pages()) count += keys.length;
  return count;
}
