// SPDX-License-Identifier: Apache-2.0

import { TikvError } from "../../errors.ts";
import type { Timestamp } from "../../types.ts";
import { redactKey } from "../../bytes/redact.ts";
import { NO_PRETENURE } from "../../bytes/pretenure.ts";
import { formatOwner, type ResolvingLock } from "../locks/lock.ts";

/** Accepts reads, writes and locks, until commit or rollback. */
export interface ActiveState {
  readonly name: "active";
}

/**
 * The commit is in progress; only `commit()` may be called again. Ends at the commit point (the primary's
 * Commit in 2PC, the last Prewrite in async commit and 1PC), on failure, or when the outcome becomes
 * undetermined.
 */
export interface CommittingState {
  readonly name: "committing";
}

/** Final state: the writes are visible. */
export interface CommittedState {
  readonly name: "committed";
  /** The commit timestamp; undefined if there were no writes. */
  readonly commitTs: Timestamp | undefined;
}

/**
 * Final state: the outcome of a request that can reach the commit point is unknown, because its response was
 * lost or was UndeterminedResult. That request is the primary's Commit in 2PC, and a Prewrite in async commit
 * and 1PC. The transaction may have committed, so it must not roll back; `UndeterminedError.resolve()`
 * determines the outcome.
 */
export interface UndeterminedState {
  readonly name: "undetermined";
  /** The error that made the outcome undetermined. */
  readonly cause: unknown;
}

/**
 * Locks are being released; only `rollback()` may be called again. Ends when every lock is released or left
 * to expire by its TTL.
 */
export interface RollingBackState {
  readonly name: "rolling-back";
  /** The reason for the rollback; absent if the caller requested it. */
  readonly cause: unknown;
}

/** Final state: none of the writes will become visible. */
export interface RolledBackState {
  readonly name: "rolled-back";
  /** The reason for the rollback; absent if the caller requested it. */
  readonly cause: unknown;
}

/** The lifecycle state of a transaction. */
export type TransactionState =
  | ActiveState
  | CommittingState
  | CommittedState
  | UndeterminedState
  | RollingBackState
  | RolledBackState;

/** The name of a transaction state. */
export type TransactionStateName = TransactionState["name"];

export const TRANSACTION_TRANSITIONS = {
  "active": ["committing", "rolling-back"],
  "committing": ["committed", "undetermined", "rolling-back"],
  "committed": [],
  "undetermined": [],
  "rolling-back": ["rolled-back"],
  "rolled-back": [],
} as const satisfies Readonly<Record<TransactionStateName, readonly TransactionStateName[]>>;

export function active(): ActiveState {
  return ACTIVE;
}

export function committing(): CommittingState {
  return COMMITTING;
}

export function committed(commitTs: Timestamp | undefined): CommittedState {
  return { ...NO_PRETENURE, name: "committed", commitTs };
}

export function undetermined(cause: unknown): UndeterminedState {
  return { name: "undetermined", cause };
}

export function rollingBack(cause?: unknown): RollingBackState {
  return { name: "rolling-back", cause };
}

export function rolledBack(cause?: unknown): RolledBackState {
  return { name: "rolled-back", cause };
}

/** Returns `to`, or throws `misuse` if {@linkcode TRANSACTION_TRANSITIONS} does not allow the transition. */
export function transition<S extends TransactionState>(from: TransactionState, to: S): S {
  const allowed: readonly TransactionStateName[] = TRANSACTION_TRANSITIONS[from.name];
  if (allowed.includes(to.name)) return to;
  const expected = allowed.length === 0
    ? "which is a final state"
    : `expected ${allowed.map((name) => `"${name}"`).join(" or ")}`;
  throw new TikvError(
    "misuse",
    `Cannot move the transaction to "${to.name}": it is "${from.name}", ${expected}`,
    "cause" in from ? { cause: from.cause } : {},
  );
}

/** The error for a call made after commit or rollback has started. */
export function notActiveError(callName: string, state: TransactionState): TikvError<"misuse"> {
  const cause = "cause" in state ? state.cause : undefined;
  // A verb phrase, or the name of a call such as `txn.get` or `assertExists`.
  const action = /^[a-z]+[.A-Z]/.test(callName) ? `run ${callName}` : callName;
  return new TikvError("misuse", `Cannot ${action}: the transaction ${STATE_DESCRIPTIONS[state.name]}`, {
    cause,
  });
}

/** A transaction whose callback is still running. */
export interface UnfinishedTransaction {
  readonly startTs: Timestamp;
  /** All lock waits currently in progress in this client. */
  readonly lockWaits: readonly ResolvingLock[];
  /** The names of its in-flight calls. */
  readonly calls: readonly string[];
  readonly revealKeys: boolean;
}

/** Describes what a transaction's callback is blocked on, for the timeout error. */
export function describeUnfinished({ startTs, lockWaits, calls, revealKeys }: UnfinishedTransaction): string {
  const lockWait = lockWaits.find(({ callerTs }) => callerTs === startTs);
  if (lockWait !== undefined) {
    return `it is waiting for key ${redactKey(lockWait.key, revealKeys)}, locked by ${
      formatOwner(lockWait.lockTs)
    }`;
  }
  const blockedWaiter = lockWaits.find(({ lockTs }) => lockTs === startTs);
  if (blockedWaiter !== undefined) {
    // Typically the callback has started another transaction and awaits it.
    return `it holds the lock on key ${redactKey(blockedWaiter.key, revealKeys)}, which ${
      formatOwner(blockedWaiter.callerTs)
    } in this client is waiting for; ` +
      "the callback must not await that transaction";
  }
  return calls.length === 0
    ? "its callback had not finished"
    : `${calls.map((name) => `"${name}"`).join(", ")} had not finished`;
}

const ACTIVE: ActiveState = { name: "active" };
const COMMITTING: CommittingState = { name: "committing" };

const STATE_DESCRIPTIONS: Readonly<Record<TransactionStateName, string>> = {
  "active": "is active",
  "committing": "is being committed",
  "committed": "was committed",
  "undetermined": "has an undetermined commit outcome",
  "rolling-back": "is being rolled back",
  "rolled-back": "was rolled back",
};
