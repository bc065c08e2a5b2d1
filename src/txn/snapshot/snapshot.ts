// SPDX-License-Identifier: Apache-2.0

import { attachToJson } from "../../bytes/json_form.ts";
import type { KeyMap, ReadonlyKeyMap } from "../../bytes/key_map.ts";
import type { KeyInput } from "../../bytes/utf8.ts";
import type { Codec, KeyCodec } from "../../codec/codec.ts";
import {
  type ByteKeys,
  type ByteValues,
  checkIterable,
  type EntryCodec,
  type KeyIn,
  type KeyOut,
  ROOT_CODEC,
  subCodec,
  type ValueOut,
  type ViewCodecs,
  type ViewRange,
} from "../../codec/coding.ts";
import type { Operation } from "../../async/operation/operation.ts";
import { CALL_OPTION_NAMES, checkCallOptions, checkNames } from "../../config/checks.ts";
import type { ScanResult } from "../../plan/scan_result.ts";
import { admittedSession, mergeCallOptions, runOperation } from "../../observe/lifecycle.ts";
import {
  type ByteSource,
  createReadNames,
  type PageOpener,
  type ReadNames,
  TypedReader,
} from "../../plan/typed_reader.ts";
import { type CallOptions, type Entry, MAX_TS, type Timestamp } from "../../types.ts";
import type { Reader } from "./reader.ts";
import type { VersionedBytes } from "./snapshot_cache.ts";
import {
  checkReadTs,
  checkSnapshotOptions,
  ISOLATION_LEVELS,
  SNAPSHOT_SCAN_SCHEMA,
  type SnapshotOptions,
  type SnapshotScanOptions,
} from "./snapshot_options.ts";
import type { ReadHints, SnapshotDependencies } from "./snapshot_context.ts";
import { SnapshotReads } from "./snapshot_reads.ts";
import type { Clock } from "../../async/time/clock.ts";
import { encodeAll } from "../../async/time/time_slice.ts";
import type { KeyRange } from "../../bytes/key_range.ts";
import { createScanContext } from "../../plan/scan.ts";
import type { SnapshotScan } from "./snapshot_scan.ts";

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
  /** The read timestamp; 2^64 - 1 for `"latest"`. */
  readonly ts: Timestamp;

  /**
   * Reads a value with its commit timestamp; `undefined` if the key is missing. Waits for the lock of a
   * committed transaction to be resolved, because locks do not carry the commit timestamp.
   *
   * Requires TiKV 8.5.6, and fails with `unsupported` on an older store.
   *
   * @example Compare commit timestamps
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
    range: ViewRange<K>,
    options?: SnapshotScanOptions<KeyIn<K>>,
  ): ScanResult<Entry<KeyOut<K>, ValueOut<V>>>;

  /** Scans the keys of a range without transferring values. */
  scanKeys(range: ViewRange<K>, options?: SnapshotScanOptions<KeyIn<K>>): ScanResult<KeyOut<K>>;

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

/** Opens a snapshot, calling `timestamp` unless the options determine the read timestamp. */
export async function openSnapshot(
  deps: SnapshotDependencies,
  options: SnapshotOptions,
  { defaults, timestamp }: {
    readonly defaults: CallOptions;
    readonly timestamp: (operation: Operation) => Promise<Timestamp>;
  },
): Promise<Snapshot> {
  const settings = checkSnapshotOptions(options, deps.session.settings.labels);
  const { signal, timeoutMs } = options;
  const snapshotDefaults = mergeCallOptions(defaults, { signal, timeoutMs });
  return await runOperation(
    deps.session,
    {
      name: "snapshot",
      options: undefined,
      defaults: snapshotDefaults,
      priority: settings.context?.priority,
    },
    async (operation) => {
      const { staleMs, maxStaleMs, routes } = settings;
      let { ts } = settings;
      if (staleMs !== undefined) ts = await deps.staleTs.tsAgo(staleMs, operation);
      else if (maxStaleMs !== undefined) {
        ts = await deps.staleTs.boundedTs(maxStaleMs, routes?.labels ?? new Map(), operation);
      }
      const snapshotDeps = { ...deps, session: admittedSession(deps.session) };
      const reads = new SnapshotReads(snapshotDeps, ts ?? await timestamp(operation), settings);
      const pendingPrepare = reads.prepare(operation);
      if (pendingPrepare !== undefined) await pendingPrepare;
      return new SnapshotView<ByteKeys, ByteValues>(
        new SnapshotViewSource(reads, snapshotDefaults),
        ROOT_CODEC,
      );
    },
  );
}

class SnapshotView<K extends KeyCodec<unknown>, V extends Codec<unknown>> extends TypedReader<K, V>
  implements Snapshot<K, V> {
  readonly #source: SnapshotViewSource;
  readonly #codec: EntryCodec<K, V>;

  constructor(source: SnapshotViewSource, codec: EntryCodec<K, V>) {
    super(source, codec);
    this.#source = source;
    this.#codec = codec;
  }

  get ts(): Timestamp {
    return this.#source.reads.ts;
  }

  async getVersioned(
    key: KeyIn<K>,
    options?: CallOptions,
  ): Promise<VersionedValue<ValueOut<V>> | undefined> {
    const encodedKey = this.#codec.encodeKeyPooled(key);
    const result = await this.#source.get(encodedKey, "snapshot.getVersioned", options, WITH_COMMIT_TS);
    return result === undefined
      ? undefined
      : toVersionedValue(this.#codec.decodeValueOf(result.value, key), result);
  }

  async batchGetVersioned(
    keys: Iterable<KeyIn<K>>,
    options?: CallOptions,
  ): Promise<ReadonlyKeyMap<VersionedValue<ValueOut<V>>, KeyOut<K>>> {
    const encode = (key: KeyIn<K>): Uint8Array => this.#codec.encodeKeyPooled(key);
    const result = await this.#source.batchGet(checkIterable(keys, "keys"), encode, options, WITH_COMMIT_TS);
    return await this.#codec.decodeMap(
      result,
      (entry, key) => toVersionedValue(this.#codec.decodeValue(entry.value, key), entry),
      this.#source.clock,
    );
  }

  sub<K2 extends KeyCodec<unknown> = K, V2 extends Codec<unknown> = V>(
    prefix: KeyInput,
    codecs: ViewCodecs<K2, V2> = {},
  ): Snapshot<K2, V2> {
    return new SnapshotView(this.#source, subCodec<K2, V2>(this.#codec, prefix, codecs));
  }

  with(options: CallOptions): Snapshot<K, V> {
    checkNames("the options of a view", options, CALL_OPTION_NAMES);
    const { reads, defaults } = this.#source;
    return new SnapshotView(new SnapshotViewSource(reads, mergeCallOptions(defaults, options)), this.#codec);
  }

  at(ts: Timestamp): Snapshot<K, V> {
    const { reads: { deps, settings }, defaults } = this.#source;
    const checkedTs = checkReadTs(ts) ?? MAX_TS as Timestamp;
    if (checkedTs === MAX_TS && settings.routes?.isStale === true) {
      throw new RangeError('Reads at "latest" must go to the leader: follower reads need a fixed timestamp');
    }
    const reads = new SnapshotReads(deps, checkedTs, settings);
    return new SnapshotView(new SnapshotViewSource(reads, defaults), this.#codec);
  }
}

function toVersionedValue<T>(value: T, { commitTs }: VersionedBytes): VersionedValue<T> {
  return attachToJson({ value, commitTs: commitTs as Timestamp });
}

/** Runs each snapshot read in its own operation, with the view's default `CallOptions`. */
export class SnapshotViewSource implements ByteSource {
  readonly names: ReadNames = READ_NAMES;
  readonly scanOptions: typeof SNAPSHOT_SCAN_SCHEMA = SNAPSHOT_SCAN_SCHEMA;
  readonly reads: SnapshotReads;
  readonly defaults: CallOptions;

  constructor(reads: SnapshotReads, defaults: CallOptions) {
    this.reads = reads;
    this.defaults = defaults;
  }

  get clock(): Clock {
    return this.reads.deps.session.settings.environment.clock;
  }

  get(
    key: Uint8Array,
    name: string,
    options: CallOptions | undefined,
    hints?: ReadHints,
  ): Promise<VersionedBytes | undefined> {
    return this.#run(name, options, (operation) => this.reads.getVersioned(key, operation, hints));
  }

  batchGet<T>(
    keys: Iterable<T>,
    encode: (key: T) => Uint8Array,
    options: CallOptions | undefined,
    hints?: ReadHints,
  ): Promise<KeyMap<VersionedBytes | undefined>> {
    const name = hints?.needsCommitTs === true ? "snapshot.batchGetVersioned" : READ_NAMES.batchGet;
    const encodedKeys = encodeAll(keys, encode, this.clock);
    return this.#run(
      name,
      options,
      (operation) => this.reads.batchGetVersioned(encodedKeys, operation, hints),
    );
  }

  scan(scan: SnapshotScan): PageOpener {
    const { reads, defaults } = this;
    reads.assertFixedTs("scan");
    const start = { name: scan.name, options: scan, defaults, priority: reads.settings.context?.priority };
    return (limit, timing) =>
      reads.scanPages({ ...scan, limit }, createScanContext(reads.deps.session, start, timing));
  }

  async count(range: KeyRange, options: CallOptions | undefined): Promise<number | undefined> {
    checkCallOptions(options);
    // The coprocessor reports a newer version as plain text, not as a write conflict.
    if (this.reads.settings.context?.isolationLevel === ISOLATION_LEVELS["read-committed-check-ts"]) {
      return undefined;
    }
    return await this.#run(READ_NAMES.count, options, (operation) => this.reads.count(range, operation));
  }

  #run<T>(
    name: string,
    options: CallOptions | undefined,
    work: (operation: Operation) => Promise<T>,
  ): Promise<T> {
    checkCallOptions(options);
    const priority = this.reads.settings.context?.priority;
    return runOperation(this.reads.deps.session, { name, options, defaults: this.defaults, priority }, work);
  }
}

const READ_NAMES = createReadNames("snapshot");

const WITH_COMMIT_TS = { needsCommitTs: true };
