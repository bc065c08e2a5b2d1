// SPDX-License-Identifier: Apache-2.0

import type { KeyInput } from "../bytes/utf8.ts";
import type { TxnClient } from "../client/txn_client.ts";
import type { Codec } from "../codec/codec.ts";
import type { ValueIn, ValueOut } from "../codec/coding.ts";
import type { Transaction } from "../txn/transaction/api.ts";
import type { CallOptions, Timestamp } from "../types.ts";

/** Options of `defineLog()`. */
export interface LogOptions<V> {
  /** The prefix of all keys of the log. */
  readonly prefix: KeyInput;
  /** Codec of the entries. */
  readonly value: V;
  /**
   * The maximum commit duration of a transaction that appends, excluding its callback. Entries become visible
   * after the same delay. The value is persisted; writers configured with a different one are rejected.
   *
   * @default {1000}
   */
  readonly windowMs?: number | undefined;
}

/** An entry of a log. */
export interface LogEntry<T> {
  /** Pass it as `after` to resume after this entry. Positions sort as strings in the order of the log. */
  readonly position: string;
  /** When the entry became readable. Its transaction committed within the preceding `windowMs`. */
  readonly ts: Timestamp;
  /** The appended value. */
  readonly value: T;
}

/** Options of {@linkcode Log.follow}. */
export interface LogFollowOptions {
  /**
   * The exclusive start: a position, or a timestamp (skips entries whose `ts` is less than or equal to it).
   * Defaults to the oldest entry. To continue from a snapshot, use {@linkcode Log.handover}, not its timestamp.
   */
  readonly after?: string | Timestamp | undefined;
  /** The key prefix of the transaction view (`txn.sub()`) used for appends, if any. @default "" */
  readonly within?: KeyInput | undefined;
  /**
   * The polling interval at the end of the log, in milliseconds. If a client would exceed 1,000 polls a
   * second, it lengthens the interval of idle logs, up to `windowMs`.
   *
   * @default {250}
   */
  readonly pollMs?: number | undefined;
  /** Cancels the iteration, which then rejects with the signal's reason. */
  readonly signal?: AbortSignal | undefined;
}

/** Options of {@linkcode Log.read}. */
export interface LogReadOptions extends CallOptions, Pick<LogFollowOptions, "after" | "within"> {
  /** The maximum number of entries. @default {1000} */
  readonly limit?: number | undefined;
  /** Returns the last readable entries, newest first. `after` remains the lower bound. @default false */
  readonly reverse?: boolean | undefined;
}

/** Options of {@linkcode Log.handover}. `timeoutMs` applies to each read, `signal` to the whole call. */
export interface LogHandoverOptions extends CallOptions, Pick<LogFollowOptions, "within"> {
  /** The timestamp of the snapshot. */
  readonly since: Timestamp;
}

/** The result of {@linkcode Log.handover}. */
export interface LogHandover<T> {
  /** The entries up to `position` whose transactions the snapshot does not contain, in order. */
  readonly entries: LogEntry<T>[];
  /** The snapshot and `entries` together reflect exactly the log up to here. Pass it as `after`. */
  readonly position: string;
}

/** Options of {@linkcode Log.trim}. `timeoutMs` applies to each transaction, `signal` to the whole call. */
export interface LogTrimOptions extends CallOptions, Pick<LogFollowOptions, "within"> {
  /** The inclusive upper bound of the entries to delete: a position or a timestamp. */
  readonly through: string | Timestamp;
}

/** A client that can read and trim a log, from `connect()` or `connectTxn()`. */
export type LogClient = Pick<TxnClient, "snapshot" | "transaction">;

/** A log bound to a transaction. */
export interface LogWriter<V> {
  /**
   * Buffers an entry, like `put()`. Its position is assigned at commit. A commit that takes longer than `windowMs`
   * fails with `txn-aborted`, which `client.transaction()` retries.
   */
  append(value: ValueIn<V>): void;
}

/**
 * The definition of an ordered log.
 *
 * @experimental
 */
export interface Log<V extends Codec<unknown>> {
  /** Binds the log to a transaction, or a view of one. Pipelined transactions cannot append. */
  in(txn: Pick<Transaction, "sub" | "commit">): LogWriter<V>;

  /**
   * Returns the next readable entries, in order. No entry is ever added at an earlier position. Throws a
   * `LogTrimmedError` if entries after `after` were trimmed. The result ends before an entry that does not
   * decode; a read that starts with that entry, or a `reverse` one, throws a `LogDecodeError`.
   */
  read(client: LogClient, options?: LogReadOptions): Promise<LogEntry<ValueOut<V>>[]>;

  /**
   * Like {@linkcode Log.read}, but waits for new entries indefinitely. Retries through outages, and reports
   * them to the client's logger.
   */
  follow(client: LogClient, options?: LogFollowOptions): AsyncIterable<LogEntry<ValueOut<V>>>;

  /**
   * Returns the exact point at which the log continues a snapshot: apply `entries` to the state read from the
   * snapshot, then follow after `position`. Waits for up to one window. Call it before GC passes the snapshot.
   * If it throws a `LogDecodeError` or `LogTrimmedError`, start again from a new snapshot.
   */
  handover(client: LogClient, options: LogHandoverOptions): Promise<LogHandover<ValueOut<V>>>;

  /** Deletes the readable entries up to `through`, oldest first in several transactions. Returns their number. */
  trim(client: LogClient, options: LogTrimOptions): Promise<number>;
}
