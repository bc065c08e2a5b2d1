// SPDX-License-Identifier: Apache-2.0
// Scenes on real TiKV in which admission control must do no harm, or must share a store.

import { execFile } from "node:child_process";
import { mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { setTimeout as sleep } from "node:timers/promises";
import { parseArgs, promisify } from "node:util";
import { ROOT, runtimeBinary, SCRIPT_ARGUMENTS } from "../../tools/runtimes.ts";
import { type BenchCluster, startCluster } from "./cluster.ts";
import { DelayProxy } from "./delay_proxy.ts";
import { PREFIX, REGIONS } from "./job.ts";
import { countCalls, describeErrors, type Sample, summarize } from "./open_loop.ts";
import { CLIENTS, LoadClient, subjectsOf } from "./subjects.ts";

const HELP = `Usage: deno run -A bench/overload/scenes_bench.ts [OPTIONS]

  --scenes step,ramp,stalls,slow,shared,load
      step     half of the capacity, while a proxy delays each store's responses by 400 ms for three seconds
      ramp     a quarter of the capacity, while that delay rises to 700 ms within about a second and stays there
      stalls   a quarter of the capacity, while that delay changes every second, and often exceeds the timeout
      slow     half of the capacity, while the stores are suspended for most of the time, in pauses of 100 ms
      shared   two processes, one second apart, each of which offers twice the capacity
      load     \`tikv load\` of a file, beside a client that puts 50 keys per second
  --stores 1,3                 one cluster for each number
  --clients deno,bun,node,go
  --against FOLDER             also runs the client of another checkout, except in \`load\`
  --rows 1000000               the rows of the file`;

const { values: options } = parseArgs({
  args: process.argv.slice(2),
  options: {
    scenes: { type: "string", default: "step,ramp,stalls,slow,shared,load" },
    stores: { type: "string", default: "1,3" },
    clients: { type: "string", default: "deno,bun,node,go" },
    rows: { type: "string", default: "1000000" },
    against: { type: "string" },
    help: { type: "boolean", default: false },
  },
});
const SCENES: Readonly<Record<string, (stores: number) => Promise<void>>> = {
  step,
  ramp,
  stalls,
  slow,
  shared,
  load,
};
const TIMEOUT_MS = 2_000;
const PROBE_MS = 1_000;
const STALLS_MS = [2_500, 500, 500, 500, 600, 300, 2_300, 400, 400, 400, 700, 500];

const clients = CLIENTS.filter((name) => options.clients.split(",").includes(name));
const scenes = options.scenes.split(",").map((name) => SCENES[name]);
const counts = [options.rows, ...options.stores.split(",")].map(Number);
const isValid = clients.length === options.clients.split(",").length && !scenes.includes(undefined) &&
  counts.every((count) => Number.isInteger(count) && count > 0);
if (options.help || !isValid) {
  console.log(HELP);
  process.exit(options.help ? 0 : 2);
}
const [rows = 0, ...storeCounts] = counts;
const subjects = (await Promise.all(clients.map((name) => subjectsOf(name, options.against)))).flat();
for (const scene of scenes) for (const stores of storeCounts) await scene?.(stores);

/** A steady load below the capacity, and what happens to the cluster meanwhile. */
interface Disturbance {
  /** The load as a share of the first client's capacity. */
  readonly share: number;
  readonly ms: number;
  run(delay: (ms: number) => void, cluster: BenchCluster): Promise<void>;
}

function step(stores: number): Promise<void> {
  return disturb(stores, {
    share: 1 / 2,
    ms: 5_000,
    async run(delay): Promise<void> {
      await sleep(1_000);
      delay(400);
      await sleep(3_000);
    },
  });
}

function ramp(stores: number): Promise<void> {
  return disturb(stores, {
    share: 1 / 4,
    ms: 9_000,
    async run(delay): Promise<void> {
      await sleep(3_000);
      for (let ms = 0; ms <= 700; ms += 10) await sleep(10).then(() => delay(ms));
      await sleep(5_000);
    },
  });
}

function stalls(stores: number): Promise<void> {
  return disturb(stores, {
    share: 1 / 4,
    ms: 27_000,
    async run(delay): Promise<void> {
      await sleep(3_000);
      for (const ms of [...STALLS_MS, ...STALLS_MS]) {
        delay(ms);
        await sleep(1_000);
      }
    },
  });
}

function slow(stores: number): Promise<void> {
  return disturb(stores, {
    share: 1 / 2,
    ms: 11_000,
    async run(_, cluster): Promise<void> {
      await sleep(3_000);
      const endsAt = performance.now() + 8_000;
      while (performance.now() < endsAt) {
        await cluster.pauseStores?.(100);
        await sleep(15);
      }
    },
  });
}

async function disturb(stores: number, { share, ms, run }: Disturbance): Promise<void> {
  printHeader(["stores", "client", "offered/s", "calls", "completed", "errors"]);
  await using stack = new AsyncDisposableStack();
  const proxies = await Promise.all(
    Array.from({ length: stores }, async () => stack.use(await DelayProxy.start())),
  );
  const cluster = stack.use(await startCluster({ stores, dataMode: "txn", proxies }));
  const delay = (ms: number): void => proxies.forEach((proxy) => proxy.delayMs = ms);
  const config = { workload: "optimistic", pd: cluster.pd, timeoutMs: TIMEOUT_MS };
  let rate: number | undefined;
  for (const subject of subjects) {
    if (rate === undefined) {
      // The measurement can overload the stores, which would affect only the first row.
      await using probe = new LoadClient(subject, config);
      rate = (await probe.measureCapacity(PROBE_MS)).rate * share;
      await sleep(TIMEOUT_MS);
    }
    await using client = new LoadClient(subject, config);
    await client.closedLoopRate(64, PROBE_MS);
    const [{ samples }] = await Promise.all([
      client.offer([{ rate, ms }]),
      run(delay, cluster).then(() => delay(0)),
    ]);
    printRow([
      stores,
      subject.name,
      rate.toFixed(0),
      countCalls(samples, () => true),
      countOk(samples),
      describeErrors(samples),
    ]);
  }
}

async function shared(stores: number): Promise<void> {
  printHeader(["stores", "client", "capacity/s", "goodput of the first", "of the second", "errors of both"]);
  await using cluster = await startCluster({ stores, dataMode: "txn" });
  const config = { workload: "optimistic", pd: cluster.pd, timeoutMs: TIMEOUT_MS };
  for (const subject of subjects.filter(({ admission }) => admission === "on")) {
    await using first = new LoadClient(subject, config);
    await using second = new LoadClient(subject, config);
    await second.closedLoopRate(64, PROBE_MS);
    const { rate } = await first.measureCapacity(PROBE_MS);
    const results = await Promise.all([
      first.offer([{ rate: 2 * rate, ms: 9_000 }]),
      sleep(1_000).then(() => second.offer([{ rate: 2 * rate, ms: 8_000 }])),
    ]);
    const goodputs = results.map(({ samples }, index) => {
      const overloadMs = 9_000 - index * 1_000;
      return (summarize(samples, { overloadMs, totalMs: overloadMs }).goodput / rate).toFixed(2);
    });
    printRow([
      stores,
      subject.name,
      rate.toFixed(0),
      ...goodputs,
      describeErrors(results.flatMap(({ samples }) => samples)),
    ]);
  }
}

async function load(stores: number): Promise<void> {
  printHeader(["stores", "runtime", "load, s", "light calls", "completed", "slowest, ms", "errors"]);
  await using stack = new AsyncDisposableStack();
  const folder = stack.adopt(
    mkdtempSync(join(tmpdir(), "tikv-rows-")),
    (path) => rmSync(path, { recursive: true }),
  );
  const file = join(folder, "rows.csv");
  const lines = Array.from(
    { length: rows },
    (_, row) => `${PREFIX}${row % REGIONS}/loaded/${row},value ${row}\n`,
  );
  writeFileSync(file, `key,value\n${lines.join("")}`);
  const { pd } = stack.use(await startCluster({ stores, dataMode: "raw" }));
  for (const runtime of clients.filter((name) => name !== "go")) {
    const [subject] = await subjectsOf(runtime);
    if (subject === undefined) continue;
    await using light = new LoadClient(subject, { workload: "raw-put", pd, timeoutMs: TIMEOUT_MS });
    const args = [...SCRIPT_ARGUMENTS[runtime], join(ROOT, "tools/tikv.ts"), "--pd", pd, "load", file];
    const startedAt = performance.now();
    let seconds: number | undefined;
    const loading = promisify(execFile)(await runtimeBinary(runtime), args)
      .finally(() => seconds = (performance.now() - startedAt) / 1_000);
    const samples: Sample[] = [];
    const offerLightLoad = async (): Promise<void> => {
      while (seconds === undefined) samples.push(...(await light.offer([{ rate: 50, ms: 2_000 }])).samples);
    };
    await Promise.all([loading, offerLightLoad()]);
    const slowestMs = Math.max(...samples.map(({ dueMs, endMs }) => endMs - dueMs));
    const calls = [countCalls(samples, () => true), countOk(samples)];
    printRow([stores, subject.name, seconds?.toFixed(0), ...calls, slowestMs, describeErrors(samples)]);
  }
}

function countOk(samples: readonly Sample[]): number {
  return countCalls(samples, ({ outcome }) => outcome === "ok");
}

function printHeader(columns: readonly string[]): void {
  console.log();
  printRow(columns);
  printRow(columns.map(() => "---"));
}

function printRow(cells: readonly unknown[]): void {
  console.log(`| ${cells.join(" | ")} |`);
}
