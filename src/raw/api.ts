// SPDX-License-Identifier: Apache-2.0
// The public raw KV interfaces, implemented in `view.ts` and `raw.ts`.

import type { ReadonlyKeyMap } from "../bytes/key_map.ts";
import type { KeyInput } from "../bytes/utf8.ts";
import type { Codec, KeyCodec } from "../codec/codec.ts";
import type {
  ByteKeys,
  ByteValues,
  KeyIn,
  KeyOut,
  ValueIn,
  ValueOut,
  ViewCodecs,
  ViewRange,
} from "../codec/coding.ts";
import type { ScanOptions } from "../plan/scan_options.ts";
import type { ScanResult } from "../plan/scan_result.ts";
import type { CallOptions, Entry } from "../types.ts";
import type { Changed, CountOf } from "../codec/counter.ts";
import type { LoadOptions, LoadProgress } from "./load.ts";
import type { BatchScanOptions, PutOptions } from "./options.ts";
import type { RawRangeChecksum } from "./range.ts";
import type { ViewOptions } from "./scope.ts";

/** One write of a batch: a pair, or an object with an optional TTL. */
export type PutEntry<K, V> =
  | readonly [key: KeyIn<K>, value: ValueIn<V>]
  | { readonly key: KeyIn<K>; readonly value: ValueIn<V>; readonly ttlSeconds?: number | undefined };

/**
 * The operations of a raw view. Keys and values are bytes (strings are encoded as UTF-8), or the types of the
 * view's codecs.
 *
 * There is no snapshot across calls or regions. A read sees every write acknowledged before it began. All
 * calls accept `signal` and `timeoutMs`, retry region errors, and fail with `timeout`, `connection`,
 * `region-unavailable` or `server-busy` if they are not served in time. A write that rejects with
 * `undetermined` may have been applied. Aborting an in-flight write is also `undetermined`, with the signal's
 * reason as `cause`.
 *
 * A call copies its `Uint8Array` keys and values before it returns. Large batches are encoded in time slices
 * so that they do not block the event loop: do not modify the entry objects, or objects that a codec encodes,
 * until the call settles. The list itself may be modified immediately.
 */
export interface RawView<K extends KeyCodec<unknown> = ByteKeys, V extends Codec<unknown> = ByteValues> {
  /**
   * Reads the value of a key; `undefined` if there is none. An empty value is distinct from a missing key.
   */
  get(key: KeyIn<K>, options?: CallOptions): Promise<ValueOut<V> | undefined>;

  /** Returns whether a key has a value. Costs as much as reading it. */
  has(key: KeyIn<K>, options?: CallOptions): Promise<boolean>;

  /**
   * Writes a value, replacing any existing value and its TTL.
   *
   * If the response is lost, the write is retried and may overwrite a concurrent write. Use
   * {@linkcode AtomicRaw.compareAndSwap} where that matters. An oversized entry fails with `too-large` before
   * it is sent.
   *
   * With a schema codec, this and the other writes by key read the stored value first, and reject with a
   * `DecodeError` if it has a newer version. In an atomic view, `put()` then uses compare-and-swap, so its
   * check also holds against concurrent writers. It is `undetermined` if a response is lost and another write
   * changes the key before the retry.
   */
  put(key: KeyIn<K>, value: ValueIn<V>, options?: PutOptions): Promise<void>;

  /** Deletes a key. A missing key is not an error. */
  delete(key: KeyIn<K>, options?: CallOptions): Promise<void>;

  /**
   * Reads many keys with concurrent requests, each for one region and at most 512 keys. A batch whose
   * response is too large is split in half.
   *
   * The map compares keys by content, preserves request order and omits missing keys. Small values from one
   * response share memory; see {@linkcode RawView.scan}.
   */
  batchGet(keys: Iterable<KeyIn<K>>, options?: CallOptions): Promise<ReadonlyKeyMap<ValueOut<V>, KeyOut<K>>>;

  /**
   * Writes many entries with concurrent requests, each for one region and about 16 KiB. For duplicate keys
   * the last entry wins. Nothing is sent if any entry is invalid.
   *
   * Not atomic: after a failure, some entries may have been written. An entry's `ttlSeconds` overrides the
   * option.
   */
  batchPut(entries: Iterable<PutEntry<K, V>>, options?: PutOptions): Promise<void>;

  /**
   * Bulk-loads a source that may be larger than memory, in batches and with backpressure. Resolves with the
   * totals written.
   *
   * Batches are sequential, so for duplicate keys the last entry wins. After a failure, everything up to the
   * last `onProgress` is written, and some later entries may be. `timeoutMs` applies per batch; `signal`
   * aborts the load and closes the source.
   *
   * @example Load lines
   * ```ts
   * import assert from "node:assert/strict";
   * import { connect } from "@tikv/client";
   *
   * async function* lines(): AsyncGenerator<[string, string]> {
   *   for (let n = 0; n < 2_000; n++) yield [`line/${n}`, `text ${n}`];
   * }
   *
   * const client = await connect("http://127.0.0.1:2379");
   * const seen: number[] = [];
   * const { entries } = await client.raw.load(lines(), { onProgress: (done) => seen.push(done.entries) });
   * assert.equal(entries, 2_000);
   * assert.equal(seen.at(-1), 2_000);
   * await client.close();
   * ```
   */
  load(
    entries: AsyncIterable<PutEntry<K, V>> | Iterable<PutEntry<K, V>>,
    options?: LoadOptions,
  ): Promise<LoadProgress>;

  /** Deletes many keys, batched like {@linkcode RawView.batchPut}. */
  batchDelete(keys: Iterable<KeyIn<K>>, options?: CallOptions): Promise<void>;

  /**
   * Removes all keys of a range, region by region. Not atomic: when it fails, parts of the range may be
   * empty. `{}` empties the whole view.
   *
   * This bypasses the store's latches and CDC: never mix it with compare-and-swap on the same keys, and do
   * not expect it in a change feed.
   */
  deleteRange(range: ViewRange<K>, options?: CallOptions): Promise<void>;

  /** Removes all keys with a prefix: `deleteRange({ prefix })`. */
  deletePrefix(prefix: PrefixIn<K>, options?: CallOptions): Promise<void>;

  /**
   * Scans a range in key order, fetching pages lazily. There is no default limit, and no snapshot across
   * pages.
   *
   * `timeoutMs` applies per page, `signal` to the whole scan. Invalid arguments throw synchronously.
   *
   * Small keys and values of a page share 8 KiB buffers, so `bytes.buffer` may be larger than `bytes`. Copy
   * with `slice()` before transferring to another thread.
   *
   * @example Stop a scan early
   * ```ts
   * import assert from "node:assert/strict";
   * import { connect } from "@tikv/client";
   *
   * const client = await connect("http://127.0.0.1:2379");
   * await client.raw.batchPut([["fruit/apple", "3"], ["fruit/pear", "7"], ["tree/oak", "1"]]);
   * const names: string[] = [];
   * for await (const { key } of client.raw.scan({ prefix: "fruit/" })) {
   *   names.push(new TextDecoder().decode(key));
   * }
   * assert.deepEqual(names, ["fruit/apple", "fruit/pear"]);
   * const [last] = await client.raw.scan({}, { reverse: true, limit: 1 }).toArray();
   * assert.equal(new TextDecoder().decode(last?.key), "tree/oak");
   * await client.close();
   * ```
   */
  scan(range: ViewRange<K>, options?: ScanOptions<KeyIn<K>>): ScanResult<Entry<KeyOut<K>, ValueOut<V>>>;

  /** Scans the keys of a range without transferring values. */
  scanKeys(range: ViewRange<K>, options?: ScanOptions<KeyIn<K>>): ScanResult<KeyOut<K>>;

  /**
   * Counts the keys of a range on the stores, with one request per region and without transferring entries.
   * Expired keys are not counted. There is no snapshot across regions.
   *
   * The stores read the whole range, so raise `timeoutMs` for a large one. In a column family other than the
   * default, the client scans the keys instead, and `timeoutMs` applies per page.
   */
  count(range: ViewRange<K>, options?: CallOptions): Promise<number>;

  /** Reads the first entries of several ranges. Returns one list per range, in request order. */
  batchScan(
    ranges: Iterable<ViewRange<K>>,
    options: BatchScanOptions,
  ): Promise<Entry<KeyOut<K>, ValueOut<V>>[][]>;

  /** Reads the first keys of several ranges. Returns one list per range, in request order. */
  batchScanKeys(ranges: Iterable<ViewRange<K>>, options: BatchScanOptions): Promise<KeyOut<K>[][]>;

  /**
   * Computes a server-side checksum of a range in the default column family. In API version 2 it includes the
   * keyspace prefix, so the same entries have a different checksum in version 1 or in another keyspace.
   */
  checksum(range: ViewRange<K>, options?: CallOptions): Promise<RawRangeChecksum>;

  /**
   * Returns a key's remaining TTL in seconds: `Infinity` if it never expires, `undefined` if it does not
   * exist. In plain API version 1 the request would crash TiKV, so the client fails with `unsupported`
   * without sending it.
   */
  ttl(key: KeyIn<K>, options?: CallOptions): Promise<number | undefined>;
}

/** The input type of a view's prefixes. */
export type PrefixIn<K> = Extract<ViewRange<K>, { readonly prefix: unknown }>["prefix"];

/** The raw key-value API; see {@linkcode RawView} for its operations. */
export interface Raw<K extends KeyCodec<unknown> = ByteKeys, V extends Codec<unknown> = ByteValues>
  extends RawView<K, V> {
  /**
   * This view in atomic mode, with compare-and-swap. Its writes are serialized on the stores, which makes
   * them slower. Every writer of a swapped key must use an atomic view.
   *
   * A write whose response is lost is not retried, because the value may have been swapped since; it rejects
   * with `undetermined`.
   */
  atomic(): AtomicRaw<K, V>;

  /**
   * Returns a view of the keys under `prefix`, with its own codecs. Its keys are relative to the prefix.
   *
   * @example Typed keys and values
   * ```ts
   * import assert from "node:assert/strict";
   * import { codec, connect } from "@tikv/client";
   *
   * const client = await connect("http://127.0.0.1:2379");
   * const users = client.raw.sub("user/", { key: codec.utf8, value: codec.json<{ age: number }>() });
   * await users.put("ada", { age: 36 });
   * assert.deepEqual(await users.get("ada"), { age: 36 });
   * assert.deepEqual(await client.raw.scanKeys({}).toArray(), [new TextEncoder().encode("user/ada")]);
   * await client.close();
   * ```
   */
  sub<K2 extends KeyCodec<unknown> = K, V2 extends Codec<unknown> = V>(
    prefix: KeyInput,
    codecs?: ViewCodecs<K2, V2>,
  ): Raw<K2, V2>;

  /** Returns this view with different call defaults. */
  with(options: ViewOptions): Raw<K, V>;

  /**
   * Returns this view for another column family: `"default"`, `"write"` or `"lock"`. Not supported in API
   * version 2. TiKV parses values in `"write"` and `"lock"` as MVCC records, so writing other data there
   * **can crash a store**.
   */
  columnFamily(name: string): Raw<K, V>;

  /**
   * Calls a coprocessor plugin once per region that overlaps the ranges. Responses are in range order.
   *
   * @param plugin name of the plugin
   * @param request the plugin request; `version` is a SemVer range that the plugin must satisfy
   */
  coprocessor(
    plugin: string,
    request: CoprocessorRequest<K>,
    options?: CallOptions,
  ): Promise<CoprocessorResponse[]>;
}

/** A raw view whose writes are atomic with respect to compare-and-swap. */
export interface AtomicRaw<K extends KeyCodec<unknown> = ByteKeys, V extends Codec<unknown> = ByteValues>
  extends RawView<K, V> {
  /**
   * Atomically writes a value if the key has the expected one.
   *
   * Rejects with `undetermined` if the response is lost: a retry could observe the first attempt's write.
   *
   * @example Compare and swap a counter
   * ```ts
   * import assert from "node:assert/strict";
   * import { codec, connect } from "@tikv/client";
   *
   * const client = await connect("http://127.0.0.1:2379");
   * const counters = client.raw.sub("n/", { key: codec.utf8, value: codec.uint64 }).atomic();
   * const first = await counters.compareAndSwap("visits", { expect: null, value: 1n });
   * assert.deepEqual(first, { swapped: true, previous: undefined });
   * const second = await counters.compareAndSwap("visits", { expect: 7n, value: 8n });
   * assert.deepEqual(second, { swapped: false, previous: 1n });
   * await client.close();
   * ```
   */
  compareAndSwap(key: KeyIn<K>, swap: Swap<V>, options?: CallOptions): Promise<SwapResult<V>>;

  /** Writes a value if the key has none: `compareAndSwap` with `expect: null`. */
  putIfAbsent(key: KeyIn<K>, value: ValueIn<V>, options?: PutOptions): Promise<SwapResult<V>>;

  /**
   * Atomic read-modify-write. The callback receives the current value (`undefined` if missing) and is rerun
   * after a concurrent write, so it must have no side effects. Returning `undefined` leaves the key
   * unchanged. Resolves with the resulting value.
   *
   * A lost response is `undetermined` and is not retried. The existing TTL is discarded: pass a new one, or
   * use a view that has one.
   *
   * @example Add to a list
   * ```ts
   * import assert from "node:assert/strict";
   * import { codec, connect } from "@tikv/client";
   *
   * const client = await connect("http://127.0.0.1:2379");
   * const tags = client.raw.sub("tag/", { key: codec.utf8, value: codec.json<string[]>() }).atomic();
   * await Promise.all(["new", "red"].map((tag) => tags.update("car", (list = []) => [...list, tag])));
   * assert.deepEqual((await tags.get("car"))?.toSorted(), ["new", "red"]);
   * await client.close();
   * ```
   */
  update(
    key: KeyIn<K>,
    change: (value: ValueOut<V> | undefined) => Changed<V> | Promise<Changed<V>>,
    options?: PutOptions,
  ): Promise<ValueOut<V> | undefined>;

  /**
   * Atomically adds `by` (default 1, may be negative) to a counter that starts at 0, and resolves with the
   * sum. Requires a numeric codec such as `codec.uint64`; a sum outside its range is a `RangeError` and is
   * not written.
   *
   * Like {@linkcode AtomicRaw.update}, it rejects with `undetermined` if the response is lost: the increment
   * may have been applied.
   *
   * @example Count visits
   * ```ts
   * import assert from "node:assert/strict";
   * import { codec, connect } from "@tikv/client";
   *
   * const client = await connect("http://127.0.0.1:2379");
   * const visits = client.raw.sub("visits/", { key: codec.utf8, value: codec.uint64 }).atomic();
   * await visits.increment("home");
   * assert.equal(await visits.increment("home", 2n), 3n);
   * await client.close();
   * ```
   */
  increment(key: KeyIn<K>, by?: CountOf<V>, options?: PutOptions): Promise<CountOf<V>>;

  /**
   * Resets a key's TTL to `ttlSeconds` or the view's default, and returns whether the key exists. Concurrent
   * writes and deletes are preserved. Costs a read and a write of the value.
   */
  touch(key: KeyIn<K>, ttlSeconds?: number, options?: CallOptions): Promise<boolean>;

  /** As {@linkcode Raw.sub}. */
  sub<K2 extends KeyCodec<unknown> = K, V2 extends Codec<unknown> = V>(
    prefix: KeyInput,
    codecs?: ViewCodecs<K2, V2>,
  ): AtomicRaw<K2, V2>;

  /** As {@linkcode Raw.with}. */
  with(options: ViewOptions): AtomicRaw<K, V>;

  /** As {@linkcode Raw.columnFamily}. */
  columnFamily(name: string): AtomicRaw<K, V>;
}

/** The arguments of a compare-and-swap. */
export interface Swap<V> {
  /** The expected value, or `null` if the key must not exist. */
  readonly expect: ValueIn<V> | null;
  /** The value to write. */
  readonly value: ValueIn<V>;
  /** As in {@linkcode PutOptions}. */
  readonly ttlSeconds?: number | undefined;
}

/** The result of a compare-and-swap. */
export interface SwapResult<V> {
  /** Whether the value was written. */
  readonly swapped: boolean;
  /** The previous value; `undefined` if the key did not exist. */
  readonly previous: ValueOut<V> | undefined;
}

/** A request to a coprocessor plugin. */
export interface CoprocessorRequest<K extends KeyCodec<unknown> = ByteKeys> {
  /** A SemVer range that the plugin must satisfy, such as `"^1.0"`. */
  readonly version: string;
  /** The ranges to process. */
  readonly ranges: Iterable<ViewRange<K>>;
  /** The request payload, or a function that builds it from one region's ranges. */
  readonly data: Uint8Array | ((ranges: readonly CoprocessorRange[]) => Uint8Array);
}

/** A key range as passed to a plugin, including the view's prefix. */
export interface CoprocessorRange {
  /** The first key. */
  readonly start: Uint8Array;
  /** Exclusive; empty when unbounded. */
  readonly end: Uint8Array;
}

/** A plugin's response for one region. */
export interface CoprocessorResponse {
  /** The ranges within the region, in request order. */
  readonly ranges: readonly CoprocessorRange[];
  /** The plugin's response payload. */
  readonly data: Uint8Array;
}
