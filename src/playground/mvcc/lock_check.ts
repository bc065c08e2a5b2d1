// SPDX-License-Identifier: Apache-2.0
// Checks whether a lock blocks a read (`check_ts_conflict` in `components/txn_types`). Unlike in TiKV, reads
// need not check memory locks, because a prewrite is applied synchronously.

import { WriteConflict_Reason } from "../../../gen/kvrpcpb_pb.ts";
import { equalBytes } from "../../bytes/compare.ts";
import { keyIsLocked, rawKey, writeConflict } from "./lock_info.ts";
import { isShared, type LockRecord, MAX_TS } from "./records.ts";

/** `kvrpcpb.IsolationLevel`. */
export type Isolation = "snapshot" | "read-committed" | "read-committed-check-ts";

/** The timestamp and lock hints of a read. */
export interface ReadView {
  readonly ts: bigint;
  readonly isolation: Isolation;
  /** `resolved_locks`: start timestamps of transactions that are rolled back or commit after `ts`. */
  readonly bypassLocks: ReadonlySet<bigint>;
  /** `committed_locks`: start timestamps of transactions that committed at or before `ts`. */
  readonly accessLocks: ReadonlySet<bigint>;
}

/** Throws KeyIsLocked, or WriteConflict under RcCheckTs, if the lock blocks the read. */
export function checkTsConflict(key: Uint8Array, record: LockRecord, view: ReadView): void {
  const { ts, isolation, bypassLocks } = view;
  if (isolation === "read-committed" || isShared(record)) return;
  if (record.kind === "lock" || record.kind === "pessimistic") return;
  if (isolation === "read-committed-check-ts") {
    if (bypassLocks.has(record.startTs)) return;
    const lockHolder = { startTs: record.startTs, commitTs: 0n };
    throw writeConflict(
      { startTs: ts, primary: record.primary },
      key,
      lockHolder,
      WriteConflict_Reason.RcCheckTs,
    );
  }
  if (record.startTs > ts || record.minCommitTs > ts || bypassLocks.has(record.startTs)) return;
  // A read at MAX_TS may ignore a 2PC primary lock, because the transaction has not committed yet. An async
  // commit or 1PC transaction may already be committed.
  const isUncommittedPrimary = equalBytes(rawKey(key), record.primary) && !record.usesAsyncCommit &&
    !record.usesOnePc;
  if (ts === MAX_TS && isUncommittedPrimary) return;
  throw keyIsLocked(key, record);
}
