// SPDX-License-Identifier: Apache-2.0

import { shortKey } from "../../bytes/redact.ts";
import type { Timestamp } from "../../types.ts";
import { ownerText } from "../locks/lock.ts";
import type { ResolvingLock } from "../locks/lock_registry.ts";

/** What is known of a transaction whose body runs. */
export interface UnfinishedFacts {
  readonly startTs: Timestamp;
  /** Who waits for which lock in this client. */
  readonly waits: readonly ResolvingLock[];
  /** The names of its calls that are under way. */
  readonly calls: readonly string[];
  readonly revealKeys: boolean;
}

/** Why the body of a transaction has not come to its end, for the error when its time is up. */
export function whyUnfinished({ startTs, waits, calls, revealKeys }: UnfinishedFacts): string {
  const own = waits.find(({ callerTs }) => callerTs === startTs);
  if (own !== undefined) {
    return `it is waiting for key ${shortKey(own.key, revealKeys)}, locked by ${ownerText(own.lockTs)}`;
  }
  const other = waits.find(({ lockTs }) => lockTs === startTs);
  if (other !== undefined) {
    // The usual way to get here: a transaction begun in the body, whose end the body awaits.
    return `it holds the lock on key ${shortKey(other.key, revealKeys)}, which ${
      ownerText(other.callerTs)
    } in this client is waiting for; ` +
      "the callback must not await that transaction";
  }
  return calls.length === 0
    ? "its callback had not finished"
    : `${calls.map((name) => `"${name}"`).join(", ")} had not finished`;
}
