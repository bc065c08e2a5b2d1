// SPDX-License-Identifier: Apache-2.0
// Runs one workload on all clients, in interleaved rounds and in new processes.

import { join } from "node:path";
import { CACHE_DIR, runtimeBinary, type RuntimeName, SCRIPT_ARGUMENTS } from "../../tools/runtimes.ts";
import { BenchProcess } from "./process.ts";
import { BARE_OPERATIONS, type Result } from "./load.ts";
import type { Workload } from "./table.ts";
import { build } from "rolldown";
import options from "../../tools/pack/bundle.ts";

/** A client program. Its last argument is the address of PD. */
export interface BenchClient {
  /** The column of its results. This client's are `public`, `bare`, `contract` and `before`, once per runtime. */
  readonly name: string;
  readonly program: string;
  readonly args: readonly string[];
  readonly env?: Readonly<Record<string, string>>;
}

export interface BenchClientOptions {
  readonly go: string;
  readonly runtimes: readonly RuntimeName[];
  readonly hasBare: boolean;
  readonly hasContract: boolean;
  readonly peers: readonly string[];
  /** Another checkout of this repository. */
  readonly against: string | undefined;
}

/** Duration and request rate of each workload. */
export interface Schedule {
  readonly rounds: number;
  readonly seconds: number;
  readonly warmUpSeconds: number;
  /** Calls per second; 0 for no limit, and `"half"` for half of the first client's peak. */
  readonly rate: number | "half";
}

/** All rounds of one workload. */
export interface Measured {
  readonly workload: Workload;
  readonly results: readonly Result[];
}

/** Builds the clients. The first is client-go. */
export async function buildClients(options: BenchClientOptions): Promise<BenchClient[]> {
  const goArgs = ["load", "--operation", "-", "--pd"];
  const all: BenchClient[] = [{
    name: "client-go",
    program: options.go,
    args: goArgs,
    env: { GOMAXPROCS: "1" },
  }];
  for (const peer of options.peers) all.push({ name: peer, program: peer, args: [] });
  const current = await bundleLoadGenerator(".", join(CACHE_DIR, "bench/current"));
  const before = options.against &&
    await bundleLoadGenerator(options.against, join(CACHE_DIR, "bench/before"));
  for (const runtime of options.runtimes) {
    const program = await runtimeBinary(runtime);
    const add = (name: string, script: string, kind: string): void => {
      all.push({ name, program, args: [...SCRIPT_ARGUMENTS[runtime], script, "--client", kind, "--pd"] });
    };
    add("public", current, "public");
    if (before) add("before", before, "public");
    if (options.hasBare) add("bare", current, "bare");
    if (options.hasBare && options.hasContract) add("contract", current, "contract");
  }
  return all;
}

/** Measures a workload against the server at `pd`. */
export async function compare(
  workload: Workload,
  { contenders, pd, schedule }: {
    readonly contenders: readonly BenchClient[];
    readonly pd: string;
    readonly schedule: Schedule;
  },
): Promise<Measured> {
  const { operation, callers, valueBytes } = workload;
  const clients = contenders
    .filter(({ name }) => name !== "bare" || BARE_OPERATIONS.test(operation))
    .filter(({ name }) => name !== "contract" || ["scan", "snapshotBatchGet"].includes(operation))
    .map(({ name, program, args, env }) =>
      new BenchProcess(name, program, [...args, pd], { env: { ...env, BENCH_VALUE_BYTES: `${valueBytes}` } })
    );
  const results: Result[] = [];
  try {
    const basePhase = { operation, callers, seconds: schedule.seconds, rate: 0 };
    const fixedRate = schedule.rate === "half" ? 0 : schedule.rate;
    // In rounds too: a V8 process that idles while the others warm up discards its optimized code.
    for (let spent = 0; spent < schedule.warmUpSeconds; spent += schedule.seconds) {
      for (const client of clients) await client.run({ ...basePhase, rate: fixedRate });
    }
    const peak = schedule.rate === "half" ? await clients[0]?.run(basePhase) : undefined;
    const phase = { ...basePhase, rate: peak === undefined ? fixedRate : peak.opsPerSecond / 2 };
    for (let round = 0; round < schedule.rounds; round++) {
      for (const client of clients) results.push({ ...await client.run(phase), client: client.name });
    }
  } finally {
    await Promise.all(clients.map((client) => client.close()));
  }
  return { workload, results };
}

/**
 * Bundles the load generator of a checkout with the options of the npm package, and returns the program's path.
 * Run from the sources, the process would also hold a TypeScript compiler.
 */
async function bundleLoadGenerator(checkout: string, dir: string): Promise<string> {
  await build({
    ...options,
    input: { program: join(checkout, "bench/raw_bench.ts") },
    plugins: [],
    output: { ...options.output, dir, entryFileNames: "[name].mjs", chunkFileNames: "[name]-[hash].mjs" },
  });
  return join(dir, "program.mjs");
}
