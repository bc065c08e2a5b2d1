// SPDX-License-Identifier: Apache-2.0
// `deno task mutate`: mutation testing. Runs the tests that cover each mutant, and prints the survivors.
// `--seed 7 --count 500` draws another sample, `--only src/txn/commit` limits it to some files or one line,
// `--by tests/unit/txn` limits the tests, and `--list` prints the mutants without running tests.

import { glob, mkdir, mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { SeededRandom } from "../../src/testing/seeded_random.ts";
import { isExplained } from "./explained.ts";
import type { Coverage, Job, WorkerMessage } from "./worker.ts";
import { filterCompilable, instrument, type Mutant, mutantsOf } from "./mutants.ts";
import { CACHE_DIR, ROOT, runtimeBinary } from "../runtimes.ts";

/** Worker processes; each needs one core. */
const WORKERS = [0, 1];

/** The mutated paths, grouped by their row in the summary. */
const MODULES: Readonly<Record<string, readonly string[]>> = {
  async: ["src/async/"],
  bytes: ["src/bytes/"],
  region: ["src/region/"],
  txn: ["src/txn/"],
  wire: ["src/rpc/commands/", "src/rpc/batch/wire.ts", "src/rpc/grpc_frame.ts", "src/codec/"],
};

const TESTS = [
  "tests/unit/*_test.ts",
  "tests/unit/{async,bytes,client,codec,fuzz,kv,plan,raw,region,rpc,txn}/**/*_test.ts",
  "tests/protocol/**/*_test.ts",
  "tests/simulation/everything_test.ts",
];
/** Excluded, because they take longer than all other tests together. */
const LONG_TESTS = /(faults|memory_cost|commit_abort|bad_input)_test/;

/** A worker that spends this much CPU time on one mutant is considered hung. */
const MAX_CPU_SECONDS = 60;
const WATCHDOG_INTERVAL_MS = 5_000;

type MutantStatus = "killed" | "explained" | "survived";

/** Returns the mutated sources by path. */
async function readSources(): Promise<Map<string, string>> {
  const files = await Array.fromAsync(glob("src/**/*.ts", { cwd: ROOT }));
  const sources = new Map<string, string>();
  for (const file of files.sort()) {
    if (moduleOf(file) !== undefined) sources.set(file, await readFile(join(ROOT, file), "utf8"));
  }
  return sources;
}

function moduleOf(file: string): string | undefined {
  return Object.keys(MODULES).find((name) => MODULES[name]?.some((start) => file.startsWith(start)));
}

/** An empty list of prefixes matches everything. */
function startsWithAny(text: string, starts: readonly string[]): boolean {
  return starts.length === 0 || starts.some((start) => text.startsWith(start));
}

/** Samples `count` mutants that compile. */
function sampleMutants(
  sources: ReadonlyMap<string, string>,
  { count, seed, only }: { readonly count: number; readonly seed: number; readonly only: readonly string[] },
): Mutant[] {
  const random = new SeededRandom(seed);
  const all = [...sources]
    .flatMap(([file, source]) => mutantsOf(file, source))
    .filter(({ file, line }) => startsWithAny(`${file}:${line}`, only));
  const found: Mutant[] = [];
  while (found.length < count && all.length > 0) {
    const some: Mutant[] = [];
    while (some.length < (count - found.length) * 1.5 && all.length > 0) {
      some.push(...all.splice(random.int(all.length), 1));
    }
    found.push(...filterCompilable(some, { root: ROOT, sources }));
  }
  return found.slice(0, count);
}

/** Runs a job in a Node worker and passes on each of its messages. Kills the worker if it hangs. */
async function runJob(job: Job, path: string, onLine: (line: WorkerMessage) => void): Promise<void> {
  await writeFile(path, JSON.stringify(job));
  const child = new Deno.Command(await runtimeBinary("node"), {
    args: ["--no-warnings", "tools/mutate/worker.ts", path],
    cwd: ROOT,
    // Run one seed per simulation.
    env: { TIKV_SEED: "1", TIKV_SEEDS: "1", NODE_COMPILE_CACHE: join(CACHE_DIR, "compiled") },
    stdin: "null",
    stdout: "piped",
    stderr: "null",
  }).spawn();
  let since = 0;
  let seconds = 0;
  const watchdog = setInterval(async () => {
    seconds = await cpuSeconds(child.pid);
    if (job.faults.length > 0 && seconds - since > MAX_CPU_SECONDS) child.kill("SIGKILL");
  }, WATCHDOG_INTERVAL_MS);
  try {
    let rest = "";
    for await (const text of child.stdout.pipeThrough(new TextDecoderStream())) {
      const lines = (rest + text).split("\n");
      rest = lines.pop() ?? "";
      for (const line of lines) {
        if (!line.startsWith("\u0001")) continue;
        since = seconds;
        onLine(JSON.parse(line.slice(1)) as WorkerMessage);
      }
    }
    await child.status;
  } finally {
    clearInterval(watchdog);
  }
}

/** Returns a process's CPU time in seconds. Wall-clock time would depend on the machine's load. */
async function cpuSeconds(pid: number): Promise<number> {
  const { stdout } = await new Deno.Command("ps", { args: ["-o", "time=", "-p", String(pid)] }).output();
  const parts = new TextDecoder().decode(stdout).trim().split(/[-:]/).map(Number);
  return parts.reduce((sum, part) => sum * 60 + part, 0);
}

/** Records which tests cover which mutants, sharded between the workers. */
async function recordCoverage(job: Job): Promise<void> {
  const parts = await Promise.all(WORKERS.map(async (worker) => {
    const shardFile = `${job.coverageFile}.${worker}`;
    const tests = job.tests.filter((_, index) => index % WORKERS.length === worker);
    await runJob({ ...job, tests, coverageFile: shardFile }, `${shardFile}.job`, () => {});
    return JSON.parse(await readFile(shardFile, "utf8")) as Coverage[];
  }));
  await writeFile(job.coverageFile, JSON.stringify(parts.flat()));
}

/** Tests a job's mutants and reports each result. Restarts the worker if it crashes or is killed. */
async function runMutants(job: Job, path: string, settle: (line: WorkerMessage) => void): Promise<void> {
  const rest = [...job.faults];
  const tainted = new Set<number>();
  while (rest.length > 0) {
    let current: number | undefined;
    let hasStarted = false;
    await runJob({ ...job, faults: rest }, path, (line) => {
      hasStarted = true;
      current = line.kind === "started" ? line.fault : undefined;
      if (line.kind === "started") return;
      // Retry once in a fresh process; that result is final.
      if (line.kind === "tainted" && !tainted.has(line.fault)) {
        tainted.add(line.fault);
        return;
      }
      rest.splice(rest.indexOf(line.fault), 1);
      settle(line);
    });
    if (!hasStarted) throw new Error("The worker cannot load the tests with the instrumented sources");
    if (current === undefined) continue;
    rest.splice(rest.indexOf(current), 1);
    settle({ kind: "killed", fault: current, test: "a crash or timeout of the worker" });
  }
}

/** Tests all mutants, and prints survivors as they are found. */
async function testMutants(
  mutants: readonly Mutant[],
  { sources, by, isVerbose }: {
    readonly sources: ReadonlyMap<string, string>;
    readonly by: readonly string[];
    readonly isVerbose: boolean;
  },
): Promise<Map<Mutant, MutantStatus>> {
  const statuses = new Map<Mutant, MutantStatus>();
  const settle = (line: WorkerMessage): void => {
    const mutant = mutants[line.fault];
    if (mutant === undefined) return;
    statuses.set(mutant, line.kind === "survived" ? "survived" : "killed");
    if (line.kind === "survived") console.log(`survived ${line.tests} tests: ${describeMutant(mutant)}`);
    else if (isVerbose) {
      console.log(`killed by "${line.kind === "killed" ? line.test : "all"}": ${describeMutant(mutant)}`);
    }
  };
  const folder = await mkdtemp(join(CACHE_DIR, "mutate-"));
  try {
    const all = mutants.map((mutant, id) => ({ id, mutant }));
    const files = [...Map.groupBy(all, ({ mutant }) => mutant.file)];
    const tests = await Array.fromAsync(glob(TESTS, { cwd: ROOT }));
    const job: Job = {
      sources: Object.fromEntries(
        files.map(([file, some]) => [file, instrument(sources.get(file) ?? "", some)]),
      ),
      tests: tests.filter((path) => !LONG_TESTS.test(path) && startsWithAny(path, by)).sort(),
      count: mutants.length,
      faults: [],
      coverageFile: join(folder, "coverage.json"),
    };
    await recordCoverage(job);
    const rest: number[] = [];
    mutants.forEach((mutant, id) => isExplained(mutant) ? statuses.set(mutant, "explained") : rest.push(id));
    await Promise.all(WORKERS.map((worker) => {
      const faults = rest.filter((_, index) => index % WORKERS.length === worker);
      return runMutants({ ...job, faults }, join(folder, `${worker}.job`), settle);
    }));
    return statuses;
  } finally {
    await rm(folder, { recursive: true, force: true });
  }
}

function describeMutant({ file, line, code, change }: Mutant): string {
  return `${file}:${line}\n  ${code}\n  ${change}`;
}

/** Prints the counts per module. Returns the fraction of mutants that were killed or are explained. */
function printSummary(statuses: ReadonlyMap<Mutant, MutantStatus>): number {
  const row = (name: string, found: readonly MutantStatus[]): number => {
    const count = (status: MutantStatus): number => found.filter((other) => other === status).length;
    const share = found.length === 0 ? 1 : 1 - count("survived") / found.length;
    const cells = [found.length, count("killed"), count("explained"), count("survived")];
    const numbers = cells.map((cell) => String(cell).padStart(10)).join("");
    console.log(`${name.padEnd(8)}${numbers}${String(Math.floor(share * 100)).padStart(5)} %`);
    return share;
  };
  console.log("\nmodule     mutants    killed explained  survived");
  for (const name of Object.keys(MODULES)) {
    const found = [...statuses].filter(([{ file }]) => moduleOf(file) === name).map(([, status]) => status);
    if (found.length > 0) row(name, found);
  }
  return row("all", [...statuses.values()]);
}

async function main(): Promise<number> {
  const { values } = parseArgs({
    args: Deno.args,
    options: {
      seed: { type: "string", default: "1" },
      count: { type: "string", default: "100" },
      only: { type: "string", default: "" },
      by: { type: "string", default: "" },
      list: { type: "boolean", default: false },
      verbose: { type: "boolean", default: false },
    },
  });
  const [seed, count] = [Number(values.seed), Number(values.count)];
  if (!Number.isSafeInteger(seed) || !Number.isSafeInteger(count) || count < 1) {
    console.error("--seed and --count must be integers");
    return 2;
  }
  const listOf = (text: string): string[] => text.split(",").map((part) => part.trim()).filter(Boolean);
  const [only, by] = [listOf(values.only), listOf(values.by)];
  const sources = await readSources();
  const mutants = sampleMutants(sources, { count, seed, only });
  if (mutants.length === 0) {
    console.error(`No mutants in paths that start with "${values.only}"`);
    return 2;
  }
  if (values.list) {
    for (const mutant of mutants) console.log(describeMutant(mutant));
    return 0;
  }
  await mkdir(CACHE_DIR, { recursive: true });
  return printSummary(await testMutants(mutants, { sources, by, isVerbose: values.verbose })) >= 0.85 ? 0 : 1;
}

Deno.exit(await main());
