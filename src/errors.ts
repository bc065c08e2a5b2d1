// SPDX-License-Identifier: Apache-2.0

import type { StepTimes, StoreTimes } from "./async/operation/latency_breakdown.ts";
import { copyBytes } from "./bytes/concat.ts";
import { toJsonObject } from "./bytes/json_form.ts";
import type { CallOptions, Timestamp } from "./types.ts";

/**
 * The retry scope of an error: the `"call"`, the whole `"transaction"` with a new timestamp, or none
 * (`"never"`).
 */
export type RetryAdvice = "never" | "call" | "transaction";

/** The category of a {@linkcode TikvError}. */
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

const RETRY_SCOPE_BY_KIND: Readonly<Record<ErrorKind, RetryAdvice>> = {
  // Programming errors.
  "closed": "never",
  "misuse": "never",
  "unsupported": "never",
  "codec": "never",
  "too-large": "never",
  // Configuration errors.
  "keyspace-not-found": "never",
  "cluster-mismatch": "never",
  "mixed-mode": "never",
  "tls": "never",
  // Transient cluster failures.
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
  // The write may have been applied.
  "undetermined": "never",
  // Invalid or failed responses.
  "protocol": "never",
  "server": "never",
};

/** Backoff statistics of an operation for one retry reason. */
export interface RetryCause {
  /** Name of the backoff kind, such as `"regionMiss"` or `"tikvServerBusy"`. */
  readonly reason: string;
  /** Number of backoffs. */
  readonly count: number;
  /** Total backoff time. */
  readonly waitedMs: number;
}

/** Details of the failed operation. Unknown fields are absent. */
export interface ErrorContext {
  /** The public operation, such as `"raw.get"`. */
  readonly operation?: string | undefined;
  /** The RPC of the last attempt, such as `"RawGet"`. */
  readonly method?: string | undefined;
  /** Number of requests sent. */
  readonly attempts?: number | undefined;
  /** Number of times the transaction callback ran. */
  readonly transactionAttempts?: number | undefined;
  /** Time from the start of the operation to its end. */
  readonly elapsedMs?: number | undefined;
  /** The region of the last attempt. */
  readonly regionId?: bigint | undefined;
  /** The store of the last attempt. */
  readonly storeId?: bigint | undefined;
  /** The address of the last attempt. */
  readonly address?: string | undefined;
  /** Backoffs by reason, longest first. */
  readonly waits?: readonly RetryCause[] | undefined;
  /** @deprecated Use `waits`. */
  readonly causes?: readonly RetryCause[] | undefined;
  /** Request latency by store, longest first. Includes successful requests only if `slowCallMs` is set. */
  readonly requests?: readonly StoreTimes[] | undefined;
  /** Time spent in other steps, if `slowCallMs` is set. */
  readonly steps?: StepTimes | undefined;
}

/** Options for a new {@linkcode TikvError}. */
export interface TikvErrorOptions {
  /** The underlying error. */
  readonly cause?: unknown;
  /** Details of the failed operation. */
  readonly context?: ErrorContext | undefined;
}

// A global symbol that identifies a `TikvError` across duplicate copies of this package.
const BRAND = Symbol.for("@tikv/client/TikvError");

/**
 * The base class of every error that the library throws, except for invalid arguments (`TypeError`,
 * `RangeError`) and the caller's own abort reason, which is rethrown untouched.
 *
 * `kind` is the error category, `retry` the retry scope, and `context` the diagnostics.
 */
export class TikvError<K extends ErrorKind = ErrorKind> extends Error {
  /** The category of the failure. */
  readonly kind: K;
  /** The retry scope: the call, the whole transaction, or none. */
  readonly retry: RetryAdvice;
  /** Diagnostics of the failed operation. Contains no user keys. */
  readonly context: ErrorContext;

  /** Creates an error of the given kind. */
  constructor(kind: K, message: string, options: TikvErrorOptions = {}) {
    super(message, options.cause === undefined ? undefined : { cause: options.cause });
    this.name = "TikvError";
    this.kind = kind;
    this.retry = RETRY_SCOPE_BY_KIND[kind];
    this.context = withCausesAlias(options.context ?? {});
    Object.defineProperty(this, BRAND, { value: true });
  }

  /** Serializes the error and its causes, with 64-bit integers as strings. Omits keys and the stack. */
  toJSON(): Record<string, unknown> {
    return serializeError(this, MAX_CAUSES);
  }

  /**
   * Returns whether a value is an error from this library, including another installed copy of it. It also
   * accepts an error that was cloned across a Cloudflare Workers RPC call, which keeps the fields but not the
   * methods.
   */
  static is(value: unknown): value is AnyTikvError {
    if (typeof value !== "object" || value === null) return false;
    if (BRAND in value) return true;
    const { kind, retry, context } = value as Partial<TikvError>;
    return value instanceof Error && typeof kind === "string" && typeof retry === "string" &&
      Object.hasOwn(RETRY_SCOPE_BY_KIND, kind) && [RETRY_SCOPE_BY_KIND[kind], "never"].includes(retry) &&
      typeof context === "object";
  }
}

/** Returns the `error` field of events: the error's kind, or `other` if it is not from this library. */
export function kindOf(error: unknown): ErrorKind | "other" {
  return TikvError.is(error) ? error.kind : "other";
}

function serializeError(error: TikvError, depth: number): Record<string, unknown> {
  const { name, message, cause } = error;
  const fields = { name, message, ...toJsonObject(error) };
  if (cause === undefined || depth === 0) return fields;
  if (cause instanceof TikvError) return { ...fields, cause: serializeError(cause, depth - 1) };
  const isError = cause instanceof Error;
  return { ...fields, cause: isError ? { name: cause.name, message: cause.message } : String(cause) };
}

// The depth limit for a chain of causes, which may be cyclic.
const MAX_CAUSES = 8;

/** An operation timed out. An atomic write was not applied; a multi-key raw write may be partly applied. */
export class TimeoutError extends TikvError<"timeout"> {
  /** Creates the error. */
  constructor(message: string, options: TikvErrorOptions = {}) {
    super("timeout", message, options);
    this.name = "TimeoutError";
  }
}

/** The final outcome of a write; `unknown` for raw writes, or if GC has removed the transaction's records. */
export type WriteOutcome =
  | { readonly state: "committed"; readonly commitTs: Timestamp }
  | { readonly state: "rolled-back" }
  | { readonly state: "unknown" };

/** Options for a new {@linkcode UndeterminedError}. */
export interface UndeterminedErrorOptions extends TikvErrorOptions {
  /** The transaction's start timestamp. */
  readonly startTs?: Timestamp | undefined;
  /** The transaction's primary key. */
  readonly primary?: Uint8Array | undefined;
  /** Determines the outcome of the write. */
  readonly resolve?: ((options?: CallOptions) => Promise<WriteOutcome>) | undefined;
}

/**
 * A write was sent, but its response was lost or inconclusive: it may have been applied, or may be applied
 * later.
 *
 * For a transaction, call {@linkcode UndeterminedError.resolve}; for raw data, read before writing again.
 * `cause` is the underlying error, or the signal's reason if the caller aborted.
 */
export class UndeterminedError extends TikvError<"undetermined"> {
  /** The transaction's start timestamp; undefined for raw data. */
  readonly startTs: Timestamp | undefined;
  /** The transaction's primary key; undefined for raw data. */
  declare readonly primary: Uint8Array | undefined;
  readonly #resolve: ((options?: CallOptions) => Promise<WriteOutcome>) | undefined;

  /** Creates the error. */
  constructor(message: string, options: UndeterminedErrorOptions = {}) {
    super("undetermined", message, options);
    this.name = "UndeterminedError";
    this.startTs = options.startTs;
    this.#resolve = options.resolve;
    // Non-enumerable, so that logging the error does not leak the key.
    Object.defineProperty(this, "primary", { value: options.primary && copyBytes(options.primary) });
  }

  /**
   * Checks the primary key to determine whether the transaction committed. An uncommitted transaction is
   * rolled back, so the result is final even if the lost request is still in flight. The result is `unknown`
   * for raw writes and for transactions older than the GC safe point whose commit record is not found.
   *
   * Costs one round trip (two for async commit), plus one to PD if the transaction did not commit. Fails with
   * `timeout` after `timeoutMs`, which defaults to the client's. Safe to call again.
   */
  async resolve(options?: CallOptions): Promise<WriteOutcome> {
    return await this.#resolve?.(options) ?? { state: "unknown" };
  }
}

/** Options for a new {@linkcode UnfinishedFlashbackError}. */
export interface UnfinishedFlashbackErrorOptions extends TikvErrorOptions {
  /** The flashback's start timestamp. */
  readonly startTs: Timestamp;
  /** Resumes the flashback. */
  readonly cursor: string;
}

/**
 * A flashback was interrupted: some regions are restored, and the others reject reads and writes until it
 * completes. Repeat the call with `cursor`.
 */
export class UnfinishedFlashbackError extends UndeterminedError {
  /** Pass this as the `cursor` of a new flashback call to resume with the same timestamps. */
  readonly cursor: string;

  /** Creates the error. */
  constructor(message: string, { startTs, cursor, ...options }: UnfinishedFlashbackErrorOptions) {
    super(message, { ...options, startTs });
    this.name = "UnfinishedFlashbackError";
    this.cursor = cursor;
  }
}

/**
 * The check that detected a conflict, as named in the protocol. `local-latch` is detected by this client
 * before sending; see `localLatches`. `read-validation` is a failed validation of a serializable transaction.
 */
export type WriteConflictReason =
  | "unknown"
  | "optimistic"
  | "pessimistic-retry"
  | "self-rolled-back"
  | "read-committed-check-ts"
  | "lazy-uniqueness-check"
  | "not-locked-key-conflict"
  | "local-latch"
  | "read-validation";

/** Options for a new {@linkcode WriteConflictError}. */
export interface WriteConflictErrorOptions extends TikvErrorOptions {
  /** The conflicting key. */
  readonly key: Uint8Array;
  /** The scanned range that contains the key, if a scan failed validation. */
  readonly range?: { readonly start: Uint8Array; readonly end: Uint8Array } | undefined;
  /** Start timestamp of this transaction or its statement. */
  readonly startTs: Timestamp;
  /** Start timestamp of the conflicting transaction; 0 if unknown. */
  readonly conflictTs: Timestamp;
  /** Commit timestamp of the conflicting transaction; 0 if uncommitted or unknown. */
  readonly conflictCommitTs: Timestamp;
  /** The check that detected the conflict. */
  readonly reason: WriteConflictReason;
}

/** A key that this transaction reads or writes was modified, or is being modified, by another transaction. */
export class WriteConflictError extends TikvError<"write-conflict"> {
  /** The conflicting key. */
  declare readonly key: Uint8Array;
  /** The scanned range that contains the key, if a scan of a serializable transaction failed validation. */
  declare readonly range: { readonly start: Uint8Array; readonly end: Uint8Array } | undefined;
  /** Start timestamp of this transaction or its statement. */
  readonly startTs: Timestamp;
  /** Start timestamp of the conflicting transaction; 0 if unknown. */
  readonly conflictTs: Timestamp;
  /** Commit timestamp of the conflicting transaction; 0 if uncommitted or unknown. */
  readonly conflictCommitTs: Timestamp;
  /** The check that detected the conflict. */
  readonly reason: WriteConflictReason;

  /** Creates the error. */
  constructor(message: string, options: WriteConflictErrorOptions) {
    super("write-conflict", message, options);
    this.name = "WriteConflictError";
    this.startTs = options.startTs;
    this.conflictTs = options.conflictTs;
    this.conflictCommitTs = options.conflictCommitTs;
    this.reason = options.reason;
    defineNonEnumerable(this, "key", options.key);
    const { range } = options;
    defineNonEnumerable(this, "range", range && { start: copyBytes(range.start), end: copyBytes(range.end) });
  }
}

/** An edge of the wait-for graph. */
export interface DeadlockWait {
  /** Start timestamp of the waiter. */
  readonly startTs: Timestamp;
  /** Start timestamp of the lock holder. */
  readonly waitsForTs: Timestamp;
  /** The key whose lock the waiter needs. */
  readonly key: Uint8Array;
  /** The resource group tag of the waiting request. */
  readonly resourceGroupTag: Uint8Array;
}

/** Options for a new {@linkcode DeadlockError}. */
export interface DeadlockErrorOptions extends TikvErrorOptions {
  /** The key that could not be locked. */
  readonly key: Uint8Array;
  /** Start timestamp of the lock holder. */
  readonly lockTs: Timestamp;
  /** The key whose lock completes the cycle; empty if unknown. */
  readonly deadlockKey: Uint8Array;
  /** Hash of `deadlockKey`, as computed by TiKV. */
  readonly deadlockKeyHash: bigint;
  /** The wait-for chain, starting at the lock holder. */
  readonly waitChain: readonly DeadlockWait[];
}

/** A deadlock was detected, and this transaction was chosen as the victim. */
export class DeadlockError extends TikvError<"deadlock"> {
  /** The key that could not be locked. */
  declare readonly key: Uint8Array;
  /** Start timestamp of the lock holder. */
  readonly lockTs: Timestamp;
  /** The key whose lock completes the cycle; empty if unknown. */
  declare readonly deadlockKey: Uint8Array;
  /** Hash of `deadlockKey`, as computed by TiKV. */
  readonly deadlockKeyHash: bigint;
  /** The wait-for chain, starting at the lock holder. */
  declare readonly waitChain: readonly DeadlockWait[];

  /** Creates the error. */
  constructor(message: string, options: DeadlockErrorOptions) {
    super("deadlock", message, options);
    this.name = "DeadlockError";
    this.lockTs = options.lockTs;
    this.deadlockKeyHash = options.deadlockKeyHash;
    defineNonEnumerable(this, "key", options.key);
    defineNonEnumerable(this, "deadlockKey", options.deadlockKey);
    defineNonEnumerable(this, "waitChain", options.waitChain);
  }
}

/** Options for a new {@linkcode KeyExistsError}. */
export interface KeyExistsErrorOptions extends TikvErrorOptions {
  /** The existing key. */
  readonly key: Uint8Array;
  /** The value being inserted, if there is one and it is known. */
  readonly value?: Uint8Array | undefined;
}

/** An inserted key already exists. */
export class KeyExistsError extends TikvError<"key-exists"> {
  /** The existing key. */
  declare readonly key: Uint8Array;
  /** The value being inserted, if there is one and it is known. */
  declare readonly value: Uint8Array | undefined;

  /** Creates the error. */
  constructor(message: string, options: KeyExistsErrorOptions) {
    super("key-exists", message, options);
    this.name = "KeyExistsError";
    defineNonEnumerable(this, "key", options.key);
    defineNonEnumerable(this, "value", options.value);
  }
}

/** Options for a new {@linkcode LockWaitTimeoutError}. */
export interface LockWaitTimeoutErrorOptions extends TikvErrorOptions {
  /** The key that could not be locked. */
  readonly key: Uint8Array;
  /** Start timestamp of the lock holder. */
  readonly lockTs: Timestamp;
}

/** A lock was not released within the lock wait timeout. */
export class LockWaitTimeoutError extends TikvError<"lock-wait-timeout"> {
  /** The key that could not be locked. */
  declare readonly key: Uint8Array;
  /** Start timestamp of the lock holder. */
  readonly lockTs: Timestamp;

  /** Creates the error. */
  constructor(message: string, options: LockWaitTimeoutErrorOptions) {
    super("lock-wait-timeout", message, options);
    this.name = "LockWaitTimeoutError";
    this.lockTs = options.lockTs;
    defineNonEnumerable(this, "key", options.key);
  }
}

/** Options for a new {@linkcode AssertionFailedError}. */
export interface AssertionFailedErrorOptions extends TikvErrorOptions {
  /** The key whose assertion failed. */
  readonly key: Uint8Array;
  /** The transaction's start timestamp. */
  readonly startTs: Timestamp;
  /** The assertion that was made. */
  readonly assertion: "exists" | "not-exists" | "none";
  /** Start timestamp of the existing version; 0 if the key does not exist. */
  readonly existingStartTs: Timestamp;
  /** Commit timestamp of the existing version; 0 if the key does not exist. */
  readonly existingCommitTs: Timestamp;
}

/** An assertion about the existence of a key failed. */
export class AssertionFailedError extends TikvError<"assertion-failed"> {
  /** The key whose assertion failed. */
  declare readonly key: Uint8Array;
  /** The transaction's start timestamp. */
  readonly startTs: Timestamp;
  /** The assertion that was made. */
  readonly assertion: "exists" | "not-exists" | "none";
  /** Start timestamp of the existing version; 0 if the key does not exist. */
  readonly existingStartTs: Timestamp;
  /** Commit timestamp of the existing version; 0 if the key does not exist. */
  readonly existingCommitTs: Timestamp;

  /** Creates the error. */
  constructor(message: string, options: AssertionFailedErrorOptions) {
    super("assertion-failed", message, options);
    this.name = "AssertionFailedError";
    this.startTs = options.startTs;
    this.assertion = options.assertion;
    this.existingStartTs = options.existingStartTs;
    this.existingCommitTs = options.existingCommitTs;
    defineNonEnumerable(this, "key", options.key);
  }
}

/** Options for a new {@linkcode TxnAbortedError}. */
export interface TxnAbortedErrorOptions extends TikvErrorOptions {
  /** The transaction's start timestamp; undefined if the response omits it. */
  readonly startTs?: Timestamp | undefined;
}

/** The transaction can no longer commit: it was rolled back, or lost a lock. */
export class TxnAbortedError extends TikvError<"txn-aborted"> {
  /** The transaction's start timestamp; undefined if the response omits it. */
  readonly startTs: Timestamp | undefined;

  /** Creates the error. */
  constructor(message: string, options: TxnAbortedErrorOptions = {}) {
    super("txn-aborted", message, options);
    this.name = "TxnAbortedError";
    this.startTs = options.startTs;
  }
}

/** Options for a new {@linkcode SnapshotTooOldError}. */
export interface SnapshotTooOldErrorOptions extends TikvErrorOptions {
  /** The read timestamp. */
  readonly ts: Timestamp;
  /** The GC safe point; older versions may have been removed. */
  readonly safePoint: Timestamp;
}

/** The read timestamp is below the GC safe point, so the MVCC versions it needs may have been removed. */
export class SnapshotTooOldError extends TikvError<"snapshot-too-old"> {
  /** The read timestamp. */
  readonly ts: Timestamp;
  /** The GC safe point; older versions may have been removed. */
  readonly safePoint: Timestamp;

  /** Creates the error. */
  constructor(message: string, options: SnapshotTooOldErrorOptions) {
    super("snapshot-too-old", message, options);
    this.name = "SnapshotTooOldError";
    this.ts = options.ts;
    this.safePoint = options.safePoint;
  }
}

interface ErrorClassByKind {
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

/** The union of all library errors. A `switch` on `kind` narrows it to the matching class. */
export type AnyTikvError = {
  [K in ErrorKind]: K extends keyof ErrorClassByKind ? ErrorClassByKind[K] : TikvError<K>;
}[ErrorKind];

/**
 * Copies a shared error, so that each caller can add its own context. Subclasses with extra fields are never
 * shared, and are returned unchanged.
 */
export function cloneError<E>(error: E): E | TikvError {
  if (!(error instanceof TikvError)) return error;
  const { kind, message, cause, context } = error;
  if (error.constructor === TikvError) return new TikvError(kind, message, { cause, context });
  return error.constructor === TimeoutError ? new TimeoutError(message, { cause, context }) : error;
}

/** Adds context to an error in place. Existing fields take precedence. */
export function withContext<E>(error: E, context: ErrorContext): E {
  if (!TikvError.is(error)) return error;
  const merged: Record<string, unknown> = { ...context };
  for (const [key, value] of Object.entries(error.context)) if (value !== undefined) merged[key] = value;
  Object.defineProperty(error, "context", {
    value: withCausesAlias(merged),
    enumerable: true,
    configurable: true,
  });
  return error;
}

function withCausesAlias(context: ErrorContext): ErrorContext {
  return context.waits === undefined ? context : { ...context, causes: context.waits };
}

// Defines a non-enumerable field, so that logging the error does not leak user keys.
function defineNonEnumerable<T extends object, N extends keyof T>(error: T, name: N, value: T[N]): void {
  // Copy the bytes: the original may be part of a write buffer, or a key that a retry still needs.
  const copy = value instanceof Uint8Array ? copyBytes(value) : value;
  Object.defineProperty(error, name, { value: copy, enumerable: false });
}
