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
import { physicalMsOf, type Timestamp } from "../../types.ts";
import { elapsedMsOf } from "../context.ts";
import { MAX_ORDERED_KEYS } from "../pessimistic/ordered_locks.ts";
import { type LockedKey, PLAIN_LOCK } from "../pessimistic/pessimistic_request.ts";
import { readConflictError } from "../serializable/conflict.ts";
import type { TransactionData } from "../transaction/data.ts";
import type { ReadWriteSet } from "./prediction.ts";
import { LOCK_WAIT_MS } from "./stalled_keys.ts";

/** Equals the TTL of a small prewrite, so that a crash blocks the keys no longer than a prewrite would. */
export const PRE_LOCK_TTL_MS = 3_000;
/** The timeout for locking one batch, so that a silent store cannot block the keys of the others. */
export const MAX_BATCH_MS = 5_000;

export interface PreLockOptions {
  readonly operation: Operation;
  /** Locked one after the other, each in key order. */
  readonly groups: readonly Uint8Array[][];
  readonly prediction: ReadWriteSet;
  readonly hasPrivatePrimary: boolean;
  /** The pre-locks that an earlier call acquired and that are still held. */
  readonly kept: readonly LockedKey[];
  /** A key that is locked before the groups. */
  readonly stall: {
    readonly key: Uint8Array;
    readonly waitMs: number;
    readonly onLocked: (locks: LockedKey[]) => void;
  } | undefined;
}

/** Acquires the pre-locks, and moves the read timestamp past them. */
export async function preLock(data: TransactionData, options: PreLockOptions): Promise<void> {
  const { txn, settings: { fairLocking: isFair }, locks, reads } = data;
  const { operation, groups, kept, stall, prediction, prediction: { pointReads } } = options;
  const keys = new KeySet(groups.flat());
  // Request values only if they save all the point reads. Otherwise one BatchGet reads them.
  const returnsValues = pointReads.length > 0 && keys.size <= MAX_ORDERED_KEYS &&
    pointReads.every((key) => keys.has(key));
  const base = {
    ...PLAIN_LOCK,
    returnsValues,
    checksExistence: !returnsValues,
    isFair,
  };
  // After a stall, the other keys probably have queues too, and a release would cost another turn.
  const keyWaitMs = stall === undefined ? LOCK_WAIT_MS : 2 * LOCK_WAIT_MS;
  const lock = (batch: readonly Uint8Array[], waitMs = keyWaitMs): Promise<LockedKey[]> => {
    const targets = batch.map((key) => ({ key, shouldNotExist: false }));
    const deadline = operation.deadline.within(MAX_BATCH_MS);
    const recentTs = locks.forUpdateTs === 0n ? txn.startTs : undefined;
    return locks.lock(targets, { ...base, waitMs, recentTs, isPreLock: true }, operation.fork({ deadline }));
  };
  const [first = stall?.key] = keys;
  if (options.hasPrivatePrimary && first !== undefined && !locks.hasPreLocks) {
    // A key next to the others that no other transaction needs. As the primary, it is never released early.
    await lock([concatBytes(first.subarray(0, 256), utf8Encode(`\0${txn.startTs}`))]);
  }
  const locked = [...kept];
  if (stall !== undefined) {
    const stalledLocks = await lock([stall.key], stall.waitMs);
    locked.push(...stalledLocks);
    stall.onLocked(stalledLocks);
  }
  for (const group of groups.map((group) => group.toSorted(compareBytes))) {
    while (group.length > 0) locked.push(...await lock(group.splice(0, MAX_ORDERED_KEYS)));
  }
  // A TSO request prolongs the hold on the keys, and is needed only to keep the snapshot recent, or to move
  // readTs past startTs, which makes the commit pessimistic.
  const hasOtherKeys = prediction.hasScan || !returnsValues || keys.size < prediction.keys.size;
  const ageMs = elapsedMsOf(txn) + physicalMsOf(txn.startTs) - physicalMsOf(locks.forUpdateTs as Timestamp);
  const needsTs = hasOtherKeys || ageMs > MAX_READ_TS_AGE_MS || locks.forUpdateTs === txn.startTs;
  const ts = needsTs ? await txn.session.oracle.timestamp(operation) : 0n;
  data.assertActive("lock keys");
  reads.setTs((ts > locks.forUpdateTs ? ts : locks.forUpdateTs) as Timestamp, locked, new KeySet(pointReads));
}

/**
 * Lets an attempt continue after its pre-locks have timed out. One may still exist, and TiKV rejects an
 * optimistic prewrite over it, so this moves readTs past startTs, which makes the commit pessimistic.
 */
export async function skipPreLocks(data: TransactionData, operation: Operation): Promise<void> {
  const ts = await data.txn.session.oracle.timestamp(operation);
  data.assertActive("lock keys");
  data.reads.setTs(ts, [], new KeySet());
}

/** Keeps the pre-locks for the commit, whose prewrite then confirms their values, unless one was replaced. */
export async function adoptPreLocks(data: TransactionData, operation: Operation): Promise<void> {
  const { buffer, locks, reads } = data;
  buffer.liftLimits();
  locks.adoptPreLocks();
  const cached = reads.lockValues.filter(({ isCached }) => isCached);
  const isIntact = cached.every((lock) => locks.heldLock(lock.target.key)?.forUpdateTs === lock.forUpdateTs);
  if (!isIntact) await confirmLockValues(data, operation);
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

/** Callbacks use readTs as the current time. PD's own clock advances in steps of 50 ms. */
const MAX_READ_TS_AGE_MS = 200;
