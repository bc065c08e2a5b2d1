// SPDX-License-Identifier: Apache-2.0
// How buffered writes map to prewrite mutations.

import assert from "node:assert/strict";
import { test } from "node:test";
import { applyFlagChanges, type FlagChange } from "../../../../src/txn/buffer/key_flags.ts";
import {
  assertionOf,
  type BufferedKey,
  mutationOpOf,
  pessimisticActionOf,
} from "../../../../src/txn/commit/commit_state.ts";
import { bytes } from "../../../helpers/fake_store.ts";

type Row = readonly [
  what: string,
  write: BufferedKey["write"]["kind"],
  flags: readonly FlagChange[],
  more: Partial<Pick<BufferedKey, "isPessimistic" | "lock" | "isFiltered">>,
  op: ReturnType<typeof mutationOpOf>,
];

const ROWS: readonly Row[] = [
  ["an unlocked flags-only key", "lock-only", [], {}, undefined],
  ["a locked key without a write", "lock-only", [], { lock: "exclusive" }, "lock"],
  ["a share-locked key without a write", "lock-only", [], { lock: "shared" }, "shared-lock"],
  ["a value", "value", [], {}, "put"],
  ["a value of a locked key", "value", [], { lock: "exclusive" }, "put"],
  ["a value with presume-not-exists", "value", ["presume-not-exists"], {}, "insert"],
  ["a filtered value", "value", [], { isFiltered: true }, undefined],
  ["a filtered value of a locked key", "value", [], { isFiltered: true, lock: "exclusive" }, "lock"],
  [
    "a filtered value of a share-locked key",
    "value",
    [],
    { isFiltered: true, lock: "shared" },
    "shared-lock",
  ],
  ["a delete", "tombstone", [], {}, "delete"],
  ["a filtered delete", "tombstone", [], { isFiltered: true }, undefined],
  ["a filtered delete of a locked key", "tombstone", [], { isFiltered: true, lock: "exclusive" }, "lock"],
  ["a delete with presume-not-exists", "tombstone", ["presume-not-exists"], {}, "check-not-exists"],
  [
    "a delete of a new key with presume-not-exists",
    "tombstone",
    ["presume-not-exists", "newly-inserted"],
    {},
    "check-not-exists",
  ],
  [
    "a pessimistic delete with presume-not-exists",
    "tombstone",
    ["presume-not-exists"],
    { isPessimistic: true },
    "delete",
  ],
  ["a delete of a newly inserted key", "tombstone", ["newly-inserted"], {}, undefined],
  [
    "a pessimistic delete of a newly inserted key",
    "tombstone",
    ["presume-not-exists", "newly-inserted"],
    { isPessimistic: true },
    undefined,
  ],
  [
    "a delete of a newly inserted, locked key",
    "tombstone",
    ["newly-inserted"],
    { isPessimistic: true, lock: "exclusive" },
    "lock",
  ],
];

for (const [description, kind, flags, overrides, op] of ROWS) {
  const ids = overrides.isFiltered === true && overrides.lock !== undefined
    ? "[TXN-034] [TXN-037] "
    : flags.includes("newly-inserted")
    ? "[TXN-034] "
    : "[TXN-034]";
  test(`${ids} ${description} is committed as ${op ?? "nothing"}`, () => {
    const bufferedKey: BufferedKey = {
      isPessimistic: false,
      flags: applyFlagChanges(0, flags),
      write: kind === "value" ? { kind, value: bytes("v") } : { kind },
      lock: "none",
      isFiltered: false,
      ...overrides,
    };
    assert.equal(mutationOpOf(bufferedKey), op);
  });
}

test("[TXN-034] [TXN-086] assertionOf() returns none if both assertion flags or neither are set", () => {
  const resultFor = (...changes: FlagChange[]): string => assertionOf(applyFlagChanges(0, changes));
  assert.equal(resultFor(), "none");
  assert.equal(resultFor("assert-exist"), "exists");
  assert.equal(resultFor("assert-not-exist"), "not-exists");
  assert.equal(resultFor("assert-unknown"), "none");
});

test("[TXN-034] [TXN-074] pessimisticActionOf() selects a lock check, a constraint check or none", () => {
  const resultFor = (isPessimistic: boolean, lock: BufferedKey["lock"], ...changes: FlagChange[]): string =>
    pessimisticActionOf({
      isPessimistic,
      lock,
      flags: applyFlagChanges(0, changes),
      write: { kind: "tombstone" },
      isFiltered: false,
    });
  assert.equal(resultFor(true, "exclusive"), "lock");
  assert.equal(resultFor(true, "shared"), "lock");
  assert.equal(resultFor(true, "exclusive", "need-constraint-check"), "lock");
  assert.equal(resultFor(true, "none", "need-constraint-check"), "constraint");
  assert.equal(resultFor(true, "none"), "none");
  // An optimistic transaction checks every key anyway.
  assert.equal(resultFor(false, "none", "need-constraint-check"), "none");
  assert.equal(resultFor(false, "exclusive"), "none");
});
