// SPDX-License-Identifier: Apache-2.0
// The public types of collections, implemented in `definition.ts`, `reader.ts` and `writer.ts`.

import type { KeyInput } from "../bytes/utf8.ts";
import type { Codec, KeyCodec, PrefixKeyCodec, ValueOf } from "../codec/codec.ts";
import type { KeyIn, KeyOut, ValueIn, ValueOut, ViewCodecs, ViewRange } from "../codec/coding.ts";
import type { Changed } from "../codec/counter.ts";
import type { TupleItem, TuplePrefix } from "../codec/tuple.ts";
import type { ScanOptions } from "../plan/scan_options.ts";
import type { ScanResult } from "../plan/scan_result.ts";
import type { AtomicRaw, Raw } from "../raw/api.ts";
import type { Reader, ReaderLike } from "../txn/snapshot/reader.ts";
import type { Transaction, UpdateOptions } from "../txn/transaction/api.ts";
import type { CallOptions, Entry } from "../types.ts";

/**
 * The result of an index function: one value, an array for a composite index, or `undefined` to omit the
 * record.
 */
export type IndexValue = TupleItem | readonly [TupleItem, ...TupleItem[]] | undefined;

/** Index functions by name. */
export type Indexes<T> = Readonly<Record<string, (value: T) => IndexValue>>;

/**
 * An index with one entry per element, such as `{ multiEntry: (card) => card.tags }`. Each element is an
 * {@linkcode IndexValue}. A range that covers several elements of a record returns it once for each.
 */
export interface MultiEntryIndex<T> {
  /** Returns the record's index values. Repeated ones count once. */
  readonly multiEntry: (value: T) => readonly IndexValue[] | ReadonlySet<IndexValue> | undefined;
}

/** Index functions and multi-entry indexes by name. */
export type IndexDefinitions<T> = Readonly<Record<string, ((value: T) => IndexValue) | MultiEntryIndex<T>>>;

/** An empty set of indexes. */
export type NoIndexes = Readonly<Record<never, never>>;

/**
 * The declared indexes. If the option is omitted, `I` is inferred with a string index signature, and this
 * type is `NoIndexes`.
 */
export type DeclaredIndexes<I> = string extends keyof I ? NoIndexes : I;

/** Options of {@linkcode defineCollection}. */
export interface CollectionOptions<K, V, I, U> {
  /** The key prefix, such as `"user/"`. The collection owns every key with this prefix. */
  readonly prefix: KeyInput;
  /** Codec of the keys. */
  readonly key: K;
  /** Codec of the values. */
  readonly value: V;
  /**
   * Non-unique secondary indexes. Each function must be a pure function of the value; after changing one, call
   * {@linkcode Collection.reindex}.
   */
  readonly indexes?: I | undefined;
  /** Unique secondary indexes. */
  readonly unique?: U | undefined;
  /**
   * The key prefix of the indexes. The collection owns every key with this prefix.
   *
   * @default `"index/" + prefix`
   */
  readonly indexPrefix?: KeyInput | undefined;
}

/** The return type of an index function, or the element type of a multi-entry one, without `undefined`. */
export type IndexedBy<F> = F extends (value: never) => infer R ? Exclude<R, undefined>
  : F extends { readonly multiEntry: (value: never) => Iterable<infer E> | undefined } ? Exclude<E, undefined>
  : never;

/** The return type of an index function as a tuple. */
export type PartsOf<F> = IndexedBy<F> extends readonly TupleItem[] ? IndexedBy<F> : [IndexedBy<F>];

/** A range over an index, such as `{ prefix: ["Paris"] }` or `{ start: [18n], end: [65n] }`. */
export type IndexRange<F> = PartsOf<F> extends infer P extends readonly TupleItem[]
  ? ViewRange<PrefixKeyCodec<P, TuplePrefix<P>>>
  : never;

/** Reads records in index order. */
export interface IndexReader<K extends KeyCodec<unknown>, V extends Codec<unknown>, F> {
  /** Finds the records with exactly this index value, in key order. */
  find(value: IndexedBy<F>, options?: ScanOptions): ScanResult<Entry<KeyOut<K>, ValueOut<V>>>;
  /**
   * Scans a range of the index lazily. Each page costs two requests: index and records. A record whose value
   * changed with the schema keeps its old position until it is written or migrated.
   */
  scan(range: IndexRange<F>, options?: ScanOptions): ScanResult<Entry<KeyOut<K>, ValueOut<V>>>;
  /**
   * Scans only the record keys. It does not read the records, so it includes stale entries until `reindex()`.
   */
  scanKeys(range: IndexRange<F>, options?: ScanOptions): ScanResult<KeyOut<K>>;
  /**
   * Counts the entries in a range of the index, like {@linkcode Reader.count}. Includes stale entries until
   * `reindex()`.
   */
  count(range: IndexRange<F>, options?: CallOptions): Promise<number>;
}

/** A unique index. */
export interface UniqueIndexReader<K extends KeyCodec<unknown>, V extends Codec<unknown>, F>
  extends IndexReader<K, V, F> {
  /** Reads the record with this value; `undefined` if there is none. Costs two requests. */
  get(value: IndexedBy<F>, options?: CallOptions): Promise<Entry<KeyOut<K>, ValueOut<V>> | undefined>;
}

/** The index readers of a collection, by name. */
export type IndexReaders<K extends KeyCodec<unknown>, V extends Codec<unknown>, I, U> =
  & { readonly [N in keyof I]: IndexReader<K, V, I[N]> }
  & { readonly [N in keyof U]: UniqueIndexReader<K, V, U[N]> };

/** The read methods of a collection; see {@linkcode Reader}. */
export type EntryReader<K extends KeyCodec<unknown>, V extends Codec<unknown>> = Pick<
  Reader<K, V>,
  "get" | "has" | "batchGet" | "scan" | "scanKeys" | "count"
>;

/** A collection bound to a snapshot. */
export type CollectionReader<K extends KeyCodec<unknown>, V extends Codec<unknown>, I, U> =
  & EntryReader<K, V>
  & IndexReaders<K, V, I, U>;

/**
 * The records of a collection in a transaction. Writes must be awaited, because they read the old value to
 * update the indexes.
 *
 * A write derives the record's previous entries from the value as stored, after each upgrade and as decoded,
 * and reads the index to confirm them. If none is there, it searches the index:
 *
 * - Completely, if the stored value does not decode, other than by failing its schema or an upgrade.
 * - Up to 10,000 entries, if a custom codec re-encodes the value differently and it has an index value. Beyond
 *   that it throws `misuse`.
 * - Up to 1,000 entries otherwise, as for a record that a new index lacks. Beyond that it writes anyway.
 *
 * Confirming costs `update()`, and a write that changes an entry, one more request. Built-in codecs without a
 * schema confirm only unique entries, and the others once one of those is missing. So after a return to such a
 * codec, a write that keeps a non-unique value may not repair its entry; `migrate()` does.
 *
 * In pessimistic mode, after an unlocked read of the record, or any scan or batch read of the collection,
 * `put()` and `delete()` fail with `write-conflict` if the record has changed since the snapshot.
 */
export interface EntryWriter<K extends KeyCodec<unknown>, V extends Codec<unknown>>
  extends EntryReader<K, V> {
  /**
   * Inserts or replaces a record. On a {@linkcode UniqueIndexError} the call writes nothing and the
   * transaction stays usable.
   */
  put(key: KeyIn<K>, value: ValueIn<V>, options?: UpdateOptions): Promise<void>;
  /** Like `put()`, but fails with `key-exists` if the key exists. */
  insert(key: KeyIn<K>, value: ValueIn<V>, options?: UpdateOptions): Promise<void>;
  /** Replaces the value with the callback's result; see {@linkcode Transaction.update}. */
  update(
    key: KeyIn<K>,
    change: (value: ValueOut<V> | undefined) => Changed<V> | Promise<Changed<V>>,
    options?: UpdateOptions,
  ): Promise<ValueOut<V> | undefined>;
  /** Deletes a record if it exists. */
  delete(key: KeyIn<K>, options?: UpdateOptions): Promise<void>;
}

/** A collection bound to a transaction. */
export type CollectionWriter<K extends KeyCodec<unknown>, V extends Codec<unknown>, I, U> =
  & EntryWriter<K, V>
  & IndexReaders<K, V, I, U>;

/** A target of `in()`: any object whose `sub()` returns a view of type `T`. */
export interface ViewsOf<T> {
  /** Creates a view; see {@linkcode Transaction.sub}. */
  sub(prefix: KeyInput, codecs: ViewCodecs<PrefixKeyCodec<Uint8Array>, Codec<Uint8Array>>): T;
}

/** A snapshot or a view of one. */
export interface ReaderViews extends ViewsOf<ReaderLike> {
  /** Excludes raw views, which have a `checksum` method. */
  readonly checksum?: undefined;
}

/** `T` if the collection has no indexes, otherwise `never`. */
export type WithoutIndexes<I, U, T> = [keyof I | keyof U] extends [never] ? T : never;

/** The client methods that {@linkcode Collection.reindex} and {@linkcode Collection.migrate} use. */
export interface TransactionRunner {
  /** Runs a transaction, like `Client.transaction()`. */
  transaction<T>(
    body: (txn: Transaction) => Promise<T> | T,
    options?: CallOptions & {
      readonly maxAttempts?: number;
      readonly isolation?: "snapshot";
      readonly mode?: "optimistic" | "pessimistic";
    },
  ): Promise<T>;
  /** Takes a snapshot, like `Client.snapshot()`. */
  snapshot(options?: CallOptions): Promise<ReaderLike>;
}

/** Counters of {@linkcode Collection.reindex}. */
export interface ReindexProgress {
  /** Records examined. */
  readonly entries: number;
  /** Missing index entries written. */
  readonly added: number;
  /** Stale index entries deleted. */
  readonly removed: number;
}

/** A record that {@linkcode Collection.reindex} could not index. */
export interface SkippedRecord<K = unknown> {
  /** The key of the record, or its bytes if the key codec rejects them. */
  readonly key: K;
  /** The name of the index; `undefined` if the value cannot be decoded, which affects all indexes. */
  readonly index: string | undefined;
  /** The reason for skipping the record. */
  readonly reason: string;
}

/** The result of {@linkcode Collection.reindex}. */
export interface ReindexResult<K = unknown> extends ReindexProgress {
  /** The records that could not be indexed, once per index; absent if there are none. */
  readonly skipped?: readonly SkippedRecord<K>[];
}

/**
 * Options of {@linkcode Collection.reindex}. `timeoutMs` applies to each transaction, `signal` to the whole
 * job.
 */
export interface ReindexOptions extends CallOptions {
  /** The prefix passed to `sub()`, if the collection is bound to a sub-view. @default "" */
  readonly within?: KeyInput | undefined;
  /**
   * Indexes that were removed from the definition, whose entries to delete. Needed only with a custom
   * `indexPrefix`, where an unknown index may belong to another collection and is otherwise kept.
   */
  readonly dropIndexes?: readonly string[] | undefined;
  /** Called with the totals after each transaction. */
  readonly onProgress?: ((progress: ReindexProgress) => void) | undefined;
}

/** The result of {@linkcode Collection.migrate}. The counters cover this call; in a dry run they are predictions. */
export interface MigrateResult<K = unknown> extends ReindexProgress {
  /** Records rewritten. */
  readonly rewritten: number;
  /** Failures: one per record that cannot be decoded or rewritten, and one per index that rejects a record. */
  readonly failed: number;
  /**
   * The stored fields that rewritten records lose, such as `body` or `items[].note`: the first 100, or absent
   * if there are none. Not available for a custom codec whose bytes are not JSON.
   */
  readonly droppedFields?: readonly string[];
  /** The first 1,000 failures. `onProgress` receives all of them. */
  readonly skipped: readonly SkippedRecord<K>[];
}

/** The state of {@linkcode Collection.migrate} after a transaction. */
export interface MigrateProgress<K = unknown> extends MigrateResult<K> {
  /** The failures of this transaction. */
  readonly skipped: readonly SkippedRecord<K>[];
  /** Pass it as `cursor` to resume after this transaction. */
  readonly cursor: string;
}

/**
 * Options of {@linkcode Collection.migrate}. `timeoutMs` applies to each transaction, `signal` to the whole
 * job.
 */
export interface MigrateOptions<K = unknown> extends CallOptions {
  /** The prefix passed to `sub()`, if the collection is bound to a sub-view. @default "" */
  readonly within?: KeyInput | undefined;
  /** See {@linkcode ReindexOptions.dropIndexes}. */
  readonly dropIndexes?: readonly string[] | undefined;
  /** Reports the changes and failures without writing. @default false */
  readonly dryRun?: boolean | undefined;
  /**
   * The `cursor` that an earlier call passed to `onProgress`, to resume from. `within` and `dryRun` must be
   * the same.
   */
  readonly cursor?: string | undefined;
  /** Called after each transaction. If it returns a promise, the next transaction waits for it. */
  readonly onProgress?: ((progress: MigrateProgress<K>) => unknown) | undefined;
}

/** Typed records with secondary indexes; see {@linkcode defineCollection}. */
export interface Collection<K extends KeyCodec<unknown>, V extends Codec<unknown>, I, U> {
  /** The key prefix of the records. */
  readonly prefix: Uint8Array;
  /** The key prefix of the index entries. */
  readonly indexPrefix: Uint8Array;
  /** The codecs, for a view or a change feed of the records: `sub(users.prefix, users.codecs)`. */
  readonly codecs: { readonly key: K; readonly value: V };

  /** Binds the collection to a transaction or a view of one. */
  in(txn: ViewsOf<Transaction>): CollectionWriter<K, V, I, U>;
  /** Returns an atomic raw view of the records. Throws if the collection has indexes. */
  in(raw: WithoutIndexes<I, U, ViewsOf<AtomicRaw>>): AtomicRaw<K, V>;
  /** Returns a raw view of the records. Throws if the collection has indexes, which need transactions. */
  in(raw: WithoutIndexes<I, U, ViewsOf<Raw>>): Raw<K, V>;
  /** Binds the collection to a snapshot, for reading. */
  in(reader: ReaderViews): CollectionReader<K, V, I, U>;

  /**
   * Adds missing index entries and deletes stale ones, in transactions of up to 256 records. It runs
   * alongside other writers, can be restarted, and never modifies records. Deploy the new definition to all
   * writers first, and query the index only afterwards. Run it only from the latest release of your
   * application: an earlier definition would delete the new index entries as stale.
   *
   * Records that cannot be indexed are returned in `skipped`, and keep their unique index entries. If a
   * unique index has duplicates, it finishes the pass and throws a {@linkcode UniqueIndexError} with that
   * list.
   */
  reindex(client: TransactionRunner, options?: ReindexOptions): Promise<ReindexResult<KeyOut<K>>>;

  /**
   * Like `reindex()`, and also re-encodes each record with the current codec, applying upgrades, defaults and
   * normalization. A record and its index entries change in one transaction. Deploy the new definition to all
   * writers first.
   *
   * A record that is invalid, or that duplicates a unique value, is not rewritten and is reported in `skipped`.
   * So is one that appears to belong to a nested collection and would lose fields.
   */
  migrate(client: TransactionRunner, options?: MigrateOptions<KeyOut<K>>): Promise<MigrateResult<KeyOut<K>>>;
}

/** The value type of a collection. */
export type EntryOf<C> = C extends Collection<infer _K, infer V, infer _I, infer _U> ? ValueOf<V> : never;
