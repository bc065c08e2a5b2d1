// SPDX-License-Identifier: Apache-2.0
// The public KV types. `Kv` and `Deno.Kv` are assignable to each other.

import type { KeyInput } from "../bytes/utf8.ts";

/** A key part. Types sort in this order: `Uint8Array`, string, bigint, number, boolean. */
export type KvKeyPart = Uint8Array | string | number | bigint | boolean | symbol;

/** A key: a sequence of parts, most significant first. */
export type KvKey = readonly KvKeyPart[];

/**
 * The read consistency level. All reads are strongly consistent, except that an "eventual" `getMany()` may be
 * up to one second stale with respect to other clients.
 */
export type KvConsistencyLevel = "strong" | "eventual";

/** A key-value pair with its versionstamp. */
export interface KvEntry<T> {
  /** The key. */
  key: KvKey;
  /** The value. */
  value: T;
  /** The entry's version, which increases with every write. */
  versionstamp: string;
}

/** An entry, or nulls for a missing key. */
export type KvEntryMaybe<T> = KvEntry<T> | {
  /** The requested key. */
  key: KvKey;
  value: null;
  versionstamp: null;
};

/** The range to list. `start` is inclusive and `end` is exclusive; the key equal to `prefix` is excluded. */
export type KvListSelector =
  | { prefix: KvKey }
  | { prefix: KvKey; start: KvKey }
  | { prefix: KvKey; end: KvKey }
  | { start: KvKey; end: KvKey };

/** Options of {@linkcode Kv.list}. */
export interface KvListOptions {
  /** The maximum number of entries. */
  limit?: number | undefined;
  /** The `cursor` of an earlier list with the same selector. `""` starts at the beginning. */
  cursor?: string | undefined;
  /** Lists in descending key order. */
  reverse?: boolean | undefined;
  /** Lists are strongly consistent at either level. */
  consistency?: KvConsistencyLevel | undefined;
  /** Entries per request, up to 1000. @default `limit`, capped at 500; 100 if `limit` is unset */
  batchSize?: number | undefined;
}

/** An iterator over entries in key order. */
export interface KvListIterator<T> extends AsyncIterableIterator<KvEntry<T>, undefined> {
  /** The position after the last entry returned; `""` once the range is exhausted. Throws before `next()`. */
  readonly cursor: string;
  next(): Promise<IteratorResult<KvEntry<T>, undefined>>;
  [Symbol.asyncIterator](): AsyncIterableIterator<KvEntry<T>, undefined>;
}

/** A precondition of an atomic operation. */
export interface AtomicCheck {
  /** The key to check. */
  key: KvKey;
  /** The expected versionstamp, or null if the key must not exist. */
  versionstamp: string | null;
}

/** A mutation of one key. */
export type KvMutation =
  & { key: KvKey }
  & (
    | { type: "set"; value: unknown; expireIn?: number | undefined }
    | { type: "delete" }
    | { type: "sum"; value: { readonly value: bigint } }
    | { type: "max"; value: { readonly value: bigint } }
    | { type: "min"; value: { readonly value: bigint } }
  );

/** Delivery options of a message. */
export interface KvEnqueueOptions {
  /** The delivery delay in milliseconds, up to 30 days. @default {0} */
  delay?: number | undefined;
  /** Keys that the message is written to if delivery fails. */
  keysIfUndelivered?: KvKey[] | undefined;
  /** Up to ten retry delays in milliseconds. @default {[100, 1000, 5000, 30000, 60000]} */
  backoffSchedule?: number[] | undefined;
}

/** A committed write. */
export interface KvCommitResult {
  ok: true;
  /** The versionstamp of the written entries. */
  versionstamp: string;
}

/** The result of a failed check. Nothing was written. */
export interface KvCommitError {
  ok: false;
}

/** Checks and mutations that commit atomically. */
export interface AtomicOperation {
  /** Adds checks. */
  check(...checks: AtomicCheck[]): this;
  /** Adds mutations. */
  mutate(...mutations: KvMutation[]): this;
  /** Adds to a `KvU64`, wrapping around at 2^64. */
  sum(key: KvKey, n: bigint): this;
  /** Writes the lesser of a `KvU64` and `n`. */
  min(key: KvKey, n: bigint): this;
  /** Writes the greater of a `KvU64` and `n`. */
  max(key: KvKey, n: bigint): this;
  /** Writes a value. */
  set(key: KvKey, value: unknown, options?: { expireIn?: number | undefined }): this;
  /** Removes an entry. */
  delete(key: KvKey): this;
  /** Enqueues a message. */
  enqueue(value: unknown, options?: KvEnqueueOptions): this;
  /** Commits the mutations if all checks pass. */
  commit(): Promise<KvCommitResult | KvCommitError>;
}

/** A KV database; see {@linkcode openKv}. */
export interface Kv extends Disposable {
  /** Reads an entry. */
  get<T = unknown>(
    key: KvKey,
    options?: { consistency?: KvConsistencyLevel | undefined },
  ): Promise<KvEntryMaybe<T>>;
  /** Reads up to ten entries from one snapshot. */
  getMany<T extends readonly unknown[]>(
    keys: readonly [...{ [K in keyof T]: KvKey }],
    options?: { consistency?: KvConsistencyLevel | undefined },
  ): Promise<{ [K in keyof T]: KvEntryMaybe<T[K]> }>;
  /** Writes a value, with an optional TTL of `expireIn` whole milliseconds. */
  set(key: KvKey, value: unknown, options?: { expireIn?: number | undefined }): Promise<KvCommitResult>;
  /** Removes an entry, if it exists. */
  delete(key: KvKey): Promise<void>;
  /** Reads entries in key order from one snapshot. */
  list<T = unknown>(selector: KvListSelector, options?: KvListOptions): KvListIterator<T>;
  /** Enqueues a message for delivery to a queue listener. */
  enqueue(value: unknown, options?: KvEnqueueOptions): Promise<KvCommitResult>;
  /**
   * Consumes messages until the database is closed. Delivery is at-least-once, to one listener across all
   * processes. A message is redelivered if the handler throws.
   */
  // deno-lint-ignore no-explicit-any
  listenQueue(handler: (value: any) => Promise<void> | void): Promise<void>;
  /** Starts an atomic operation. */
  atomic(): AtomicOperation;
  /** Streams the state of up to ten entries: initially, and whenever one changes. */
  watch<T extends readonly unknown[]>(
    keys: readonly [...{ [K in keyof T]: KvKey }],
    options?: { raw?: boolean | undefined },
  ): ReadableStream<{ [K in keyof T]: KvEntryMaybe<T[K]> }>;
  /** Stops watches, queue listeners and the sweeper. The client stays open. */
  close(): void;
  /** Returns a placeholder for the commit's versionstamp, to use as the last key part in `set()`. */
  commitVersionstamp(): symbol;
}

/** Options of {@linkcode openKv}. */
export interface OpenKvOptions {
  /**
   * The key prefix of the database in TiKV. Two databases are independent if neither prefix begins with the
   * other, so end it with a separator.
   *
   * @default {"kv/"}
   */
  readonly prefix?: KeyInput | undefined;
  /**
   * The interval between sweeps of expired entries, with jitter. 0 disables sweeping in this process.
   *
   * @default {30000}
   */
  readonly sweepEveryMs?: number | undefined;
}
