// SPDX-License-Identifier: Apache-2.0
// CheckTxnStatus, CheckSecondaryLocks and TxnHeartBeat (`commands/check_txn_status.rs`,
// `check_secondary_locks.rs` and `txn_heart_beat.rs`).

import { isPrimary, rawKey, toLockInfo } from "./lock_info.ts";
import { type LockInfoInit, MvccError } from "./mvcc_error.ts";
import type { MvccTxn } from "./mvcc_txn.ts";
import { isShared, type Lock, MAX_TS, physicalOf } from "./records.ts";
import {
  checkTxnStatusMissingLock,
  collapsePrevRollback,
  markRollbackOnMismatchingLock,
  type MissingLockStatus,
  putRollback,
  rollbackLock,
  statusOfRecord,
} from "./rollback.ts";
import { type CommitRecord, getTxnCommitRecord } from "./versions.ts";

/** The status of a transaction according to its primary key. */
export type MvccTxnStatus =
  | MissingLockStatus
  | { readonly kind: "alive"; readonly lock: Lock; readonly isMinCommitTsPushed: boolean }
  /** The lock had expired, and this request rolled it back. */
  | { readonly kind: "expired" }
  /** The expired pessimistic lock was released; the transaction itself may continue. */
  | { readonly kind: "pessimistic-rolled-back" };

export interface StatusRequest {
  readonly callerStartTs: bigint;
  readonly currentTs: bigint;
  readonly rollsBackIfMissing: boolean;
  /** `force_sync_commit`: treats an async commit lock as a 2PC lock. */
  readonly forcesSyncCommit: boolean;
  readonly isResolvingPessimisticLock: boolean;
  readonly verifiesPrimary: boolean;
}

/**
 * Returns the transaction's status from its primary key, and rolls the transaction back if the primary lock
 * has expired.
 */
export function checkTxnStatus(txn: MvccTxn, key: Uint8Array, request: StatusRequest): MvccTxnStatus {
  const { currentTs, callerStartTs } = request;
  for (const ts of [txn.startTs, currentTs, callerStartTs]) txn.raiseMaxTs(ts, "check_txn_status");
  const record = txn.cfs.lock(key);
  if (record !== undefined && isShared(record)) {
    throw new MvccError({ kind: "primary-mismatch", lock: toLockInfo(key, record) });
  }
  if (record?.startTs === txn.startTs) return statusOfLock(txn, key, record, request);
  return checkTxnStatusMissingLock(txn, key, {
    mismatchingLock: record,
    action: request.rollsBackIfMissing ? "protected-rollback" : "error",
    isResolvingPessimisticLock: request.isResolvingPessimisticLock,
  });
}

function statusOfLock(txn: MvccTxn, key: Uint8Array, lock: Lock, request: StatusRequest): MvccTxnStatus {
  if (request.verifiesPrimary && !isPrimary(key, lock.primary)) {
    return handlePrimaryMismatch(txn, key, lock, request);
  }
  if (lock.usesAsyncCommit && !request.forcesSyncCommit) {
    return { kind: "alive", lock, isMinCommitTsPushed: false };
  }
  const { callerStartTs, currentTs } = request;
  const isExpired = physicalOf(lock.startTs) + lock.ttlMs < physicalOf(currentTs);
  if (lock.kind === "pessimistic") {
    if (lock.isLockedWithConflict) {
      // A lock acquired with a conflict may come from a delayed request of a transaction that has already
      // finished.
      const record = getTxnCommitRecord(txn.cfs, key, txn.startTs);
      if (record.kind !== "none") {
        txn.unlock(key);
        return statusOfRecord(record);
      }
    }
    if (isExpired && request.isResolvingPessimisticLock) {
      txn.unlock(key);
      return { kind: "pessimistic-rolled-back" };
    }
  }
  if (isExpired) {
    rollbackLock(txn, key, lock, true);
    return { kind: "expired" };
  }
  let updatedLock = lock;
  if (lock.minCommitTs !== 0n && callerStartTs !== MAX_TS && callerStartTs >= lock.minCommitTs) {
    // Push min_commit_ts, so that the reader can ignore the lock: the transaction must commit after the read.
    const minCommitTs = callerStartTs + 1n < currentTs ? currentTs : callerStartTs + 1n;
    updatedLock = { ...lock, minCommitTs };
    txn.putLock(key, updatedLock, false);
  }
  const isMinCommitTsPushed = callerStartTs === MAX_TS ||
    (callerStartTs !== 0n && updatedLock.minCommitTs > callerStartTs);
  return { kind: "alive", lock: updatedLock, isMinCommitTsPushed };
}

/**
 * Handles a lock whose primary is not the requested key, which happens if the transaction changed its
 * primary.
 */
function handlePrimaryMismatch(
  txn: MvccTxn,
  key: Uint8Array,
  lock: Lock,
  request: StatusRequest,
): MvccTxnStatus {
  if (request.isResolvingPessimisticLock || lock.kind !== "pessimistic") {
    throw new MvccError({ kind: "primary-mismatch", lock: toLockInfo(key, lock) });
  }
  const status = checkTxnStatusMissingLock(txn, key, {
    mismatchingLock: undefined,
    action: request.rollsBackIfMissing ? "protected-rollback" : "error",
    isResolvingPessimisticLock: false,
  });
  txn.unlock(key);
  return status;
}

/** Extends the TTL of the primary lock and returns the lock. */
export function heartBeat(
  txn: MvccTxn,
  key: Uint8Array,
  adviseTtlMs: bigint,
  minCommitTs: bigint,
): Lock {
  const record = txn.cfs.lock(key);
  if (record !== undefined && isShared(record) && record.locks.has(txn.startTs)) {
    throw new MvccError({ kind: "primary-mismatch", lock: toLockInfo(key, record) });
  }
  if (record === undefined || isShared(record) || record.startTs !== txn.startTs) {
    throw new MvccError({ kind: "txn-not-found", startTs: txn.startTs, key: rawKey(key) });
  }
  let lock = record;
  if (lock.ttlMs < adviseTtlMs) lock = { ...lock, ttlMs: adviseTtlMs };
  // Only pipelined transactions run long enough for readers to need an updated min_commit_ts.
  const isPipelined = !lock.usesAsyncCommit && lock.generation > 0n;
  if (isPipelined && minCommitTs > 0n && lock.minCommitTs < minCommitTs) lock = { ...lock, minCommitTs };
  if (lock !== record) txn.putLock(key, lock, false);
  return lock;
}

/**
 * The result of CheckSecondaryLocks. Unless all keys are locked, the transaction is committed or rolled back.
 */
export type SecondaryStatus =
  | { readonly kind: "locked"; readonly locks: readonly LockInfoInit[] }
  | { readonly kind: "committed"; readonly commitTs: bigint }
  | { readonly kind: "rolled-back" };

/**
 * CheckSecondaryLocks for async commit recovery. Stops at the first key without a prewrite lock, and writes a
 * rollback record there unless the transaction already has a commit or rollback record on that key.
 */
export function checkSecondaryLocks(txn: MvccTxn, keys: readonly Uint8Array[]): SecondaryStatus {
  txn.raiseMaxTs(txn.startTs, "check_secondary_locks");
  const locks: LockInfoInit[] = [];
  for (const key of keys) {
    const record = txn.cfs.lock(key);
    const exclusiveLock = record === undefined || isShared(record) ? undefined : record;
    const txnLock = exclusiveLock?.startTs === txn.startTs ? exclusiveLock : undefined;
    if (txnLock !== undefined && txnLock.kind !== "pessimistic") {
      locks.push(toLockInfo(key, txnLock));
      continue;
    }
    if (txnLock !== undefined) txn.unlock(key);
    const status = checkSecondaryWithoutLock(txn, key, txnLock === undefined ? exclusiveLock : undefined);
    return status.kind === "committed" ? status : { kind: "rolled-back" };
  }
  return { kind: "locked", locks };
}

function checkSecondaryWithoutLock(
  txn: MvccTxn,
  key: Uint8Array,
  mismatchingLock: Lock | undefined,
): MissingLockStatus {
  const record: CommitRecord = getTxnCommitRecord(txn.cfs, key, txn.startTs);
  if (record.kind !== "none") return statusOfRecord(record);
  if (mismatchingLock !== undefined) markRollbackOnMismatchingLock(txn, key, mismatchingLock, true);
  putRollback(txn, key, true, record);
  collapsePrevRollback(txn, key);
  return { kind: "rolled-back" };
}
