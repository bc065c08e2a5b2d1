// SPDX-License-Identifier: Apache-2.0
// Rolls back a transaction on one key (`actions/check_txn_status.rs` and `actions/cleanup.rs`).

import { Panic } from "../errors.ts";
import { isPrimary, keyIsLocked, rawKey } from "./lock_info.ts";
import { MvccError } from "./mvcc_error.ts";
import type { MvccTxn } from "./mvcc_txn.ts";
import {
  isProtectedRollback,
  isShared,
  type Lock,
  makeRollback,
  physicalOf,
  type SharedLocks,
  withoutSharedLock,
  type Write,
} from "./records.ts";
import { type CommitRecord, getTxnCommitRecord } from "./versions.ts";

/** The status of a transaction on a key where it holds no lock. */
export type MissingLockStatus =
  | { readonly kind: "committed"; readonly commitTs: bigint }
  | { readonly kind: "rolled-back" }
  /** No record was found, and a rollback has now been written. */
  | { readonly kind: "lock-not-exist" }
  /** No record was found, and nothing was written. */
  | { readonly kind: "do-nothing" };

/** The action if a key has neither a lock nor a write record of the transaction. */
export type MissingLockAction = "rollback" | "protected-rollback" | "error";

/** Removes the lock, which must be the transaction's, and writes a rollback record. */
export function rollbackLock(txn: MvccTxn, key: Uint8Array, lock: Lock, shouldCollapse: boolean): void {
  const record = getTxnCommitRecord(txn.cfs, key, txn.startTs);
  assertNotCommitted(record, key, txn.startTs);
  if (record.kind === "none") {
    if (lock.kind === "put" && lock.shortValue === undefined) txn.deleteValue(key, lock.startTs);
    // The primary's rollback record determines the transaction's status, so it must not be collapsed.
    const isProtected = isPrimary(key, lock.primary) || lock.generation > 0n;
    putRollback(txn, key, isProtected, record);
    if (shouldCollapse) collapsePrevRollback(txn, key);
  }
  txn.unlock(key);
}

/** Like {@linkcode rollbackLock}, for one of the shared locks on a key. */
export function rollbackSharedLock(
  txn: MvccTxn,
  key: Uint8Array,
  shared: SharedLocks,
  shouldCollapse: boolean,
): void {
  if (!shared.locks.has(txn.startTs)) return;
  const record = getTxnCommitRecord(txn.cfs, key, txn.startTs);
  assertNotCommitted(record, key, txn.startTs);
  if (record.kind === "none") {
    putRollback(txn, key, false, record);
    if (shouldCollapse) collapsePrevRollback(txn, key);
  }
  txn.putSharedLocks(key, withoutSharedLock(shared, txn.startTs));
}

/** Rolls back the transaction on a key, with or without its lock. A `currentTs` of 0 skips the TTL check. */
export function cleanup(txn: MvccTxn, key: Uint8Array, currentTs: bigint, isProtected: boolean): void {
  const { startTs } = txn;
  const record = txn.lock(key);
  if (record !== undefined && isShared(record)) {
    const existingLock = record.locks.get(startTs);
    if (existingLock !== undefined) {
      assertExpired(key, existingLock, record, currentTs);
      return rollbackSharedLock(txn, key, record, !isProtected);
    }
  } else if (record?.startTs === startTs) {
    assertExpired(key, record, record, currentTs);
    return rollbackLock(txn, key, record, !isProtected);
  }
  const mismatchingLock = record === undefined || isShared(record) ? undefined : record;
  const action = isProtected ? "protected-rollback" : "rollback";
  const status = checkTxnStatusMissingLock(txn, key, {
    mismatchingLock,
    action,
    isResolvingPessimisticLock: false,
  });
  if (status.kind === "committed") {
    throw new MvccError({ kind: "committed", startTs, commitTs: status.commitTs, key: rawKey(key) });
  }
}

function assertExpired(key: Uint8Array, lock: Lock, record: Lock | SharedLocks, currentTs: bigint): void {
  if (currentTs === 0n || physicalOf(lock.startTs) + lock.ttlMs < physicalOf(currentTs)) return;
  throw keyIsLocked(key, record);
}

/** Determines the status from the write CF, and applies `action` if there is no record. */
export function checkTxnStatusMissingLock(
  txn: MvccTxn,
  key: Uint8Array,
  { mismatchingLock, action, isResolvingPessimisticLock }: {
    /** The lock of another transaction on the key. */
    readonly mismatchingLock: Lock | undefined;
    readonly action: MissingLockAction;
    readonly isResolvingPessimisticLock: boolean;
  },
): MissingLockStatus {
  const { startTs } = txn;
  const record = getTxnCommitRecord(txn.cfs, key, startTs);
  if (record.kind !== "none") return statusOfRecord(record);
  if (action === "error") throw new MvccError({ kind: "txn-not-found", startTs, key: rawKey(key) });
  if (isResolvingPessimisticLock) return { kind: "do-nothing" };
  const isProtected = action === "protected-rollback";
  if (!isProtected) collapsePrevRollback(txn, key);
  if (mismatchingLock !== undefined && record.overlapped === undefined) {
    markRollbackOnMismatchingLock(txn, key, mismatchingLock, isProtected);
  }
  putRollback(txn, key, isProtected, record);
  return { kind: "lock-not-exist" };
}

export function statusOfRecord(record: Exclude<CommitRecord, { readonly kind: "none" }>): MissingLockStatus {
  return record.kind === "own" && record.write.kind !== "rollback"
    ? { kind: "committed", commitTs: record.commitTs }
    : { kind: "rolled-back" };
}

/**
 * Records the rollback in another transaction's async commit lock. Otherwise a commit at exactly this
 * timestamp would overwrite the rollback record.
 */
export function markRollbackOnMismatchingLock(
  txn: MvccTxn,
  key: Uint8Array,
  lock: Lock,
  isProtected: boolean,
): void {
  if (!isProtected || txn.startTs < lock.minCommitTs || !lock.usesAsyncCommit) return;
  txn.putLock(key, { ...lock, rollbackTs: [...lock.rollbackTs, txn.startTs] }, false);
}

/**
 * Writes the rollback record. If another transaction committed at this start timestamp, its commit record is
 * kept; a protected rollback sets `hasOverlappedRollback` on it.
 */
export function putRollback(
  txn: MvccTxn,
  key: Uint8Array,
  isProtected: boolean,
  { overlapped }: Extract<CommitRecord, { readonly kind: "none" }>,
): void {
  if (overlapped === undefined) {
    txn.putWrite(key, txn.startTs, makeRollback(txn.startTs, isProtected));
  } else if (isProtected) {
    const { write, gcFence } = overlapped;
    const overlappedWrite: Write = { ...write, hasOverlappedRollback: true, gcFence };
    txn.putWrite(key, txn.startTs, overlappedWrite);
  }
}

/** Deletes the previous rollback record unless it is protected; only the latest is needed. */
export function collapsePrevRollback(txn: MvccTxn, key: Uint8Array): void {
  const previousVersion = txn.cfs.seek(key, txn.startTs);
  if (
    previousVersion === undefined || previousVersion.write.kind !== "rollback" ||
    isProtectedRollback(previousVersion.write)
  ) return;
  txn.deleteWrite(key, previousVersion.commitTs);
}

/**
 * TiKV panics if a key has both a lock and a commit record of one transaction. Two transactions with the same
 * start timestamp can cause that, as can a lock request that arrives after the commit.
 */
function assertNotCommitted(record: CommitRecord, key: Uint8Array, startTs: bigint): void {
  if (record.kind !== "own" || record.write.kind === "rollback") return;
  throw new Panic(`txn record found but not expected: ${startTs} on [${[...rawKey(key)].join(", ")}]`);
}
