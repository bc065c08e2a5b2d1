// SPDX-License-Identifier: Apache-2.0

import { withJson } from "../../bytes/json_form.ts";
import type { KeyMap, ReadonlyKeyMap } from "../../bytes/key_map.ts";
import type { KeyInput } from "../../bytes/utf8.ts";
import type { Codec, KeyCodec } from "../../codec/codec.ts";
import {
  type ByteKeys,
  type ByteValues,
  type Coding,
  iterable,
  type KeyIn,
  type KeyOut,
  type RawRange,
  ROOT_CODING,
  subCoding,
  type ValueOut,
  type ViewCodecs,
} from "../../codec/coding.ts";
import type { Clock } from "../../async/clock.ts";
import type { Operation } from "../../async/operation.ts";
import { encodeAll } from "../../async/pace.ts";
import { CALL_NAMES, checkCallOptions, checkNames } from "../../config/checks.ts";
import { entryScan, placeOf } from "../../plan/entry_scan.ts";
import type { PageTiming, ScanResult } from "../../plan/scan_result.ts";
import { pageCallsOf } from "../../plan/scan.ts";
import { narrowDefaults, runOperation, sessionOfBegun } from "../../plan/session.ts";
import type { CallOptions, Entry, Timestamp } from "../../types.ts";
import { MAX_TS } from "../timestamps.ts";
import type { Reader } from "./reader.ts";
import type { Versioned } from "./snapshot_cache.ts";
import {
  checkReadTs,
  checkSnapshotOptions,
  checkSnapshotScan,
  type Moment,
  type SnapshotOptions,
  type SnapshotScanOptions,
} from "./snapshot_options.ts";
import { type SnapshotParts, SnapshotReads } from "./snapshot_reads.ts";

/** A value with its commit timestamp. */
export interface VersionedValue<V = Uint8Array> {
  /** The value. */
  readonly value: V;
  /** The commit timestamp of this version. */
  readonly commitTs: Timestamp;
}

/**
 * A consistent, read-only MVCC snapshot. It holds no server resources and need not be closed. Reads fail with
 * `snapshot-too-old` once the GC safe point passes its timestamp.
 *
 * It caches the results of `get` and `batchGet`, and the status of transactions whose locks it encountered.
 */
export interface Snapshot<K extends KeyCodec<unknown> = ByteKeys, V extends Codec<unknown> = ByteValues>
  extends Reader<K, V> {
  /** The read timestamp; all bits are set for `"latest"`. */
  readonly ts: Timestamp;

  /**
   * Reads a value with its commit timestamp; `undefined` if the key is missing. Waits for the lock of a
   * committed transaction to be resolved, because locks do not carry the commit timestamp.
   *
   * Fails with `unsupported` if the store does not return commit timestamps.
   *
   * @example Which of two values is newer
   * ```ts
   * import assert from "node:assert/strict";
   * import { connect } from "@tikv/client";
   *
   * const client = await connect("http://127.0.0.1:2379");
   * const before = await client.pd.timestamp();
   * await client.transaction((txn) => txn.put("greeting", "hello"));
   * const snapshot = await client.snapshot();
   * const found = await snapshot.getVersioned("greeting");
   * assert.ok(found !== undefined && found.commitTs > before && found.commitTs <= snapshot.ts);
   * await client.close();
   * ```
   */
  getVersioned(key: KeyIn<K>, options?: CallOptions): Promise<VersionedValue<ValueOut<V>> | undefined>;

  /** As {@linkcode Snapshot.getVersioned}, for many keys. */
  batchGetVersioned(
    keys: Iterable<KeyIn<K>>,
    options?: CallOptions,
  ): Promise<ReadonlyKeyMap<VersionedValue<ValueOut<V>>, KeyOut<K>>>;

  /**
   * Scans a range in key order, fetching pages lazily. `timeoutMs` applies per page, `signal` to the whole
   * scan. Invalid arguments throw synchronously.
   */
  scan(
    range: RawRange<K>,
    options?: SnapshotScanOptions<KeyIn<K>>,
  ): ScanResult<Entry<KeyOut<K>, ValueOut<V>>>;

  /** Scans the keys of a range without transferring values. */
  scanKeys(range: RawRange<K>, options?: SnapshotScanOptions<KeyIn<K>>): ScanResult<KeyOut<K>>;

  /**
   * Returns a view of the keys under `prefix`, with its own codecs. Its keys are relative to the prefix, and
   * it shares this snapshot's cache.
   */
  sub<K2 extends KeyCodec<unknown> = K, V2 extends Codec<unknown> = V>(
    prefix: KeyInput,
    codecs?: ViewCodecs<K2, V2>,
  ): Snapshot<K2, V2>;

  /** Returns this snapshot with different call defaults. */
  with(options: CallOptions): Snapshot<K, V>;

  /**
   * Returns the same view at another timestamp, with an empty cache. The first read fails with a `RangeError`
   * if the timestamp is in the future.
   */
  at(ts: Timestamp): Snapshot<K, V>;
}

/** Makes snapshots of a client; `ts` is asked for unless the options have it. */
export async function openSnapshot(
  parts: SnapshotParts,
  options: SnapshotOptions,
  { defaults, timestamp }: {
    readonly defaults: CallOptions;
    readonly timestamp: (operation: Operation) => Promise<Timestamp>;
  },
): Promise<Snapshot> {
  const settings = checkSnapshotOptions(options, parts.session.settings.labels);
  const { signal, timeoutMs } = options;
  const ofSnapshot = narrowDefaults(defaults, { signal, timeoutMs });
  const { staleTime } = parts;
  const labels = settings.routes?.labels ?? new Map();
  const tsOf = async (
    { ts, staleMs, maxStaleMs }: Moment,
    operation: Operation,
  ): Promise<Timestamp | undefined> => {
    if (staleMs !== undefined) return await staleTime.ago(staleMs, operation);
    if (maxStaleMs !== undefined) return await staleTime.newest(maxStaleMs, labels, operation);
    return ts;
  };
  const reads = await runOperation(
    parts.session,
    { name: "snapshot", options: undefined, defaults: ofSnapshot },
    async (operation) => {
      const ts = await tsOf(settings, operation);
      const begun = { ...parts, session: sessionOfBegun(parts.session) };
      const opened = new SnapshotReads(begun, ts ?? await timestamp(operation), settings);
      await opened.prepare(operation);
      return opened;
    },
  );
  return new SnapshotView<ByteKeys, ByteValues>(reads, ROOT_CODING, ofSnapshot);
}

class SnapshotView<K extends KeyCodec<unknown>, V extends Codec<unknown>> implements Snapshot<K, V> {
  readonly #reads: SnapshotReads;
  readonly #coding: Coding<K, V>;
  readonly #defaults: CallOptions;

  constructor(reads: SnapshotReads, coding: Coding<K, V>, defaults: CallOptions) {
    this.#reads = reads;
    this.#coding = coding;
    this.#defaults = defaults;
  }

  get ts(): Timestamp {
    return this.#reads.ts;
  }

  get #clock(): Clock {
    return this.#reads.parts.session.settings.environment.clock;
  }

  async get(key: KeyIn<K>, options?: CallOptions): Promise<ValueOut<V> | undefined> {
    const found = await this.#getBytes("snapshot.get", key, options);
    return found === undefined ? undefined : this.#coding.decodeValue(found);
  }

  async has(key: KeyIn<K>, options?: CallOptions): Promise<boolean> {
    return await this.#getBytes("snapshot.has", key, options) !== undefined;
  }

  async batchGet(
    keys: Iterable<KeyIn<K>>,
    options?: CallOptions,
  ): Promise<ReadonlyKeyMap<ValueOut<V>, KeyOut<K>>> {
    const found = await this.#batchGet("snapshot.batchGet", keys, { options, needsCommitTs: false });
    return await this.#coding.decodeMap(found, ({ value }) => this.#coding.decodeValue(value), this.#clock);
  }

  async getVersioned(
    key: KeyIn<K>,
    options?: CallOptions,
  ): Promise<VersionedValue<ValueOut<V>> | undefined> {
    checkCallOptions(options);
    const encoded = this.#coding.encodeKeyBriefly(key);
    const found = await this.#run(
      "snapshot.getVersioned",
      options,
      (operation) => this.#reads.getVersioned(encoded, operation, { needsCommitTs: true }),
    );
    return found === undefined ? undefined : this.#decodeVersioned(found);
  }

  async batchGetVersioned(
    keys: Iterable<KeyIn<K>>,
    options?: CallOptions,
  ): Promise<ReadonlyKeyMap<VersionedValue<ValueOut<V>>, KeyOut<K>>> {
    const found = await this.#batchGet("snapshot.batchGetVersioned", keys, { options, needsCommitTs: true });
    return await this.#coding.decodeMap(found, (one) => this.#decodeVersioned(one), this.#clock);
  }

  scan(
    range: RawRange<K>,
    options?: SnapshotScanOptions<KeyIn<K>>,
  ): ScanResult<Entry<KeyOut<K>, ValueOut<V>>> {
    const scan = { name: "snapshot.scan", range, options, isKeysOnly: false };
    return this.#scan(scan, (page) => this.#coding.decodeEntries(page));
  }

  scanKeys(range: RawRange<K>, options?: SnapshotScanOptions<KeyIn<K>>): ScanResult<KeyOut<K>> {
    const scan = { name: "snapshot.scanKeys", range, options, isKeysOnly: true };
    return this.#scan(scan, (page) => page.map(({ key }) => this.#coding.decodeKey(key)));
  }

  sub<K2 extends KeyCodec<unknown> = K, V2 extends Codec<unknown> = V>(
    prefix: KeyInput,
    codecs: ViewCodecs<K2, V2> = {},
  ): Snapshot<K2, V2> {
    return new SnapshotView(this.#reads, subCoding<K2, V2>(this.#coding, prefix, codecs), this.#defaults);
  }

  with(options: CallOptions): Snapshot<K, V> {
    checkNames("the options of a view", options, CALL_NAMES);
    return new SnapshotView(this.#reads, this.#coding, narrowDefaults(this.#defaults, options));
  }

  at(ts: Timestamp): Snapshot<K, V> {
    const { parts, settings } = this.#reads;
    const checked = checkReadTs(ts) ?? MAX_TS as Timestamp;
    if (checked === MAX_TS && settings.routes?.isStale === true) {
      throw new RangeError('Reads at "latest" must go to the leader: follower reads need a fixed timestamp');
    }
    return new SnapshotView(new SnapshotReads(parts, checked, settings), this.#coding, this.#defaults);
  }

  async #getBytes(
    name: string,
    key: KeyIn<K>,
    options: CallOptions | undefined,
  ): Promise<Uint8Array | undefined> {
    checkCallOptions(options);
    const encoded = this.#coding.encodeKeyBriefly(key);
    return await this.#run(name, options, (operation) => this.#reads.get(encoded, operation));
  }

  async #batchGet(
    name: string,
    keys: Iterable<KeyIn<K>>,
    { options, needsCommitTs }: {
      readonly options: CallOptions | undefined;
      readonly needsCommitTs: boolean;
    },
  ): Promise<KeyMap<Versioned | undefined>> {
    checkCallOptions(options);
    const encoded = encodeAll(
      iterable(keys, "keys"),
      (key) => this.#coding.encodeKeyBriefly(key),
      this.#clock,
    );
    return await this.#run(
      name,
      options,
      async (operation) => this.#reads.batchGetVersioned(await encoded, operation, { needsCommitTs }),
    );
  }

  #run<T>(
    name: string,
    options: CallOptions | undefined,
    work: (operation: Operation) => Promise<T>,
  ): Promise<T> {
    return runOperation(this.#reads.parts.session, { name, options, defaults: this.#defaults }, work);
  }

  #decodeVersioned({ value, commitTs }: Versioned): VersionedValue<ValueOut<V>> {
    return withJson({ value: this.#coding.decodeValue(value), commitTs: commitTs as Timestamp });
  }

  #scan<T>(
    { name, range, options, isKeysOnly }: {
      readonly name: string;
      readonly range: RawRange<K>;
      readonly options: SnapshotScanOptions<KeyIn<K>> | undefined;
      readonly isKeysOnly: boolean;
    },
    decode: (page: readonly Entry[]) => readonly T[],
  ): ScanResult<T> {
    const reads = this.#reads;
    const defaults = this.#defaults;
    // At once, and not first when the scan is read.
    reads.assertOneMoment("scan");
    const checked = checkSnapshotScan(options);
    const place = placeOf(this.#coding, range, { ...options, isReverse: checked.isReverse });
    const { session } = reads.parts;
    const pages = (limit: number, timing: PageTiming): AsyncGenerator<readonly Entry[], void, undefined> => {
      const calls = pageCallsOf(session, { name, options, defaults }, timing);
      return reads.scanPages({ ...checked, range: place.range, isKeysOnly, limit }, calls);
    };
    return entryScan({ ...place, limit: checked.limit, pages, decode });
  }
}
