// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { PROGRAMS } from "./bundle_limits.ts";
import { bundle } from "./workerd.ts";

test("live queries and the log are not bundled into programs that do not import them", async () => {
  for (
    const [entry, marker] of [["live", "outside the range of the live query"], [
      "log",
      "it was trimmed through",
    ]] as const
  ) {
    assert.ok((await bundle(`src/${entry}/mod.ts`)).includes(marker));
    for (const [name, file] of PROGRAMS) {
      assert.ok(!(await bundle(`tests/edge/${file}`)).includes(marker), name);
    }
  }
});
