// SPDX-License-Identifier: Apache-2.0
// The decision tables of lock resolution: from the primary's status to the resolver's next step, and from the
// transaction's status to the reader's action.

import type { LockInfo } from "../../../gen/kvrpcpb_pb.ts";
import { physicalMsOf, type Timestamp } from "../../types.ts";
import { isPessimisticLock, isPrimaryLock } from "./lock.ts";
import type { PrimaryStatus, TxnStatus } from "./txn_status.ts";

/** The primary's status, combined with the type and TTL of the encountered lock. */
export type LockCase =
  | "missing, expired"
  | "missing, pessimistic"
  | "missing, prewritten"
  | "mismatch, pessimistic"
  | "mismatch, prewritten"
  | "alive"
  | "alive, async commit, expired"
  | "finished, pessimistic"
  | "released, prewritten"
  | "committed"
  | "rolled-back";

/**
 * The resolver's next step:
 * - `wait`: back off, at most until the primary's TTL expires.
 * - `wait-own`: the same with the encountered lock's TTL; the owner may be about to lock its primary.
 * - `poll`: repeat CheckTxnStatus after a backoff; the primary's prewrite may be in flight.
 * - `roll-back-missing`: repeat it with `rollback_if_not_exist`, which blocks a late prewrite of the primary.
 * - `recover`: determine the outcome of an async commit from its secondaries.
 * - `resolve`: commit or roll back the lock with ResolveLock.
 * - `release`: remove the lock with PessimisticRollback, which does not abort its transaction.
 * - `fail`: the response violates the protocol.
 */
export type LockStep =
  | "wait"
  | "wait-own"
  | "poll"
  | "roll-back-missing"
  | "recover"
  | "resolve"
  | "release"
  | "fail";

export const LOCK_STEPS = {
  // Batches are prewritten concurrently, so a missing primary is rolled back only after the TTL.
  "missing, expired": "roll-back-missing",
  "missing, pessimistic": "wait-own",
  "missing, prewritten": "poll",
  // A pessimistic transaction may have changed its primary since it acquired this lock.
  "mismatch, pessimistic": "release",
  "mismatch, prewritten": "fail",
  "alive": "wait",
  "alive, async commit, expired": "recover",
  // A pessimistic lock carries no write, so it is removed whatever the outcome.
  "finished, pessimistic": "release",
  // TiKV returns this status only for `resolving_pessimistic_lock`; it does not justify a rollback.
  "released, prewritten": "fail",
  "committed": "resolve",
  "rolled-back": "resolve",
} as const satisfies Readonly<Record<LockCase, LockStep>>;

export interface LockConditions {
  /** The encountered lock's TTL has expired, in TSO time. */
  readonly isLockExpired: boolean;
  /** The primary lock's TTL has expired, in TSO time. */
  readonly isPrimaryExpired: boolean;
  /** The request had `force_sync_commit`. */
  readonly forceSyncCommit: boolean;
}

export function classifyLock(lock: LockInfo, response: PrimaryStatus, conditions: LockConditions): LockCase {
  const isPessimistic = isPessimisticLock(lock);
  switch (response.state) {
    case "missing":
      if (conditions.isLockExpired) return "missing, expired";
      return isPessimistic ? "missing, pessimistic" : "missing, prewritten";
    case "mismatch":
      return isPessimistic ? "mismatch, pessimistic" : "mismatch, prewritten";
    case "alive": {
      const isRecoverable = response.asyncPrimary !== undefined && !conditions.forceSyncCommit;
      return isRecoverable && conditions.isPrimaryExpired ? "alive, async commit, expired" : "alive";
    }
    case "released":
      return isPessimistic ? "finished, pessimistic" : "released, prewritten";
    case "committed":
    case "rolled-back":
      return isPessimistic ? "finished, pessimistic" : response.state;
  }
}

/**
 * How a reader handles a transaction's locks: skip them (`resolved_locks`), read their values
 * (`committed_locks`), retry, or back off.
 */
export type ReadAction = "ignore" | "read-through" | "retry" | "wait";

export function readActionOf(status: TxnStatus, readTs: bigint): ReadAction {
  switch (status.state) {
    case "alive":
      return status.isMinCommitTsPushed ? "ignore" : "wait";
    case "rolled-back":
      return "ignore";
    case "committed":
      return status.commitTs <= readTs ? "read-through" : "ignore";
    case "released":
      return "retry";
  }
}

export type ResolveMode = "keys" | "region" | "nothing";

/** Small transactions are resolved by key; large ones by region, which makes TiKV scan its locks. */
export function resolveModeOf(lock: LockInfo, liteThreshold: number): ResolveMode {
  if (lock.txnSize >= liteThreshold) return "region";
  // CheckTxnStatus has already resolved the primary lock.
  return isPrimaryLock(lock) ? "nothing" : "keys";
}

/**
 * Milliseconds until a lock expires in TSO time; 0 or less if it has. As in TiKV, a lock is still live in the
 * last millisecond of its TTL.
 */
export function msUntilExpiry(startTs: bigint, ttlMs: number, currentTs: bigint): number {
  return physicalMsOf(startTs as Timestamp) - physicalMsOf(currentTs as Timestamp) + ttlMs + 1;
}
