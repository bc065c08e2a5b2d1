// SPDX-License-Identifier: Apache-2.0

import { concatBytes, copyBytes, EMPTY } from "../bytes/concat.ts";
import { equalBytes } from "../bytes/compare.ts";
import { KeyMap, type ReadonlyKeyMap } from "../bytes/key_map.ts";
import { contains, type KeyRange, prefixRange } from "../bytes/key_range.ts";
import { deepCopy } from "../bytes/ownership.ts";
import { type Codec, type KeyCodec, toKeyRange } from "../codec/codec.ts";
import type { KeyIn, KeyOut, ValueOut, ViewRange } from "../codec/coding.ts";
import { bytes } from "../codec/scalars.ts";
import type { TupleItem } from "../codec/tuple.ts";
import type { ScanOptions } from "../plan/scan_options.ts";
import type { ScanResult } from "../plan/scan_result.ts";
import { countKeys, type ReaderLike } from "../txn/snapshot/reader.ts";
import { runComposite } from "../txn/transaction/composite_call.ts";
import type { CallOptions, Entry } from "../types.ts";
import { scanIndex } from "./index_scan.ts";
import {
  entriesIn,
  hasEntry,
  type IndexEntry,
  type IndexKeyCodec,
  type IndexSpec,
  type Layout,
  toTuple,
  TUPLE,
} from "./layout.ts";
import { StoredRecord } from "./stored_record.ts";
import type { EntryReader, IndexRange, UniqueIndexReader } from "./types.ts";

/**
 * A collection bound to a snapshot or transaction for reading. Each index is a property with the index's
 * name.
 */
export class BoundReader<K extends KeyCodec<unknown>, V extends Codec<unknown>> implements EntryReader<K, V> {
  readonly #view: ReaderLike<K, V>;
  readonly #onRead: OnRead<K> | undefined;

  /** `root` is the byte view to which the layout's keys are relative. */
  constructor(root: ReaderLike, layout: Layout<K, V>, onRead?: OnRead<K>) {
    this.#onRead = onRead;
    const { prefix, coding: { keys: key, values: value }, specs } = layout;
    this.#view = root.sub<K, V>(prefix, { key, value });
    for (const spec of specs) {
      Object.defineProperty(this, spec.name, {
        value: new BoundIndex(root, layout, { spec, onRead }),
        enumerable: true,
      });
    }
  }

  get #entries(): ReaderLike<K, V> {
    this.#onRead?.();
    return this.#view;
  }

  get(key: KeyIn<K>, options?: CallOptions): Promise<ValueOut<V> | undefined> {
    this.#onRead?.({ key });
    return this.#view.get(key, options);
  }

  has(key: KeyIn<K>, options?: CallOptions): Promise<boolean> {
    this.#onRead?.({ key });
    return this.#view.has(key, options);
  }

  batchGet(
    keys: Iterable<KeyIn<K>>,
    options?: CallOptions,
  ): Promise<ReadonlyKeyMap<ValueOut<V>, KeyOut<K>>> {
    return this.#entries.batchGet(keys, options);
  }

  scan(range: ViewRange<K>, options?: ScanOptions<KeyIn<K>>): ScanResult<Entry<KeyOut<K>, ValueOut<V>>> {
    return this.#entries.scan(range, options);
  }

  scanKeys(range: ViewRange<K>, options?: ScanOptions<KeyIn<K>>): ScanResult<KeyOut<K>> {
    return this.#entries.scanKeys(range, options);
  }

  count(range: ViewRange<K>, options?: CallOptions): Promise<number> {
    return countKeys(this.#entries, range, options);
  }
}

/** Called for each read, with the key if it reads a single record. */
type OnRead<K extends KeyCodec<unknown>> = (record?: { readonly key: KeyIn<K> }) => void;

type AnyIndex = (value: never) => TupleItem | undefined;

/** An index key and the ID of the record that it points to. */
interface IndexHit {
  readonly id: Uint8Array;
  readonly indexKey: Uint8Array;
}

class BoundIndex<K extends KeyCodec<unknown>, V extends Codec<unknown>>
  implements UniqueIndexReader<K, V, AnyIndex> {
  readonly #root: ReaderLike;
  readonly #layout: Layout<K, V>;
  readonly #spec: IndexSpec;
  readonly #view: ReaderLike<IndexKeyCodec, typeof bytes>;
  readonly #onRead: (() => void) | undefined;

  constructor(
    root: ReaderLike,
    layout: Layout<K, V>,
    { spec, onRead }: { readonly spec: IndexSpec; readonly onRead: (() => void) | undefined },
  ) {
    this.#root = root;
    this.#layout = layout;
    this.#spec = spec;
    this.#onRead = onRead;
    this.#view = root.sub(layout.prefixOf(spec), { key: TUPLE, value: bytes });
  }

  get #index(): ReaderLike<IndexKeyCodec, typeof bytes> {
    this.#onRead?.();
    return this.#view;
  }

  get(value: TupleItem, options?: CallOptions): Promise<Entry<KeyOut<K>, ValueOut<V>> | undefined> {
    return runComposite(this.#root, { name: `${this.#spec.name}.get`, nested: NESTED_CALLS }, async () => {
      if (!this.#spec.isUnique) {
        throw new TypeError(`Index "${this.#spec.name}" is not unique, so it has no get(): use find()`);
      }
      const parts = deepCopy(this.#toTuple(value));
      const stored = await this.#index.get(parts, options);
      if (stored === undefined) return undefined;
      const [entry] = await this.#loadRecords([this.#toHit({ key: parts, value: stored })], options);
      return entry;
    });
  }

  find(value: TupleItem, options?: ScanOptions): ScanResult<Entry<KeyOut<K>, ValueOut<V>>> {
    const parts = this.#toTuple(value);
    const { isUnique } = this.#spec;
    // Tuple items sort as null, bytes, strings. So a unique range ends before any longer tuple, and a non-unique
    // range covers the tuples whose next item is bytes (the record's key).
    const range = isUnique
      ? { start: parts, end: [...parts, null] }
      : { start: [...parts, EMPTY], end: [...parts, ""] };
    const length = parts.length + (isUnique ? 0 : 1);
    try {
      return this.#scan(range, options, length);
    } catch (error) {
      if (!(error instanceof RangeError)) throw error;
      // The cursor may come from an earlier release, which scanned the whole prefix. A cursor is valid only
      // for its own range, so retry with that range.
      return this.#scan({ prefix: parts }, options, length);
    }
  }

  scan(range: IndexRange<AnyIndex>, options?: ScanOptions): ScanResult<Entry<KeyOut<K>, ValueOut<V>>> {
    return this.#scan(range as ViewRange<IndexKeyCodec>, options);
  }

  scanKeys(range: IndexRange<AnyIndex>, options?: ScanOptions): ScanResult<KeyOut<K>> {
    return this.#index.scan(range as ViewRange<IndexKeyCodec>, options)
      .mapPages((page) => page.map((entry) => this.#layout.coding.decodeKey(this.#toHit(entry).id)));
  }

  count(range: IndexRange<AnyIndex>, options?: CallOptions): Promise<number> {
    return countKeys(this.#index, range as ViewRange<IndexKeyCodec>, options);
  }

  #toTuple(value: TupleItem): readonly TupleItem[] {
    const parts = toTuple(this.#spec, value);
    if (parts !== undefined) return parts;
    throw new TypeError(`Lookup value for index "${this.#spec.name}" is undefined`);
  }

  /** With `length`, only index keys of that many items match. */
  #scan(
    range: ViewRange<IndexKeyCodec>,
    options: ScanOptions | undefined,
    length?: number,
  ): ScanResult<Entry<KeyOut<K>, ValueOut<V>>> {
    const call = { signal: options?.signal, timeoutMs: options?.timeoutMs };
    // Copied, because a scan that meets stale entries encodes the range again.
    const ownRange = deepCopy(range);
    const bounds = (): KeyRange =>
      prefixRange(this.#layout.prefixOf(this.#spec), toKeyRange(TUPLE, ownRange));
    return scanIndex({
      root: this.#root,
      options,
      open: (options) => this.#index.scan(ownRange, options),
      load: (page) => {
        const matches = page.filter(({ key }) => length === undefined || key.length === length);
        const hits = matches.map((entry) => this.#toHit(entry));
        return this.#loadRecords(hits, call, length === undefined ? bounds() : undefined);
      },
    });
  }

  #toHit({ key, value }: Entry<readonly TupleItem[], Uint8Array>): IndexHit {
    const id = this.#layout.recordIdOf(this.#spec, key, value);
    return { id, indexKey: concatBytes(this.#layout.prefixOf(this.#spec), TUPLE.encode(key)) };
  }

  /**
   * Reads the records of index hits, and drops each hit that no longer matches its record. This happens if
   * the entry is stale, or if the transaction locked the record and so read it at a later timestamp than the
   * index. The hit of an unmigrated record is kept if the record belongs in `range`, unless the index also has
   * the entry of a later version, so that a scan returns the record once.
   */
  async #loadRecords(
    hits: readonly IndexHit[],
    options: CallOptions | undefined,
    range?: KeyRange,
  ): Promise<Entry<KeyOut<K>, ValueOut<V>>[]> {
    const { coding } = this.#layout;
    const stored = await this.#root.batchGet(hits.map(({ id }) => this.#layout.keyOf(id)), options);
    const derived = new KeyMap<readonly IndexEntry[]>();
    const records = hits.flatMap(({ id, indexKey }) => {
      const encoded = stored.get(this.#layout.keyOf(id));
      if (encoded === undefined) return [];
      // A record can match several elements, and each result must own its bytes.
      const value = coding.decodeValue(this.#spec.isMultiEntry ? copyBytes(encoded) : encoded, id);
      const entries = derived.get(id) ?? this.#currentEntries(id, value);
      derived.set(id, entries);
      if (hasEntry(entries, { key: indexKey })) return [{ id, value, later: [] }];
      const inRange = entries.filter(({ key }) => range !== undefined && contains(range, key));
      if (inRange.length === 0) return [];
      const candidates = entriesIn(new StoredRecord(this.#layout, id, encoded).candidates, this.#spec);
      const position = candidates.findIndex(({ key }) => equalBytes(key, indexKey));
      if (position < 0) return [];
      return [{ id, value, later: this.#spec.isMultiEntry ? inRange : candidates.slice(0, position) }];
    });
    const laterKeys = records.flatMap(({ later }) => later.map(({ key }) => key));
    const indexed = laterKeys.length > 0 ? await this.#root.batchGet(laterKeys, options) : undefined;
    const isIndexed = ({ key, value }: IndexEntry): boolean => equalBytes(indexed?.get(key) ?? EMPTY, value);
    const isReplaced = (later: readonly IndexEntry[]): boolean =>
      later.length > 0 && (this.#spec.isMultiEntry ? later.every(isIndexed) : later.some(isIndexed));
    return records.filter(({ later }) => !isReplaced(later))
      .map(({ id, value }) => ({ key: coding.decodeKey(id), value }));
  }

  #currentEntries(id: Uint8Array, value: unknown): IndexEntry[] {
    try {
      return this.#layout.indexEntries(this.#spec, id, value);
    } catch {
      // The index function has changed and rejects this record. `reindex()` reports it.
      return [];
    }
  }
}

const NESTED_CALLS = ["txn.get", "txn.batchGet"] as const;
