// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { join } from "node:path";
import { test } from "node:test";
import { runtimeBinary, SCRIPT_ARGUMENTS } from "../../tools/runtimes.ts";

const ROOT = join(import.meta.dirname ?? ".", "..", "..");
/** These seeds cover raw data, transactions, GC and a change feed. */
const SEEDS = ["3", "4", "7", "10", "12"];

async function run(program: string, args: readonly string[]): Promise<{ code: number; text: string }> {
  const { code, stdout, stderr } = await new Deno.Command(program, {
    args: [...args],
    cwd: ROOT,
    env: { NO_COLOR: "1", DENO_NO_UPDATE_CHECK: "1" },
    stdin: "null",
  }).output();
  return { code, text: `${new TextDecoder().decode(stdout)}${new TextDecoder().decode(stderr)}` };
}

test("a seed produces the same trace in Deno, Bun and Node", async () => {
  const traces: Record<string, string> = {};
  for (const name of ["deno", "bun", "node"] as const) {
    const args = [...SCRIPT_ARGUMENTS[name], "tests/simulation/simulator/print_traces.ts", ...SEEDS];
    const { code, text } = await run(await runtimeBinary(name), args);
    assert.equal(code, 0, `${name}: ${text}`);
    traces[name] = text;
  }
  assert.equal(traces["deno"]?.trim().split("\n").length, SEEDS.length);
  assert.equal(traces["bun"], traces["deno"]);
  assert.equal(traces["node"], traces["deno"]);
});

test("deno task simulate runs seeds and rejects invalid arguments", async () => {
  const simulate = (...args: string[]): ReturnType<typeof run> =>
    run(Deno.execPath(), ["run", "-A", "--no-check", "tools/simulate/main.ts", ...args]);
  const seedsOf = ({ text }: { readonly text: string }): string[] => text.match(/^seed .*$/gm) ?? [];
  const result = await simulate("--seed", "5", "--seeds", "3", "--jobs", "3");
  assert.equal(result.code, 0, result.text);
  assert.match(result.text, /^seed 5: [\s\S]*^seed 6: [\s\S]*^seed 7: [\s\S]*^3 seeds, 0 failed/m);
  // The results do not depend on --jobs.
  assert.deepEqual(seedsOf(await simulate("--seed", "5", "--seeds", "3", "--jobs", "1")), seedsOf(result));
  for (
    const args of [
      ["--seed", "-1"],
      ["--seeds", "0"],
      ["--jobs", "0"],
      ["--hours", "soon"],
      ["--with", "{"],
      ["--sed", "1"],
    ]
  ) {
    const { code, text } = await simulate(...args);
    assert.equal(code, 2, args.join(" "));
    assert.match(text, /^Cannot /);
  }
});
