// SPDX-License-Identifier: Apache-2.0

import { shortKey } from "../../bytes/redact.ts";
import type { Timestamp } from "../../types.ts";
import { formatOwner } from "../locks/lock.ts";
import type { ResolvingLock } from "../locks/lock_registry.ts";

/** A transaction whose callback is still running. */
export interface UnfinishedTransaction {
  readonly startTs: Timestamp;
  /** The lock waits in this client. */
  readonly waits: readonly ResolvingLock[];
  /** The names of its in-flight calls. */
  readonly calls: readonly string[];
  readonly revealKeys: boolean;
}

/** Describes what a transaction's callback is blocked on, for the timeout error. */
export function describeUnfinished({ startTs, waits, calls, revealKeys }: UnfinishedTransaction): string {
  const own = waits.find(({ callerTs }) => callerTs === startTs);
  if (own !== undefined) {
    return `it is waiting for key ${shortKey(own.key, revealKeys)}, locked by ${formatOwner(own.lockTs)}`;
  }
  const other = waits.find(({ lockTs }) => lockTs === startTs);
  if (other !== undefined) {
    // Typically the callback has started another transaction and awaits it.
    return `it holds the lock on key ${shortKey(other.key, revealKeys)}, which ${
      formatOwner(other.callerTs)
    } in this client is waiting for; ` +
      "the callback must not await that transaction";
  }
  return calls.length === 0
    ? "its callback had not finished"
    : `${calls.map((name) => `"${name}"`).join(", ")} had not finished`;
}
