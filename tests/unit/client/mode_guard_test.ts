// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { type DataMode, ModeGuard } from "../../../src/client/mode_guard.ts";
import { hasKind } from "../../helpers/error_kind.ts";

for (const [first, second] of [["raw", "txn"], ["txn", "raw"]] as const) {
  test(`on API V1, the first data mode used excludes the other (${first} before ${second})`, () => {
    const guard = new ModeGuard(undefined, false);
    guard.use(first);
    assert.equal(guard.mode, first);
    assert.throws(() => guard.use(second), hasKind("unsupported"));
    guard.use(first);
  });

  test(`both modes are allowed with disjoint key spaces or "mixed" (${first} before ${second})`, () => {
    for (const guard of [new ModeGuard(undefined, true), new ModeGuard("mixed", false)]) {
      guard.use(first);
      guard.use(second);
      assert.equal(guard.mode, first);
    }
  });

  test(`an explicit data mode rejects the other (${first}, not ${second})`, () => {
    for (const hasOwnKeys of [false, true]) {
      const guard = new ModeGuard(first, hasOwnKeys);
      assert.equal(guard.mode, first);
      assert.throws(() => guard.use(second), hasKind("unsupported"));
      guard.use(first);
    }
  });
}

test("the data mode defaults to raw before first use", () => {
  const modes: readonly (DataMode | "mixed" | undefined)[] = [undefined, "mixed", "raw"];
  for (const mode of modes) assert.equal(new ModeGuard(mode, false).mode, "raw");
});
