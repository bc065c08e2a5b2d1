// SPDX-License-Identifier: Apache-2.0
// What users see of a collection. The implementation is in `definition.ts`, `reader.ts` and `writer.ts`.

import type { KeyInput } from "../bytes/utf8.ts";
import type { Codec, KeyCodec, PrefixKeyCodec, ValueOf } from "../codec/codec.ts";
import type { KeyIn, KeyOut, RawRange, ValueIn, ValueOut, ViewCodecs } from "../codec/coding.ts";
import type { Changed } from "../codec/counter.ts";
import type { TupleItem, TuplePrefix } from "../codec/tuple.ts";
import type { ScanOptions } from "../plan/scan_options.ts";
import type { ScanResult } from "../plan/scan_result.ts";
import type { AtomicRaw, Raw } from "../raw/api.ts";
import type { Reader } from "../txn/snapshot/reader.ts";
import type { Transaction, UpdateOptions } from "../txn/transaction/api.ts";
import type { CallOptions, Entry } from "../types.ts";

/** What an index sorts by: one value, several in an array, or `undefined` for an entry that is not in it. */
export type IndexValue = TupleItem | readonly [TupleItem, ...TupleItem[]] | undefined;

/** Indexes by their names: each function tells what an entry is sorted by. */
export type Indexes<T> = Readonly<Record<string, (value: T) => IndexValue>>;

/** No indexes. */
export type NoIndexes = Readonly<Record<never, never>>;

/** The indexes of a definition; `I` has any name where it has none. */
export type Given<I> = string extends keyof I ? NoIndexes : I;

/** What a collection is. */
export interface CollectionOptions<K, V, I, U> {
  /** What all its keys begin with, such as `"user/"`. */
  readonly prefix: KeyInput;
  /** Codec of the keys. */
  readonly key: K;
  /** Codec of the values. */
  readonly value: V;
  /**
   * Finds entries by something else than their key; several may have the same. The functions look at the value
   * alone, and have to give the same for the same value, for ever: see {@linkcode Collection.reindex}.
   */
  readonly indexes?: I | undefined;
  /** The same, and no two entries have the same. */
  readonly unique?: U | undefined;
  /**
   * What the keys of the indexes begin with.
   *
   * @default "index/" and the prefix
   */
  readonly indexPrefix?: KeyInput | undefined;
}

/** The value that a function of an index gives, when it gives one. */
export type IndexedBy<F> = F extends (value: never) => infer R ? Exclude<R, undefined> : never;

/** The same as a list of parts. */
export type PartsOf<F> = IndexedBy<F> extends readonly TupleItem[] ? IndexedBy<F> : [IndexedBy<F>];

/** A range over an index, such as `{ prefix: ["Paris"] }` or `{ start: [18n], end: [65n] }`. */
export type IndexRange<F> = PartsOf<F> extends infer P extends readonly TupleItem[]
  ? RawRange<PrefixKeyCodec<P, TuplePrefix<P>>>
  : never;

/** Entries in the order of an index. */
export interface IndexReader<K extends KeyCodec<unknown>, V extends Codec<unknown>, F> {
  /** Finds the entries with this value, in the order of their keys. */
  find(value: IndexedBy<F>, options?: ScanOptions): ScanResult<Entry<KeyOut<K>, ValueOut<V>>>;
  /**
   * Reads the entries of a range of the index, page by page as they are asked for. Costs two requests for each
   * page: one for the index, and one for the entries.
   */
  scan(range: IndexRange<F>, options?: ScanOptions): ScanResult<Entry<KeyOut<K>, ValueOut<V>>>;
  /** Reads the keys of these entries only, which are in the index. */
  scanKeys(range: IndexRange<F>, options?: ScanOptions): ScanResult<KeyOut<K>>;
}

/** An index in which each value is once. */
export interface UniqueIndexReader<K extends KeyCodec<unknown>, V extends Codec<unknown>, F>
  extends IndexReader<K, V, F> {
  /** Reads the entry with this value; `undefined` if there is none. Costs two requests. */
  get(value: IndexedBy<F>, options?: CallOptions): Promise<Entry<KeyOut<K>, ValueOut<V>> | undefined>;
}

/** The indexes of a collection, by their names. */
export type IndexReaders<K extends KeyCodec<unknown>, V extends Codec<unknown>, I, U> =
  & { readonly [N in keyof I]: IndexReader<K, V, I[N]> }
  & { readonly [N in keyof U]: UniqueIndexReader<K, V, U[N]> };

/** The entries of a collection at one moment, as {@linkcode Reader} reads them. */
export type EntryReader<K extends KeyCodec<unknown>, V extends Codec<unknown>> = Pick<
  Reader<K, V>,
  "get" | "has" | "batchGet" | "scan" | "scanKeys"
>;

/** A collection that is read. */
export type CollectionReader<K extends KeyCodec<unknown>, V extends Codec<unknown>, I, U> =
  & EntryReader<K, V>
  & IndexReaders<K, V, I, U>;

/**
 * The entries of a collection in a transaction. Each write also writes the indexes, for which it has to know
 * the value before: so each of them is awaited, other than those of a transaction itself.
 */
export interface EntryWriter<K extends KeyCodec<unknown>, V extends Codec<unknown>>
  extends EntryReader<K, V> {
  /**
   * Writes a value, over any that is there. Fails with a {@linkcode UniqueIndexError} when another entry has what
   * must be unique; nothing of this call is written then, and the transaction can go on.
   */
  put(key: KeyIn<K>, value: ValueIn<V>, options?: UpdateOptions): Promise<void>;
  /** The same for a key that must not exist; if it does, it fails with `key-exists`. */
  insert(key: KeyIn<K>, value: ValueIn<V>, options?: UpdateOptions): Promise<void>;
  /** Writes what a function makes of the value; see {@linkcode Transaction.update}. */
  update(
    key: KeyIn<K>,
    change: (value: ValueOut<V> | undefined) => Changed<V> | Promise<Changed<V>>,
    options?: UpdateOptions,
  ): Promise<ValueOut<V> | undefined>;
  /** Removes an entry, whether it is there or not. */
  delete(key: KeyIn<K>, options?: UpdateOptions): Promise<void>;
}

/** A collection in a transaction. */
export type CollectionWriter<K extends KeyCodec<unknown>, V extends Codec<unknown>, I, U> =
  & EntryWriter<K, V>
  & IndexReaders<K, V, I, U>;

/** Something with views of type `T`: what a collection is used on. */
export interface ViewsOf<T> {
  /** As in {@linkcode Transaction.sub}. */
  sub(prefix: KeyInput, codecs: ViewCodecs<PrefixKeyCodec<Uint8Array>, Codec<Uint8Array>>): T;
}

/** Whatever reads at one moment. Raw data does not. */
export interface ReaderViews extends ViewsOf<Reader> {
  /** Only raw data has it. */
  readonly checksum?: undefined;
}

/** `T`, unless there are indexes. */
export type WithoutIndexes<I, U, T> = [keyof I | keyof U] extends [never] ? T : never;

/** What a client has to have for {@linkcode Collection.reindex}. */
export interface TransactionRunner {
  /** As in `Client`. */
  transaction<T>(
    body: (txn: Transaction) => Promise<T> | T,
    options?: CallOptions & { readonly maxAttempts?: number },
  ): Promise<T>;
  /** As in `Client`. */
  snapshot(options?: CallOptions): Promise<Reader>;
}

/** What {@linkcode Collection.reindex} has done. */
export interface ReindexProgress {
  /** Entries of the collection that were looked at. */
  readonly entries: number;
  /** Missing entries of indexes that were written. */
  readonly added: number;
  /** Entries of indexes that were removed, because nothing has them any more. */
  readonly removed: number;
}

/** A record that {@linkcode Collection.reindex} left out of an index. */
export interface SkippedRecord<K = unknown> {
  /** The key of the record. */
  readonly key: K;
  /** The name of the index; `undefined` if the value cannot be decoded, which affects all indexes. */
  readonly index: string | undefined;
  /** Why it cannot be indexed. */
  readonly reason: string;
}

/** The result of {@linkcode Collection.reindex}. */
export interface ReindexResult<K = unknown> extends ReindexProgress {
  /** The records that could not be indexed, once per index; absent if there are none. */
  readonly skipped?: readonly SkippedRecord<K>[];
}

/** Options of {@linkcode Collection.reindex}. `timeoutMs` is for each transaction, `signal` for all. */
export interface ReindexOptions extends CallOptions {
  /** What the keys of the whole collection begin with, when it is used on a view. @default "" */
  readonly within?: KeyInput | undefined;
  /** Is told after each transaction what has been done so far. */
  readonly onProgress?: ((progress: ReindexProgress) => void) | undefined;
}

/** Entries of one kind, with the indexes by which they are found; see {@linkcode defineCollection}. */
export interface Collection<K extends KeyCodec<unknown>, V extends Codec<unknown>, I, U> {
  /** The collection in a transaction, or a view of one. */
  in(txn: ViewsOf<Transaction>): CollectionWriter<K, V, I, U>;
  /** A view of raw data with compare-and-swap; see there. */
  in(raw: WithoutIndexes<I, U, ViewsOf<AtomicRaw>>): AtomicRaw<K, V>;
  /**
   * A view of raw data, with everything that has. A collection with indexes is refused there: nothing keeps them
   * true without a transaction.
   */
  in(raw: WithoutIndexes<I, U, ViewsOf<Raw>>): Raw<K, V>;
  /** The collection in a snapshot, where it is read. */
  in(reader: ReaderViews): CollectionReader<K, V, I, U>;

  /**
   * Makes the indexes what the definition says, for entries that were written before it: adds what is missing and
   * removes what nothing has. In transactions of 256 entries, while others go on reading and writing; it may be
   * ended and begun again. Does nothing to the entries themselves.
   *
   * After an index was added or changed: first let every program write with the new definition, then call this,
   * then read by the index. Until then it lacks older entries. Two entries with the same value in a new unique index
   * are a {@linkcode UniqueIndexError}.
   */
  reindex(client: TransactionRunner, options?: ReindexOptions): Promise<ReindexResult<KeyOut<K>>>;
}

/** The type of the values of a collection. */
export type EntryOf<C> = C extends Collection<infer _K, infer V, infer _I, infer _U> ? ValueOf<V> : never;
