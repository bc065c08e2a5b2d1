// SPDX-License-Identifier: Apache-2.0
// `deno task bench`: this client in three runtimes next to client-go, against one stub server, in
// interleaved rounds; prints a table of medians. See bench/README.md.

import { parseArgs } from "node:util";
import { goProgram } from "../tools/native_programs.ts";
import type { RuntimeName } from "../tools/runtimes.ts";
import { type BenchServer, startServer } from "./harness/process.ts";
import { runAllocations } from "./harness/allocations_run.ts";
import { runBuffers } from "./harness/buffer_run.ts";
import { buildClients, compare, type Measured, type Schedule } from "./harness/compare.ts";
import { runPipelined } from "./harness/pipelined_run.ts";
import {
  briefTable,
  type Figure,
  FIGURES,
  labelOf,
  MIXES,
  PUBLISHED,
  RAW_OPERATIONS,
  summaryTables,
  table,
  TXN_OPERATIONS,
  type Workload,
} from "./harness/table.ts";
import { runTurns } from "./harness/event_loop_run.ts";

const USAGE = `Usage: deno task bench [options]

What is measured (default: raw calls next to client-go):
  --quick              only "get" at 256 callers
  --published          the stub workloads of bench/README.md; --operations and --callers select some
  --full               every operation at every number of callers
  --txn                snapshots and transactions
  --mixes              the mixes of YCSB, A to F
  --allocations        bytes, promises and timers per operation in Node, by layer
  --buffer             the write buffer of a transaction
  --pipelined          the memory of one transaction of very many keys
  --turns              event loop delay caused by large calls

  --runtimes LIST      of deno, bun and node (default: all)
  --operations LIST    such as get,scan; firstGet is a new client with its first read
  --callers LIST       such as 16,256
  --rounds N           (default: 3)
  --rate N             total calls per second (default: no limit)
  --half-load          runs all clients at half of client-go's peak rate
  --value-bytes N      (default: 100)
  --delay-ms N         added round-trip latency to the stub (default: 0)
  --keys N             of --pipelined (default: 1000000)
  --seconds N          of each round (default: 0.5)
  --warm-up N          seconds before the first round of each operation (default: 1)
  --against FOLDER     another version of the sources, measured in the same rounds as "before"
  --bare               adds the bare lower bound to --brief, or to --pd (the leader of PD; API V1)
  --contract           adds floors for scan and snapshotBatchGet: only the work that their API requires
  --peer PROGRAM       one more client: it gets the address of PD, and reads and writes lines as go/load.go does
  --playground         measures against the playground instead of the stub
  --pd HOST:PORT       measures against a running cluster
  --brief LIST         a small table for each of these figures: ${Object.keys(FIGURES).join(", ")}
  --summary            the tables of bench/README.md: CPU, then p99 latency and memory
  --json               prints every round as a line`;

const { values: options } = parseArgs({
  args: Deno.args,
  options: {
    quick: { type: "boolean", default: false },
    published: { type: "boolean", default: false },
    "delay-ms": { type: "string", default: "0" },
    peer: { type: "string", multiple: true, default: [] },
    brief: { type: "string" },
    summary: { type: "boolean", default: false },
    full: { type: "boolean", default: false },
    txn: { type: "boolean", default: false },
    mixes: { type: "boolean", default: false },
    rate: { type: "string", default: "0" },
    "half-load": { type: "boolean", default: false },
    "warm-up": { type: "string", default: "1" },
    "value-bytes": { type: "string", default: "100" },
    allocations: { type: "boolean", default: false },
    buffer: { type: "boolean", default: false },
    pipelined: { type: "boolean", default: false },
    keys: { type: "string", default: "1000000" },
    turns: { type: "boolean", default: false },
    against: { type: "string" },
    runtimes: { type: "string", default: "deno,bun,node" },
    operations: { type: "string" },
    callers: { type: "string" },
    rounds: { type: "string", default: "3" },
    seconds: { type: "string", default: "0.5" },
    bare: { type: "boolean", default: false },
    contract: { type: "boolean", default: false },
    json: { type: "boolean", default: false },
    playground: { type: "boolean", default: false },
    pd: { type: "string" },
    help: { type: "boolean", default: false },
  },
});

if (options.help) {
  console.log(USAGE);
  Deno.exit(0);
}

const figures = options.brief?.split(",").map((name): Figure => {
  if (Object.hasOwn(FIGURES, name)) return FIGURES[name as keyof typeof FIGURES];
  console.error(`Cannot show "${name}": expected some of ${Object.keys(FIGURES).join(", ")}`);
  return Deno.exit(2);
});

const ALL_CALLERS = [1, 16, 256, 2048] as const;

/** By default `get` runs at every number of callers, and the other operations at 256. */
function workloads(): Workload[] {
  const operations = options.operations?.split(",");
  const chosen = options.callers?.split(",").map(Number);
  if (options.published) {
    return PUBLISHED.filter(({ operation, callers }) =>
      operations?.includes(operation) !== false && chosen?.includes(callers) !== false
    );
  }
  const all = options.txn ? TXN_OPERATIONS : options.mixes ? MIXES : RAW_OPERATIONS;
  return (operations ?? (options.quick ? ["get"] : all)).flatMap((operation) => {
    const callers = chosen ?? (options.quick || (operation !== "get" && !options.full) ? [256] : ALL_CALLERS);
    return callers.map((count) => ({
      operation,
      callers: count,
      valueBytes: Number(options["value-bytes"]),
    }));
  });
}

const isStub = options.pd === undefined && !options.playground;
const runtimes = options.runtimes.split(",") as RuntimeName[];

// Inherited by the modes that spawn their own processes.
Deno.env.set("BENCH_VALUE_BYTES", options["value-bytes"]);
const go = await goProgram("bench/go");
if (go.state === "absent") {
  console.error(
    `Cannot run the benchmark: ${go.reason}, and both the server and the reference are Go programs`,
  );
  Deno.exit(1);
}
if (options.buffer) {
  await runBuffers(go.path, runtimes);
  Deno.exit(0);
}
if (options.pipelined) {
  await runPipelined(go.path, { runtimes, keys: options.keys });
  Deno.exit(0);
}

const { path: goPath } = go;

/** Runs work against the selected server. The stub returns values of `valueBytes`. */
async function withServer(valueBytes: number, work: (pd: string) => Promise<void>): Promise<void> {
  if (options.pd !== undefined) return await work(options.pd);
  const server: BenchServer = options.playground
    ? await startServer(Deno.execPath(), ["run", "-A", "--no-check", "bench/harness/playground_server.ts"])
    : await startServer(goPath, ["serve", "--delay", `${options["delay-ms"]}ms`], {
      BENCH_VALUE_BYTES: `${valueBytes}`,
    });
  try {
    await work(server.address);
  } finally {
    await server.close();
  }
}

if (options.allocations) {
  const operations = options.operations?.split(",") ?? ["put", "txn1-1pc", "txn1-pessimistic", "txn2-update"];
  await withServer(Number(options["value-bytes"]), (pd) => runAllocations(pd, operations));
  Deno.exit(0);
}

const rounds = Number(options.rounds);
if (options.turns) {
  const turns = { runtimes, operations: options.operations?.split(","), rounds, against: options.against };
  await withServer(Number(options["value-bytes"]), (pd) => runTurns({ pd, ...turns }));
  Deno.exit(0);
}

const contenders = await buildClients({
  go: goPath,
  runtimes,
  hasBare: options.bare || (isStub && figures === undefined && !options["half-load"]),
  hasContract: options.contract,
  peers: options.peer,
  against: options.against,
});
const schedule: Schedule = {
  rounds,
  seconds: Number(options.seconds),
  warmUpSeconds: Number(options["warm-up"]),
  rate: options["half-load"] ? "half" : Number(options.rate),
};
const measured: Measured[] = [];
for (const [valueBytes, ofSize] of Map.groupBy(workloads(), (workload) => workload.valueBytes)) {
  await withServer(valueBytes, async (pd) => {
    for (const workload of ofSize) {
      console.error(`Measuring ${labelOf(workload)}`);
      const one = await compare(workload, { contenders, pd, schedule });
      measured.push(one);
      if (!options.json) continue;
      for (const result of one.results) console.log(JSON.stringify({ ...result, valueBytes }));
    }
  });
}
if (options.summary) console.log(summaryTables(measured));
else if (!options.json) {
  console.log(figures?.map((figure) => briefTable(measured, figure)).join("\n\n") ?? table(measured));
}
