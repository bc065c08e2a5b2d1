// SPDX-License-Identifier: Apache-2.0
// The decisions of contention handling, as pure functions. `reservation.ts` has the overview.

import type { Access } from "./prediction.ts";

export type ReservationState = "unreserved" | "permitted" | "locked" | "released" | "ended";

/** What is known about a key of the last failed attempt. */
export interface KeyFacts {
  readonly access: Access;
  /** Whether it is one of the prediction's stable keys; undefined after the first attempt. */
  readonly isStable: boolean | undefined;
  /** Whether other clients are known to contend for the key. */
  readonly isRemote: boolean;
}

/** Returns the groups of keys that a retry pre-locks. `isForced` needs no evidence of other clients. */
export function chooseLocks<K extends KeyFacts>(
  keys: readonly K[],
  { isForced = false }: { readonly isForced?: boolean },
): K[][] {
  const remoteKeys = keys.filter(({ isRemote }) => isRemote);
  // Locking a key serializes its readers, so do it only if validation would almost always fail.
  const locksReads = remoteKeys.filter(({ access }) => access === "read").length > MAX_UNLOCKED_READS;
  const isFirst = ({ access, isStable, isRemote }: K): boolean => {
    if (access === "update") return isForced || (isStable ?? remoteKeys.length > 0);
    return isStable ?? (access === "write" ? isRemote : locksReads);
  };
  // A blind write may be derived from an updated value, like an order's number. Locking it before that value
  // would block the value's holder, which now needs this key.
  return [keys.filter(isFirst), keys.filter((key) => isForced && key.access === "write" && !isFirst(key))];
}

/** `fail-on-lock` and `wait` say how a commit treats a live lock. `requeue` fails without sending it. */
export type CommitAction = "fail-on-lock" | "wait" | "requeue";

export interface CommitFacts {
  readonly state: ReservationState;
  readonly canRetry: boolean;
  /** Whether a retry could wait for a lock in TiKV's queue. */
  readonly canLock: boolean;
  /** Whether the commit would invalidate a queued attempt, and has nothing to lose by joining the queue. */
  readonly mustQueue: boolean;
  /** Whether an optimistic prewrite would meet the lock queue of other clients, which it cannot join. */
  readonly remote: "no" | "possibly" | "likely";
}

export function commitActionOf({ state, canRetry, canLock, mustQueue, remote }: CommitFacts): CommitAction {
  if (!canRetry) return "wait";
  if (state === "locked") return "fail-on-lock";
  if (mustQueue || (canLock && state === "unreserved" && remote === "likely")) return "requeue";
  return canLock && (state !== "unreserved" || remote !== "no") ? "fail-on-lock" : "wait";
}

/** Whether a key is marked as contended after a conflict with another client. */
export function isMarked({ access, isStable }: Omit<KeyFacts, "isRemote">, isConflictKey: boolean): boolean {
  return isStable === undefined ? access === "update" : isStable && (isConflictKey || access !== "read");
}

/** What is known about a stalled key that a retry is predicted to need. */
export interface StallFacts {
  readonly access: Access | undefined;
  /** How long one transaction has been seen to hold the key. */
  readonly heldMs: number;
  /** A longer hold is not just another retry's turn in a lock queue. */
  readonly slowMs: number;
  /** The time since the callback was last called. */
  readonly waitedMs: number;
  readonly isConflictKey: boolean;
  /** Whether the call has waited for stalled keys that it would lose, or has skipped this key before. */
  readonly hasInvested: boolean;
  readonly canRetry: boolean;
  /** The time until the call's deadline. */
  readonly remainingMs: number;
}

/**
 * Whether a retry runs its callback without a stalled key, to find out if it still needs it. If it does, that
 * costs an attempt and the place in TiKV's queue. When these are valuable, it first waits half its time.
 */
export function skipsStalledKey(facts: StallFacts): boolean {
  const { access, heldMs, slowMs, waitedMs, isConflictKey, hasInvested, canRetry, remainingMs } = facts;
  // A lock does not block reads, and a key that is rarely unlocked rarely changes.
  if (access === "read") return heldMs > 0;
  if (heldMs < slowMs) return false;
  if (canRetry && !hasInvested) return true;
  // A last attempt fails if it is wrong, so it skips only a key whose conflict may have changed the choice.
  const maySkip = canRetry || (isConflictKey && !hasInvested);
  return maySkip && Math.min(heldMs, waitedMs) >= Math.max(slowMs, remainingMs);
}

const MAX_UNLOCKED_READS = 8;
