// SPDX-License-Identifier: Apache-2.0

import type { Operation } from "../async/operation/operation.ts";
import type { Codec, KeyCodec } from "../codec/codec.ts";
import {
  checkIterable,
  type EntryCodec,
  type KeyIn,
  type KeyOut,
  type ValueIn,
  type ValueOut,
  type ViewRange,
} from "../codec/coding.ts";
import { isVersioned } from "../codec/schema_codec.ts";
import { TikvError } from "../errors.ts";
import { checkCallOptions } from "../config/checks.ts";
import { anySignal } from "../async/sync/abort.ts";
import { runCompound, runOperation } from "../observe/lifecycle.ts";
import { assertKeySize } from "../plan/size_limits.ts";
import { TypedReader } from "../plan/typed_reader.ts";
import type { CallOptions, Entry } from "../types.ts";
import type { PrefixIn, PutEntry, RawView } from "./api.ts";
import { deleteKeys, putValues, type RawBatchEntry } from "./batch.ts";
import { checkLoadOptions, loadEntries, type LoadOptions, type LoadProgress } from "./load.ts";
import {
  type BatchScanOptions,
  checkBatchScanOptions,
  checkPutOptions,
  checkTtl,
  type PutOptions,
} from "./options.ts";
import { deleteKey, getTtl } from "./point.ts";
import { GetCall, PutCall } from "./point_call.ts";
import { computeChecksum, deleteRange, type RawRangeChecksum } from "./range.ts";
import { ViewEncoder } from "./encode.ts";
import { type RawScope, runCall } from "./scope.ts";
import { RawSource, scanRanges } from "./source.ts";
import { checkVersions, putVersioned, type VersionedView } from "./versioned_writes.ts";

/** The methods shared by non-atomic and atomic views, documented in `api.ts`. */
export class BaseView<K extends KeyCodec<unknown>, V extends Codec<unknown>> extends TypedReader<K, V>
  implements RawView<K, V> {
  readonly #scope: RawScope;
  readonly #codec: EntryCodec<K, V>;
  readonly #encoder: ViewEncoder<K, V>;
  /** Undefined unless the value codec has a schema. */
  readonly #versioned: VersionedView | undefined;

  constructor(scope: RawScope, codec: EntryCodec<K, V>) {
    super(new RawSource(scope), codec);
    this.#scope = scope;
    this.#codec = codec;
    this.#encoder = new ViewEncoder(scope, codec);
    this.#versioned = isVersioned(codec.values) ? { ...scope, codec } : undefined;
  }

  // `get()` and `put()` are not async, which saves CPU time, above all for a call that is rejected.
  override get(key: KeyIn<K>, options?: CallOptions): Promise<ValueOut<V> | undefined> {
    try {
      const { session, defaults } = this.#scope;
      const encoded = this.#codec.encodeKeyPooled(key);
      checkCallOptions(options);
      assertKeySize(session.settings, encoded);
      const call = new GetCall(this.#scope, encoded, this.#codec, key);
      return runOperation(session, { name: "raw.get", options, defaults }, call);
    } catch (error) {
      return Promise.reject(error);
    }
  }

  put(key: KeyIn<K>, value: ValueIn<V>, options?: PutOptions): Promise<void> {
    try {
      const { session, defaults } = this.#scope;
      const entry = this.#encoder.entry(key, value, checkPutOptions(options, this.#scope.ttl));
      const work = this.#versioned === undefined
        ? new PutCall(this.#scope, entry)
        : putVersioned.bind(undefined, this.#versioned, entry);
      return runOperation(session, { name: "raw.put", options, defaults }, work);
    } catch (error) {
      return Promise.reject(error);
    }
  }

  async delete(key: KeyIn<K>, options?: CallOptions): Promise<void> {
    checkCallOptions(options);
    const encoded = this.#encoder.transientKey(key);
    await runCall(this.#scope, "raw.delete", {
      options,
      work: async (operation) => {
        if (this.#versioned) await checkVersions(this.#versioned, [encoded], operation);
        await deleteKey(this.#scope, encoded, operation);
      },
    });
  }

  async batchPut(entries: Iterable<PutEntry<K, V>>, options?: PutOptions): Promise<void> {
    const encoded = this.#encoder.entries(entries, checkPutOptions(options, this.#scope.ttl));
    await runCall(this.#scope, "raw.batchPut", {
      options,
      work: async (operation) => this.#putAll(this.#scope, await encoded, operation),
    });
  }

  async load(
    entries: AsyncIterable<PutEntry<K, V>> | Iterable<PutEntry<K, V>>,
    options?: LoadOptions,
  ): Promise<LoadProgress> {
    checkLoadOptions(options);
    const ttl = checkTtl(options?.ttlSeconds, this.#scope.ttl);
    const source = checkEntrySource(entries);
    const name = "raw.load";
    const { onProgress, timeoutMs, signal } = options ?? {};
    return await runCompound(this.#scope.session, name, async (session) => {
      const scope = { ...this.#scope, session };
      return await loadEntries({
        source,
        encode: (entry) => this.#encoder.putEntry(entry, ttl),
        write: (batch) =>
          runCall(scope, name, {
            options: { timeoutMs, signal },
            work: (operation) => this.#putAll(scope, batch, operation),
          }),
        onProgress,
        signal: anySignal(anySignal(scope.defaults.signal, signal), session.closing),
      });
    });
  }

  async batchDelete(keys: Iterable<KeyIn<K>>, options?: CallOptions): Promise<void> {
    checkCallOptions(options);
    const encoded = this.#encoder.keys(keys);
    await runCall(this.#scope, "raw.batchDelete", {
      options,
      work: async (operation) => {
        if (this.#versioned) await checkVersions(this.#versioned, await encoded, operation);
        await deleteKeys(this.#scope, await encoded, operation);
      },
    });
  }

  async deleteRange(range: ViewRange<K>, options?: CallOptions): Promise<void> {
    checkCallOptions(options);
    rejectUndefinedBounds(range);
    const encoded = this.#codec.encodeRange(range);
    await runCall(this.#scope, "raw.deleteRange", {
      options,
      work: (operation) => deleteRange(this.#scope, encoded, operation),
    });
  }

  async deletePrefix(prefix: PrefixIn<K>, options?: CallOptions): Promise<void> {
    await this.deleteRange({ prefix }, options);
  }

  async batchScan(
    ranges: Iterable<ViewRange<K>>,
    options: BatchScanOptions,
  ): Promise<Entry<KeyOut<K>, ValueOut<V>>[][]> {
    const results = await this.#batchScan(ranges, options, false);
    return results.map((entries) => [...this.#codec.decodeEntries(entries)]);
  }

  async batchScanKeys(ranges: Iterable<ViewRange<K>>, options: BatchScanOptions): Promise<KeyOut<K>[][]> {
    const results = await this.#batchScan(ranges, options, true);
    return results.map((entries) => entries.map(({ key }) => this.#codec.decodeKey(key)));
  }

  async checksum(range: ViewRange<K>, options?: CallOptions): Promise<RawRangeChecksum> {
    checkCallOptions(options);
    if ((this.#scope.columnFamily ?? "") !== "") {
      throw new TikvError(
        "unsupported",
        "Cannot checksum a column family: only the default one is supported",
      );
    }
    const encoded = this.#codec.encodeRange(range);
    return await runCall(this.#scope, "raw.checksum", {
      options,
      work: (operation) => computeChecksum(this.#scope, encoded, operation),
    });
  }

  async ttl(key: KeyIn<K>, options?: CallOptions): Promise<number | undefined> {
    checkCallOptions(options);
    const encoded = this.#encoder.transientKey(key);
    return await runCall(this.#scope, "raw.ttl", {
      options,
      work: (operation) => getTtl(this.#scope, encoded, operation),
    });
  }

  async #putAll(scope: RawScope, entries: readonly RawBatchEntry[], operation: Operation): Promise<void> {
    if (this.#versioned) {
      await checkVersions({ ...this.#versioned, ...scope }, entries.map(({ key }) => key), operation);
    }
    await putValues(scope, entries, operation);
  }

  #batchScan(
    ranges: Iterable<ViewRange<K>>,
    options: BatchScanOptions,
    isKeysOnly: boolean,
  ): Promise<Entry[][]> {
    const name = isKeysOnly ? "raw.batchScanKeys" : "raw.batchScan";
    const scanOptions = checkBatchScanOptions(options);
    const scans = Array.from(
      checkIterable(ranges, "ranges"),
      (range) => ({ ...scanOptions, name, range: this.#codec.encodeRange(range), isKeysOnly }),
    );
    return runCall(this.#scope, name, {
      options,
      work: (operation) => scanRanges(this.#scope, scans, operation),
    });
  }
}

function checkEntrySource<T>(entries: AsyncIterable<T> | Iterable<T>): AsyncIterable<T> | Iterable<T> {
  const isAsync = typeof entries === "object" && entries !== null && Symbol.asyncIterator in entries;
  return isAsync ? entries : checkIterable(entries, "entries");
}

// An explicitly undefined bound is probably an unset variable. Treating it as unbounded would delete more
// than intended.
function rejectUndefinedBounds(range: object): void {
  for (const [name, bound] of Object.entries(range)) {
    if (bound === undefined) {
      throw new TypeError(`Cannot delete a range whose "${name}" is undefined: leave it out for no bound`);
    }
  }
}
