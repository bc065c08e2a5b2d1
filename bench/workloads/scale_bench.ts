// SPDX-License-Identifier: Apache-2.0
// Client CPU and memory with 200 stores and a million regions. Runs in every runtime:
//
//   deno run -A --v8-flags=--expose-gc bench/workloads/scale_bench.ts
//   bun bench/workloads/scale_bench.ts
//   node --expose-gc bench/workloads/scale_bench.ts
//
// `--stores N` (200), `--regions N` (1 000 000), `--cache-mib N` for a larger region cache than usual.

import { type ChildProcess, spawn } from "node:child_process";
import process from "node:process";
import { createInterface } from "node:readline";
import { fileURLToPath } from "node:url";
import { parseArgs } from "node:util";
import { type Client, connect } from "../../mod.ts";
import { SeededRandom } from "../../src/testing/seeded_random.ts";
import { runtimeName } from "../harness/load.ts";
import { regionKey } from "./scale_keys.ts";

const CALLERS = 64;
const READS = 20_000;

const { values: options } = parseArgs({
  args: process.argv.slice(2),
  options: {
    "stores": { type: "string", default: "200" },
    "regions": { type: "string", default: "1000000" },
    "cache-mib": { type: "string" },
  },
});
const regions = Number(options.regions);
const cacheMib = options["cache-mib"];
const regionCacheBytes = cacheMib === undefined ? undefined : Number(cacheMib) * 2 ** 20;

const server = await startServer();
try {
  console.log(`${runtimeName()}: ${options.stores} stores, ${regions.toLocaleString("en-US")} regions`);
  console.log(`the cluster itself: ${server.about}`);
  let client: Client | undefined;
  await step("connect()", async () => {
    client = await connect(server.address, { dataMode: "raw", regionCacheBytes });
  });
  if (client === undefined) throw new Error("connect() gave no client");
  await run(client);
  await client.close();
} finally {
  server.child.kill("SIGTERM");
}

async function run(client: Client): Promise<void> {
  const random = new SeededRandom(1);
  await step("first get()", () => client.raw.get(regionKey(random.int(regions))));
  const reads = async (): Promise<string> => {
    let left = READS;
    await Promise.all(Array.from({ length: CALLERS }, async () => {
      while (left-- > 0) await client.raw.get(regionKey(random.int(regions)));
    }));
    return `${READS.toLocaleString("en-US")} keys`;
  };
  await step("get() anywhere", reads);
  await step("pd.regions()", async () => {
    let count = 0;
    for await (const _ of client.pd.regions({})) count++;
    return `${count.toLocaleString("en-US")} regions`;
  });
  await step("warmUp()", async () => {
    const warm = await client.warmUp({ timeoutMs: 600_000 });
    const { cachedRegions } = await client.health();
    return `${warm.regions.toLocaleString("en-US")} regions, ${warm.stores} stores, ` +
      `${cachedRegions.toLocaleString("en-US")} cached`;
  });
  await step("get() anywhere", reads);
  await step("ranges.run()", async () => {
    const done = await client.ranges.run({}, () => {}, { regionsPerTask: 64 });
    return `${done.tasks.toLocaleString("en-US")} tasks`;
  });
}

/** Runs a step, and prints its wall time, CPU time, and peak and final heap. */
async function step(name: string, work: () => Promise<unknown>): Promise<void> {
  let peak = 0;
  const sampleHeap = (): number => peak = Math.max(peak, process.memoryUsage().heapUsed);
  const timer = setInterval(sampleHeap, 20);
  const before = process.cpuUsage();
  const beganAt = performance.now();
  const result = await work();
  const ms = performance.now() - beganAt;
  const { user, system } = process.cpuUsage(before);
  clearInterval(timer);
  sampleHeap();
  collectGarbage();
  const { heapUsed, rss } = process.memoryUsage();
  const mib = (bytes: number): string => `${Math.round(bytes / 2 ** 20)} MiB`;
  console.log(
    `${name}: ${ms.toFixed(0)} ms (CPU ${((user + system) / 1_000).toFixed(0)}), ` +
      `heap ${mib(heapUsed)} (at most ${mib(peak)}), RSS ${mib(rss)}` +
      (typeof result === "string" ? `; ${result}` : ""),
  );
}

function collectGarbage(): void {
  const scope = globalThis as { gc?: () => void; Bun?: { gc(isSync: boolean): void } };
  if (scope.Bun !== undefined) scope.Bun.gc(true);
  else scope.gc?.();
}

async function startServer(): Promise<
  { readonly child: ChildProcess; readonly address: string; readonly about: string }
> {
  const program = fileURLToPath(new URL("scale_server.ts", import.meta.url));
  const run = runtimeName() === "deno" ? ["run", "-A", "--no-check"] : [];
  const args = [...run, program, "--stores", options.stores, "--regions", options.regions];
  const child = spawn(process.execPath, args, { stdio: ["ignore", "pipe", "inherit"] });
  for await (const line of createInterface({ input: child.stdout })) {
    const [, address, cpuMs, rssMib] = /^serving (\S+) (\d+) (\d+)$/.exec(line) ?? [];
    if (address === undefined) continue;
    return { child, address, about: `${cpuMs} ms of CPU time to start, RSS ${rssMib} MiB` };
  }
  throw new Error("Cannot start the cluster: it ended at once");
}
