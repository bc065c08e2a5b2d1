// SPDX-License-Identifier: Apache-2.0
// Prewrites one key (`src/storage/txn/actions/prewrite.rs`).

import { Assertion, WriteConflict_Reason } from "../../../gen/kvrpcpb_pb.ts";
import { keyIsLocked, rawKey, toLockInfo, writeConflict } from "./lock_info.ts";
import { mvccAbort, MvccError, otherAbort } from "./mvcc_error.ts";
import type { MvccTxn } from "./mvcc_txn.ts";
import {
  isShared,
  type LastChange,
  type Lock,
  makeLock,
  MAX_TS,
  nextTs,
  type SharedLocks,
  SHORT_VALUE_MAX_BYTES,
  type Version,
  withSharedLock,
} from "./records.ts";
import { checkDataConstraint, lastChangeAfter, latestPut } from "./versions.ts";

/** The `Op` of a prewrite mutation. */
export type PrewriteOp = "put" | "delete" | "lock" | "shared-lock" | "insert" | "check-not-exists";

/** `PrewriteRequest.PessimisticAction`: the check for a key of a pessimistic transaction. */
export type PessimisticAction = "skip" | "pessimistic-check" | "constraint-check";

/** `kvrpcpb.Assertion`. */
export type AssertionKind = "none" | "exist" | "not-exist";

export interface PrewriteMutation {
  readonly op: PrewriteOp;
  readonly key: Uint8Array;
  readonly value: Uint8Array | undefined;
  readonly assertion: AssertionKind;
  readonly action: PessimisticAction;
  /** The exact `for_update_ts` that the pessimistic lock must have. */
  readonly expectedForUpdateTs?: bigint | undefined;
}

export type CommitKind =
  | { readonly kind: "2pc" }
  | { readonly kind: "1pc" | "async"; readonly maxCommitTs: bigint };

export type TransactionKind =
  | { readonly kind: "optimistic"; readonly skipsConstraintCheck: boolean }
  | { readonly kind: "pessimistic"; readonly forUpdateTs: bigint };

export interface PrewriteProperties {
  readonly startTs: bigint;
  readonly mode: TransactionKind;
  readonly commit: CommitKind;
  readonly primary: Uint8Array;
  readonly txnSize: bigint;
  readonly lockTtlMs: bigint;
  readonly minCommitTs: bigint;
  readonly isRetry: boolean;
  readonly assertionLevel: "off" | "fast" | "strict";
  readonly txnSource: bigint;
}

export interface PrewriteContext {
  readonly txn: MvccTxn;
  readonly props: PrewriteProperties;
  /** Defined for async commit; only the primary's list is non-empty. */
  readonly secondaries: readonly Uint8Array[] | undefined;
  /** The flush generation; 0 for a prewrite. */
  readonly generation: bigint;
}

/** The fields of the new lock that the checks may update. */
interface PendingLockFields {
  ttlMs: bigint;
  minCommitTs: bigint;
  lastChange: LastChange | undefined;
}

type LockStatus =
  | { readonly kind: "none" }
  /** Already prewritten; `minCommitTs` is 0 unless the lock uses async commit. */
  | { readonly kind: "locked"; readonly minCommitTs: bigint }
  | { readonly kind: "pessimistic"; readonly forUpdateTs: bigint };

const NOT_LOCKED: LockStatus = { kind: "none" };

/** Checks the key and buffers its lock. Returns min_commit_ts for async commit or 1PC, otherwise 0. */
export function prewriteKey(context: PrewriteContext, mutation: PrewriteMutation): bigint {
  const { txn, props, generation } = context;
  const { op, key } = mutation;
  const lockFields: PendingLockFields = {
    ttlMs: props.lockTtlMs,
    minCommitTs: props.minCommitTs,
    lastChange: undefined,
  };
  if (op === "check-not-exists" && isPessimistic(props)) {
    throw otherAbort("cannot handle checkNotExists in pessimistic prewrite");
  }
  if (op === "insert" || op === "check-not-exists") txn.raiseMaxTs(props.startTs, "prewrite");

  const record = txn.cfs.lock(key);
  let shared: SharedLocks | undefined;
  let status = NOT_LOCKED;
  let isAmended = false;
  if (record === undefined) {
    if (mutation.action === "pessimistic-check") {
      if (op === "shared-lock") throw pessimisticLockNotFound(props, key, "LockMissingAmendFail");
      amendPessimisticLock(context, mutation, lockFields);
      isAmended = true;
    }
  } else if (isShared(record)) {
    shared = record;
    status = checkLock(context, mutation, lockFields, requireSharedLock(context, mutation, record));
  } else {
    if (op === "shared-lock") throw keyIsLocked(key, record);
    status = checkLock(context, mutation, lockFields, record);
  }
  if (generation === 0n && status.kind === "locked") return status.minCommitTs;

  const skipsChecks = skipsConstraintCheck(props, mutation);
  const newestVersion = skipsChecks ? undefined : checkForNewerVersion(context, mutation, lockFields);
  // Skip a key that an earlier flush wrote, because that flush already checked its assertion.
  if (!isAmended && !(generation > 0n && status.kind === "locked")) {
    checkAssertion(txn, props, mutation, {
      newestVersion,
      isLoaded: !skipsChecks,
      checkWriteConflict: () => {
        if (skipsChecks) checkForNewerVersion(context, mutation, lockFields);
      },
    });
  }
  if (op === "check-not-exists") {
    if (props.commit.kind === "2pc") return 0n;
    return max(props.minCommitTs, nextTs(props.startTs));
  }
  const isNew = mutation.action !== "pessimistic-check" || isAmended;
  return writeLock(context, mutation, { lockFields, status, shared, isNew });
}

/** Returns this transaction's lock among the shared locks, or throws. */
function requireSharedLock(
  { props }: PrewriteContext,
  { op, key }: PrewriteMutation,
  record: SharedLocks,
): Lock {
  const existingLock = record.locks.get(props.startTs);
  if (existingLock !== undefined && op !== "shared-lock") {
    throw otherAbort("use Op::SharedLock to prewrite on a shared lock");
  }
  if (existingLock !== undefined) return existingLock;
  if (op === "shared-lock") throw pessimisticLockNotFound(props, key, "LockMissingAmendFail");
  throw keyIsLocked(key, record);
}

function checkLock(
  { props, generation }: PrewriteContext,
  mutation: PrewriteMutation,
  lockFields: PendingLockFields,
  lock: Lock,
): LockStatus {
  const { key, op } = mutation;
  if (lock.startTs !== props.startTs) {
    if (mutation.action === "pessimistic-check") throw pessimisticLockNotFound(props, key, "LockTsMismatch");
    const info = toLockInfo(key, lock);
    // For a pessimistic transaction, report TTL 0 so that the client resolves the lock without waiting. The
    // transaction has already acquired its pessimistic locks, so a conflicting lock must be stale.
    throw new MvccError({ kind: "locked", lock: isPessimistic(props) ? { ...info, lockTtl: 0n } : info });
  }
  lockFields.lastChange = lock.lastChange;
  if (lock.kind === "pessimistic") {
    if (!isPessimistic(props)) {
      throw mvccAbort("LockTypeNotMatch", {
        start_ts: props.startTs,
        key: rawKey(key),
        pessimistic: true,
      });
    }
    const expectedTs = mutation.expectedForUpdateTs;
    if (expectedTs !== undefined && lock.forUpdateTs !== expectedTs) {
      throw pessimisticLockNotFound(props, key, "LockForUpdateTsMismatch");
    }
    lockFields.ttlMs = max(lockFields.ttlMs, lock.ttlMs);
    lockFields.minCommitTs = max(lockFields.minCommitTs, lock.minCommitTs);
    return { kind: "pessimistic", forUpdateTs: lock.forUpdateTs };
  }
  if (generation > 0n && lock.generation >= generation) throw new GenerationOutOfOrder();
  if (lock.generation > 0n && (op === "insert" || op === "check-not-exists") && lock.kind === "put") {
    throw new MvccError({ kind: "already-exists", key: rawKey(key), existingStartTs: lock.startTs });
  }
  return { kind: "locked", minCommitTs: lock.usesAsyncCommit ? lock.minCommitTs : 0n };
}

/** The key was already written by the same or a later flush generation, so this flush skips it. */
export class GenerationOutOfOrder extends Error {}

/** Checks for write conflicts and constraint violations. Returns the newest version. */
function checkForNewerVersion(
  { txn, props }: PrewriteContext,
  mutation: PrewriteMutation,
  lockFields: PendingLockFields,
): Version | undefined {
  const { cfs } = txn;
  const { key } = mutation;
  const { startTs } = props;
  let seekTs = MAX_TS;
  for (;;) {
    const version = cfs.seek(key, seekTs);
    if (version === undefined) break;
    const { commitTs, write } = version;
    const conflictingTxn = { startTs: write.startTs, commitTs };
    if (commitTs === startTs && (write.kind === "rollback" || write.hasOverlappedRollback)) {
      throw writeConflict(props, key, conflictingTxn, WriteConflict_Reason.SelfRolledBack);
    }
    if (seekTs === MAX_TS) lockFields.lastChange = lastChangeAfter(cfs, key, version);
    if (props.mode.kind === "optimistic") {
      if (commitTs > startTs) {
        throw writeConflict(props, key, conflictingTxn, WriteConflict_Reason.Optimistic);
      }
    } else {
      if (mutation.action === "constraint-check" && commitTs > startTs) {
        throw writeConflict(props, key, conflictingTxn, WriteConflict_Reason.LazyUniquenessCheck);
      }
      if (commitTs > props.mode.forUpdateTs) {
        if (write.kind === "rollback") {
          seekTs = commitTs - 1n;
          continue;
        }
        throw pessimisticLockNotFound(props, key, "NonLockKeyConflict");
      }
    }
    checkDataConstraint(
      cfs,
      key,
      version,
      startTs,
      mutation.op === "insert" || mutation.op === "check-not-exists",
    );
    return version;
  }
  if (seekTs === MAX_TS) lockFields.lastChange = { kind: "not-exists" };
  return undefined;
}

/**
 * Handles a missing pessimistic lock, such as one lost in a leader crash. Prewrite may proceed if the key has
 * not been written since the transaction started (`amend_pessimistic_lock`).
 */
function amendPessimisticLock(
  { txn, props }: PrewriteContext,
  mutation: PrewriteMutation,
  lockFields: PendingLockFields,
): void {
  const newestVersion = txn.cfs.seek(mutation.key, MAX_TS);
  if (newestVersion !== undefined && newestVersion.commitTs >= props.startTs) {
    throw pessimisticLockNotFound(props, mutation.key, "LockMissingAmendFail");
  }
  lockFields.lastChange = newestVersion === undefined
    ? { kind: "not-exists" }
    : lastChangeAfter(txn.cfs, mutation.key, newestVersion);
  checkAssertion(txn, props, mutation, { newestVersion, isLoaded: true, checkWriteConflict: () => {} });
}

interface LockWrite {
  readonly lockFields: PendingLockFields;
  readonly status: LockStatus;
  readonly shared: SharedLocks | undefined;
  readonly isNew: boolean;
}

function writeLock(context: PrewriteContext, mutation: PrewriteMutation, write: LockWrite): bigint {
  const { txn, props, secondaries, generation } = context;
  const { key, op, value } = mutation;
  const { lockFields, status } = write;
  const isShortValue = value !== undefined && value.length <= SHORT_VALUE_MAX_BYTES;
  if (value !== undefined && !isShortValue) txn.putValue(key, props.startTs, value);
  const requestForUpdateTs = props.mode.kind === "pessimistic" ? props.mode.forUpdateTs : 0n;
  const kind = op === "delete"
    ? "delete" as const
    : op === "put" || op === "insert"
    ? "put" as const
    : "lock" as const;
  let lock = makeLock({
    kind,
    primary: props.primary,
    startTs: props.startTs,
    ttlMs: lockFields.ttlMs,
    shortValue: isShortValue ? value : undefined,
    forUpdateTs: status.kind === "pessimistic"
      ? max(requestForUpdateTs, status.forUpdateTs)
      : requestForUpdateTs,
    txnSize: props.txnSize,
    minCommitTs: lockFields.minCommitTs,
    lastChange: kind === "lock" ? lockFields.lastChange : undefined,
    txnSource: props.txnSource,
    generation,
  });
  let triesOnePc = props.commit.kind === "1pc";
  let minCommitTs = 0n;
  let commitTsTooLarge: MvccError | undefined;
  if (secondaries !== undefined || triesOnePc) {
    txn.assertMemoryLock(key);
    minCommitTs = max(lock.minCommitTs, nextTs(max(max(txn.maxTs.value, props.startTs), requestForUpdateTs)));
    const maxCommitTs = props.commit.kind === "2pc" ? 0n : props.commit.maxCommitTs;
    if (maxCommitTs !== 0n && minCommitTs > maxCommitTs) {
      // The lock is still written, as a 2PC lock.
      commitTsTooLarge = new MvccError({ kind: "commit-ts-too-large", minCommitTs });
      triesOnePc = false;
    } else {
      txn.lockInMemory(key);
      lock = {
        ...lock,
        minCommitTs,
        usesAsyncCommit: secondaries !== undefined,
        usesOnePc: secondaries === undefined,
        secondaries: secondaries ?? [],
      };
    }
  }
  if (write.shared !== undefined) putShared(context, write.shared, { key, lock, triesOnePc });
  else if (triesOnePc) txn.putOnePcLock({ key, lock, hadPessimisticLock: status.kind === "pessimistic" });
  else txn.putLock(key, lock, write.isNew);
  if (commitTsTooLarge !== undefined) throw commitTsTooLarge;
  return minCommitTs;
}

function putShared(
  { txn, generation }: PrewriteContext,
  shared: SharedLocks,
  { key, lock, triesOnePc }: { readonly key: Uint8Array; readonly lock: Lock; readonly triesOnePc: boolean },
): void {
  if (generation > 0n) {
    throw otherAbort(`shared lock prewrite does not support non-zero generation, generation: ${generation}`);
  }
  if (triesOnePc) throw otherAbort("shared lock prewrite is incompatible with one-phase commit");
  if (lock.usesAsyncCommit) {
    throw otherAbort("shared lock prewrite cannot use async-commit, falling back to 2PC");
  }
  txn.putLock(key, withSharedLock(shared, lock), false);
}

function skipsConstraintCheck({ mode, isRetry }: PrewriteProperties, { action }: PrewriteMutation): boolean {
  if (mode.kind === "optimistic") return mode.skipsConstraintCheck;
  if (action === "pessimistic-check") return true;
  return action === "skip" && !isRetry;
}

function pessimisticLockNotFound(
  { startTs }: PrewriteProperties,
  key: Uint8Array,
  reason: string,
): MvccError {
  return new MvccError({ kind: "pessimistic-lock-not-found", startTs, key: rawKey(key), reason });
}

function max(a: bigint, b: bigint): bigint {
  return a > b ? a : b;
}

/** The result of the constraint check, which the assertion check reuses. */
export interface AssertionInput {
  /** The newest version, if `isLoaded`. */
  readonly newestVersion: Version | undefined;
  readonly isLoaded: boolean;
  /** Runs the skipped constraint check, because a write conflict takes precedence over a failed assertion. */
  readonly checkWriteConflict: () => void;
}

/** Throws AssertionFailed if the key contradicts the mutation's assertion (`check_assertion`). */
function checkAssertion(
  txn: MvccTxn,
  { startTs, assertionLevel }: PrewriteProperties,
  { assertion, key }: PrewriteMutation,
  { newestVersion, isLoaded, checkWriteConflict }: AssertionInput,
): void {
  if (assertion === "none" || assertionLevel === "off") return;
  if (assertionLevel !== "strict" && !isLoaded) return;
  const isGcFenced = newestVersion?.write.gcFence !== undefined && newestVersion.write.gcFence !== 0n;
  let version = isGcFenced ? undefined : newestVersion;
  const isPutOrDelete = version === undefined || version.write.kind === "put" ||
    version.write.kind === "delete";
  if (!isLoaded || !isPutOrDelete) version = latestPut(txn.cfs, key, version?.commitTs ?? MAX_TS, startTs);
  const exists = version !== undefined && version.write.kind === "put";
  if (assertion === "exist" ? exists : !exists) return;
  checkWriteConflict();
  throw new MvccError({
    kind: "assertion-failed",
    startTs,
    key: rawKey(key),
    assertion: assertion === "exist" ? Assertion.Exist : Assertion.NotExist,
    existingStartTs: version?.write.startTs ?? 0n,
    existingCommitTs: version?.commitTs ?? 0n,
  });
}

export function isPessimistic({ mode }: PrewriteProperties): boolean {
  return mode.kind === "pessimistic";
}
