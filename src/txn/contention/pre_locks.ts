// SPDX-License-Identifier: Apache-2.0
// Pre-locks are provisional, like the fair locks of a statement, and so invisible to an optimistic callback.
// Its commit keeps them, and locks all other keys with forUpdateTs = readTs. It therefore detects the same
// conflicts as an optimistic transaction that began at readTs.
//
// The values in the lock responses serve the callback's reads. They equal the snapshot at readTs unless a
// lock was lost or expired, as in a leader failover, and the key was then written. A prewrite of the locked
// keys fails in that case (`for_update_ts_constraints` and `amend_pessimistic_lock` in TiKV's
// `actions/prewrite.rs`). Every other outcome that the caller can see first passes `confirmLockValues()`. That
// includes the locks without values, since an insert fails if its lock found the key.

import type { Operation } from "../../async/operation/operation.ts";
import { equalBytes } from "../../bytes/compare.ts";
import { KeySet } from "../../bytes/key_map.ts";
import { ALL_KEYS } from "../../bytes/key_range.ts";
import type { Timestamp } from "../../types.ts";
import { MAX_ORDERED_KEYS } from "../pessimistic/ordered_locks.ts";
import type { LockedKey } from "../pessimistic/pessimistic_request.ts";
import { readConflictError } from "../serializable/conflict.ts";
import type { TransactionData } from "../transaction/data.ts";
import type { ReadWriteSet } from "./read_write_set.ts";

export interface PreLockRequest {
  /** Sorted and distinct. */
  readonly keys: readonly Uint8Array[];
  /** The longest wait for one key. */
  readonly waitMs: number;
  readonly returnsValues: boolean;
}

/** Equals the TTL of a small prewrite. */
export const PRE_LOCK_TTL_MS = 3_000;
/** The timeout for locking one batch, so that a silent store cannot block the keys of the others. */
export const MAX_BATCH_MS = 5_000;

/** Adds provisional locks, in key order. Returns those that were not held before. */
export async function preLock(
  { settings, locks }: TransactionData,
  { keys, waitMs, returnsValues }: PreLockRequest,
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
  for (let from = 0; from < keys.length; from += MAX_ORDERED_KEYS) {
    const targets = keys.slice(from, from + MAX_ORDERED_KEYS).map((key) => ({ key, shouldNotExist: false }));
    const deadline = waitMs === Infinity ? undefined : operation.deadline.within(MAX_BATCH_MS);
    locked.push(...await locks.lock(targets, options, operation.fork({ deadline })));
  }
  return locked;
}

/** Whether the values of the locks save the attempt's point reads. Otherwise one BatchGet reads them all. */
export function canServeReads(keys: readonly Uint8Array[], { pointReads }: ReadWriteSet): boolean {
  if (pointReads.length === 0 || keys.length > MAX_ORDERED_KEYS) return false;
  const lockedKeys = new KeySet(keys);
  return pointReads.every((key) => lockedKeys.has(key));
}

/** Moves the read timestamp past the pre-locks. In pessimistic mode they become ordinary locks. */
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
  const { forUpdateTs } = data.locks;
  data.reads.setTs(
    (ts > forUpdateTs ? ts : forUpdateTs) as Timestamp,
    locked,
    new KeySet(prediction.pointReads),
  );
  if (data.settings.isPessimistic) data.locks.doneFair();
}

/** Keeps the pre-locks for the commit, unless they would exceed `maxKeys`. Returns false if they are gone. */
export function adoptLocks({ settings, buffer, locks }: TransactionData): boolean {
  if (settings.isPessimistic || locks.size === 0) return settings.isPessimistic;
  let addedCount = locks.size;
  for (const { key } of buffer.entries(ALL_KEYS, { lockOnly: true })) {
    if (locks.heldLock(key) !== undefined) addedCount--;
  }
  if (buffer.keyCount + addedCount <= settings.maxKeys) locks.doneFair();
  else locks.cancelFair();
  return locks.size > 0;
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
