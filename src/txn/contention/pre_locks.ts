// SPDX-License-Identifier: Apache-2.0
// Pre-locks are invisible to the callback. Its commit keeps them, and locks all other keys with forUpdateTs =
// readTs. It therefore detects the same conflicts as a transaction that began at readTs.
//
// The values in the lock responses serve the callback's reads. They equal the snapshot at readTs unless a
// lock was lost or expired, as in a leader failover, and the key was then written. A prewrite of the locked
// keys fails in that case (`for_update_ts_constraints` and `amend_pessimistic_lock` in TiKV's
// `actions/prewrite.rs`). Every other outcome that the caller can see first passes `confirmLockValues()`. That
// includes the locks without values, since an insert fails if its lock found the key.

import type { Operation } from "../../async/operation/operation.ts";
import { compareBytes, equalBytes } from "../../bytes/compare.ts";
import { concatBytes } from "../../bytes/concat.ts";
import { KeySet } from "../../bytes/key_map.ts";
import { utf8Encode } from "../../bytes/utf8.ts";
import type { Timestamp } from "../../types.ts";
import { MAX_ORDERED_KEYS } from "../pessimistic/ordered_locks.ts";
import type { LockedKey } from "../pessimistic/pessimistic_request.ts";
import { readConflictError } from "../serializable/conflict.ts";
import type { TransactionData } from "../transaction/data.ts";
import type { ReadWriteSet } from "./read_write_set.ts";

/** Equals the TTL of a small prewrite, so that a crash blocks the keys no longer than a prewrite would. */
export const PRE_LOCK_TTL_MS = 3_000;
/** The timeout for locking one batch, so that a silent store cannot block the keys of the others. */
export const MAX_BATCH_MS = 5_000;

/** Pre-locks keys in key order, waiting up to `waitMs` for each. Returns the locks that are new. */
export async function preLock(
  { settings, locks }: TransactionData,
  { keys, waitMs, returnsValues }: { keys: readonly Uint8Array[]; waitMs: number; returnsValues: boolean },
  operation: Operation,
): Promise<LockedKey[]> {
  const options = {
    waitMs,
    returnsValues,
    checksExistence: !returnsValues,
    locksOnlyIfExists: false,
    isShared: false,
    isFair: settings.fairLocking,
    isPreLock: true,
  };
  const locked: LockedKey[] = [];
  const targets = keys.toSorted(compareBytes).map((key) => ({ key, shouldNotExist: false }));
  for (let from = 0; from < keys.length; from += MAX_ORDERED_KEYS) {
    const batch = targets.slice(from, from + MAX_ORDERED_KEYS);
    const deadline = waitMs === Infinity ? undefined : operation.deadline.within(MAX_BATCH_MS);
    locked.push(...await locks.lock(batch, options, operation.fork({ deadline })));
  }
  return locked;
}

/** Returns a key next to `keys` that no other transaction needs. As the primary, it is never released early. */
export function privateKeyOf({ txn }: TransactionData, [key]: readonly Uint8Array[]): Uint8Array {
  return concatBytes((key as Uint8Array).subarray(0, 256), utf8Encode(`\0${txn.startTs}`));
}

/** Whether the values of the locks save the attempt's point reads. Otherwise one BatchGet reads them all. */
export function canServeReads(keys: readonly Uint8Array[], { pointReads }: ReadWriteSet): boolean {
  if (pointReads.length === 0 || keys.length > MAX_ORDERED_KEYS) return false;
  const lockedKeys = new KeySet(keys);
  return pointReads.every((key) => lockedKeys.has(key));
}

/** Moves the read timestamp past the pre-locks. */
export async function advanceSnapshot(
  data: TransactionData,
  { locked, prediction }: { readonly locked: readonly LockedKey[]; readonly prediction: ReadWriteSet },
  operation: Operation,
): Promise<void> {
  const hasValues = canServeReads(locked.map(({ target }) => target.key), prediction);
  // A TSO request prolongs the hold on the keys, and is needed only to keep the snapshot of other keys recent.
  const hasOtherKeys = prediction.hasScan || !hasValues || locked.length < prediction.keys.size;
  const ts = hasOtherKeys ? await data.txn.session.oracle.timestamp(operation) : 0n;
  data.assertActive("lock keys");
  const readTs = ts > data.locks.forUpdateTs ? ts : data.locks.forUpdateTs;
  data.reads.setTs(readTs as Timestamp, locked, new KeySet(prediction.pointReads));
}

/** Keeps the pre-locks for the commit, whose prewrite then confirms their values, unless one was replaced. */
export async function adoptPreLocks(data: TransactionData, operation: Operation): Promise<void> {
  data.buffer.liftLimits();
  data.locks.adoptPreLocks();
  for (const { target, forUpdateTs, isCached } of data.reads.lockValues) {
    const isReplaced = data.locks.heldLock(target.key)?.forUpdateTs !== forUpdateTs;
    if (isCached && isReplaced) return await confirmLockValues(data, operation);
  }
}

/** Throws a write conflict if a lock response differs from the snapshot at readTs. */
export async function confirmLockValues(data: TransactionData, operation: Operation): Promise<void> {
  const { reads, txn } = data;
  if (reads.lockValues.length === 0) return;
  const source = data.validationSource(reads.ts, () => Infinity);
  const stored = await source.batchGet(reads.lockValues.map(({ target }) => target.key), operation);
  for (const { target: { key }, exists, value } of reads.lockValues) {
    const current = stored.get(key);
    const isSame = current && value ? equalBytes(current, value) : exists === stored.has(key);
    if (!isSame) throw readConflictError(txn, { key, range: undefined, change: "updated" });
  }
  reads.lockValues = [];
}
