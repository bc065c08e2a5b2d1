// SPDX-License-Identifier: Apache-2.0
// Pre-locks: pessimistic locks that a retry acquires on contended keys before its callback runs.
//
// An optimistic transaction stays optimistic. Its pre-locks are provisional, like the fair locks of a
// statement, and invisible to the callback. The commit keeps them, and locks all other keys with forUpdateTs
// = readTs. It therefore detects the same conflicts as an optimistic transaction that began at readTs.

import type { Operation } from "../../async/operation/operation.ts";
import { compareBytes } from "../../bytes/compare.ts";
import { ALL_KEYS } from "../../bytes/key_range.ts";
import type { TransactionData } from "../transaction/data.ts";
import { lockKeys } from "../transaction/locks.ts";

/**
 * Locks `keys`, which must be distinct, and then advances the read timestamp so that reads see their latest
 * values.
 */
export async function lockAhead(
  data: TransactionData,
  keys: readonly Uint8Array[],
  operation: Operation,
): Promise<void> {
  const { settings, locks, reads, txn } = data;
  const options = { waitMs: Infinity, isShared: false };
  if (settings.isPessimistic) {
    await lockKeys(data, { ...options, keys, resultKind: "nothing", onlyIfExists: false }, operation);
  } else {
    locks.startFair();
    await locks.lock(
      keys.toSorted(compareBytes).map((key) => ({ key, shouldNotExist: false })),
      {
        ...options,
        returnsValues: false,
        checksExistence: true,
        locksOnlyIfExists: false,
        isFair: settings.fairLocking,
      },
      operation,
    );
  }
  // Use a new timestamp from PD: the `locked_with_conflict_ts` of a lock can be ahead of the TSO.
  reads.setTs(await txn.session.oracle.timestamp(operation));
}

/**
 * Keeps an optimistic transaction's pre-locks for the commit, or rolls them back if they would exceed
 * `maxKeys`.
 */
export function adoptLocks({ settings, buffer, locks }: TransactionData): void {
  if (settings.isPessimistic || locks.size === 0) return;
  let addedCount = locks.size;
  for (const { key } of buffer.entries(ALL_KEYS, { lockOnly: true })) {
    if (locks.heldLock(key) !== undefined) addedCount--;
  }
  if (buffer.keyCount + addedCount <= settings.maxKeys) locks.doneFair();
  else locks.cancelFair();
}
