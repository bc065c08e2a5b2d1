// SPDX-License-Identifier: Apache-2.0
// The mutation worker, run by Node: loads the tests and the instrumented sources, enables one mutant at a
// time, and writes one JSON message per line to stdout. The parent restarts it if it hangs.

import { readFileSync, writeFileSync } from "node:fs";
import { registerHooks } from "node:module";
import { join } from "node:path";
import { performance } from "node:perf_hooks";
import process, { argv, cpuUsage, cwd, exit, stdout } from "node:process";
import { pathToFileURL } from "node:url";
import { collected, type CollectedTest, setCurrentFile } from "./collected_tests.ts";

/** A worker's input. */
export interface Job {
  /** Instrumented sources by path. */
  readonly sources: Readonly<Record<string, string>>;
  readonly tests: readonly string[];
  readonly count: number;
  /** The IDs of the mutants to test. If empty, the worker records coverage instead. */
  readonly faults: readonly number[];
  /** The coverage file. */
  readonly coverageFile: string;
}

/** A test's baseline run, with no mutant enabled. */
export interface Coverage {
  readonly file: string;
  readonly name: string;
  readonly ms: number;
  /** How many mutant switches it evaluates. */
  readonly switchHits: number;
  readonly faults: readonly number[];
}

/** A message from the worker. */
export type WorkerMessage =
  | { readonly kind: "started" | "survived"; readonly fault: number; readonly tests: number }
  | { readonly kind: "killed"; readonly fault: number; readonly test: string }
  /** The test also fails with the mutant disabled: an earlier mutant corrupted the process's state. */
  | { readonly kind: "tainted"; readonly fault: number };

/** The CPU time budget for the tests of one mutant. */
const BUDGET_MS = 5_000;
/** Slower tests are excluded. */
const MAX_TEST_MS = 3_000;
/** A test that is idle for this long is considered hung. */
const IDLE_MS = 5_000;
/** Distinguishes the worker's messages from test output. */
const MARK = "\u0001";

const job = JSON.parse(readFileSync(argv[2] ?? "", "utf8")) as Job;
const seen = new Uint8Array(job.count);
let active = -1;
let switchHits = 0;
let maxSwitchHits = Infinity;

Object.assign(globalThis, {
  isFaulty(fault: number): boolean {
    seen[fault] = 1;
    // Break infinite loops caused by a mutant.
    if (++switchHits > maxSwitchHits) throw new Error("The test seems to loop forever");
    return fault === active;
  },
});

const sources = new Map(
  Object.entries(job.sources).map(([file, source]) => [pathToFileURL(join(cwd(), file)).href, source]),
);
registerHooks({
  resolve: (specifier, context, next) =>
    specifier === "node:test"
      ? { url: new URL("./collected_tests.ts", import.meta.url).href, shortCircuit: true }
      : next(specifier, context),
  load: (url, context, next) => {
    const source = sources.get(url);
    return source === undefined
      ? next(url, context)
      : { format: "module-typescript", source, shortCircuit: true };
  },
});

/** Fails the current test on an uncaught error or a hang. */
let fail: (reason: unknown) => void = crash;
process.on("beforeExit", () => fail(new Error("The test hangs")));
process.on("uncaughtException", (error) => fail(error));
process.on("unhandledRejection", (reason) => fail(reason));

/** An error while no test is running is a bug in this worker. */
function crash(reason: unknown): void {
  console.error(reason);
  exit(1);
}

/** Ignores late errors from a finished or abandoned test. */
function ignore(): void {}

/** Runs a test; resolves to whether it passes. */
async function passes({ run }: CollectedTest): Promise<boolean> {
  switchHits = 0;
  const start = performance.eventLoopUtilization();
  const outside = Promise.withResolvers<never>();
  fail = outside.reject;
  const watchdog = setInterval(() => {
    if (performance.eventLoopUtilization(start).idle > IDLE_MS) fail(new Error("The test hangs"));
  }, 1_000).unref();
  try {
    await Promise.race([run(), outside.promise]);
    // Unhandled rejections are reported after the microtask queue drains.
    await Promise.race([new Promise((resolve) => setImmediate(resolve)), outside.promise]);
    return true;
  } catch {
    return false;
  } finally {
    clearInterval(watchdog);
    fail = ignore;
  }
}

/** Records each test's coverage, and drops tests that fail or are slow. */
async function recordCoverage(): Promise<void> {
  const runs: Coverage[] = [];
  for (const test of collected) {
    seen.fill(0);
    const start = cpuUsage();
    const hasPassed = await passes(test);
    const { user, system } = cpuUsage(start);
    const ms = (user + system) / 1_000;
    const faults = Array.from(seen.keys()).filter((fault) => seen[fault] === 1);
    if (hasPassed && ms < MAX_TEST_MS) {
      runs.push({ file: test.file, name: test.name, ms, switchHits, faults });
    }
  }
  writeFileSync(job.coverageFile, JSON.stringify(runs));
}

/** Runs the tests that cover a mutant, starting with the fastest and most specific. */
async function testMutant(fault: number, runs: readonly Coverage[]): Promise<WorkerMessage> {
  const cost = (run: Coverage): number => (run.ms + 1) * run.faults.length;
  const covering = runs.filter(({ faults }) => faults.includes(fault)).sort((a, b) => cost(a) - cost(b));
  let ms = 0;
  let tests = 0;
  for (const run of covering) {
    if (ms + run.ms > BUDGET_MS) continue;
    ms += run.ms;
    const test = collected.find(({ file, name }) => file === run.file && name === run.name);
    if (test === undefined) continue;
    tests++;
    active = fault;
    maxSwitchHits = run.switchHits * 20 + 100_000;
    const isKilled = !await passes(test) && !await passes(test);
    active = -1;
    maxSwitchHits = Infinity;
    if (!isKilled) continue;
    return await passes(test) ? { kind: "killed", fault, test: run.name } : { kind: "tainted", fault };
  }
  return { kind: "survived", fault, tests };
}

function send(line: WorkerMessage): void {
  stdout.write(`\n${MARK}${JSON.stringify(line)}\n`);
}

for (const file of job.tests) {
  setCurrentFile(file);
  await import(pathToFileURL(join(cwd(), file)).href);
}
if (job.faults.length === 0) await recordCoverage();
else {
  const runs = JSON.parse(readFileSync(job.coverageFile, "utf8")) as Coverage[];
  for (const fault of job.faults) {
    send({ kind: "started", fault, tests: 0 });
    const line = await testMutant(fault, runs);
    send(line);
    if (line.kind === "tainted") break;
  }
}
exit();
