// SPDX-License-Identifier: Apache-2.0

/**
 * An insert whose key is completed at commit by `stampWrites()`. Until then it has no key, so it takes no
 * lock and is invisible to reads. Savepoints and statements undo it like any other write.
 */
export interface StampedWrite {
  readonly prefix: Uint8Array;
  readonly value: Uint8Array;
  /** The maximum time from the stamp to the commit timestamp. */
  readonly windowMs: number;
  /** Called before the stamp is taken. A rejection fails the commit. */
  readonly prepare: () => Promise<void>;
}

/** The key suffix: an 8-byte commit deadline and the 4-byte index of the write. */
export const STAMP_BYTES = 12;
