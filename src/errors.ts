// SPDX-License-Identifier: Apache-2.0

import type { StepTimes, StoreTimes } from "./async/call_times.ts";
import { copyBytes } from "./bytes/concat.ts";
import { jsonFieldsOf } from "./bytes/json_form.ts";
import type { CallOptions, Timestamp } from "./types.ts";

/**
 * What a caller may do after an error: `"call"` the same operation again, run the whole
 * `"transaction"` again on a new timestamp, or `"never"` retry unchanged.
 */
export type RetryAdvice = "never" | "call" | "transaction";

/** The closed set of reasons for which a {@linkcode TikvError} is thrown. */
export type ErrorKind =
  | "closed"
  | "misuse"
  | "unsupported"
  | "codec"
  | "too-large"
  | "keyspace-not-found"
  | "cluster-mismatch"
  | "mixed-mode"
  | "tls"
  | "timeout"
  | "connection"
  | "region-unavailable"
  | "server-busy"
  | "overloaded"
  | "write-conflict"
  | "deadlock"
  | "lock-wait-timeout"
  | "txn-aborted"
  | "snapshot-too-old"
  | "key-exists"
  | "assertion-failed"
  | "undetermined"
  | "protocol"
  | "server";

/** The advice that goes with each kind. */
const RETRY_ADVICE: Readonly<Record<ErrorKind, RetryAdvice>> = {
  // The caller's program has to change.
  "closed": "never",
  "misuse": "never",
  "unsupported": "never",
  "codec": "never",
  "too-large": "never",
  // The set-up has to change.
  "keyspace-not-found": "never",
  "cluster-mismatch": "never",
  "mixed-mode": "never",
  "tls": "never",
  // The cluster did not serve in time.
  "timeout": "call",
  "connection": "call",
  "region-unavailable": "call",
  "server-busy": "call",
  "overloaded": "call",
  // Transactions.
  "write-conflict": "transaction",
  "deadlock": "transaction",
  "lock-wait-timeout": "never",
  "txn-aborted": "transaction",
  "snapshot-too-old": "transaction",
  "key-exists": "never",
  "assertion-failed": "never",
  // It may or may not have happened.
  "undetermined": "never",
  // The other side answered something that cannot be used.
  "protocol": "never",
  "server": "never",
};

/** How often one reason made an operation wait, and for how long. */
export interface RetryCause {
  /** Name of the back-off kind, such as `"regionMiss"` or `"tikvServerBusy"`. */
  readonly reason: string;
  /** How often it was waited for this reason. */
  readonly count: number;
  /** Time of these waits in all. */
  readonly waitedMs: number;
}

/** Facts about the operation that failed. What is not known is absent. */
export interface ErrorContext {
  /** The public operation, such as `"raw.get"`. */
  readonly operation?: string | undefined;
  /** The RPC of the last attempt, such as `"RawGet"`. */
  readonly method?: string | undefined;
  /** How many requests were sent. */
  readonly attempts?: number | undefined;
  /** How often the body of a transaction was run. */
  readonly transactionAttempts?: number | undefined;
  /** Time from the start of the operation to its end. */
  readonly elapsedMs?: number | undefined;
  /** The region of the last attempt. */
  readonly regionId?: bigint | undefined;
  /** The store of the last attempt. */
  readonly storeId?: bigint | undefined;
  /** Address as dialled. */
  readonly address?: string | undefined;
  /** What the retries waited for, the longest first. */
  readonly causes?: readonly RetryCause[] | undefined;
  /**
   * What was sent to which store, and how long that took, the longest first. Requests that had a use are among
   * it only if the client has `slowCallMs`.
   */
  readonly requests?: readonly StoreTimes[] | undefined;
  /** What else took time, if the client has `slowCallMs`. */
  readonly steps?: StepTimes | undefined;
}

/** Options of a new {@linkcode TikvError}. */
export interface TikvErrorOptions {
  /** What led to the error. */
  readonly cause?: unknown;
  /** What is known of the operation. */
  readonly context?: ErrorContext | undefined;
}

// Two copies of this package in one program recognise each other's errors by this brand.
const BRAND = Symbol.for("@tikv/client/TikvError");

/**
 * The base class of every error that leaves the library, except for wrong arguments
 * (`TypeError`, `RangeError`) and the caller's own abort reason, which is rethrown untouched.
 *
 * `kind` says what happened, `retry` what may be done about it, `context` where.
 */
export class TikvError<K extends ErrorKind = ErrorKind> extends Error {
  /** What happened. */
  readonly kind: K;
  /** Whether trying again can help, and what has to be tried again. */
  readonly retry: RetryAdvice;
  /** Facts about the failed operation; keys in it are redacted. */
  readonly context: ErrorContext;

  /** Makes an error of a kind; `docs/contributing/style.md` says how messages are written. */
  constructor(kind: K, message: string, options: TikvErrorOptions = {}) {
    super(message, options.cause === undefined ? undefined : { cause: options.cause });
    this.name = "TikvError";
    this.kind = kind;
    this.retry = RETRY_ADVICE[kind];
    this.context = options.context ?? {};
    Object.defineProperty(this, BRAND, { value: true });
  }

  /**
   * What `JSON.stringify()` shows: all that is printed of the error, with 64-bit numbers as text, and
   * what led to it. Keys are not among it, nor the stack.
   */
  toJSON(): Record<string, unknown> {
    return jsonOf(this, MAX_CAUSES);
  }

  /** Tells whether a caught value is an error of this library, also of another copy of it. */
  static is(value: unknown): value is AnyTikvError {
    return typeof value === "object" && value !== null && BRAND in value;
  }
}

/** How observers are told of an error: `other` is one that is not of this library, such as the caller's own. */
export function kindOf(error: unknown): ErrorKind | "other" {
  return TikvError.is(error) ? error.kind : "other";
}

function jsonOf(error: TikvError, depth: number): Record<string, unknown> {
  const { name, message, cause } = error;
  const facts = { name, message, ...jsonFieldsOf(error) };
  if (cause === undefined || depth === 0) return facts;
  if (cause instanceof TikvError) return { ...facts, cause: jsonOf(cause, depth - 1) };
  const isError = cause instanceof Error;
  return { ...facts, cause: isError ? { name: cause.name, message: cause.message } : String(cause) };
}

// Of a chain of causes; a circle, which only a caller can make, ends there.
const MAX_CAUSES = 8;

/** The deadline of an operation passed before it had an answer. Nothing was written by it. */
export class TimeoutError extends TikvError<"timeout"> {
  /** Makes the error of a deadline that passed. */
  constructor(message: string, options: TikvErrorOptions = {}) {
    super("timeout", message, options);
    this.name = "TimeoutError";
  }
}

/**
 * What became of a write in the end; `unknown` where it leaves no trace that could be asked for, as raw data,
 * or where garbage collection has taken it.
 */
export type WriteFate =
  | { readonly state: "committed"; readonly commitTs: Timestamp }
  | { readonly state: "rolled-back" }
  | { readonly state: "unknown" };

/** Options of a new {@linkcode UndeterminedError}. */
export interface UndeterminedErrorOptions extends TikvErrorOptions {
  /** When the transaction began. */
  readonly startTs?: Timestamp | undefined;
  /** The key that decides over the transaction. */
  readonly primary?: Uint8Array | undefined;
  /** Finds out what became of it. */
  readonly resolve?: ((options?: CallOptions) => Promise<WriteFate>) | undefined;
}

/**
 * A write was sent and its answer was lost: it may have happened, or may still happen.
 *
 * Of a transaction, {@linkcode UndeterminedError.resolve} tells; of raw data, read before writing
 * again. `cause` tells how the answer was lost; when the caller aborted, it is the signal's reason.
 */
export class UndeterminedError extends TikvError<"undetermined"> {
  /** When the transaction began; undefined for raw data. */
  readonly startTs: Timestamp | undefined;
  /** The key that decides over the transaction; undefined for raw data. */
  declare readonly primary: Uint8Array | undefined;
  readonly #resolve: ((options?: CallOptions) => Promise<WriteFate>) | undefined;

  /** Makes the error of a write that may have happened. */
  constructor(message: string, options: UndeterminedErrorOptions = {}) {
    super("undetermined", message, options);
    this.name = "UndeterminedError";
    this.startTs = options.startTs;
    this.#resolve = options.resolve;
    // Not among what is printed: it is a key of the user.
    Object.defineProperty(this, "primary", { value: options.primary && copyBytes(options.primary) });
  }

  /**
   * Asks the key that decides over the transaction whether it was committed. What was not is rolled
   * back by that, so that the answer stays true, also if the lost request is still on its way. Raw
   * data has no such key: its fate is `unknown`, as that of a transaction that garbage collection has passed.
   *
   * Needs one round trip, or two for an async commit, and one to PD when it was not committed. It fails with
   * `timeout` where stores do not answer within `timeoutMs`, by default that of the client. It may be called
   * again.
   */
  async resolve(options?: CallOptions): Promise<WriteFate> {
    return await this.#resolve?.(options) ?? { state: "unknown" };
  }
}

/** Options of a new {@linkcode UnfinishedFlashbackError}. */
export interface UnfinishedFlashbackErrorOptions extends TikvErrorOptions {
  /** When the flashback began. */
  readonly startTs: Timestamp;
  /** Goes on with it. */
  readonly cursor: string;
}

/**
 * A flashback has ended half-way: some regions of the range have their old data again, and the others refuse
 * reads and writes until it is finished. Make the same call again with the `cursor`.
 */
export class UnfinishedFlashbackError extends UndeterminedError {
  /** Goes on with the same timestamps, as an option of the same call. */
  readonly cursor: string;

  /** Makes the error of a flashback that is not finished. */
  constructor(message: string, { startTs, cursor, ...options }: UnfinishedFlashbackErrorOptions) {
    super(message, { ...options, startTs });
    this.name = "UnfinishedFlashbackError";
    this.cursor = cursor;
  }
}

/**
 * Which check found another transaction in the way; the words are those of the protocol. `local-latch`
 * was found by this client, before anything was sent; see `localLatches`.
 */
export type WriteConflictReason =
  | "unknown"
  | "optimistic"
  | "pessimistic-retry"
  | "self-rolled-back"
  | "read-committed-check-ts"
  | "lazy-uniqueness-check"
  | "not-locked-key-conflict"
  | "local-latch";

/** Options of a new {@linkcode WriteConflictError}. */
export interface WriteConflictErrorOptions extends TikvErrorOptions {
  /** The key on which they met. */
  readonly key: Uint8Array;
  /** When the own transaction, or its statement, began. */
  readonly startTs: Timestamp;
  /** When the other transaction began; 0 when that is not known. */
  readonly conflictTs: Timestamp;
  /** When the other transaction was committed; 0 when it is not, or that is not known. */
  readonly conflictCommitTs: Timestamp;
  /** Which check found it. */
  readonly reason: WriteConflictReason;
}

/** Another transaction has written, or is about to write, what this one read or writes. */
export class WriteConflictError extends TikvError<"write-conflict"> {
  /** The key on which they met. */
  declare readonly key: Uint8Array;
  /** When the own transaction, or its statement, began. */
  readonly startTs: Timestamp;
  /** When the other transaction began; 0 when that is not known. */
  readonly conflictTs: Timestamp;
  /** When the other transaction was committed; 0 when it is not, or that is not known. */
  readonly conflictCommitTs: Timestamp;
  /** Which check found it. */
  readonly reason: WriteConflictReason;

  /** Makes the error of a conflict. */
  constructor(message: string, options: WriteConflictErrorOptions) {
    super("write-conflict", message, options);
    this.name = "WriteConflictError";
    this.startTs = options.startTs;
    this.conflictTs = options.conflictTs;
    this.conflictCommitTs = options.conflictCommitTs;
    this.reason = options.reason;
    hide(this, "key", options.key);
  }
}

/** One transaction that waits for another. */
export interface DeadlockWait {
  /** When the one that waits began. */
  readonly startTs: Timestamp;
  /** When the one that is waited for began. */
  readonly waitsForTs: Timestamp;
  /** The key that it waits for. */
  readonly key: Uint8Array;
  /** The resource group tag of the request that waits. */
  readonly resourceGroupTag: Uint8Array;
}

/** Options of a new {@linkcode DeadlockError}. */
export interface DeadlockErrorOptions extends TikvErrorOptions {
  /** The key that could not be locked. */
  readonly key: Uint8Array;
  /** When the transaction began that has the key. */
  readonly lockTs: Timestamp;
  /** The key whose lock closes the circle; empty when that is not known. */
  readonly deadlockKey: Uint8Array;
  /** Hash of that key as stores compute it. */
  readonly deadlockKeyHash: bigint;
  /** Who waits for whom, from the one that has the key. */
  readonly waitChain: readonly DeadlockWait[];
}

/** Transactions wait for each other in a circle, and this one was chosen to give way. */
export class DeadlockError extends TikvError<"deadlock"> {
  /** The key that could not be locked. */
  declare readonly key: Uint8Array;
  /** When the transaction began that has the key. */
  readonly lockTs: Timestamp;
  /** The key whose lock closes the circle; empty when that is not known. */
  declare readonly deadlockKey: Uint8Array;
  /** Hash of that key as stores compute it. */
  readonly deadlockKeyHash: bigint;
  /** Who waits for whom, from the one that has the key. */
  declare readonly waitChain: readonly DeadlockWait[];

  /** Makes the error of a circle. */
  constructor(message: string, options: DeadlockErrorOptions) {
    super("deadlock", message, options);
    this.name = "DeadlockError";
    this.lockTs = options.lockTs;
    this.deadlockKeyHash = options.deadlockKeyHash;
    hide(this, "key", options.key);
    hide(this, "deadlockKey", options.deadlockKey);
    hide(this, "waitChain", options.waitChain);
  }
}

/** Options of a new {@linkcode KeyExistsError}. */
export interface KeyExistsErrorOptions extends TikvErrorOptions {
  /** The key that is there. */
  readonly key: Uint8Array;
  /** What was to be written; absent when that is not known, or nothing was. */
  readonly value?: Uint8Array | undefined;
}

/** A key that was to be inserted is there already. */
export class KeyExistsError extends TikvError<"key-exists"> {
  /** The key that is there. */
  declare readonly key: Uint8Array;
  /** What was to be written; undefined when that is not known, or nothing was. */
  declare readonly value: Uint8Array | undefined;

  /** Makes the error of a key that is there. */
  constructor(message: string, options: KeyExistsErrorOptions) {
    super("key-exists", message, options);
    this.name = "KeyExistsError";
    hide(this, "key", options.key);
    hide(this, "value", options.value);
  }
}

/** Options of a new {@linkcode LockWaitTimeoutError}. */
export interface LockWaitTimeoutErrorOptions extends TikvErrorOptions {
  /** The key that could not be locked. */
  readonly key: Uint8Array;
  /** When the transaction began that has the key. */
  readonly lockTs: Timestamp;
}

/** A lock was not free within the time that the caller gave for it. */
export class LockWaitTimeoutError extends TikvError<"lock-wait-timeout"> {
  /** The key that could not be locked. */
  declare readonly key: Uint8Array;
  /** When the transaction began that has the key. */
  readonly lockTs: Timestamp;

  /** Makes the error of a lock that was not free. */
  constructor(message: string, options: LockWaitTimeoutErrorOptions) {
    super("lock-wait-timeout", message, options);
    this.name = "LockWaitTimeoutError";
    this.lockTs = options.lockTs;
    hide(this, "key", options.key);
  }
}

/** Options of a new {@linkcode AssertionFailedError}. */
export interface AssertionFailedErrorOptions extends TikvErrorOptions {
  /** The key that is not as it was said to be. */
  readonly key: Uint8Array;
  /** When the transaction began. */
  readonly startTs: Timestamp;
  /** What was said of the key. */
  readonly assertion: "exists" | "not-exists" | "none";
  /** When the transaction began that wrote the key; 0 if it does not exist. */
  readonly existingStartTs: Timestamp;
  /** When that one was committed; 0 if the key does not exist. */
  readonly existingCommitTs: Timestamp;
}

/** A key is not as the transaction said it would be. */
export class AssertionFailedError extends TikvError<"assertion-failed"> {
  /** The key that is not as it was said to be. */
  declare readonly key: Uint8Array;
  /** When the transaction began. */
  readonly startTs: Timestamp;
  /** What was said of the key. */
  readonly assertion: "exists" | "not-exists" | "none";
  /** When the transaction began that wrote the key; 0 if it does not exist. */
  readonly existingStartTs: Timestamp;
  /** When that one was committed; 0 if the key does not exist. */
  readonly existingCommitTs: Timestamp;

  /** Makes the error of an assertion that does not hold. */
  constructor(message: string, options: AssertionFailedErrorOptions) {
    super("assertion-failed", message, options);
    this.name = "AssertionFailedError";
    this.startTs = options.startTs;
    this.assertion = options.assertion;
    this.existingStartTs = options.existingStartTs;
    this.existingCommitTs = options.existingCommitTs;
    hide(this, "key", options.key);
  }
}

/** Options of a new {@linkcode TxnAbortedError}. */
export interface TxnAbortedErrorOptions extends TikvErrorOptions {
  /** When the transaction began; undefined when the answer does not tell. */
  readonly startTs?: Timestamp | undefined;
}

/** The transaction cannot be committed any more: somebody rolled it back, or a lock of it is gone. */
export class TxnAbortedError extends TikvError<"txn-aborted"> {
  /** When the transaction began; undefined when the answer does not tell. */
  readonly startTs: Timestamp | undefined;

  /** Makes the error of a transaction that is over. */
  constructor(message: string, options: TxnAbortedErrorOptions = {}) {
    super("txn-aborted", message, options);
    this.name = "TxnAbortedError";
    this.startTs = options.startTs;
  }
}

/** Options of a new {@linkcode SnapshotTooOldError}. */
export interface SnapshotTooOldErrorOptions extends TikvErrorOptions {
  /** The timestamp that was read at. */
  readonly ts: Timestamp;
  /** Data from before this may be gone. */
  readonly safePoint: Timestamp;
}

/** What was read may have been collected as garbage: the timestamp is before the safe point. */
export class SnapshotTooOldError extends TikvError<"snapshot-too-old"> {
  /** The timestamp that was read at. */
  readonly ts: Timestamp;
  /** Data from before this may be gone. */
  readonly safePoint: Timestamp;

  /** Makes the error of a read that came too late. */
  constructor(message: string, options: SnapshotTooOldErrorOptions) {
    super("snapshot-too-old", message, options);
    this.name = "SnapshotTooOldError";
    this.ts = options.ts;
    this.safePoint = options.safePoint;
  }
}

interface DataErrors {
  "timeout": TimeoutError;
  "undetermined": UndeterminedError;
  "write-conflict": WriteConflictError;
  "deadlock": DeadlockError;
  "lock-wait-timeout": LockWaitTimeoutError;
  "txn-aborted": TxnAbortedError;
  "snapshot-too-old": SnapshotTooOldError;
  "key-exists": KeyExistsError;
  "assertion-failed": AssertionFailedError;
}

/** Every error of the library, so that a `switch` over `kind` narrows to the data of that kind. */
export type AnyTikvError = {
  [K in ErrorKind]: K extends keyof DataErrors ? DataErrors[K] : TikvError<K>;
}[ErrorKind];

/**
 * The same error once more, for one more caller: each is told of its own operation. Errors that carry more
 * than facts belong to one caller anyway, and come back as they are.
 */
export function copyOf<E>(error: E): E | TikvError {
  if (!(error instanceof TikvError)) return error;
  const { kind, message, cause, context } = error;
  if (error.constructor === TikvError) return new TikvError(kind, message, { cause, context });
  return error.constructor === TimeoutError ? new TimeoutError(message, { cause, context }) : error;
}

/** Adds facts to an error on its way out; the innermost value of each fact wins. */
export function withContext<E>(error: E, context: ErrorContext): E {
  if (!TikvError.is(error)) return error;
  const merged: Record<string, unknown> = { ...context };
  for (const [key, value] of Object.entries(error.context)) if (value !== undefined) merged[key] = value;
  Object.defineProperty(error, "context", { value: merged, enumerable: true, configurable: true });
  return error;
}

// Keys are the user's: whoever logs the error does not log them.
function hide<T extends object, N extends keyof T>(error: T, name: N, value: T[N]): void {
  // The original may be part of a write buffer, or a key that a retry still needs.
  const own = value instanceof Uint8Array ? copyBytes(value) : value;
  Object.defineProperty(error, name, { value: own, enumerable: false });
}
