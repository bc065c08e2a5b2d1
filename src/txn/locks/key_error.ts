// SPDX-License-Identifier: Apache-2.0
// Maps `kvrpcpb.KeyError` to the client's errors.

import { Assertion, type KeyError, type LockInfo, WriteConflict_Reason } from "../../../gen/kvrpcpb_pb.ts";
import { keyExistsMessage, redactKey, redactText } from "../../bytes/redact.ts";
import {
  AssertionFailedError,
  type AssertionFailedErrorOptions,
  DeadlockError,
  type ErrorContext,
  type ErrorKind,
  KeyExistsError,
  TikvError,
  TxnAbortedError,
  WriteConflictError,
  type WriteConflictReason,
} from "../../errors.ts";
import type { Timestamp } from "../../types.ts";
import { expandSharedLock } from "./lock.ts";

export interface KeyErrorContext {
  /** The RPC that failed, such as `"KvPrewrite"`. */
  readonly method: string;
  /** Include keys and TiKV's error text in messages. */
  readonly revealKeys: boolean;
}

/** Returns the locks of a `locked` error; empty for any other error. */
export function locksInError({ locked }: KeyError): readonly LockInfo[] {
  return locked === undefined ? [] : expandSharedLock(locked);
}

/** Converts a key error. Callers handle `locked` first, so here it is a protocol error. */
export function convertKeyError(error: KeyError, context: KeyErrorContext): TikvError {
  for (const mapper of MAPPERS) {
    const mappedError = mapper(error, context);
    if (mappedError !== undefined) return mappedError;
  }
  return new TikvError("protocol", `Invalid response to ${context.method}: empty key error`, {
    context: toErrorContext(context),
  });
}

type KeyErrorMapper = (error: KeyError, context: KeyErrorContext) => TikvError | undefined;

/**
 * Structured fields come first, because TiKV also sets `retryable` for a conflict (`extract_key_error` in
 * `src/storage/errors.rs`).
 */
const MAPPERS: readonly KeyErrorMapper[] = [
  toConflictError,
  toKeyExistsError,
  toDeadlockError,
  toAssertionError,
  (error, context) => {
    const { commitTsExpired: detail } = error;
    if (detail === undefined) return undefined;
    const summary = `${detail.attemptedCommitTs} is below minCommitTs ${detail.minCommitTs}`;
    return abortedError(context, detail.startTs, `its commit timestamp ${summary}`);
  },
  ({ commitTsTooLarge: detail }, context) =>
    detail &&
    abortedError(context, undefined, `its commit timestamp ${detail.commitTs} would be too large`),
  ({ txnNotFound: detail }, context) =>
    detail &&
    abortedError(
      context,
      detail.startTs,
      `its primary key ${formatKey(detail.primaryKey, context)} has no lock or commit record`,
    ),
  ({ txnLockNotFound: detail }, context) =>
    detail && abortedError(context, undefined, `its lock on key ${formatKey(detail.key, context)} is gone`),
  ({ primaryMismatch: detail }, context) =>
    detail && protocolError(context, "the queried key is not the primary of the transaction"),
  ({ locked: detail }, context) =>
    detail &&
    protocolError(
      context,
      `key ${formatKey(detail.key, context)} is locked by transaction ${detail.lockVersion}`,
    ),
  ({ retryable }, context) =>
    retryable === ""
      ? undefined
      : abortedError(context, undefined, redactText(retryable, context.revealKeys)),
  ({ abort }, context) => abort === "" ? undefined : parseAbortError(abort, context),
];

function toConflictError({ conflict: detail }: KeyError, context: KeyErrorContext): TikvError | undefined {
  if (detail === undefined) return undefined;
  const reason = CONFLICT_REASONS[detail.reason] ?? "unknown";
  const conflictDetail = detail.conflictCommitTs === 0n
    ? `conflicting startTs ${detail.conflictTs}`
    : `conflicting commitTs ${detail.conflictCommitTs}`;
  const timestamps = `startTs ${detail.startTs}, ${conflictDetail}`;
  const message = `Write conflict on key ${formatKey(detail.key, context)}: ${timestamps} (${reason})`;
  return new WriteConflictError(message, {
    key: detail.key,
    startTs: detail.startTs as Timestamp,
    conflictTs: detail.conflictTs as Timestamp,
    conflictCommitTs: detail.conflictCommitTs as Timestamp,
    reason,
    context: toErrorContext(context),
  });
}

function toKeyExistsError(
  { alreadyExist: detail }: KeyError,
  context: KeyErrorContext,
): TikvError | undefined {
  if (detail === undefined) return undefined;
  return new KeyExistsError(keyExistsMessage(detail.key, context.revealKeys), {
    key: detail.key,
    context: toErrorContext(context),
  });
}

function toDeadlockError({ deadlock: detail }: KeyError, context: KeyErrorContext): TikvError | undefined {
  if (detail === undefined) return undefined;
  const summary = `Deadlock with transaction ${detail.lockTs}`;
  return new DeadlockError(`${summary} while locking key ${formatKey(detail.lockKey, context)}`, {
    key: detail.lockKey,
    lockTs: detail.lockTs as Timestamp,
    deadlockKey: detail.deadlockKey,
    deadlockKeyHash: detail.deadlockKeyHash,
    waitChain: detail.waitChain.map(({ txn, waitForTxn, key, resourceGroupTag }) => ({
      startTs: txn as Timestamp,
      waitsForTs: waitForTxn as Timestamp,
      key,
      resourceGroupTag,
    })),
    context: toErrorContext(context),
  });
}

function toAssertionError(
  { assertionFailed: detail }: KeyError,
  context: KeyErrorContext,
): TikvError | undefined {
  if (detail === undefined) return undefined;
  const assertion = ASSERTIONS[detail.assertion] ?? "none";
  const message = `Assertion "${assertion}" failed on key ${
    formatKey(detail.key, context)
  } in ${context.method}`;
  return new AssertionFailedError(message, {
    key: detail.key,
    startTs: detail.startTs as Timestamp,
    assertion,
    existingStartTs: detail.existingStartTs as Timestamp,
    existingCommitTs: detail.existingCommitTs as Timestamp,
    context: toErrorContext(context),
  });
}

/** Errors without a protobuf field arrive as Rust debug text; known ones are matched by name. */
function parseAbortError(text: string, context: KeyErrorContext): TikvError {
  const summary = redactText(text, context.revealKeys);
  const knownAbort = KNOWN_ABORTS.find(({ name }) => text.includes(name));
  if (knownAbort === undefined) {
    return new TikvError("server", `${context.method} failed: the store returned "${summary}"`, {
      context: toErrorContext(context),
    });
  }
  if (knownAbort.kind === "txn-aborted") return abortedError(context, undefined, knownAbort.hint);
  return new TikvError(
    knownAbort.kind,
    `${context.method} failed: ${knownAbort.hint} (the store returned "${summary}")`,
    {
      context: toErrorContext(context),
    },
  );
}

function abortedError(context: KeyErrorContext, startTs: bigint | undefined, summary: string): TikvError {
  const subject = startTs === undefined ? "the transaction" : `transaction ${startTs}`;
  return new TxnAbortedError(`${context.method} aborted ${subject}: ${summary}`, {
    startTs: startTs as Timestamp | undefined,
    context: toErrorContext(context),
  });
}

function protocolError(context: KeyErrorContext, summary: string): TikvError {
  return new TikvError("protocol", `Invalid response to ${context.method}: ${summary}`, {
    context: toErrorContext(context),
  });
}

function formatKey(key: Uint8Array, { revealKeys }: KeyErrorContext): string {
  return redactKey(key, revealKeys);
}

function toErrorContext({ method }: KeyErrorContext): ErrorContext {
  return { method };
}

interface KnownAbort {
  readonly name: string;
  readonly kind: ErrorKind;
  readonly hint: string;
}

const KNOWN_ABORTS: readonly KnownAbort[] = [
  {
    name: "PessimisticLockNotFound",
    kind: "txn-aborted",
    hint: "a pessimistic lock was lost, for example in a leader failover",
  },
  {
    name: "PessimisticLockRolledBack",
    kind: "txn-aborted",
    hint: "it was already rolled back on the key being locked",
  },
  {
    name: "KeyTooLarge",
    kind: "too-large",
    hint:
      'key too large: set "maxKeyBytes" to match "storage.max-key-size" to reject such keys before sending',
  },
  {
    name: "ApiVersionNotMatched",
    kind: "unsupported",
    hint: `API version mismatch: set "apiVersion" to match the stores' "storage.api-version"`,
  },
  {
    name: "InvalidKeyMode",
    kind: "unsupported",
    hint: "the key is not in a transactional keyspace: " +
      `set "apiVersion" to match the stores' "storage.api-version"`,
  },
  {
    name: "InvalidKeyRangeMode",
    kind: "unsupported",
    hint: "the range is not in a transactional keyspace: " +
      `set "apiVersion" to match the stores' "storage.api-version"`,
  },
];

const CONFLICT_REASONS: Readonly<Record<number, WriteConflictReason>> = {
  [WriteConflict_Reason.Unknown]: "unknown",
  [WriteConflict_Reason.Optimistic]: "optimistic",
  [WriteConflict_Reason.PessimisticRetry]: "pessimistic-retry",
  [WriteConflict_Reason.SelfRolledBack]: "self-rolled-back",
  [WriteConflict_Reason.RcCheckTs]: "read-committed-check-ts",
  [WriteConflict_Reason.LazyUniquenessCheck]: "lazy-uniqueness-check",
  [WriteConflict_Reason.NotLockedKeyConflict]: "not-locked-key-conflict",
};

const ASSERTIONS: Readonly<Record<number, AssertionFailedErrorOptions["assertion"]>> = {
  [Assertion.None]: "none",
  [Assertion.Exist]: "exists",
  [Assertion.NotExist]: "not-exists",
};
