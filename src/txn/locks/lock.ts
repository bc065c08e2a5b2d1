// SPDX-License-Identifier: Apache-2.0
// Helpers for `kvrpcpb.LockInfo`.

import { type LockInfo, Op } from "../../../gen/kvrpcpb_pb.ts";
import { equalBytes } from "../../bytes/compare.ts";
import { hex } from "../../bytes/hex.ts";
import { physicalMsOf, type Timestamp } from "../../types.ts";

export function isPessimisticLock({ lockType }: Pick<LockInfo, "lockType">): boolean {
  return lockType === Op.PessimisticLock || lockType === Op.SharedPessimisticLock;
}

export function isPrimaryLock({ key, primaryLock }: Pick<LockInfo, "key" | "primaryLock">): boolean {
  return equalBytes(key, primaryLock);
}

/** Formats a lock's owner for messages: its startTs and start time. */
export function formatOwner(startTs: bigint): string {
  const startTime = new Date(physicalMsOf(startTs as Timestamp)).toISOString();
  return `transaction ${startTs} (${startTime})`;
}

/** Expands a shared lock into one lock per holder. The outer lock's startTs and primary are meaningless. */
export function expandSharedLock(lock: LockInfo): readonly LockInfo[] {
  if (lock.sharedLockInfos.length === 0) return [lock];
  return lock.sharedLockInfos.map((holder) => holder.key.length > 0 ? holder : { ...holder, key: lock.key });
}

/** Counts locks as ScanLock's limit does: one per holder of a shared lock. */
export function countLocks(locks: readonly LockInfo[]): number {
  return locks.reduce((sum, lock) => sum + Math.max(1, lock.sharedLockInfos.length), 0);
}

/** Locks whose status is determined by a single CheckTxnStatus request. */
export interface LockGroup {
  /** The lock whose status is checked; all in the group have the same startTs, type and primary. */
  readonly first: LockInfo;
  readonly locks: readonly LockInfo[];
}

/** Groups locks so that each transaction's status is checked once. */
export function groupLocks(locks: readonly LockInfo[]): LockGroup[] {
  const groups = new Map<string, { first: LockInfo; locks: LockInfo[] }>();
  for (const lock of locks.flatMap(expandSharedLock)) {
    const isUnconditional = lock.lockTtl === 0n;
    const id = [lock.lockVersion, isPessimisticLock(lock), isUnconditional, hex(lock.primaryLock)].join("/");
    const group = groups.get(id);
    if (group === undefined) {
      groups.set(id, { first: lock, locks: [lock] });
    } else {
      group.locks.push(lock);
      // Represent the group by its longest TTL.
      if (lock.lockTtl > group.first.lockTtl) group.first = lock;
    }
  }
  return [...groups.values()];
}

/** A transaction that waits for another one's lock. */
export interface ResolvingLock {
  /** The waiter's read or start timestamp. */
  readonly callerTs: Timestamp;
  /** Start timestamp of the lock holder. */
  readonly lockTs: Timestamp;
  /** The locked key. */
  readonly key: Uint8Array;
  /** The lock holder's primary key. */
  readonly primary: Uint8Array;
}

/** One caller's entry in the {@linkcode LockWaitRegistry}. */
export interface LockWaitHandle {
  /** Replaces the locks that the caller is waiting for. */
  update(locks: readonly LockInfo[]): void;
  /** Removes the entry. */
  done(): void;
}

/** Tracks the client's current lock waits, for `locks.waiting()`. */
export class LockWaitRegistry {
  readonly #waiters = new Map<LockWaitHandle, readonly ResolvingLock[]>();

  /** Registers a waiter, which must call `done()`. */
  watch(callerTs: bigint): LockWaitHandle {
    const watch: LockWaitHandle = {
      update: (locks) =>
        void this.#waiters.set(
          watch,
          locks.map(({ lockVersion, key, primaryLock }) => ({
            callerTs: callerTs as Timestamp,
            lockTs: lockVersion as Timestamp,
            key,
            primary: primaryLock,
          })),
        ),
      done: () => void this.#waiters.delete(watch),
    };
    return watch;
  }

  list(): ResolvingLock[] {
    return [...this.#waiters.values()].flat();
  }
}
