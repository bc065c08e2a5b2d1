// SPDX-License-Identifier: Apache-2.0
// The public transaction interfaces, implemented in `view.ts`.

import type { ReadonlyKeyMap } from "../../bytes/key_map.ts";
import type { KeyInput } from "../../bytes/utf8.ts";
import type { Codec, KeyCodec } from "../../codec/codec.ts";
import type {
  ByteKeys,
  ByteValues,
  KeyIn,
  KeyOut,
  ValueIn,
  ValueOut,
  ViewCodecs,
  ViewRange,
} from "../../codec/coding.ts";
import type { Changed, CountOf } from "../../codec/counter.ts";
import type { CallOptions, Entry, Timestamp, TransactionIsolation } from "../../types.ts";
import type { BufferCheckpoint } from "../buffer/undo_log.ts";
import type { Reader } from "../snapshot/reader.ts";
import type { TransactionStateName } from "./state.ts";
import type { CommitResult } from "./data.ts";

/** Options of a call that locks keys. */
export interface LockOptions extends CallOptions {
  /**
   * Lock wait timeout in milliseconds, after which the call fails with `lock-wait-timeout`. 0 does not wait;
   * `Infinity` waits until the call times out.
   *
   * @default {Infinity}
   */
  readonly waitMs?: number | undefined;
  /**
   * Takes a shared lock: others may also share-lock the key, but not write it. The transaction must already
   * hold an exclusive lock, and can no longer write this key. An optimistic transaction takes an exclusive
   * lock instead. Requires TiKV 8.5.6.
   *
   * @default {false}
   */
  readonly shared?: boolean | undefined;
}

/** Options of a locking read. */
export interface ReadLockOptions extends CallOptions {
  /** As in {@linkcode LockOptions}. @default {Infinity} */
  readonly waitMs?: number | undefined;
  /**
   * Leaves keys without a value unlocked.
   *
   * @default {false}
   */
  readonly onlyIfExists?: boolean | undefined;
  /**
   * Skips keys locked by other transactions and reports them as missing, like SQL's `SKIP LOCKED`. Useful for
   * work queues. Pessimistic transactions only; a serializable one must use {@linkcode Transaction.unvalidated}.
   *
   * @default {false}
   */
  readonly skipLocked?: boolean | undefined;
}

/** Options of {@linkcode Transaction.scanForUpdate}; `K` is the input type of keys. */
export interface ScanForUpdateOptions<K = never> extends CallOptions {
  /** Maximum number of entries to lock. */
  readonly limit: number;
  /** Scans in descending key order. @default {false} */
  readonly reverse?: boolean | undefined;
  /** Starts after this key. @default {undefined} the start of the range, or its end with `reverse` */
  readonly after?: K | undefined;
  /** As in {@linkcode LockOptions}. @default {Infinity} */
  readonly waitMs?: number | undefined;
  /** As in {@linkcode ReadLockOptions}. @default {false} */
  readonly skipLocked?: boolean | undefined;
}

/** Options of {@linkcode Transaction.update} and {@linkcode Transaction.increment}. */
export interface UpdateOptions extends CallOptions {
  /** How long a pessimistic transaction waits for the lock; see {@linkcode LockOptions}. @default {Infinity} */
  readonly waitMs?: number | undefined;
}

/** Options of {@linkcode Transaction.insert}. */
export interface InsertOptions {
  /**
   * In a pessimistic transaction, defers the existence check to the prewrite, which saves a lock request. The
   * commit fails with `write-conflict` if the key was written after the transaction began. No effect in
   * optimistic transactions.
   *
   * If another transaction has locked the key, the commit waits for a pessimistic lock on it; a retry on
   * contended keys fails with `write-conflict` instead of waiting. A multi-key commit that may wait like this
   * uses 1PC or 2PC, never async commit.
   *
   * @default {false}
   */
  readonly lazy?: boolean | undefined;
}

/** Options of {@linkcode Transaction.statement}. */
export interface StatementOptions {
  /**
   * Reads from a new snapshot, taken at the statement's first read, instead of the transaction's snapshot.
   * Written keys that are not locked yet are locked when the callback returns. Pessimistic transactions only.
   *
   * If a locked key was modified after that snapshot, the statement's writes are undone and the callback runs
   * again, keeping its locks. Locks that the last run did not request are released. If the statement fails,
   * all its locks are released.
   *
   * @default {false}
   */
  readonly current?: boolean | undefined;
  /**
   * Maximum runs of the callback before failing with the last `write-conflict`.
   *
   * @default {256} as in TiDB
   */
  readonly maxRuns?: number | undefined;
  /**
   * Lock wait timeout for locking the written keys when the callback returns; see {@linkcode LockOptions}.
   * @default {Infinity}
   */
  readonly waitMs?: number | undefined;
}

/** A point that a transaction's writes can be rolled back to. */
export type Savepoint = BufferCheckpoint;

/**
 * A transaction with atomic commit, and snapshot isolation or serializability.
 *
 * Writes are synchronous and buffered until commit. Reads and locks must be awaited; commit fails while one
 * is pending. Reads see the transaction's own writes, and the latest value of pessimistically locked keys.
 *
 * If two concurrent optimistic transactions write the same key, the one that commits later fails with
 * `write-conflict`. Under snapshot isolation, keys that are only read may change (write skew); lock them or
 * use `isolation: "serializable"` where that matters. After the transaction ends, further calls fail with
 * `misuse` and report how it ended.
 */
export interface Transaction<K extends KeyCodec<unknown> = ByteKeys, V extends Codec<unknown> = ByteValues>
  extends Reader<K, V>, AsyncDisposable {
  /**
   * The unique start timestamp, which identifies the transaction in stores and errors. With the `startTs`
   * option, reads use an older timestamp; see {@linkcode Transaction.readTs}. It does not order a transaction
   * after those that it overwrites, and it can be as old as a retry's lock wait; use `readTs` as the current
   * time.
   */
  readonly startTs: Timestamp;
  /**
   * The read timestamp. It equals the start timestamp, unless the `startTs` option sets an earlier one. It is
   * later than the start timestamp in a retry that locks contended keys before its callback runs.
   */
  readonly readTs: Timestamp;
  /** The commit timestamp; undefined before commit, or if there were no writes. */
  readonly commitTs: Timestamp | undefined;
  /** Whether the transaction is optimistic or pessimistic. */
  readonly mode: "optimistic" | "pessimistic";
  /** The isolation level. */
  readonly isolation: TransactionIsolation;
  /** The lifecycle state. */
  readonly state: TransactionStateName;
  /** Whether the transaction has no writes or locks so far. */
  readonly isReadOnly: boolean;
  /**
   * Memory used by the write buffer in bytes, which drops when the transaction ends; see `onMemoryChange`.
   */
  readonly memoryBytes: number;
  /** Total size of the written keys and values. In a pipelined transaction, a key counts once per flush. */
  readonly sizeBytes: number;
  /** Number of keys written or locked. In a pipelined transaction, a key counts once per flush. */
  readonly keyCount: number;

  /**
   * Writes a value, replacing any existing one. An empty value, even from a codec, is a `RangeError`, because
   * other clients treat it as a missing key; empty values written by others are read normally. A key inserted
   * earlier in this transaction remains an insert.
   */
  put(key: KeyIn<K>, value: ValueIn<V>): void;
  /**
   * Writes a value for a key that must not exist. If the key exists in TiKV, locking it or committing fails
   * with `key-exists`. If this transaction has already written the key, the call throws `key-exists`
   * immediately. After a delete in this transaction, an insert is a plain put.
   */
  insert(key: KeyIn<K>, value: ValueIn<V>, options?: InsertOptions): void;
  /**
   * Deletes a key; a missing key is not an error. If this transaction inserted the key, the commit still
   * checks that it did not exist before.
   */
  delete(key: KeyIn<K>): void;
  /**
   * Makes the commit fail with `assertion-failed` unless this written key already existed. Combining it with
   * the opposite assertion or an insert throws `misuse`.
   */
  assertExists(key: KeyIn<K>): void;
  /**
   * Makes the commit fail with `assertion-failed` if this written key already existed; see
   * {@linkcode Transaction.assertExists}.
   */
  assertNotExists(key: KeyIn<K>): void;

  /**
   * Locks keys against concurrent writes until the transaction ends. A pessimistic transaction sends one
   * request per region, and later reads of the keys return their latest values. An optimistic one sends
   * nothing and detects conflicts at commit.
   */
  lock(keys: Iterable<KeyIn<K>>, options?: LockOptions): Promise<void>;
  /**
   * Locks a key and reads it in one step. A pessimistic transaction reads the latest value, which may be
   * newer than an earlier {@linkcode Reader.get} returned.
   */
  getForUpdate(key: KeyIn<K>, options?: ReadLockOptions): Promise<ValueOut<V> | undefined>;
  /** Locks a key and returns whether it exists, without transferring the value. */
  hasForUpdate(key: KeyIn<K>, options?: ReadLockOptions): Promise<boolean>;
  /** As {@linkcode Transaction.getForUpdate}, for many keys: all of them are locked, or none. */
  batchGetForUpdate(
    keys: Iterable<KeyIn<K>>,
    options?: ReadLockOptions,
  ): Promise<ReadonlyKeyMap<ValueOut<V>, KeyOut<K>>>;

  /**
   * Locks the first `limit` entries of a range and reads their latest values. The keys are scanned in the
   * transaction's snapshot; keys deleted since then are neither returned nor locked.
   *
   * With `skipLocked`, concurrent workers claim different entries without waiting. Costs one request per page
   * of keys, one for the locks, and one per skipped key.
   *
   * @example Claim jobs with `skipLocked`
   * ```ts
   * import assert from "node:assert/strict";
   * import { type Client, codec, connect } from "@tikv/client";
   *
   * const client = await connect("http://127.0.0.1:2379");
   * const jobCodecs = { key: codec.uint64, value: codec.utf8 };
   * await client.transaction((txn) => {
   *   const jobs = txn.sub("job/", jobCodecs);
   *   for (const id of [1n, 2n]) jobs.put(id, `job ${id}`);
   * });
   *
   * async function work(client: Client): Promise<string | undefined> {
   *   return await client.transaction(async (txn) => {
   *     const jobs = txn.sub("job/", jobCodecs);
   *     const [job] = await jobs.scanForUpdate({}, { limit: 1, skipLocked: true });
   *     if (job !== undefined) jobs.delete(job.key);
   *     return job?.value;
   *   }, { mode: "pessimistic" });
   * }
   *
   * const done = [await work(client), await work(client), await work(client)];
   * assert.deepEqual(done, ["job 1", "job 2", undefined]);
   * await client.close();
   * ```
   */
  scanForUpdate(
    range: ViewRange<K>,
    options: ScanForUpdateOptions<KeyIn<K>>,
  ): Promise<Entry<KeyOut<K>, ValueOut<V>>[]>;

  /**
   * Read-modify-write. The callback receives the current value (`undefined` if missing); returning
   * `undefined` leaves the key unchanged. Resolves with the resulting value.
   *
   * A pessimistic transaction locks the key first. In an optimistic one, a concurrent write conflicts at
   * commit and `client.transaction()` retries. If another call in the same transaction changes the key
   * concurrently, the callback is rerun.
   */
  update(
    key: KeyIn<K>,
    change: (value: ValueOut<V> | undefined) => Changed<V> | Promise<Changed<V>>,
    options?: UpdateOptions,
  ): Promise<ValueOut<V> | undefined>;

  /**
   * Adds `by` (default 1, may be negative) to a counter that starts at 0, and resolves with the sum. Requires
   * a numeric codec such as `codec.uint64`; a sum outside its range is a `RangeError`. Transactions that
   * increment the same key wait for each other or are retried.
   *
   * @example Increment a counter
   * ```ts
   * import assert from "node:assert/strict";
   * import { codec, connect } from "@tikv/client";
   *
   * const client = await connect("http://127.0.0.1:2379");
   * const counterCodecs = { key: codec.utf8, value: codec.uint64 };
   * const number = await client.transaction(async (txn) => {
   *   const number = await txn.sub("last/", counterCodecs).increment("order");
   *   txn.put(`order/${number}`, "3 bolts");
   *   return number;
   * });
   * assert.equal(number, 1n);
   * await client.close();
   * ```
   */
  increment(key: KeyIn<K>, by?: CountOf<V>, options?: UpdateOptions): Promise<CountOf<V>>;

  /** Creates a savepoint. */
  savepoint(): Savepoint;
  /** Rolls back all writes made after the savepoint. Locks are kept. */
  rollbackTo(savepoint: Savepoint): void;
  /**
   * Runs a callback whose writes are rolled back if it fails. Its locks are held until the transaction ends.
   * Statements can be nested, but must be awaited one at a time.
   *
   * The callback receives a reader of the transaction as it was before the statement, valid until the
   * statement ends.
   *
   * With `current`, a conflict in a pessimistic transaction retries only the statement.
   *
   * @example Write while scanning
   * ```ts
   * import assert from "node:assert/strict";
   * import { connect } from "@tikv/client";
   *
   * const client = await connect("http://127.0.0.1:2379");
   * await client.transaction(async (txn) => {
   *   txn.put("item/1", "a");
   *   await txn.statement(async (before) => {
   *     for await (const { key, value } of before.scan({ prefix: "item/" })) {
   *       txn.put(new Uint8Array([...key, 0x78]), value);
   *     }
   *   });
   *   assert.equal((await txn.scan({ prefix: "item/" }).toArray()).length, 2);
   * });
   * await client.close();
   * ```
   *
   * @example A statement on current data
   * ```ts
   * import assert from "node:assert/strict";
   * import { codec, connect } from "@tikv/client";
   *
   * const client = await connect("http://127.0.0.1:2379");
   * await client.transaction(async (txn) => {
   *   const counts = txn.sub("count/", { key: codec.utf8, value: codec.uint64 });
   *   await txn.statement(async () => counts.put("all", (await counts.get("all") ?? 0n) + 1n), { current: true });
   * }, { mode: "pessimistic" });
   * const counts = (await client.snapshot()).sub("count/", { key: codec.utf8, value: codec.uint64 });
   * assert.equal(await counts.get("all"), 1n);
   * await client.close();
   * ```
   */
  statement<T>(
    body: (before: Reader<K, V>) => Promise<T> | T,
    options?: StatementOptions,
  ): Promise<T>;

  /**
   * Returns a view of the same transaction for the keys under `prefix`, with its own codecs.
   *
   * @example Typed keys and values
   * ```ts
   * import assert from "node:assert/strict";
   * import { codec, connect } from "@tikv/client";
   *
   * const client = await connect("http://127.0.0.1:2379");
   * await client.transaction((txn) => {
   *   const ages = txn.sub("age/", { key: codec.utf8, value: codec.uint64 });
   *   ages.put("ada", 36n);
   * });
   * const snapshot = await client.snapshot();
   * assert.equal(await snapshot.has("age/ada"), true);
   * await client.close();
   * ```
   */
  sub<K2 extends KeyCodec<unknown> = K, V2 extends Codec<unknown> = V>(
    prefix: KeyInput,
    codecs?: ViewCodecs<K2, V2>,
  ): Transaction<K2, V2>;

  /**
   * Returns a view whose reads are excluded from serializable validation, so that concurrent writes to those
   * keys cause no conflict. Writes and locks through the view work as usual. No effect under snapshot
   * isolation.
   *
   * @example Exempt a contended counter from validation
   * ```ts
   * import assert from "node:assert/strict";
   * import { connect } from "@tikv/client";
   *
   * const client = await connect("http://127.0.0.1:2379");
   * const txn = await client.begin({ isolation: "serializable" });
   * txn.put("report/visits", await txn.unvalidated().get("visits") ?? "0");
   * await client.transaction((other) => other.put("visits", "1"));
   * await txn.commit();
   * assert.equal(txn.state, "committed");
   * await client.close();
   * ```
   */
  unvalidated(): Transaction<K, V>;

  /**
   * Backpressure for `pipelined` transactions: resolves when the write buffer has space, and immediately in
   * other transactions. Await it between writes in a long loop; otherwise writes can outpace flushes and
   * exceed `maxTotalBytes`.
   *
   * Rejects with errors from earlier flushes, such as `write-conflict`. Flushed writes are not yet committed.
   *
   * @example Backpressure in a pipelined transaction
   * ```ts
   * import assert from "node:assert/strict";
   * import { connect } from "@tikv/client";
   *
   * const client = await connect("http://127.0.0.1:2379");
   * await client.transaction(async (txn) => {
   *   for (let id = 0; id < 10_000; id++) {
   *     txn.put(`reading/${id}`, "21.5");
   *     await txn.ready();
   *   }
   * }, { pipelined: true, timeoutMs: 600_000 });
   * const readings = (await client.snapshot()).scanKeys({ prefix: "reading/" });
   * assert.equal((await readings.toArray()).length, 10_000);
   * await client.close();
   * ```
   */
  ready(options?: CallOptions): Promise<void>;
  /**
   * Makes the commit wait until its timestamp exceeds the given one, like the `commitWait` option. If called
   * repeatedly, the largest timestamp and the last timeout apply.
   */
  commitAfter(ts: Timestamp, options?: { readonly timeoutMs?: number | undefined }): void;
  /**
   * Commits, and resolves once the writes are visible to transactions that begin afterwards. Idempotent.
   *
   * Rejects with `undetermined` if the transaction may or may not have committed, for example because the
   * response was lost or the call was aborted at the commit point. Any other error means that the transaction
   * is rolled back. `client.transaction()` commits automatically when its callback finishes.
   */
  commit(options?: CallOptions): Promise<CommitResult>;
  /** Discards the writes and releases the locks. Idempotent. */
  rollback(options?: CallOptions): Promise<void>;
}
