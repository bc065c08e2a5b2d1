// SPDX-License-Identifier: Apache-2.0
// Goodput against offered load, for this client in each runtime and for client-go.

import { execFileSync } from "node:child_process";
import { writeFileSync } from "node:fs";
import process from "node:process";
import { parseArgs } from "node:util";
import { ROOT } from "../../tools/runtimes.ts";
import { startCluster } from "./cluster.ts";
import { dataModeOf, type JobResult, WORKLOADS } from "./job.ts";
import { countCalls, describeErrors, summarize } from "./open_loop.ts";
import { plot, type Point } from "./plot.ts";
import { type Capacity, CLIENTS, LoadClient, subjectsOf } from "./subjects.ts";

const HELP = `Usage: deno run -A bench/overload/overload_bench.ts [OPTIONS]

Measures each client's capacity, the best rate of 16 to 1,024 callers in a closed loop. Then offers multiples of it
in an open loop, each followed by half of the capacity. Goodput is relative to the mean of the capacity before and
after. Each runtime also runs with admission control off.
Starts its own clusters, as \`deno task cluster\` does.

  --stores 1,3                 one cluster for each number
  --playground                 uses an emulated cluster instead of TiKV
  --clients deno,bun,node,go
  --against FOLDER             also measures another checkout, in each runtime
  --workload optimistic        or pessimistic, get, scan, raw-get, raw-put
  --loads 0.7,1.5,2,4,10       multiples of the capacity
  --baseline-loads 1.5,10      those for client-go and with admission control off (default: the same)
  --seconds 6                  the duration of each load
  --recovery-seconds 3         the duration of the lower load after an overload
  --timeout-ms 2000            the timeout of a call in the open loop
  --plot FILE                  writes an SVG image`;

const { values: options } = parseArgs({
  args: process.argv.slice(2),
  options: {
    "stores": { type: "string", default: "1,3" },
    "playground": { type: "boolean", default: false },
    "clients": { type: "string", default: "deno,bun,node,go" },
    "against": { type: "string" },
    "workload": { type: "string", default: "optimistic" },
    "loads": { type: "string", default: "0.7,1.5,2,4,10" },
    "baseline-loads": { type: "string" },
    "seconds": { type: "string", default: "6" },
    "recovery-seconds": { type: "string", default: "3" },
    "timeout-ms": { type: "string", default: "2000" },
    "plot": { type: "string" },
    "help": { type: "boolean", default: false },
  },
});
if (options.help) {
  console.log(HELP);
  process.exit(0);
}

const MAX_PROBE_MS = 1_000;
/** Short closed-loop runs for which a client may stay below its capacity before the next load starts anyway. */
const MAX_SETTLE_ROUNDS = 10;

const workload = oneOf("workload", options.workload, WORKLOADS);
const dataMode = dataModeOf(workload);
const loads = positiveNumbers("loads");
const baselineLoads = options["baseline-loads"] === undefined ? loads : positiveNumbers("baseline-loads");
const [overloadMs = 0, recoveryMs = 0] = [
  ...positiveNumbers("seconds"),
  ...positiveNumbers("recovery-seconds"),
]
  .map((seconds) => seconds * 1_000);
const [timeoutMs = 0] = positiveNumbers("timeout-ms");
const probeMs = Math.min(overloadMs / 2, MAX_PROBE_MS);
const storeCounts = positiveNumbers("stores");
const subjects = (await Promise.all(
  options.clients.split(",").map((name) => subjectsOf(oneOf("clients", name, CLIENTS), options.against)),
)).flat();

const points: Point[] = [];
const columns =
  "stores, client, capacity/s, offered, started, goodput, undetermined, recovery s, RSS MB, peak RSS MB, errors";
console.log(`| ${columns.replaceAll(", ", " | ")} |\n|${" --- |".repeat(11)}`);
for (const stores of storeCounts) {
  await using cluster = await startCluster({ stores, dataMode, isEmulated: options.playground });
  let capacity: Capacity | undefined;
  for (const subject of subjects) {
    await using client = new LoadClient(subject, { workload, pd: cluster.pd, timeoutMs });
    // Without admission control, a client gets the same number of callers as with it.
    capacity = await client.measureCapacity(
      probeMs,
      subject.admission === "off" ? capacity?.callers : undefined,
    );
    await measure(client, stores, capacity);
  }
}
if (options.plot !== undefined) {
  const input = plot(points);
  writeFileSync(
    options.plot,
    execFileSync(Deno.execPath(), ["fmt", "--ext", "svg", "-"], { input, cwd: ROOT }),
  );
}

async function measure(client: LoadClient, stores: number, { rate, callers }: Capacity): Promise<void> {
  const closedLoopRate = (ms: number): Promise<number> => client.closedLoopRate(callers, ms);
  let after = rate;
  for (const offered of client.subject.admission === "on" ? loads : baselineLoads) {
    const capacity = after;
    const phases = [{ rate: offered * capacity, ms: overloadMs }];
    if (offered >= 1) phases.push({ rate: capacity / 2, ms: recoveryMs });
    const { samples, rss } = await client.offer(phases);
    const summary = summarize(samples, { overloadMs, totalMs: overloadMs + (offered >= 1 ? recoveryMs : 0) });
    // Let the stores finish abandoned work, so that it does not count against the next load.
    for (let round = 0; summary.recoveryMs === Infinity && round < MAX_SETTLE_ROUNDS; round++) {
      if (await closedLoopRate(overloadMs / 6) > 0.7 * capacity) break;
    }
    // The speed of a shared machine varies, and that of a store with its data.
    after = await closedLoopRate(probeMs) || capacity;
    const goodput = summary.goodput / ((capacity + after) / 2);
    points.push({
      cluster: stores === 1 ? "1 store" : `${stores} stores`,
      client: client.subject.name,
      offered,
      goodput,
    });
    const started = countCalls(samples, ({ dueMs }) => dueMs < overloadMs) / (overloadMs / 1_000) /
      capacity;
    const cells = [
      ...[
        stores,
        client.subject.name,
        `${capacity.toFixed(0)}, ${after.toFixed(0)}`,
        offered,
        started.toFixed(1),
        goodput.toFixed(2),
      ],
      `${(100 * summary.undetermined).toFixed(2)}%`,
      summary.recoveryMs === Infinity
        ? `over ${recoveryMs / 1_000}`
        : (summary.recoveryMs / 1_000).toFixed(1),
      largest(rss.filter(({ atMs }) => atMs >= overloadMs / 2 && atMs < overloadMs)),
      largest(rss),
      describeErrors(samples),
    ];
    console.log(`| ${cells.join(" | ")} |`);
  }
}

function largest(rss: JobResult["rss"]): string {
  return Math.max(0, ...rss.map(({ mb }) => mb)).toFixed(0);
}

function positiveNumbers(
  name: "stores" | "loads" | "baseline-loads" | "seconds" | "recovery-seconds" | "timeout-ms",
): number[] {
  const numbers = (options[name] ?? "").split(",").map(Number);
  if (numbers.every((value) => Number.isFinite(value) && value > 0)) return numbers;
  throw new TypeError(`Invalid --${name} "${options[name]}": expected positive numbers`);
}

function oneOf<const T extends string>(name: string, value: string, allowed: readonly T[]): T {
  const match = allowed.find((candidate) => candidate === value);
  if (match === undefined) {
    throw new TypeError(`Invalid --${name} "${value}": expected ${allowed.join(", ")}`);
  }
  return match;
}
