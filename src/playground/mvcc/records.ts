// SPDX-License-Identifier: Apache-2.0
// The records of TiKV's lock and write column families (`components/txn_types`). They are immutable.

import { Panic } from "../errors.ts";

/** The largest timestamp; a read at it sees the latest data. */
export const MAX_TS = 0xffff_ffff_ffff_ffffn;

/** `TimeStamp::next`, which panics on overflow. */
export function nextTs(ts: bigint): bigint {
  if (ts === MAX_TS) throw new Panic("assertion failed: self.0 < u64::MAX");
  return ts + 1n;
}

/** `TimeStamp::prev`, which panics on underflow. */
export function previousTs(ts: bigint): bigint {
  if (ts === 0n) throw new Panic("assertion failed: self.0 > 0");
  return ts - 1n;
}

/** Values up to this size are inlined in the lock and the write record. */
export const SHORT_VALUE_MAX_BYTES = 255;

export function physicalOf(ts: bigint): bigint {
  return ts >> 18n;
}

/** TiKV's `LastChange`: a pointer from a Lock record to the key's latest put or delete. */
export type LastChange =
  | { readonly kind: "exists"; readonly ts: bigint; readonly versions: bigint }
  | { readonly kind: "not-exists" };

/** TiKV's `LockType`. */
export type LockKind = "put" | "delete" | "lock" | "pessimistic";

/** The lock of one transaction on one key. */
export interface Lock {
  readonly kind: LockKind;
  /** The user key, not encoded. */
  readonly primary: Uint8Array;
  readonly startTs: bigint;
  readonly ttlMs: bigint;
  readonly shortValue: Uint8Array | undefined;
  /** Non-zero for pessimistic transactions. */
  readonly forUpdateTs: bigint;
  readonly txnSize: bigint;
  readonly minCommitTs: bigint;
  readonly usesAsyncCommit: boolean;
  readonly usesOnePc: boolean;
  /** The secondary keys of an async commit; set only on the primary. */
  readonly secondaries: readonly Uint8Array[];
  /**
   * The start timestamps of other transactions that were rolled back on this key while it was locked. A
   * commit at one of these timestamps must set `hasOverlappedRollback`.
   */
  readonly rollbackTs: readonly bigint[];
  readonly lastChange: LastChange | undefined;
  readonly txnSource: bigint;
  readonly isLockedWithConflict: boolean;
  /** The flush generation in a pipelined transaction; otherwise 0. */
  readonly generation: bigint;
}

/** The shared locks on a key, by start timestamp. They block only writers. */
export interface SharedLocks {
  /** An exclusive lock request is waiting, so no new shared lock is granted. */
  readonly isShrinkOnly: boolean;
  readonly locks: ReadonlyMap<bigint, Lock>;
}

/** A value of the lock CF. */
export type LockRecord = Lock | SharedLocks;

/** TiKV's `WriteType`. */
export type WriteKind = "put" | "delete" | "lock" | "rollback";

/** A value of the write CF, keyed by commit timestamp. */
export interface Write {
  readonly kind: WriteKind;
  readonly startTs: bigint;
  readonly shortValue: Uint8Array | undefined;
  /** Also records the rollback of the transaction that started at this record's commit timestamp. */
  readonly hasOverlappedRollback: boolean;
  /**
   * The commit timestamp of the next put or delete at the time the overlapped rollback was written; 0 if
   * there was none.
   */
  readonly gcFence: bigint | undefined;
  readonly lastChange: LastChange | undefined;
  readonly txnSource: bigint;
}

export interface Version {
  readonly commitTs: bigint;
  readonly write: Write;
}

/** The short value that marks a rollback as protected from collapsing. */
const PROTECTED_ROLLBACK_VALUE: Uint8Array = new Uint8Array([0x70]);

export function isShared(record: LockRecord): record is SharedLocks {
  return "locks" in record;
}

export function makeLock(
  fields: Pick<Lock, "kind" | "primary" | "startTs" | "ttlMs"> & Partial<Lock>,
): Lock {
  return {
    shortValue: undefined,
    forUpdateTs: 0n,
    txnSize: 0n,
    minCommitTs: 0n,
    usesAsyncCommit: false,
    usesOnePc: false,
    secondaries: [],
    rollbackTs: [],
    lastChange: undefined,
    txnSource: 0n,
    isLockedWithConflict: false,
    generation: 0n,
    ...fields,
  };
}

export function makeWrite(fields: Pick<Write, "kind" | "startTs"> & Partial<Write>): Write {
  return {
    shortValue: undefined,
    hasOverlappedRollback: false,
    gcFence: undefined,
    lastChange: undefined,
    txnSource: 0n,
    ...fields,
  };
}

export function makeRollback(startTs: bigint, isProtected: boolean): Write {
  return makeWrite({
    kind: "rollback",
    startTs,
    shortValue: isProtected ? PROTECTED_ROLLBACK_VALUE : undefined,
  });
}

export function isProtectedRollback(write: Write): boolean {
  return write.kind === "rollback" && write.shortValue !== undefined;
}

/** The write record that commits a lock. The lock must not be pessimistic. */
export function writeOfLock(lock: Lock): Write {
  if (lock.kind === "pessimistic") throw new RangeError("Cannot commit a pessimistic lock");
  return makeWrite({
    kind: lock.kind,
    startTs: lock.startTs,
    shortValue: lock.shortValue,
    lastChange: lock.lastChange,
    txnSource: lock.txnSource,
  });
}

/** Whether the record is valid at `readTs`: it has no GC fence, or the fence is after `readTs`. */
export function isBeforeGcFence({ gcFence }: Write, readTs: bigint): boolean {
  return gcFence === undefined || gcFence === 0n || gcFence > readTs;
}

/** Finds a transaction's lock in an exclusive or shared record. */
export function lockOf(record: LockRecord | undefined, startTs: bigint): Lock | undefined {
  if (record === undefined) return undefined;
  if (isShared(record)) return record.locks.get(startTs);
  return record.startTs === startTs ? record : undefined;
}

/** Adds or replaces one transaction's shared lock. */
export function withSharedLock(shared: SharedLocks | undefined, lock: Lock): SharedLocks {
  const locks = new Map(shared?.locks ?? []);
  locks.set(lock.startTs, lock);
  return { isShrinkOnly: shared?.isShrinkOnly ?? false, locks };
}

/** Removes one transaction's shared lock; undefined if none remains. */
export function withoutSharedLock(shared: SharedLocks, startTs: bigint): SharedLocks | undefined {
  const locks = new Map(shared.locks);
  locks.delete(startTs);
  return locks.size === 0 ? undefined : { ...shared, locks };
}
