// SPDX-License-Identifier: Apache-2.0

import type { SortedRange } from "../sorted_map.ts";
import type { MvccTxn } from "./mvcc_txn.ts";
import { isShared, lockOf, withoutSharedLock } from "./records.ts";
import type { ColumnFamilies } from "./tables.ts";

/**
 * Releases the transaction's pessimistic locks up to `forUpdateTs`. No rollback record is written, so the
 * transaction may lock the keys again.
 */
export function rollbackPessimistic(txn: MvccTxn, keys: readonly Uint8Array[], forUpdateTs: bigint): void {
  for (const key of keys) {
    const record = txn.cfs.lock(key);
    const lock = lockOf(record, txn.startTs);
    if (record === undefined || lock?.kind !== "pessimistic" || lock.forUpdateTs > forUpdateTs) continue;
    txn.putSharedLocks(key, isShared(record) ? withoutSharedLock(record, txn.startTs) : undefined);
  }
}

/** Like {@linkcode rollbackPessimistic}, for all locks in a range. */
export function rollbackPessimisticRange(txn: MvccTxn, range: SortedRange, forUpdateTs: bigint): void {
  const keys = [...txn.cfs.locks.ascending(range)].map(({ key }) => key);
  rollbackPessimistic(txn, keys, forUpdateTs);
}

/**
 * Drops the pessimistic locks of a range, as a leader crash does: TiKV keeps them only in memory. Their
 * transactions detect the loss at prewrite.
 */
export function losePessimisticLocks(cfs: ColumnFamilies, range: SortedRange): void {
  const keys = [...cfs.locks.ascending(range)].flatMap(({ key, value }) =>
    !isShared(value) && value.kind === "pessimistic" ? [key] : []
  );
  cfs.apply(keys.map((key) => ({ column: "lock", key, lock: undefined })));
}
