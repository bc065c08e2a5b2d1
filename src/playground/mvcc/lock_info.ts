// SPDX-License-Identifier: Apache-2.0
// Converts locks and versions to `kvrpcpb` messages.

import type { MessageInitShape } from "@bufbuild/protobuf";
import {
  type MvccInfoSchema,
  type MvccLockSchema,
  type MvccWriteSchema,
  Op,
  WriteConflict_Reason,
} from "../../../gen/kvrpcpb_pb.ts";
import { equalBytes } from "../../bytes/compare.ts";
import { decodeBytes } from "../../bytes/memcomparable.ts";
import type { ColumnFamilies } from "./column_families.ts";
import { type LockInfoInit, MvccError } from "./mvcc_error.ts";
import {
  isShared,
  type LastChange,
  type Lock,
  type LockKind,
  type LockRecord,
  type Version,
  type WriteKind,
} from "./records.ts";

const LOCK_OPS: Readonly<Record<LockKind, Op>> = {
  put: Op.Put,
  delete: Op.Del,
  lock: Op.Lock,
  pessimistic: Op.PessimisticLock,
};

const WRITE_OPS: Readonly<Record<WriteKind, Op>> = {
  put: Op.Put,
  delete: Op.Del,
  lock: Op.Lock,
  rollback: Op.Rollback,
};

/** Decodes a memcomparable key to the user key. */
export function rawKey(encoded: Uint8Array): Uint8Array {
  return decodeBytes(encoded);
}

export function isPrimary(encoded: Uint8Array, primary: Uint8Array): boolean {
  return equalBytes(rawKey(encoded), primary);
}

/**
 * Converts a lock record to `LockInfo`. Shared locks go in the `shared_lock_infos` of a wrapper without a
 * start timestamp.
 */
export function toLockInfo(key: Uint8Array, record: LockRecord): LockInfoInit {
  if (!isShared(record)) return singleLockInfo(rawKey(key), record);
  const userKey = rawKey(key);
  return {
    lockType: Op.SharedLock,
    key: userKey,
    sharedLockInfos: [...record.locks.values()].map((lock) => singleLockInfo(userKey, lock)),
  };
}

export function keyIsLocked(key: Uint8Array, record: LockRecord): MvccError {
  return new MvccError({ kind: "locked", lock: toLockInfo(key, record) });
}

/** The WriteConflict error for a transaction that conflicts with `conflictingTxn` on an encoded key. */
export function writeConflict(
  { startTs, primary }: Pick<Lock, "startTs" | "primary">,
  key: Uint8Array,
  conflictingTxn: { readonly startTs: bigint; readonly commitTs: bigint },
  reason: WriteConflict_Reason = WriteConflict_Reason.PessimisticRetry,
): MvccError {
  const conflict = {
    conflictStartTs: conflictingTxn.startTs,
    conflictCommitTs: conflictingTxn.commitTs,
    reason,
  };
  return new MvccError({ kind: "write-conflict", startTs, primary, key: rawKey(key), ...conflict });
}

function singleLockInfo(key: Uint8Array, lock: Lock): LockInfoInit {
  return {
    key,
    primaryLock: lock.primary,
    lockVersion: lock.startTs,
    lockTtl: lock.ttlMs,
    txnSize: lock.txnSize,
    lockType: LOCK_OPS[lock.kind],
    lockForUpdateTs: lock.forUpdateTs,
    useAsyncCommit: lock.usesAsyncCommit,
    minCommitTs: lock.minCommitTs,
    secondaries: [...lock.secondaries],
  };
}

/** The lock, writes and values of a key, for debugging (`MvccInfo::into_proto`). */
export function collectMvccInfo(
  cfs: ColumnFamilies,
  key: Uint8Array,
): MessageInitShape<typeof MvccInfoSchema> {
  const record = cfs.lock(key);
  const lock = record !== undefined && isShared(record) ? [...record.locks.values()][0] : record;
  return {
    ...(lock === undefined ? {} : { lock: mvccLock(lock) }),
    writes: [...cfs.versions(key)].reverse().map(mvccWrite),
    values: cfs.values(key).map(([startTs, value]) => ({ startTs, value })),
  };
}

/** TiKV reports only these fields of a lock. */
function mvccLock(lock: Lock): MessageInitShape<typeof MvccLockSchema> {
  return {
    type: LOCK_OPS[lock.kind],
    startTs: lock.startTs,
    primary: lock.primary,
    ...(lock.shortValue === undefined ? {} : { shortValue: lock.shortValue }),
    ...lastChangeFields(lock.lastChange),
  };
}

/**
 * Omits `last_change_ts` and `versions_to_last_change`, which TiKV always returns as zero for a write record.
 */
function mvccWrite({ commitTs, write }: Version): MessageInitShape<typeof MvccWriteSchema> {
  return {
    type: WRITE_OPS[write.kind],
    startTs: write.startTs,
    commitTs,
    ...(write.shortValue === undefined ? {} : { shortValue: write.shortValue }),
    hasOverlappedRollback: write.hasOverlappedRollback,
    ...(write.gcFence === undefined ? {} : { hasGcFence: true, gcFence: write.gcFence }),
  };
}

function lastChangeFields(
  change: LastChange | undefined,
): { lastChangeTs?: bigint; versionsToLastChange?: bigint } {
  if (change === undefined) return {};
  return change.kind === "exists"
    ? { lastChangeTs: change.ts, versionsToLastChange: change.versions }
    : { versionsToLastChange: 1n };
}
