// SPDX-License-Identifier: Apache-2.0
// `deno task bench --pipelined`: the memory of one very large transaction in three runtimes.

import { runtimeBinary, type RuntimeName } from "../../tools/runtimes.ts";
import { startServer } from "./process.ts";
import { aligned } from "./table.ts";

/** The output of `pipelined_bench.ts`. */
interface PipelinedResult {
  readonly runtime: string;
  readonly keys: number;
  readonly seconds: number;
  readonly cpuMicrosecondsPerKey: number;
  readonly idleMib: number;
  readonly peakMib: number;
}

const FLAGS: Readonly<Record<string, readonly string[]>> = {
  deno: ["run", "-A", "--no-check"],
  bun: ["run"],
  node: ["--no-warnings"],
};

/** Measures the runtimes sequentially, and prints a table. */
export async function runPipelined(
  go: string,
  { runtimes, keys }: { readonly runtimes: readonly RuntimeName[]; readonly keys: string },
): Promise<void> {
  const server = await startServer(go, ["serve"]);
  const rows = [["client", "keys", "CPU µs/key", "MiB before", "MiB at most"]];
  try {
    for (const runtime of runtimes) {
      const { success, stdout } = await new Deno.Command(await runtimeBinary(runtime), {
        args: [
          ...FLAGS[runtime] ?? [],
          "bench/workloads/pipelined_bench.ts",
          "--pd",
          server.address,
          "--keys",
          keys,
        ],
        env: { NO_COLOR: "1", DENO_NO_UPDATE_CHECK: "1" },
        stderr: "inherit",
      }).output();
      if (!success) throw new Error(`Cannot measure the transaction: ${runtime} failed`);
      const result = JSON.parse(new TextDecoder().decode(stdout)) as PipelinedResult;
      const { cpuMicrosecondsPerKey, idleMib, peakMib } = result;
      rows.push([
        result.runtime,
        String(result.keys),
        ...[cpuMicrosecondsPerKey, idleMib, peakMib].map(String),
      ]);
    }
  } finally {
    await server.close();
  }
  console.log(aligned(rows));
}
