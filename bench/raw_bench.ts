// SPDX-License-Identifier: Apache-2.0
// The load generator of this client, equivalent to `bench/go`. Reads a phase per line of stdin ("get 256 1":
// operation, callers, seconds) and prints a result for each. `--against` expects this file at this path in
// other checkouts. `--client` selects one of `workloads/subjects.ts`.

import process from "node:process";
import { createInterface } from "node:readline";
import { parseArgs } from "node:util";
import { measure, type Phase } from "./harness/load.ts";
import { openSubject } from "./workloads/subjects.ts";

function parsePhase(line: string): Phase {
  const [operation = "get", callers = "256", seconds = "1", rate = "0"] = line.trim().split(/\s+/);
  return { operation, callers: Number(callers), seconds: Number(seconds), rate: Number(rate) };
}

const { values: options } = parseArgs({
  args: process.argv.slice(2),
  options: {
    pd: { type: "string", default: "127.0.0.1:2379" },
    client: { type: "string", default: "public" },
  },
});
const subject = await openSubject(options.client, options.pd);
try {
  for await (const line of createInterface({ input: process.stdin })) {
    const phase = parsePhase(line);
    const result = await measure(options.client, await subject.call(phase.operation), phase);
    console.log(JSON.stringify(result));
  }
} finally {
  await subject.close();
}
