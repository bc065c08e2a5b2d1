// SPDX-License-Identifier: Apache-2.0
// Smoke tests: every workload runs and prints results. The measured values are never asserted.

import assert from "node:assert/strict";
import { test } from "node:test";
import { GOALS, labelOf } from "../../bench/harness/table.ts";
import { execute } from "../../tools/gate/execute.ts";

async function summaryRows(...options: string[]): Promise<string[][]> {
  const shortRunArgs = ["--rounds", "1", "--seconds", "0.01", "--warm-up", "0", "--summary"];
  const { success, text } = await execute(Deno.execPath(), ["task", "bench", ...shortRunArgs, ...options]);
  assert.ok(success, text);
  const rows = text.split("\n").filter((line) => line.startsWith("| "));
  return rows.slice(1).map((line) => line.split("|").slice(1, -1).map((cell) => cell.trim()));
}

test("every workload with a goal has a CPU ratio", async () => {
  const rows = await summaryRows("--goals", "--runtimes", "bun");
  assert.deepEqual(rows.map(([label]) => label).sort(), GOALS.map(labelOf).sort());
  for (const [label, , , ratio = ""] of rows) assert.match(ratio, /^\d+\.\d\d$/, label);
});

test("--contract adds the floor columns", async () => {
  const options = ["--goals", "--operations", "scan,snapshotBatchGet", "--runtimes", "bun", "--contract"];
  const rows = await summaryRows(...options);
  assert.deepEqual(rows.map((row) => row.length), [8, 8]);
  for (const cell of rows.flatMap((row) => row.slice(3, 6))) assert.match(cell, /^\d+\.\d\d$/);
});

test("--against benchmarks the client, the bare stream and another checkout in all three runtimes", async () => {
  const [[, , ...cells] = []] = await summaryRows("--quick", "--against", ".");
  assert.equal(cells.length, 5);
  for (const cell of cells.slice(0, 3)) assert.match(cell, /^\d+\.\d\d \/ \d+\.\d\d \/ \d+\.\d\d$/);
});
