// SPDX-License-Identifier: Apache-2.0
// Acquires and rolls back pessimistic locks (`actions/acquire_pessimistic_lock.rs`,
// `commands/acquire_pessimistic_lock.rs` and `commands/pessimistic_rollback*.rs`).

import type { KeyRange } from "../../bytes/key_range.ts";
import type { ColumnFamilies } from "./column_families.ts";
import { keyIsLocked, rawKey, toLockInfo, writeConflict } from "./lock_info.ts";
import { type LockInfoInit, mvccAbort, MvccError, otherAbort } from "./mvcc_error.ts";
import type { MvccTxn } from "./mvcc_txn.ts";
import {
  isBeforeGcFence,
  isShared,
  type Lock,
  lockOf,
  makeLock,
  MAX_TS,
  previousTs,
  type SharedLocks,
  type Version,
  withoutSharedLock,
  withSharedLock,
} from "./records.ts";
import { checkDataConstraint, lastChangeAfter, latestPut, loadValue } from "./versions.ts";

export interface LockParameters {
  readonly primary: Uint8Array;
  readonly startTs: bigint;
  readonly ttlMs: bigint;
  readonly forUpdateTs: bigint;
  readonly minCommitTs: bigint;
  readonly returnsValues: boolean;
  readonly checksExistence: boolean;
  readonly locksOnlyIfExists: boolean;
  /** Fair locking: locks a key even if it was written after `forUpdateTs`, and reports the conflict. */
  readonly allowsConflict: boolean;
  /** The transaction has no lock yet, so it cannot be part of a deadlock. */
  readonly isFirstLock: boolean;
}

export interface LockKey {
  readonly key: Uint8Array;
  readonly shouldNotExist: boolean;
  readonly isShared: boolean;
}

export type LockResult =
  | { readonly kind: "empty" }
  | { readonly kind: "value"; readonly value: Uint8Array | undefined }
  | { readonly kind: "existence"; readonly exists: boolean }
  | {
    readonly kind: "locked-with-conflict";
    readonly value: Uint8Array | undefined;
    readonly conflictTs: bigint;
  };

export type LockOutcome =
  | { readonly kind: "locked"; readonly results: readonly LockResult[] }
  /** Another transaction holds one of the keys. Nothing was locked. */
  | { readonly kind: "blocked"; readonly key: LockKey; readonly lock: LockInfoInit }
  /**
   * The key's shared locks were marked shrink-only. The caller must apply that write and return KeyIsLocked.
   */
  | { readonly kind: "shrunk"; readonly lock: LockInfoInit };

/** Locks all keys atomically. */
export function acquirePessimisticLocks(
  txn: MvccTxn,
  keys: readonly LockKey[],
  params: LockParameters,
): LockOutcome {
  if (params.allowsConflict && keys.length > 1) {
    throw otherAbort(
      "multiple keys in a single request with allowed_lock_with_conflict set is not allowed",
    );
  }
  const results: LockResult[] = [];
  for (const key of keys) {
    try {
      results.push(acquirePessimisticLock(txn, key, params));
    } catch (error) {
      if (error instanceof NotInShrinkMode) {
        const shared: SharedLocks = { ...error.shared, isShrinkOnly: true };
        txn.clear();
        txn.putLock(key.key, shared, false);
        return { kind: "shrunk", lock: toLockInfo(key.key, shared) };
      }
      if (!(error instanceof MvccError) || error.inner.kind !== "locked") throw error;
      txn.clear();
      return { kind: "blocked", key, lock: error.inner.lock };
    }
  }
  return { kind: "locked", results };
}

/** An exclusive request is blocked by shared locks that are not yet shrink-only. */
class NotInShrinkMode extends Error {
  readonly shared: SharedLocks;

  constructor(shared: SharedLocks) {
    super("key is locked by shared locks without shrink-only flag");
    this.shared = shared;
  }
}

function acquirePessimisticLock(txn: MvccTxn, target: LockKey, params: LockParameters): LockResult {
  const { key, shouldNotExist } = target;
  const { startTs, forUpdateTs, returnsValues, checksExistence } = params;
  if (params.locksOnlyIfExists && !returnsValues) {
    throw mvccAbort("LockIfExistsFailed", { start_ts: startTs, key: rawKey(key) });
  }
  if (shouldNotExist || returnsValues || checksExistence) {
    txn.raiseMaxTs(forUpdateTs, `pessimistic_lock-${startTs}`);
  }
  const record = txn.cfs.lock(key);
  if (record === undefined) return lockNewKey(txn, target, params, undefined);
  if (!isShared(record)) {
    if (target.isShared || record.startTs !== startTs) throw keyIsLocked(key, record);
    return relockKey(txn, target, params, record);
  }
  if (!target.isShared) {
    if (!record.isShrinkOnly) throw new NotInShrinkMode(record);
    throw keyIsLocked(key, record);
  }
  const existingLock = record.locks.get(startTs);
  if (existingLock !== undefined) {
    if (forUpdateTs > existingLock.forUpdateTs) {
      const lock: Lock = { ...newLock(params, forUpdateTs), lastChange: existingLock.lastChange };
      txn.putLock(key, withSharedLock(record, lock), false);
    }
    return toLockResult(params, undefined, undefined);
  }
  if (record.isShrinkOnly) throw keyIsLocked(key, record);
  return lockNewKey(txn, target, params, record);
}

interface Conflict {
  readonly startTs: bigint;
  readonly commitTs: bigint;
}

function lockNewKey(
  txn: MvccTxn,
  target: LockKey,
  params: LockParameters,
  sharedLocks: SharedLocks | undefined,
): LockResult {
  const { cfs } = txn;
  const { key } = target;
  const { startTs } = params;
  let { forUpdateTs } = params;
  let conflict: Conflict | undefined;
  let value: Uint8Array | undefined;
  const newestVersion = cfs.seek(key, MAX_TS);
  if (newestVersion !== undefined) {
    const { commitTs, write } = newestVersion;
    if (commitTs > forUpdateTs) {
      conflict = { startTs: write.startTs, commitTs };
      if (!params.allowsConflict) throw writeConflict(params, key, conflict);
      forUpdateTs = commitTs;
    }
    checkRolledBack(txn, key, newestVersion, startTs);
    try {
      checkDataConstraint(cfs, key, newestVersion, startTs, target.shouldNotExist);
    } catch (error) {
      // Report the conflict instead of AlreadyExist: the client must retry at a newer for_update_ts first.
      throw conflict === undefined ? error : writeConflict(params, key, conflict);
    }
    if (params.returnsValues || params.checksExistence || conflict !== undefined) {
      const put = newestPut(txn, key, newestVersion, startTs);
      if (put !== undefined) value = loadValue(cfs, key, put.write);
    }
  }
  const lock: Lock = {
    ...newLock(params, forUpdateTs),
    lastChange: newestVersion === undefined
      ? { kind: "not-exists" }
      : lastChangeAfter(cfs, key, newestVersion),
    isLockedWithConflict: conflict !== undefined,
  };
  if (target.isShared) txn.putLock(key, withSharedLock(sharedLocks, lock), sharedLocks === undefined);
  else if (!params.locksOnlyIfExists || value !== undefined) txn.putLock(key, lock, true);
  else if (conflict !== undefined) throw writeConflict(params, key, conflict);
  return toLockResult(params, conflict?.commitTs, value);
}

function newestPut(
  txn: MvccTxn,
  key: Uint8Array,
  newestVersion: Version,
  startTs: bigint,
): Version | undefined {
  const { kind } = newestVersion.write;
  if (kind === "put") return isBeforeGcFence(newestVersion.write, startTs) ? newestVersion : undefined;
  return kind === "delete" ? undefined : latestPut(txn.cfs, key, previousTs(newestVersion.commitTs), startTs);
}

/** Handles a key on which the transaction already holds an exclusive lock. */
function relockKey(txn: MvccTxn, target: LockKey, params: LockParameters, existingLock: Lock): LockResult {
  const { cfs } = txn;
  const { key, shouldNotExist } = target;
  const { startTs } = params;
  let { forUpdateTs } = params;
  if (existingLock.kind !== "pessimistic") {
    throw mvccAbort("LockTypeNotMatch", { start_ts: startTs, key: rawKey(key), pessimistic: false });
  }
  let conflictTs: bigint | undefined;
  if (params.allowsConflict && forUpdateTs < existingLock.forUpdateTs) {
    forUpdateTs = existingLock.forUpdateTs;
    conflictTs = forUpdateTs;
  }
  let value: Uint8Array | undefined;
  if (params.returnsValues || conflictTs !== undefined || params.checksExistence || shouldNotExist) {
    const version = latestPut(cfs, key, forUpdateTs, startTs);
    if (version !== undefined) {
      try {
        checkDataConstraint(cfs, key, version, startTs, shouldNotExist);
      } catch (error) {
        const { commitTs, write } = version;
        if (commitTs <= params.forUpdateTs) throw error;
        throw writeConflict(params, key, { startTs: write.startTs, commitTs });
      }
      value = loadValue(cfs, key, version.write);
    }
  }
  if (forUpdateTs > existingLock.forUpdateTs) {
    txn.putLock(key, {
      ...newLock(params, forUpdateTs),
      lastChange: existingLock.lastChange,
      isLockedWithConflict: existingLock.isLockedWithConflict,
    }, false);
  }
  return toLockResult(params, conflictTs, value);
}

/** Rejects a late request from a transaction that was already rolled back on the key. */
function checkRolledBack({ cfs }: MvccTxn, key: Uint8Array, newestVersion: Version, startTs: bigint): void {
  const version = newestVersion.commitTs > startTs ? cfs.seek(key, startTs) : newestVersion;
  if (version?.commitTs !== startTs) return;
  if (version.write.kind !== "rollback" && !version.write.hasOverlappedRollback) return;
  throw mvccAbort("PessimisticLockRolledBack", { start_ts: startTs, key: rawKey(key) });
}

function newLock({ primary, startTs, ttlMs, minCommitTs }: LockParameters, forUpdateTs: bigint): Lock {
  return makeLock({ kind: "pessimistic", primary, startTs, ttlMs, forUpdateTs, minCommitTs });
}

function toLockResult(
  { returnsValues, checksExistence }: LockParameters,
  conflictTs: bigint | undefined,
  value: Uint8Array | undefined,
): LockResult {
  if (conflictTs !== undefined) return { kind: "locked-with-conflict", value, conflictTs };
  if (returnsValues) return { kind: "value", value };
  return checksExistence ? { kind: "existence", exists: value !== undefined } : { kind: "empty" };
}

/**
 * Releases the transaction's pessimistic locks whose for_update_ts is at most `forUpdateTs`. No rollback
 * record is written, so the transaction may lock the keys again.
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
export function rollbackPessimisticRange(txn: MvccTxn, range: KeyRange, forUpdateTs: bigint): void {
  const keys = [...txn.cfs.locks.ascending(range)].map(({ key }) => key);
  rollbackPessimistic(txn, keys, forUpdateTs);
}

/** Drops a range's pessimistic locks, as a leader crash does: TiKV keeps them only in memory. */
export function losePessimisticLocks(cfs: ColumnFamilies, range: KeyRange): void {
  const keys = [...cfs.locks.ascending(range)].flatMap(({ key, value }) =>
    !isShared(value) && value.kind === "pessimistic" ? [key] : []
  );
  cfs.apply(keys.map((key) => ({ column: "lock", key, lock: undefined })));
}
