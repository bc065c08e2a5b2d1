// SPDX-License-Identifier: Apache-2.0

import { lockInfoOf } from "./lock_info.ts";
import type { LockInfoInit } from "./mvcc_error.ts";
import type { MvccTxn } from "./mvcc_txn.ts";
import type { Lock } from "./records.ts";
import { isShared } from "./records.ts";
import type { MissingLockStatus } from "./rollback.ts";
import {
  collapsePrevRollback,
  markRollbackOnMismatchingLock,
  putRollback,
  statusOfRecord,
} from "./rollback.ts";
import type { CommitRecord } from "./versions.ts";
import { commitRecordOf } from "./versions.ts";

/** Either all keys are locked, or one of them determines the outcome of the transaction. */
export type SecondaryStatus =
  | { readonly kind: "locked"; readonly locks: readonly LockInfoInit[] }
  | { readonly kind: "committed"; readonly commitTs: bigint }
  | { readonly kind: "rolled-back" };

/**
 * CheckSecondaryLocks for async commit recovery. Stops at the first key that is not prewritten, and rolls it
 * back unless it has a record of the transaction.
 */
export function checkSecondaryLocks(txn: MvccTxn, keys: readonly Uint8Array[]): SecondaryStatus {
  txn.raiseMaxTs(txn.startTs, "check_secondary_locks");
  const locks: LockInfoInit[] = [];
  for (const key of keys) {
    const record = txn.cfs.lock(key);
    const exclusive = record === undefined || isShared(record) ? undefined : record;
    const own = exclusive?.startTs === txn.startTs ? exclusive : undefined;
    if (own !== undefined && own.kind !== "pessimistic") {
      locks.push(lockInfoOf(key, own));
      continue;
    }
    if (own !== undefined) txn.unlock(key);
    const status = checkSecondaryWithoutLock(txn, key, own === undefined ? exclusive : undefined);
    return status.kind === "committed" ? status : { kind: "rolled-back" };
  }
  return { kind: "locked", locks };
}

function checkSecondaryWithoutLock(
  txn: MvccTxn,
  key: Uint8Array,
  other: Lock | undefined,
): MissingLockStatus {
  const record: CommitRecord = commitRecordOf(txn.cfs, key, txn.startTs);
  if (record.kind !== "none") return statusOfRecord(record);
  if (other !== undefined) markRollbackOnMismatchingLock(txn, key, other, true);
  putRollback(txn, key, true, record);
  collapsePrevRollback(txn, key);
  return { kind: "rolled-back" };
}
