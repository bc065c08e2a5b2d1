// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { execute } from "../../tools/gate/execute.ts";

test("the live data benchmark prints a ratio for each reader and each kind of write", async () => {
  const shortRunArgs = ["--writes", "1", "--writers", "2", "--rounds", "1", "--seconds", "0.01"];
  const { success, text } = await execute(Deno.execPath(), [
    "run",
    "-A",
    "bench/workloads/live_bench.ts",
    ...shortRunArgs,
  ]);
  assert.ok(success, text);
  assert.equal(text.match(/\| \d+\.\d\d \|/g)?.length, 6, text);
});
