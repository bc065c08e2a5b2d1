// SPDX-License-Identifier: Apache-2.0
// Written by `deno task api`. Do not edit.

import type {
  AtomicRaw,
  CallOptions,
  Changed,
  Codec,
  Entry,
  KeyCodec,
  KeyExistsError,
  KeyExistsErrorOptions,
  KeyIn,
  KeyInput,
  KeyOut,
  PrefixKeyCodec,
  Raw,
  Reader,
  ReaderLike,
  ScanOptions,
  ScanResult,
  Transaction,
  UpdateOptions,
  ValueIn,
  ValueOf,
  ValueOut,
  ViewCodecs,
  ViewRange,
} from "./client.d.ts";
import type { TupleItem, TuplePrefix } from "./codec.d.ts";

export interface Collection<K extends KeyCodec<unknown>, V extends Codec<unknown>, I, U> {
  readonly prefix: Uint8Array;
  readonly indexPrefix: Uint8Array;
  readonly codecs: {
    readonly key: K;
    readonly value: V;
  };
  in(txn: ViewsOf<Transaction>): CollectionWriter<K, V, I, U>;
  in(raw: WithoutIndexes<I, U, ViewsOf<AtomicRaw>>): AtomicRaw<K, V>;
  in(raw: WithoutIndexes<I, U, ViewsOf<Raw>>): Raw<K, V>;
  in(reader: ReaderViews): CollectionReader<K, V, I, U>;
  reindex(client: TransactionRunner, options?: ReindexOptions): Promise<ReindexResult<KeyOut<K>>>;
  migrate(client: TransactionRunner, options?: MigrateOptions<KeyOut<K>>): Promise<MigrateResult<KeyOut<K>>>;
}
export interface CollectionOptions<K, V, I, U> {
  readonly prefix: KeyInput;
  readonly key: K;
  readonly value: V;
  readonly indexes?: I | undefined;
  readonly unique?: U | undefined;
  readonly indexPrefix?: KeyInput | undefined;
}
export type CollectionReader<K extends KeyCodec<unknown>, V extends Codec<unknown>, I, U> =
  & EntryReader<K, V>
  & IndexReaders<K, V, I, U>;
export type CollectionWriter<K extends KeyCodec<unknown>, V extends Codec<unknown>, I, U> =
  & EntryWriter<K, V>
  & IndexReaders<K, V, I, U>;
export type DeclaredIndexes<I> = string extends keyof I ? NoIndexes : I;
export type EntryOf<C> = C extends Collection<infer _K, infer V, infer _I, infer _U> ? ValueOf<V> : never;
export type EntryReader<K extends KeyCodec<unknown>, V extends Codec<unknown>> = Pick<
  Reader<K, V>,
  "get" | "has" | "batchGet" | "scan" | "scanKeys" | "count"
>;
export interface EntryWriter<K extends KeyCodec<unknown>, V extends Codec<unknown>>
  extends EntryReader<K, V> {
  put(key: KeyIn<K>, value: ValueIn<V>, options?: UpdateOptions): Promise<void>;
  insert(key: KeyIn<K>, value: ValueIn<V>, options?: UpdateOptions): Promise<void>;
  update(
    key: KeyIn<K>,
    change: (value: ValueOut<V> | undefined) => Changed<V> | Promise<Changed<V>>,
    options?: UpdateOptions,
  ): Promise<ValueOut<V> | undefined>;
  delete(key: KeyIn<K>, options?: UpdateOptions): Promise<void>;
}
export type Given<I> = DeclaredIndexes<I>;
export type IndexDefinitions<T> = Readonly<Record<string, ((value: T) => IndexValue) | MultiEntryIndex<T>>>;
export type IndexRange<F> = PartsOf<F> extends infer P extends readonly TupleItem[]
  ? ViewRange<PrefixKeyCodec<P, TuplePrefix<P>>>
  : never;
export interface IndexReader<K extends KeyCodec<unknown>, V extends Codec<unknown>, F> {
  find(value: IndexedBy<F>, options?: ScanOptions): ScanResult<Entry<KeyOut<K>, ValueOut<V>>>;
  scan(range: IndexRange<F>, options?: ScanOptions): ScanResult<Entry<KeyOut<K>, ValueOut<V>>>;
  scanKeys(range: IndexRange<F>, options?: ScanOptions): ScanResult<KeyOut<K>>;
  count(range: IndexRange<F>, options?: CallOptions): Promise<number>;
}
export type IndexReaders<K extends KeyCodec<unknown>, V extends Codec<unknown>, I, U> =
  & {
    readonly [N in keyof I]: IndexReader<K, V, I[N]>;
  }
  & {
    readonly [N in keyof U]: UniqueIndexReader<K, V, U[N]>;
  };
export type IndexValue = TupleItem | readonly [TupleItem, ...TupleItem[]] | undefined;
export type IndexedBy<F> = F extends (value: never) => infer R ? Exclude<R, undefined> : F extends {
  readonly multiEntry: (value: never) => Iterable<infer E> | undefined;
} ? Exclude<E, undefined>
: never;
export type Indexes<T> = Readonly<Record<string, (value: T) => IndexValue>>;
export interface MigrateOptions<K = unknown> extends CallOptions {
  readonly within?: KeyInput | undefined;
  readonly dropIndexes?: readonly string[] | undefined;
  readonly dryRun?: boolean | undefined;
  readonly cursor?: string | undefined;
  readonly onProgress?: ((progress: MigrateProgress<K>) => unknown) | undefined;
}
export interface MigrateProgress<K = unknown> extends MigrateResult<K> {
  readonly skipped: readonly SkippedRecord<K>[];
  readonly cursor: string;
}
export interface MigrateResult<K = unknown> extends ReindexProgress {
  readonly rewritten: number;
  readonly failed: number;
  readonly droppedFields?: readonly string[];
  readonly skipped: readonly SkippedRecord<K>[];
}
export interface MultiEntryIndex<T> {
  readonly multiEntry: (value: T) => readonly IndexValue[] | ReadonlySet<IndexValue> | undefined;
}
export type NoIndexes = Readonly<Record<never, never>>;
export type PartsOf<F> = IndexedBy<F> extends readonly TupleItem[] ? IndexedBy<F> : [IndexedBy<F>];
export interface ReaderViews extends ViewsOf<ReaderLike> {
  readonly checksum?: undefined;
}
export interface ReindexOptions extends CallOptions {
  readonly within?: KeyInput | undefined;
  readonly dropIndexes?: readonly string[] | undefined;
  readonly onProgress?: ((progress: ReindexProgress) => void) | undefined;
}
export interface ReindexProgress {
  readonly entries: number;
  readonly added: number;
  readonly removed: number;
}
export interface ReindexResult<K = unknown> extends ReindexProgress {
  readonly skipped?: readonly SkippedRecord<K>[];
}
export interface SkippedRecord<K = unknown> {
  readonly key: K;
  readonly index: string | undefined;
  readonly reason: string;
}
export interface TransactionRunner {
  transaction<T>(
    body: (txn: Transaction) => Promise<T> | T,
    options?: CallOptions & {
      readonly maxAttempts?: number;
      readonly isolation?: "snapshot";
      readonly mode?: "optimistic" | "pessimistic";
    },
  ): Promise<T>;
  snapshot(options?: CallOptions): Promise<ReaderLike>;
}
export declare class UniqueIndexError extends KeyExistsError {
  readonly index: string;
  readonly skipped?: readonly SkippedRecord[] | undefined;
  constructor(message: string, options: UniqueIndexErrorOptions);
}
export interface UniqueIndexErrorOptions extends KeyExistsErrorOptions {
  readonly index: string;
  readonly skipped?: readonly SkippedRecord[] | undefined;
}
export interface UniqueIndexReader<K extends KeyCodec<unknown>, V extends Codec<unknown>, F>
  extends IndexReader<K, V, F> {
  get(value: IndexedBy<F>, options?: CallOptions): Promise<Entry<KeyOut<K>, ValueOut<V>> | undefined>;
}
export interface ViewsOf<T> {
  sub(prefix: KeyInput, codecs: ViewCodecs<PrefixKeyCodec<Uint8Array>, Codec<Uint8Array>>): T;
}
export type WithoutIndexes<I, U, T> = [keyof I | keyof U] extends [never] ? T : never;
export declare function defineCollection<
  K extends KeyCodec<unknown>,
  V extends Codec<unknown>,
  I extends IndexDefinitions<ValueOf<V>>,
  U extends IndexDefinitions<ValueOf<V>>,
>(options: CollectionOptions<K, V, I, U>): Collection<K, V, DeclaredIndexes<I>, DeclaredIndexes<U>>;
