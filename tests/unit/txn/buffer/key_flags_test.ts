// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import {
  applyFlagChanges,
  type FlagChange,
  hasFlag,
  KEY_FLAG,
  PERSISTENT_FLAGS,
} from "../../../../src/txn/buffer/key_flags.ts";

type FlagName = keyof typeof KEY_FLAG;

const ALL_FLAGS = Object.values(KEY_FLAG).reduce((all, bit) => all | bit, 0);

function namesOf(flags: number): FlagName[] {
  return (Object.keys(KEY_FLAG) as FlagName[]).filter((name) => hasFlag(flags, KEY_FLAG[name]));
}

// The flags that each change sets and clears.
const EFFECTS: Readonly<Record<FlagChange, readonly [sets: FlagName[], clears: FlagName[]]>> = {
  "presume-not-exists": [["presumeNotExists"], []],
  "unmark-presume-not-exists": [[], ["presumeNotExists"]],
  "locked": [["locked"], []],
  "unlocked": [[], ["locked"]],
  "locked-in-share-mode": [["lockedInShareMode"], []],
  "not-locked-in-share-mode": [[], ["lockedInShareMode"]],
  "locked-value-exists": [["lockedValueExists"], ["needConstraintCheckInPrewrite"]],
  "locked-value-missing": [[], ["lockedValueExists", "needConstraintCheckInPrewrite"]],
  "newly-inserted": [["newlyInserted"], []],
  "assert-exist": [["assertExist"], ["assertNotExist"]],
  "assert-not-exist": [["assertNotExist"], ["assertExist"]],
  "assert-unknown": [["assertExist", "assertNotExist"], []],
  "assert-none": [[], ["assertExist", "assertNotExist"]],
  "need-constraint-check": [["needConstraintCheckInPrewrite"], []],
  "no-constraint-check": [[], ["needConstraintCheckInPrewrite"]],
};

for (const [change, [sets, clears]] of Object.entries(EFFECTS)) {
  test(`[TXN-057] the flag change "${change}" sets and clears only the expected flags`, () => {
    const changes = [change as FlagChange];
    assert.deepEqual(namesOf(applyFlagChanges(0, changes)).toSorted(), sets.toSorted());
    assert.deepEqual(
      namesOf(ALL_FLAGS & ~applyFlagChanges(ALL_FLAGS, changes)).toSorted(),
      clears.toSorted(),
    );
  });
}

test("[TXN-057] each flag is a distinct bit within one byte", () => {
  const bits = Object.values(KEY_FLAG);
  assert.equal(bits.length, 8);
  assert.equal(new Set(bits).size, bits.length);
  for (const bit of bits) assert.ok(bit > 0 && bit < 1 << 8 && (bit & (bit - 1)) === 0);
});

test("[TXN-057] only lock flags and the pending constraint check are persistent", () => {
  assert.deepEqual(namesOf(PERSISTENT_FLAGS), [
    "locked",
    "lockedInShareMode",
    "lockedValueExists",
    "needConstraintCheckInPrewrite",
  ]);
});

test("applyFlagChanges() applies changes in order", () => {
  assert.equal(applyFlagChanges(0, ["locked", "unlocked"]), 0);
  assert.equal(applyFlagChanges(0, ["unlocked", "locked"]), KEY_FLAG.locked);
  assert.equal(applyFlagChanges(KEY_FLAG.assertExist, []), KEY_FLAG.assertExist);
});
