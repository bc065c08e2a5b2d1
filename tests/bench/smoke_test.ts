// SPDX-License-Identifier: Apache-2.0
// Smoke tests: every workload runs and prints results. The measured values are never asserted.

import assert from "node:assert/strict";
import { test } from "node:test";
import { labelOf, PUBLISHED } from "../../bench/harness/table.ts";
import { execute } from "../../tools/gate/execute.ts";

/** Returns the rows of the CPU table, by column title. */
async function cpuRows(...options: string[]): Promise<Record<string, string>[]> {
  const shortRunArgs = ["--rounds", "1", "--seconds", "0.01", "--warm-up", "0", "--summary"];
  const { success, text } = await execute(Deno.execPath(), ["task", "bench", ...shortRunArgs, ...options]);
  assert.ok(success, text);
  const [table = ""] = text.slice(text.indexOf("| operation")).split("\n\n");
  const [titles = [], ...rows] = table.split("\n").filter((line) => line.startsWith("| "))
    .map((line) => line.split("|").slice(1, -1).map((cell) => cell.trim()));
  return rows.map((row) => Object.fromEntries(titles.map((title, column) => [title, row[column] ?? ""])));
}

const RATIO = /^\d+\.\d\d$/;

test("every published workload has a CPU ratio, and every transaction a bare bound", async () => {
  const rows = await cpuRows("--published", "--runtimes", "bun");
  assert.deepEqual(
    rows.map((row) => `${row.operation}, ${row.callers}`).sort(),
    PUBLISHED.map(labelOf).sort(),
  );
  for (const { operation = "", Bun: ratio = "", "bare Bun": bound = "" } of rows) {
    assert.match(ratio, RATIO, operation);
    if (operation.startsWith("txn")) assert.match(bound, RATIO, operation);
  }
});

test("--contract adds the floor columns", async () => {
  const options = ["--published", "--operations", "scan,snapshotBatchGet", "--runtimes", "bun", "--contract"];
  const rows = await cpuRows(...options);
  assert.equal(rows.length, 2);
  for (const row of rows) {
    for (const title of ["Bun", "bare Bun", "contract Bun"]) assert.match(row[title] ?? "", RATIO, title);
  }
});

test("--against benchmarks the client, the bare stream and another checkout in all three runtimes", async () => {
  const [row = {}] = await cpuRows("--quick", "--against", ".");
  for (const client of ["", "before ", "bare "]) {
    for (const runtime of ["Deno", "Bun", "Node"]) {
      assert.match(row[client + runtime] ?? "", RATIO, client + runtime);
    }
  }
});
