// SPDX-License-Identifier: Apache-2.0
// Maps `kvrpcpb.KeyError` to the client's errors.

import { Assertion, type KeyError, type LockInfo, WriteConflict_Reason } from "../../../gen/kvrpcpb_pb.ts";
import { keyExistsMessage, shortKey, shortText } from "../../bytes/redact.ts";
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
import { singleLocksOf } from "./lock.ts";

export interface KeyErrorFacts {
  /** The RPC that failed, such as `"KvPrewrite"`. */
  readonly method: string;
  /** Include keys and TiKV's error text in messages. */
  readonly revealKeys: boolean;
}

/** Returns the locks of a `locked` error; empty for any other error. */
export function locksInError({ locked }: KeyError): readonly LockInfo[] {
  return locked === undefined ? [] : singleLocksOf(locked);
}

/** Converts a key error. Callers handle `locked` first, so here it is a protocol error. */
export function keyErrorOf(error: KeyError, facts: KeyErrorFacts): TikvError {
  for (const row of ROWS) {
    const made = row(error, facts);
    if (made !== undefined) return made;
  }
  return new TikvError("protocol", `Invalid response to ${facts.method}: empty key error`, {
    context: contextOf(facts),
  });
}

type Row = (error: KeyError, facts: KeyErrorFacts) => TikvError | undefined;

/**
 * Structured fields come first, because TiKV also sets `retryable` for a conflict (`extract_key_error` in
 * `src/storage/errors.rs`).
 */
const ROWS: readonly Row[] = [
  conflictOf,
  existingOf,
  deadlockOf,
  assertionOf,
  (error, facts) => {
    const { commitTsExpired: one } = error;
    if (one === undefined) return undefined;
    const seen = `${at(one.attemptedCommitTs)} is below minCommitTs ${at(one.minCommitTs)}`;
    return aborted(facts, one.startTs, `its commit timestamp ${seen}`);
  },
  ({ commitTsTooLarge: one }, facts) =>
    one && aborted(facts, undefined, `its commit timestamp ${at(one.commitTs)} would be too large`),
  ({ txnNotFound: one }, facts) =>
    one &&
    aborted(
      facts,
      one.startTs,
      `its primary key ${shown(one.primaryKey, facts)} has no lock or commit record`,
    ),
  ({ txnLockNotFound: one }, facts) =>
    one && aborted(facts, undefined, `its lock on key ${shown(one.key, facts)} is gone`),
  ({ primaryMismatch: one }, facts) =>
    one && broken(facts, "the queried key is not the primary of the transaction"),
  ({ locked: one }, facts) =>
    one && broken(facts, `key ${shown(one.key, facts)} is locked by transaction ${one.lockVersion}`),
  ({ retryable }, facts) =>
    retryable === "" ? undefined : aborted(facts, undefined, shortText(retryable, facts.revealKeys)),
  ({ abort }, facts) => abort === "" ? undefined : abortOf(abort, facts),
];

function conflictOf({ conflict: one }: KeyError, facts: KeyErrorFacts): TikvError | undefined {
  if (one === undefined) return undefined;
  const reason = REASONS[one.reason] ?? "unknown";
  const other = one.conflictCommitTs === 0n
    ? `conflicting startTs ${at(one.conflictTs)}`
    : `conflicting commitTs ${at(one.conflictCommitTs)}`;
  const timestamps = `startTs ${at(one.startTs)}, ${other}`;
  const message = `Write conflict on key ${shown(one.key, facts)}: ${timestamps} (${reason})`;
  return new WriteConflictError(message, {
    key: one.key,
    startTs: one.startTs as Timestamp,
    conflictTs: one.conflictTs as Timestamp,
    conflictCommitTs: one.conflictCommitTs as Timestamp,
    reason,
    context: contextOf(facts),
  });
}

function existingOf({ alreadyExist: one }: KeyError, facts: KeyErrorFacts): TikvError | undefined {
  if (one === undefined) return undefined;
  return new KeyExistsError(keyExistsMessage(one.key, facts.revealKeys), {
    key: one.key,
    context: contextOf(facts),
  });
}

function deadlockOf({ deadlock: one }: KeyError, facts: KeyErrorFacts): TikvError | undefined {
  if (one === undefined) return undefined;
  const seen = `Deadlock with transaction ${at(one.lockTs)}`;
  return new DeadlockError(`${seen} while locking key ${shown(one.lockKey, facts)}`, {
    key: one.lockKey,
    lockTs: one.lockTs as Timestamp,
    deadlockKey: one.deadlockKey,
    deadlockKeyHash: one.deadlockKeyHash,
    waitChain: one.waitChain.map(({ txn, waitForTxn, key, resourceGroupTag }) => ({
      startTs: txn as Timestamp,
      waitsForTs: waitForTxn as Timestamp,
      key,
      resourceGroupTag,
    })),
    context: contextOf(facts),
  });
}

function assertionOf({ assertionFailed: one }: KeyError, facts: KeyErrorFacts): TikvError | undefined {
  if (one === undefined) return undefined;
  const assertion = ASSERTIONS[one.assertion] ?? "none";
  const message = `Assertion "${assertion}" failed on key ${shown(one.key, facts)} in ${facts.method}`;
  return new AssertionFailedError(message, {
    key: one.key,
    startTs: one.startTs as Timestamp,
    assertion,
    existingStartTs: one.existingStartTs as Timestamp,
    existingCommitTs: one.existingCommitTs as Timestamp,
    context: contextOf(facts),
  });
}

/**
 * Errors without a protobuf field arrive as Rust debug text in `abort`; the known ones are matched by name.
 */
function abortOf(text: string, facts: KeyErrorFacts): TikvError {
  const seen = shortText(text, facts.revealKeys);
  const known = KNOWN_ABORTS.find(({ name }) => text.includes(name));
  if (known === undefined) {
    return new TikvError("server", `${facts.method} failed: the store returned "${seen}"`, {
      context: contextOf(facts),
    });
  }
  if (known.kind === "txn-aborted") return aborted(facts, undefined, known.hint);
  return new TikvError(
    known.kind,
    `${facts.method} failed: ${known.hint} (the store returned "${seen}")`,
    {
      context: contextOf(facts),
    },
  );
}

function aborted(facts: KeyErrorFacts, startTs: bigint | undefined, seen: string): TikvError {
  const whose = startTs === undefined ? "the transaction" : `transaction ${at(startTs)}`;
  return new TxnAbortedError(`${facts.method} aborted ${whose}: ${seen}`, {
    startTs: startTs as Timestamp | undefined,
    context: contextOf(facts),
  });
}

function broken(facts: KeyErrorFacts, seen: string): TikvError {
  return new TikvError("protocol", `Invalid response to ${facts.method}: ${seen}`, {
    context: contextOf(facts),
  });
}

function shown(key: Uint8Array, { revealKeys }: KeyErrorFacts): string {
  return shortKey(key, revealKeys);
}

function at(ts: bigint): string {
  return String(ts);
}

function contextOf({ method }: KeyErrorFacts): ErrorContext {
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

const REASONS: Readonly<Record<number, WriteConflictReason>> = {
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
