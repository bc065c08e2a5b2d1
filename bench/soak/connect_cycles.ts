// SPDX-License-Identifier: Apache-2.0
// Repeats connect, get and close, and fails if file descriptors or the heap grow. Runs in every runtime:
//
//   deno run -A --v8-flags=--expose-gc bench/soak/connect_cycles.ts
//   bun bench/soak/connect_cycles.ts
//   node --expose-gc bench/soak/connect_cycles.ts
//
// `--cycles N` (10 000), `--pd host:port` for a cluster that runs already.

import { type ChildProcess, spawn } from "node:child_process";
import process from "node:process";
import { createInterface } from "node:readline";
import { parseArgs } from "node:util";
import { connect } from "../../mod.ts";
import { goProgram } from "../../tools/native_programs.ts";
import { runtimeName } from "../harness/load.ts";
import { growthOf, type Resources, resources } from "./resources.ts";

const REPORTS = 10;

const { values: options } = parseArgs({
  args: process.argv.slice(2),
  options: { cycles: { type: "string", default: "10000" }, pd: { type: "string" } },
});
const cycles = Number(options.cycles);
const server = options.pd === undefined ? await startStub() : undefined;
try {
  const checkpoints = await runCycles(options.pd ?? server?.address ?? "");
  const problem = growthOf(checkpoints);
  if (problem !== undefined) {
    console.error(problem);
    process.exitCode = 1;
  }
} finally {
  server?.child.kill();
}

async function runCycles(pd: string): Promise<Resources[]> {
  const checkpoints: Resources[] = [];
  const every = Math.max(1, Math.floor(cycles / REPORTS));
  const start = performance.now();
  for (let done = 1; done <= cycles; done++) {
    const client = await connect(pd);
    await client.raw.get("key");
    await client.close();
    if (done % every !== 0) continue;
    const checkpoint = await resources();
    checkpoints.push(checkpoint);
    const ms = (performance.now() - start) / done;
    console.log(
      JSON.stringify({
        runtime: runtimeName(),
        cycles: done,
        ...checkpoint,
        msPerCycle: Number(ms.toFixed(2)),
      }),
    );
  }
  return checkpoints;
}

async function startStub(): Promise<{ readonly child: ChildProcess; readonly address: string }> {
  const program = await goProgram("bench/go");
  if (program.state === "absent") throw new Error(`Cannot start the stub server: ${program.reason}`);
  const child = spawn(program.path, ["serve"], { stdio: ["ignore", "pipe", "inherit"] });
  for await (const line of createInterface({ input: child.stdout })) {
    const address = /^serving (\S+)$/.exec(line)?.[1];
    if (address !== undefined) return { child, address };
  }
  throw new Error("Cannot start the stub server: it ended at once");
}
