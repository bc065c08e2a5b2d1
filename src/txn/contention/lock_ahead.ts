// SPDX-License-Identifier: Apache-2.0
// Locks that an attempt takes before its callback runs.
//
// An optimistic transaction stays optimistic: the locks are provisional, like those of a statement, and invisible to
// the callback. Its commit adopts them, and locks any other key as of the read timestamp, so it detects the same
// conflicts as a transaction that began at that timestamp.

import type { Operation } from "../../async/operation/operation.ts";
import { compareBytes } from "../../bytes/compare.ts";
import { ALL_KEYS } from "../../bytes/key_range.ts";
import type { TransactionData } from "../transaction/data.ts";
import { lockKeys } from "../transaction/locks.ts";

/** Locks distinct keys, then moves the read timestamp past the locks. */
export async function lockAhead(
  data: TransactionData,
  keys: readonly Uint8Array[],
  operation: Operation,
): Promise<void> {
  const { settings, locks, reads, txn } = data;
  const options = { waitMs: Infinity, isShared: false };
  if (settings.isPessimistic) {
    await lockKeys(data, { ...options, keys, wants: "nothing", onlyIfExists: false }, operation);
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
  reads.moveTo(await txn.session.oracle.timestamp(operation));
}

/** Makes the provisional locks of an optimistic transaction part of its commit. */
export function adoptLocks({ settings, buffer, locks }: TransactionData): void {
  if (settings.isPessimistic || locks.size === 0) return;
  let added = locks.size;
  for (const { key } of buffer.entries(ALL_KEYS, { lockOnly: true })) {
    if (locks.heldLock(key) !== undefined) added--;
  }
  if (buffer.keyCount + added <= settings.maxKeys) locks.doneFair();
  else locks.cancelFair();
}
