// SPDX-License-Identifier: Apache-2.0

import { systemClock } from "../async/time/clock.ts";
import { concatBytes } from "../bytes/concat.ts";
import { getInternals } from "../client/internals.ts";
import type { Codec, KeyCodec } from "../codec/codec.ts";
import type { EntryCodec, KeyIn, ValueIn, ValueOut } from "../codec/coding.ts";
import { bytes } from "../codec/scalars.ts";
import { isVersioned } from "../codec/schema_codec.ts";
import { CALL_OPTION_NAMES, checkNames, checkNumber, optionNames } from "../config/checks.ts";
import { prefixOfView, TypedReader } from "../plan/typed_reader.ts";
import type { ReaderLike } from "../txn/snapshot/reader.ts";
import type { Transaction } from "../txn/transaction/api.ts";
import { getViewInternals } from "../txn/transaction/composite_call.ts";
import { type CallOptions, physicalMsOf, type Timestamp } from "../types.ts";
import {
  decodeExpiring,
  encodeExpiring,
  type ExpiringLayout,
  type ExpiringValue,
  expiryBucketMs,
  INDEX_VALUE,
  indexKeyOf,
  shardOf,
} from "./layout.ts";
import { ExpiringSource } from "./source.ts";
import type { ExpiringReader, ExpiringWriter, ExpiryOptions, SnapshotClient } from "./types.ts";

export class ExpiringEntries<K extends KeyCodec<unknown>, V extends Codec<unknown>> extends TypedReader<K, V>
  implements ExpiringReader<K, V> {
  protected readonly layout: ExpiringLayout<K, V>;
  readonly #source: ExpiringSource;
  readonly #codec: EntryCodec<K, V>;

  /** `root` reads at `ts`; the layout's prefixes are relative to it. */
  constructor(root: ReaderLike, ts: Timestamp, layout: ExpiringLayout<K, V>) {
    const source = new ExpiringSource(root, ts, layout);
    const codec = layout.codec.under(concatBytes(prefixOfView(root), layout.prefix));
    super(source, codec);
    this.#codec = codec;
    this.layout = layout;
    this.#source = source;
  }

  /** Reads a value together with its expiry time. */
  async getEntry(key: KeyIn<K>, options?: CallOptions): Promise<ExpiringValue<ValueOut<V>> | undefined> {
    const entryKey = this.#codec.encodeKey(key);
    const liveEntry = await this.read(entryKey, options);
    return liveEntry &&
      { value: this.#codec.decodeValue(liveEntry.value, entryKey), expiresAtMs: liveEntry.expiresAtMs };
  }

  async expiresAtMs(key: KeyIn<K>, options?: CallOptions): Promise<number | undefined> {
    return (await this.read(this.layout.codec.encodeKey(key), options))?.expiresAtMs;
  }

  /** The time against which expiry is checked. */
  get nowMs(): number {
    return this.#source.nowMs;
  }

  /** Reads an unexpired entry by its encoded key, without the prefix. */
  read(entryKey: Uint8Array, options?: CallOptions): Promise<ExpiringValue | undefined> {
    return this.#source.get(entryKey, this.#source.names.get, options);
  }
}

/** Reads the latest value of one entry. Expiry is checked against TSO physical time. */
export async function readLatest<K extends KeyCodec<unknown>, V extends Codec<unknown>>(
  layout: ExpiringLayout<K, V>,
  client: SnapshotClient,
  { key, ...options }: CallOptions & { readonly key: KeyIn<K> },
): Promise<ExpiringValue<ValueOut<V>> | undefined> {
  const { prefix } = layout;
  const codec = layout.codec.under(prefix);
  const entryKey = codec.encodeKey(key);
  const latestSnapshot = (await client.snapshot({ ts: "latest" })).sub(prefix, { key: bytes, value: bytes });
  const stored = await latestSnapshot.get(entryKey, options);
  if (stored === undefined || stored.length === 0) return undefined;
  let entry: ExpiringValue;
  try {
    entry = decodeExpiring(stored);
  } catch (error) {
    throw codec.decodeError(error, { key: entryKey, value: stored });
  }
  const { value, expiresAtMs } = entry;
  // Use the later of two clocks: the wall clock may lag PD's, and the cluster time estimate stops while the
  // machine is suspended.
  const estimateMs = Math.max(systemClock.wallNow(), getInternals(client).clusterTimeMs() ?? Infinity);
  if (expiresAtMs !== Infinity && expiresAtMs <= estimateMs) {
    const snapshot = await client.snapshot(options);
    // The entry may have been overwritten after the read and before it expired, so read it again.
    if (expiresAtMs <= physicalMsOf(snapshot.ts)) {
      const liveEntry = await new ExpiringEntries(snapshot, snapshot.ts, layout).read(entryKey, options);
      return liveEntry && { ...liveEntry, value: codec.decodeValue(liveEntry.value, entryKey) };
    }
  }
  return { value: codec.decodeValue(value, entryKey), expiresAtMs };
}

export class ExpiringTxnView<K extends KeyCodec<unknown>, V extends Codec<unknown>>
  extends ExpiringEntries<K, V>
  implements ExpiringWriter<K, V> {
  readonly #entries: Transaction;
  readonly #index: Transaction;

  constructor(root: Transaction, layout: ExpiringLayout<K, V>) {
    super(root, root.readTs, layout);
    this.#entries = root.sub(layout.prefix, { key: bytes, value: bytes });
    this.#index = root.sub(layout.indexPrefix, { key: bytes, value: bytes });
  }

  put(key: KeyIn<K>, value: ValueIn<V>, options: ExpiryOptions = {}): void {
    checkNames("the options of the entry", options, EXPIRY_NAMES);
    const { codec } = this.layout;
    const expiresAtMs = this.#resolveExpiry(options);
    const entryKey = codec.encodeKey(key);
    this.#write(entryKey, { value: codec.encodeValue(value), expiresAtMs });
    this.#guardVersion(entryKey);
  }

  async touch(key: KeyIn<K>, options: ExpiryOptions & CallOptions): Promise<boolean> {
    checkNames("the options of the call", options, TOUCH_NAMES);
    const { ttlMs, expiresAtMs: requestedExpiryMs, ...callOptions } = options;
    const expiresAtMs = this.#resolveExpiry({ ttlMs, expiresAtMs: requestedExpiryMs });
    const entryKey = this.layout.codec.encodeKey(key);
    const liveEntry = await this.read(entryKey, callOptions);
    if (liveEntry === undefined) return false;
    if (liveEntry.expiresAtMs !== Infinity) this.#index.delete(indexKeyOf(entryKey, liveEntry.expiresAtMs));
    this.#write(entryKey, { value: liveEntry.value, expiresAtMs });
    return true;
  }

  /**
   * Like `put()`, but reads the entry first and writes the index key only if that key changes. Must not be
   * called concurrently.
   */
  async replace(key: KeyIn<K>, value: ValueIn<V>, options: ExpiryOptions): Promise<void> {
    const { codec } = this.layout;
    const entryKey = codec.encodeKey(key);
    const entry = { value: codec.encodeValue(value), expiresAtMs: this.#resolveExpiry(options) };
    this.#write(entryKey, entry, (await this.read(entryKey))?.expiresAtMs);
    this.#guardVersion(entryKey);
  }

  delete(key: KeyIn<K>): void {
    // Leave the index key to the sweeper: finding it would cost a read.
    const entryKey = this.layout.codec.encodeKey(key);
    this.#entries.delete(entryKey);
    this.#guardVersion(entryKey);
  }

  /** With a schema codec, a blind write must not replace a live entry of a newer schema version. */
  #guardVersion(entryKey: Uint8Array): void {
    const { layout: { codec }, nowMs } = this;
    if (!isVersioned(codec.values)) return;
    const { core, prefix } = getViewInternals(this.#entries);
    core.guard(concatBytes(prefix, entryKey), (stored, key) => {
      let entry: ExpiringValue;
      try {
        entry = decodeExpiring(stored);
      } catch {
        // The value is not an expiring entry.
        return;
      }
      if (entry.expiresAtMs > nowMs) codec.assertNotNewer(entry.value, key);
    });
  }

  /** `previousMs` is the expiry time of the live entry that is replaced, if it is known. */
  #write(entryKey: Uint8Array, entry: ExpiringValue, previousMs: number = Infinity): void {
    const bucketMs = expiryBucketMs(entry.expiresAtMs);
    const isIndexChanged = bucketMs !== expiryBucketMs(previousMs);
    // Write the index key first, since either put may throw on a size limit. An orphaned index key is
    // harmless, but an entry without one is never swept.
    if (isIndexChanged && bucketMs !== Infinity) this.#index.put(indexKeyOf(entryKey, bucketMs), INDEX_VALUE);
    this.#entries.put(entryKey, encodeExpiring(entry));
    if (!isIndexChanged) return;
    if (previousMs !== Infinity) this.#index.delete(indexKeyOf(entryKey, previousMs));
    if (bucketMs < this.nowMs) this.layout.backdatedAtMs.set(shardOf(entryKey), this.nowMs);
  }

  #resolveExpiry({ ttlMs, expiresAtMs }: ExpiryOptions): number {
    if (ttlMs !== undefined && expiresAtMs !== undefined) {
      throw new TypeError('Cannot use "ttlMs" together with "expiresAtMs": expected one of them');
    }
    if (ttlMs !== undefined) {
      return Math.ceil(this.nowMs + checkNumber("ttlMs", ttlMs, { min: 0, max: MAX_TIME_MS }));
    }
    if (expiresAtMs === undefined || expiresAtMs === Infinity) return Infinity;
    return Math.ceil(checkNumber("expiresAtMs", expiresAtMs, { min: 0, max: MAX_TIME_MS }));
  }
}

/** The maximum `Date` value. */
const MAX_TIME_MS = 8.64e15;
const EXPIRY_NAMES: ReadonlySet<string> = optionNames<ExpiryOptions>({ ttlMs: true, expiresAtMs: true });
const TOUCH_NAMES: ReadonlySet<string> = new Set([...EXPIRY_NAMES, ...CALL_OPTION_NAMES]);
