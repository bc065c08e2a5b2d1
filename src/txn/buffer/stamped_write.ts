// SPDX-License-Identifier: Apache-2.0

/**
 * An insert whose key the commit completes; see `txn/transaction/stamp.ts`. Until then it has no key, so it takes no
 * lock and no read sees it. Savepoints and statements undo it like any other write.
 */
export interface StampedWrite {
  readonly prefix: Uint8Array;
  readonly value: Uint8Array;
  /** How long after the stamp the transaction may commit. */
  readonly windowMs: number;
  /** Called before the stamp is taken. A rejection fails the commit. */
  readonly prepare: () => Promise<void>;
}

/** What the commit adds to the prefix: the commit deadline in 8 bytes, and the index of the write in 4. */
export const STAMP_BYTES = 12;
