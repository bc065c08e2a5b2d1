// SPDX-License-Identifier: Apache-2.0
// Latency of concurrent reads with a cold region cache, with batched lookups (QueryRegion) and without them,
// as on PD 8.5. Rounds alternate, each with a new client.
//
//   deno run -A bench/micro/cold_regions_bench.ts      (also bun and node)

import { spawn } from "node:child_process";
import process from "node:process";
import { createInterface } from "node:readline";
import { connect } from "../../mod.ts";
import { fault, Playground } from "../../src/playground/mod.ts";

const READS = 1_000;
const ROUNDS = 15;
const WARM_UP = 3;
/** Region count, and PD latency in milliseconds. */
const CASES = [[1, 0], [10, 0], [1_000, 0], [1_000, 2]] as const;

/** Measured from the first request to the last response. */
interface Cost {
  readonly ms: number;
  readonly cpuMs: number;
}

if (process.argv[2] === "serve") await serve();
else await compare();

async function serve(): Promise<void> {
  for (const [regions, delayMs] of CASES) {
    for (const hasQueryRegion of [true, false]) {
      const splitKeys = Array.from({ length: regions - 1 }, (_, i) => keyAt((i + 1) * (READS / regions)));
      const cluster = await Playground.start({ stores: 3, splitKeys, ports: {} });
      if (!hasQueryRegion) {
        cluster.faults.add({ method: "QueryRegion" }, fault.grpcStatus(12, "unknown method"));
      }
      if (delayMs > 0) {
        cluster.faults.add({ method: ["GetRegion", "QueryRegion"] }, fault.delay(delayMs));
      }
      console.log(cluster.pdAddresses[0]);
    }
  }
}

async function compare(): Promise<void> {
  const child = spawn(process.execPath, [...runFlags(), process.argv[1] ?? "", "serve"], {
    stdio: ["ignore", "pipe", "inherit"],
  });
  try {
    const addresses: string[] = [];
    for await (const line of createInterface({ input: child.stdout })) {
      if (addresses.push(line) === 2 * CASES.length) break;
    }
    console.log("| regions | PD ms away | one by one: ms, CPU ms | together: ms, CPU ms | ratios |");
    console.log("| --- | --- | --- | --- | --- |");
    for (const [index, [regions, delayMs]] of CASES.entries()) {
      const costs: [Cost[], Cost[]] = [[], []];
      for (let round = 0; round < ROUNDS + WARM_UP; round++) {
        for (const which of [0, 1] as const) {
          const cost = await coldReads(addresses[2 * index + which] ?? "");
          if (round >= WARM_UP) costs[which].push(cost);
        }
      }
      const [together, apart] = costs.map(medianOf) as [Cost, Cost];
      const ratios = `${(together.ms / apart.ms).toFixed(2)}, ${(together.cpuMs / apart.cpuMs).toFixed(2)}`;
      console.log(`| ${[regions, delayMs, shown(apart), shown(together), ratios].join(" | ")} |`);
    }
  } finally {
    child.kill();
  }
}

async function coldReads(address: string): Promise<Cost> {
  const client = await connect(address);
  const start = performance.now();
  const cpu = process.cpuUsage();
  await Promise.all(Array.from({ length: READS }, (_, i) => client.raw.get(keyAt(i))));
  const { user, system } = process.cpuUsage(cpu);
  const ms = performance.now() - start;
  await client.close();
  return { ms, cpuMs: (user + system) / 1_000 };
}

function medianOf(costs: readonly Cost[]): Cost {
  return { ms: median(costs.map(({ ms }) => ms)), cpuMs: median(costs.map(({ cpuMs }) => cpuMs)) };
}

function shown({ ms, cpuMs }: Cost): string {
  return `${ms.toFixed(1)}, ${cpuMs.toFixed(1)}`;
}

function keyAt(index: number): string {
  return `key-${String(index).padStart(6, "0")}`;
}

function median(values: readonly number[]): number {
  return [...values].sort((a, b) => a - b)[Math.floor(values.length / 2)] ?? NaN;
}

/** Deno needs permission flags. */
function runFlags(): readonly string[] {
  return "Deno" in globalThis ? ["run", "-A", "--no-check"] : process.execArgv;
}
