// SPDX-License-Identifier: Apache-2.0

/** A bit set of {@linkcode KEY_FLAG}, like client-go's `KeyFlags`. */
export type KeyFlags = number;

export const KEY_FLAG = {
  /** An insert: the key must not exist. */
  presumeNotExists: 1 << 0,
  /** The transaction holds a pessimistic lock on the key. */
  locked: 1 << 1,
  /** The lock is a shared lock. */
  lockedInShareMode: 1 << 2,
  /** The key had a value when it was locked. */
  lockedValueExists: 1 << 3,
  /** This transaction inserted the key, so a later delete needs no tombstone. */
  newlyInserted: 1 << 4,
  /** Prewrite asserts that the key exists. If `assertNotExist` is set too, nothing is asserted. */
  assertExist: 1 << 5,
  /** The prewrite asserts that the key does not exist. */
  assertNotExist: 1 << 6,
  /**
   * Prewrite must run the conflict and constraint checks, because no pessimistic lock request has run them.
   */
  needConstraintCheckInPrewrite: 1 << 7,
} as const satisfies Readonly<Record<string, KeyFlags>>;

/** Flags that survive an undo, because they describe locks that are still held in TiKV. */
export const PERSISTENT_FLAGS: KeyFlags = KEY_FLAG.locked | KEY_FLAG.lockedInShareMode |
  KEY_FLAG.lockedValueExists | KEY_FLAG.needConstraintCheckInPrewrite;

/** A flag operation, like client-go's `FlagsOp`. */
export type FlagChange =
  | "presume-not-exists"
  | "unmark-presume-not-exists"
  | "locked"
  | "unlocked"
  | "locked-in-share-mode"
  | "not-locked-in-share-mode"
  | "locked-value-exists"
  | "locked-value-missing"
  | "newly-inserted"
  | "assert-exist"
  | "assert-not-exist"
  | "assert-unknown"
  | "assert-none"
  | "need-constraint-check"
  | "no-constraint-check";

export function applyFlagChanges(flags: KeyFlags, changes: readonly FlagChange[]): KeyFlags {
  let result = flags;
  for (const change of changes) {
    const { set = 0, clear = 0 }: FlagMasks = FLAG_MASKS[change];
    result = (result & ~clear) | set;
  }
  return result;
}

/**
 * Returns a key's flags after an undo: persistent flags from `current`, the others from `previous`. Unlike
 * client-go, this restores `newlyInserted`. Otherwise, undoing an insert that followed a delete would drop
 * the delete from the commit.
 */
export function flagsAfterUndo(current: KeyFlags, previous: KeyFlags, hadValue: boolean): KeyFlags {
  const flags = (current & PERSISTENT_FLAGS) | (previous & ~PERSISTENT_FLAGS);
  // Restore the old value's deferred constraint check, unless a lock has performed it since.
  if (!hadValue || hasFlag(current, KEY_FLAG.locked)) return flags;
  return flags | (previous & KEY_FLAG.needConstraintCheckInPrewrite);
}

export function hasFlag(flags: KeyFlags, flag: KeyFlags): boolean {
  return (flags & flag) === flag;
}

interface FlagMasks {
  readonly set?: KeyFlags;
  readonly clear?: KeyFlags;
}

const ASSERTION_FLAGS: KeyFlags = KEY_FLAG.assertExist | KEY_FLAG.assertNotExist;

const FLAG_MASKS = {
  "presume-not-exists": { set: KEY_FLAG.presumeNotExists },
  "unmark-presume-not-exists": { clear: KEY_FLAG.presumeNotExists },
  "locked": { set: KEY_FLAG.locked },
  "unlocked": { clear: KEY_FLAG.locked },
  "locked-in-share-mode": { set: KEY_FLAG.lockedInShareMode },
  "not-locked-in-share-mode": { clear: KEY_FLAG.lockedInShareMode },
  // The lock request has checked existence, so prewrite need not.
  "locked-value-exists": { set: KEY_FLAG.lockedValueExists, clear: KEY_FLAG.needConstraintCheckInPrewrite },
  "locked-value-missing": { clear: KEY_FLAG.lockedValueExists | KEY_FLAG.needConstraintCheckInPrewrite },
  "newly-inserted": { set: KEY_FLAG.newlyInserted },
  "assert-exist": { set: KEY_FLAG.assertExist, clear: KEY_FLAG.assertNotExist },
  "assert-not-exist": { set: KEY_FLAG.assertNotExist, clear: KEY_FLAG.assertExist },
  "assert-unknown": { set: ASSERTION_FLAGS },
  "assert-none": { clear: ASSERTION_FLAGS },
  "need-constraint-check": { set: KEY_FLAG.needConstraintCheckInPrewrite },
  "no-constraint-check": { clear: KEY_FLAG.needConstraintCheckInPrewrite },
} as const satisfies Readonly<Record<FlagChange, FlagMasks>>;
