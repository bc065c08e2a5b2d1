// SPDX-License-Identifier: Apache-2.0
// Goodput against offered load, for this client in each runtime and for client-go.

import { execFileSync } from "node:child_process";
import { mkdtempSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import process from "node:process";
import { parseArgs } from "node:util";
import { connect } from "../../mod.ts";
import { Playground } from "../../src/playground/mod.ts";
import { tikvBinaries } from "../../tools/cluster/binaries.ts";
import { LocalCluster } from "../../tools/cluster/local_cluster.ts";
import { poll } from "../../tools/cluster/poll.ts";
import { goProgram } from "../../tools/native_programs.ts";
import { ROOT, runtimeBinary, SCRIPT_ARGUMENTS } from "../../tools/runtimes.ts";
import { BenchProcess } from "../harness/process.ts";
import { dataModeOf, type Job, type JobResult, PREFIX, REGIONS, SCAN_ROWS, VALUE, WORKLOADS } from "./job.ts";
import { countCalls, summarize } from "./open_loop.ts";
import { plot, type Point } from "./plot.ts";

const HELP = `Usage: deno run -A bench/overload/overload_bench.ts [OPTIONS]

Measures each client's capacity with 64 callers in a closed loop. Then offers multiples of it in an open loop,
each followed by half of the capacity. Goodput is relative to the mean of the capacity before and after.
Starts its own clusters, as \`deno task cluster\` does.

  --stores 1,3                 one cluster for each number
  --playground                 uses an emulated cluster instead of TiKV
  --clients deno,bun,node,go
  --against FOLDER             also measures another checkout, in each runtime
  --workload optimistic        or pessimistic, get, scan, raw-get, raw-put
  --loads 0.7,1.5,2,4,10       multiples of the capacity
  --seconds 6                  the duration of each load
  --recovery-seconds 3         the duration of the lower load after an overload
  --timeout-ms 2000            the timeout of a call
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

const RUNTIME_NAMES = { deno: "Deno", bun: "Bun", node: "Node" } as const;
const CALLERS = 64;
const MAX_PROBE_MS = 1_500;
/** Short closed-loop runs for which a client may stay below its capacity before the next load starts anyway. */
const MAX_SETTLE_ROUNDS = 10;

const workload = oneOf("workload", options.workload, WORKLOADS);
const dataMode = dataModeOf(workload);
const loads = positiveNumbers("loads");
const [overloadMs = 0, recoveryMs = 0] = [
  ...positiveNumbers("seconds"),
  ...positiveNumbers("recovery-seconds"),
]
  .map((seconds) => seconds * 1_000);
const [timeoutMs = 0] = positiveNumbers("timeout-ms");
const storeCounts = positiveNumbers("stores");
const subjects = (await Promise.all(options.clients.split(",").map(subjectsOf))).flat();

const points: Point[] = [];
const columns =
  "stores, client, capacity/s, offered, started, goodput, undetermined, recovery s, RSS MB, peak RSS MB, errors";
console.log(`| ${columns.replaceAll(", ", " | ")} |\n|${" --- |".repeat(11)}`);
for (const stores of storeCounts) {
  await using cluster = await startCluster(stores);
  await prepare(cluster.pd);
  for (const { name, program, args } of subjects) {
    const client = new BenchProcess(name, program, [...args, workload, cluster.pd], { isPinned: false });
    try {
      await measure(client, stores);
    } finally {
      await client.close();
    }
  }
}
if (options.plot !== undefined) {
  const input = plot(points);
  writeFileSync(
    options.plot,
    execFileSync(Deno.execPath(), ["fmt", "--ext", "svg", "-"], { input, cwd: ROOT }),
  );
}

async function measure(client: BenchProcess, stores: number): Promise<void> {
  const run = (job: Pick<Job, "callers" | "phases">): Promise<JobResult> =>
    client.request(
      JSON.stringify({ timeoutMs, ...job }),
      2 * (overloadMs + recoveryMs + timeoutMs) + 60_000,
    );
  const closedLoopRate = async (ms: number): Promise<number> => {
    const { samples } = await run({ callers: CALLERS, phases: [{ rate: 0, ms }] });
    const endMs = samples.reduce((max, sample) => Math.max(max, sample.endMs), ms);
    return samples.filter(({ outcome }) => outcome === "ok").length / (endMs / 1_000);
  };
  const probeMs = Math.min(overloadMs / 2, MAX_PROBE_MS);
  await closedLoopRate(2 * probeMs);
  let after = await closedLoopRate(probeMs);
  if (after === 0) throw new Error(`Cannot measure ${client.name}: no call succeeded`);
  for (const offered of loads) {
    const capacity = after;
    const phases = [{ rate: offered * capacity, ms: overloadMs }];
    if (offered >= 1) phases.push({ rate: capacity / 2, ms: recoveryMs });
    const { samples, rss } = await run({ callers: 0, phases });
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
      client: client.name,
      offered,
      goodput,
    });
    const started = countCalls(samples, ({ dueMs }) => dueMs < overloadMs) / (overloadMs / 1_000) /
      capacity;
    const errors = Map.groupBy(samples.filter(({ outcome }) => outcome !== "ok"), ({ outcome }) => outcome);
    const cells = [
      ...[
        stores,
        client.name,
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
      Array.from(errors, ([kind, group]) => `${countCalls(group, () => true)} ${kind}`).join(", "),
    ];
    console.log(`| ${cells.join(" | ")} |`);
  }
}

function largest(rss: JobResult["rss"]): string {
  return Math.max(0, ...rss.map(({ mb }) => mb)).toFixed(0);
}

interface Subject {
  readonly name: string;
  readonly program: string;
  /** The workload and PD's address are appended. */
  readonly args: readonly string[];
}

async function subjectsOf(name: string): Promise<Subject[]> {
  const runtime = oneOf("clients", name, ["deno", "bun", "node", "go"]);
  if (runtime === "go") {
    const go = await goProgram("bench/go");
    if (go.state === "absent") throw new Error(`Cannot run client-go: ${go.reason}`);
    return [{ name: "client-go", program: go.path, args: ["overload"] }];
  }
  const program = await runtimeBinary(runtime);
  const script = [...SCRIPT_ARGUMENTS[runtime], join(ROOT, "bench/overload/client.ts")];
  const current = { name: RUNTIME_NAMES[runtime], program, args: [...script, ROOT] };
  if (options.against === undefined) return [current];
  return [current, { name: `${current.name}, before`, program, args: [...script, resolve(options.against)] }];
}

async function startCluster(stores: number): Promise<AsyncDisposable & { readonly pd: string }> {
  if (options.playground) {
    const storeCapacity = { serviceMs: 10, concurrency: 4 };
    const playground = await Playground.start({ stores, storeCapacity, dataMode, ports: {} });
    return { pd: playground.pdAddresses.join(), [Symbol.asyncDispose]: () => playground.close() };
  }
  const binaries = await tikvBinaries("nightly");
  const folder = mkdtempSync(join(tmpdir(), "tikv-overload-"));
  const cluster = await LocalCluster.start(folder, { binaries, apiVersion: "v1", stores });
  return { pd: cluster.pdAddresses.join(), [Symbol.asyncDispose]: () => cluster.destroy() };
}

/** Creates the regions and their rows, and spreads the leaders over the stores. */
async function prepare(pd: string): Promise<void> {
  await using client = await connect(pd, { dataMode });
  const starts = Array.from({ length: REGIONS }, (_, index) => `${PREFIX}${index}`);
  await client.pd.splitRegions(starts);
  const stores = await client.pd.stores();
  for (const [index, start] of starts.entries()) {
    if (dataMode === "txn") {
      await client.transaction((txn) => {
        for (let row = 0; row < SCAN_ROWS; row++) txn.put(`${start}/row/${row}`, VALUE);
      });
    }
    const storeId = stores[index % stores.length]?.id;
    await poll(`store ${storeId} leads ${start}`, async () => {
      const region = await client.pd.region(start);
      if (region?.leader?.storeId === storeId) return true;
      const body = { name: "transfer-leader", region_id: Number(region?.id), to_store_id: Number(storeId) };
      await client.pd.http("POST", "/pd/api/v1/operators", { body });
      return false;
    });
  }
}

function positiveNumbers(name: "stores" | "loads" | "seconds" | "recovery-seconds" | "timeout-ms"): number[] {
  const numbers = options[name].split(",").map(Number);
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
