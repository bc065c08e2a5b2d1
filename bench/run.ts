// SPDX-License-Identifier: Apache-2.0
// `deno task bench`: this client in three runtimes next to client-go, against one stub server, in
// interleaved rounds; prints a table of medians. See bench/README.md.

import { parseArgs } from "node:util";
import { goProgram } from "../tools/go_program.ts";
import { rustProgram } from "../tools/rust_program.ts";
import { runtimeBinary, type RuntimeName } from "../tools/runtimes.ts";
import { BenchProcess, startServer } from "./bench_process.ts";
import type { Phase, Result } from "./load.ts";
import { runBuffers } from "./buffer_run.ts";
import { runPipelined } from "./pipelined_run.ts";
import { briefTable, type Figure, FIGURES, table } from "./table.ts";
import { runTurns } from "./turns_run.ts";

const USAGE = `Usage: deno task bench [options]

What is measured (default: raw calls next to client-go):
  --quick              only "get" at 256 callers
  --goals              the eight loads that have a goal, raw and transactional
  --full               every operation at every number of callers
  --txn                snapshots and transactions
  --mixes              the mixes of YCSB, A to F
  --buffer             the write buffer of a transaction
  --pipelined          the memory of one transaction of very many keys
  --turns              how long large calls hold up a timer beside them

  --runtimes LIST      of deno, bun and node (default: all)
  --operations LIST    such as get,scan; firstGet is a new client with its first read
  --callers LIST       such as 16,256
  --rounds N           (default: 3)
  --rate N             calls a second of all callers together (default: as many as they can)
  --half-load          as many calls a second as half of what client-go can do, for all clients
  --value-bytes N      (default: 100)
  --delay-ms N         what a round trip to the stub takes besides, as over a network (default: 0)
  --keys N             of --pipelined (default: 1000000)
  --seconds N          of each round (default: 0.5)
  --warm-up N          seconds before the first round of each operation (default: 1)
  --against FOLDER     another version of the sources, measured in the same rounds as "before"
  --no-rust            leaves the official Rust client out, whose first build takes minutes
  --peer PROGRAM       one more client: it gets the address of PD, and reads and writes lines as rust/ does
  --playground         measures against the embedded cluster instead of the stub
  --pd HOST:PORT       measures against a cluster that runs already
  --brief LIST         a small table for each of these figures: ${Object.keys(FIGURES).join(", ")}
  --json               prints every round as a line`;

const { values: options } = parseArgs({
  args: Deno.args,
  options: {
    quick: { type: "boolean", default: false },
    goals: { type: "boolean", default: false },
    "delay-ms": { type: "string", default: "0" },
    peer: { type: "string", multiple: true, default: [] },
    brief: { type: "string" },
    full: { type: "boolean", default: false },
    txn: { type: "boolean", default: false },
    mixes: { type: "boolean", default: false },
    rate: { type: "string", default: "0" },
    "half-load": { type: "boolean", default: false },
    "warm-up": { type: "string", default: "1" },
    "value-bytes": { type: "string", default: "100" },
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
    "no-rust": { type: "boolean", default: false },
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
const ALL_OPERATIONS = ["get", "put", "batchGet", "scan"] as const;

const MIXES = ["ycsb-a", "ycsb-b", "ycsb-c", "ycsb-d", "ycsb-e", "ycsb-f"] as const;

const TXN_OPERATIONS = [
  "snapshotGet",
  "snapshotBatchGet",
  "snapshotScan",
  ...["1pc", "async", "2pc", "pessimistic"].flatMap((path) => [`txn1-${path}`, `txn10-${path}`]),
] as const;

const GOALS = [
  ...ALL_OPERATIONS.map((operation) => ({ operation, callers: 256 })),
  ...["snapshotBatchGet", "snapshotScan", "txn1-1pc", "txn1-pessimistic"]
    .map((operation) => ({ operation, callers: 64 })),
] as const;

/** All callers for `get`, 256 for the rest; `--quick` is the line that the goal is set for. */
function phases(): Phase[] {
  const seconds = Number(options.seconds);
  const rate = Number(options.rate);
  if (options.goals) return GOALS.map((goal) => ({ ...goal, seconds, rate }));
  const all = options.txn ? TXN_OPERATIONS : options.mixes ? MIXES : ALL_OPERATIONS;
  const operations = options.operations?.split(",") ?? (options.quick ? ["get"] : [...all]);
  const chosen = options.callers?.split(",").map(Number);
  return operations.flatMap((operation) => {
    const callers = chosen ?? (options.quick || (operation !== "get" && !options.full) ? [256] : ALL_CALLERS);
    return callers.map((count) => ({ operation, callers: count, seconds, rate }));
  });
}

const isStub = options.pd === undefined && !options.playground;

const RUN_FLAGS: Readonly<Record<string, readonly string[]>> = {
  deno: ["run", "-A", "--no-check"],
  bun: ["run"],
};

async function startClients(go: string, pd: string): Promise<BenchProcess[]> {
  const clients = [
    new BenchProcess("client-go", go, ["load", "--operation", "-", "--pd", pd], { GOMAXPROCS: "1" }),
  ];
  const hasRust = !options.quick && !options["no-rust"];
  const rust = hasRust ? await rustProgram("bench/rust", "tikv-bench") : undefined;
  if (rust?.state === "built") clients.push(new BenchProcess("tikv-client rust", rust.path, [pd]));
  for (const peer of options.peer) clients.push(new BenchProcess(peer, peer, [pd]));
  for (const runtime of options.runtimes.split(",") as RuntimeName[]) {
    const binary = await runtimeBinary(runtime);
    const flags = RUN_FLAGS[runtime] ?? ["--no-warnings"];
    // The ceiling knows the region of the stub only.
    for (const kind of isStub && figures === undefined ? ["public", "bare"] : ["public"]) {
      const args = [...flags, "bench/raw_bench.ts", "--client", kind, "--pd", pd];
      clients.push(new BenchProcess(`${kind} ${runtime}`, binary, args));
      if (options.against === undefined || kind === "bare") continue;
      const before = [...flags, `${options.against}/bench/raw_bench.ts`, "--client", kind, "--pd", pd];
      clients.push(new BenchProcess(`before ${runtime}`, binary, before));
    }
  }
  return clients;
}

// Server and clients have it from here.
Deno.env.set("BENCH_VALUE_BYTES", options["value-bytes"]);
const go = await goProgram("bench/go");
if (go.state === "absent") {
  console.error(
    `Cannot run the benchmark: ${go.reason}, and both the server and the reference are Go programs`,
  );
  Deno.exit(1);
}
if (options.buffer) {
  await runBuffers(go.path, options.runtimes.split(",") as RuntimeName[]);
  Deno.exit(0);
}
if (options.pipelined) {
  const runtimes = options.runtimes.split(",") as RuntimeName[];
  await runPipelined(go.path, { runtimes, keys: options.keys });
  Deno.exit(0);
}
const server = options.pd !== undefined
  ? undefined
  : options.playground
  ? await startServer(Deno.execPath(), ["run", "-A", "--no-check", "bench/playground_server.ts"])
  : await startServer(go.path, ["serve", "--delay", `${options["delay-ms"]}ms`]);
const pd = server?.address ?? options.pd ?? "";
if (options.turns) {
  try {
    await runTurns({
      pd,
      runtimes: options.runtimes.split(",") as RuntimeName[],
      operations: options.operations?.split(","),
      rounds: Number(options.rounds),
      against: options.against,
    });
  } finally {
    await server?.close();
  }
  Deno.exit(0);
}
const clients = await startClients(go.path, pd);
const results: Result[] = [];
try {
  for (const asked of phases()) {
    const hasCeiling = asked.operation === "get" && !options["half-load"];
    const measured = clients.filter(({ name }) => hasCeiling || !name.startsWith("bare"));
    // Compilers need longer than a round to see what a service does all day.
    const warmUp = { ...asked, seconds: Number(options["warm-up"]) };
    if (warmUp.seconds > 0) { for (const client of measured) await client.run(warmUp); }
    const full = options["half-load"] ? await measured[0]?.run(asked) : undefined;
    const phase = full === undefined ? asked : { ...asked, rate: full.opsPerSecond / 2 };
    for (let round = 0; round < Number(options.rounds); round++) {
      for (const client of measured) {
        const result = await client.run(phase);
        // The program of the other sources does not know that it is the other one.
        results.push(client.name.startsWith("before") ? { ...result, client: "before" } : result);
      }
    }
  }
} finally {
  await Promise.all(clients.map((client) => client.close()));
  await server?.close();
}
if (options.json) { for (const result of results) console.log(JSON.stringify(result)); }
else console.log(figures?.map((figure) => briefTable(results, figure)).join("\n\n") ?? table(results));
