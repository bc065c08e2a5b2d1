// SPDX-License-Identifier: Apache-2.0
// Commit, BatchRollback and ResolveLock (`actions/commit.rs`, `commands/rollback.rs`,
// `commands/resolve_lock*.rs`).

import type { KeyRange } from "../../bytes/key_range.ts";
import { collectMvccInfo, isPrimary, rawKey } from "./lock_info.ts";
import { invalidTso, MvccError } from "./mvcc_error.ts";
import type { MvccTxn } from "./mvcc_txn.ts";
import { isShared, lockOf, withoutSharedLock, writeOfLock } from "./records.ts";
import { cleanup } from "./rollback.ts";
import { getTxnCommitRecord } from "./versions.ts";

/** The `commit_role` of the request. It only selects whether an error carries MVCC debug info. */
export type CommitRole = "primary" | "secondary" | undefined;

export function commitKeys(
  txn: MvccTxn,
  keys: readonly Uint8Array[],
  commitTs: bigint,
  role: CommitRole,
): void {
  if (commitTs <= txn.startTs) throw invalidTso(txn.startTs, commitTs);
  for (const key of keys) commitKey(txn, key, commitTs, role);
}

export function rollbackKeys(txn: MvccTxn, keys: readonly Uint8Array[]): void {
  for (const key of keys) cleanup(txn, key, 0n, false);
}

/** ResolveLockLite: commits the keys, or rolls them back if `commitTs` is 0. */
export function resolveKeys(txn: MvccTxn, keys: readonly Uint8Array[], commitTs: bigint): void {
  if (commitTs === 0n) return rollbackKeys(txn, keys);
  for (const key of keys) commitKey(txn, key, commitTs, undefined);
}

/**
 * ResolveLock: resolves every lock of the given transactions in a range. `txnStatus` maps each start
 * timestamp to a commit timestamp, or to 0 for a rollback. Returns the transactions for which at least one
 * key was committed.
 */
export function resolveRange(
  txn: MvccTxn,
  range: KeyRange,
  txnStatus: ReadonlyMap<bigint, bigint>,
): ReadonlyMap<bigint, bigint> {
  const committed = new Map<bigint, bigint>();
  for (const { key, value: record } of txn.cfs.locks.ascending(range)) {
    const locks = isShared(record) ? [...record.locks.values()] : [record];
    for (const lock of locks) {
      const commitTs = txnStatus.get(lock.startTs);
      if (commitTs === undefined) continue;
      txn.startTs = lock.startTs;
      if (commitTs === 0n) {
        cleanup(txn, key, 0n, false);
      } else if (commitTs > lock.startTs) {
        commitKey(txn, key, commitTs, undefined);
        committed.set(lock.startTs, commitTs);
      } else {
        throw invalidTso(lock.startTs, commitTs);
      }
    }
  }
  return committed;
}

function commitKey(txn: MvccTxn, key: Uint8Array, commitTs: bigint, role: CommitRole): void {
  const { startTs, cfs } = txn;
  const record = txn.lock(key);
  const lock = lockOf(record, startTs);
  if (record === undefined || lock === undefined) return checkCommitted(txn, key, commitTs, role);
  if (commitTs < lock.minCommitTs) {
    throw new MvccError({
      kind: "commit-ts-expired",
      startTs,
      commitTs,
      key: rawKey(key),
      minCommitTs: lock.minCommitTs,
      mvcc: isPrimary(key, lock.primary) ? undefined : collectMvccInfo(cfs, key),
    });
  }
  const remainingLocks = isShared(record) ? withoutSharedLock(record, startTs) : undefined;
  if (lock.kind === "pessimistic") return txn.putSharedLocks(key, remainingLocks);
  const write = writeOfLock(lock);
  const hasOverlappedRollback = lock.rollbackTs.includes(commitTs);
  txn.putWrite(key, commitTs, hasOverlappedRollback ? { ...write, hasOverlappedRollback: true } : write);
  txn.putSharedLocks(key, remainingLocks, commitTs);
}

/** Handles a commit whose lock is missing: throws TxnLockNotFound unless the key is already committed. */
function checkCommitted(txn: MvccTxn, key: Uint8Array, commitTs: bigint, role: CommitRole): void {
  const { startTs, cfs } = txn;
  const record = getTxnCommitRecord(cfs, key, startTs);
  if (record.kind === "own" && record.write.kind !== "rollback") return;
  throw new MvccError({
    kind: "lock-not-found",
    startTs,
    commitTs,
    key: rawKey(key),
    mvcc: role === "secondary" ? collectMvccInfo(cfs, key) : undefined,
  });
}
