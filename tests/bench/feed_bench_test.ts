// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { execute } from "../../tools/gate/execute.ts";

test("the subscriber benchmark prints its ratios, and one read per subscriber of a changed key", async () => {
  const args = ["bench/workloads/subscribers_bench.ts", "--count", "100", "--rounds", "0", "--only", "live"];
  const { success, text } = await execute(Deno.execPath(), ["run", "-A", ...args]);
  assert.ok(success, text);
  assert.match(text, /fan-out to 1: 1 reads.*fan-out to 100: 100 reads.*100 \/ 10 subscribers: CPU/s);
});

test("the wide feed benchmark prints a row for each number of regions", async () => {
  const args = ["run", "-A", "bench/workloads/wide_feed_bench.ts", "300"];
  const { success, text } = await execute(Deno.execPath(), args);
  assert.ok(success, text);
  assert.match(text, /^\| 300 \| \d \| 0 \| 0 \| 1\.\d \|/m);
});
