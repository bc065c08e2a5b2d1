// SPDX-License-Identifier: Apache-2.0
// V8 can abort the optimization of a hot function and start it again, for as long as the process runs. That costs CPU
// time in every call, and a profile of the JavaScript does not show it.

import assert from "node:assert/strict";
import { test } from "node:test";
import { startServer } from "../../bench/harness/process.ts";
import { goProgram } from "../../tools/native_programs.ts";
import { runtimeBinary, SCRIPT_ARGUMENTS } from "../../tools/runtimes.ts";

/** A function can also be aborted a few times while its types settle. */
const MAX_ABORTS = 5;

/** Runs the load generator in Node, and returns V8's log of optimizations. */
async function traceOptimizations(operation: string, pd: string): Promise<string> {
  const child = new Deno.Command(await runtimeBinary("node"), {
    args: ["--trace-opt", ...SCRIPT_ARGUMENTS.node, "bench/raw_bench.ts", "--pd", pd],
    stdin: "piped",
    stdout: "piped",
  }).spawn();
  await new Blob([`${operation} 64 2\n`]).stream().pipeTo(child.stdin);
  const { success, stdout } = await child.output();
  assert.ok(success);
  return new TextDecoder().decode(stdout);
}

for (const operation of ["get", "put", "txn1-1pc"]) {
  test(`Node does not keep aborting an optimization during ${operation}`, async () => {
    const go = await goProgram("bench/go");
    assert.equal(go.state, "built");
    const server = await startServer(go.path, ["serve"]);
    try {
      const log = await traceOptimizations(operation, server.address);
      assert.match(log, /completed optimizing \S+ <JSFunction /);
      const aborts = Map.groupBy(
        log.matchAll(/aborted optimizing \S+ <JSFunction (.*?)>/g),
        ([, name]) => name,
      );
      const repeated = [...aborts].filter(([, { length }]) => length > MAX_ABORTS);
      assert.deepEqual(repeated.map(([name, { length }]) => `${name}: ${length} aborts`), []);
    } finally {
      await server.close();
    }
  });
}
