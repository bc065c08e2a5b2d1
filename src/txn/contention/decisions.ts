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
export function chooseLocks<K extends KeyFacts>(keys: readonly K[], { isForced = false }): K[][] {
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

const MAX_UNLOCKED_READS = 8;
