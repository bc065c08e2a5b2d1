// SPDX-License-Identifier: Apache-2.0
// The mutation worker, run by Node: loads the tests and the instrumented sources, enables one mutant at a
// time, and writes one JSON message per line to stdout. The parent restarts it if it hangs.

import { readFileSync, writeFileSync } from "node:fs";
import { registerHooks } from "node:module";
import { join } from "node:path";
import { performance } from "node:perf_hooks";
import process, { argv, cpuUsage, cwd, exit, stdout } from "node:process";
import { pathToFileURL } from "node:url";
import { collected, type CollectedTest, turnTo } from "./collected_tests.ts";

/** A worker's input. */
export interface Job {
  /** Instrumented sources by path. */
  readonly sources: Readonly<Record<string, string>>;
  readonly tests: readonly string[];
  readonly count: number;
  /** The IDs of the mutants to test. If empty, the worker records coverage instead. */
  readonly faults: readonly number[];
  /** The coverage file. */
  readonly runsFile: string;
}

/** A test's baseline run, with no mutant enabled. */
export interface Run {
  readonly file: string;
  readonly name: string;
  readonly ms: number;
  /** How many mutant switches it evaluates. */
  readonly turns: number;
  readonly faults: readonly number[];
}

/** A message from the worker. */
export type Line =
  | { readonly kind: "begins" | "survived"; readonly fault: number; readonly tests: number }
  | { readonly kind: "killed"; readonly fault: number; readonly test: string }
  /** The test also fails with the mutant disabled: an earlier mutant corrupted the process's state. */
  | { readonly kind: "tainted"; readonly fault: number };

/** The CPU time budget for the tests of one mutant. */
const EFFORT_MS = 5_000;
/** Slower tests are excluded. */
const LONGEST_MS = 3_000;
/** A test that is idle for this long is considered hung. */
const IDLE_MS = 5_000;
/** Distinguishes the worker's messages from test output. */
const MARK = "\u0001";

const job = JSON.parse(readFileSync(argv[2] ?? "", "utf8")) as Job;
const seen = new Uint8Array(job.count);
let active = -1;
let turns = 0;
let mostTurns = Infinity;

Object.assign(globalThis, {
  isFaulty(fault: number): boolean {
    seen[fault] = 1;
    // Break infinite loops caused by a mutant.
    if (++turns > mostTurns) throw new Error("it takes too long");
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
let fail: (reason: unknown) => void = refuse;
process.on("beforeExit", () => fail(new Error("The test hangs")));
process.on("uncaughtException", (error) => fail(error));
process.on("unhandledRejection", (reason) => fail(reason));

/** An error while no test is running is a bug in this worker. */
function refuse(reason: unknown): void {
  console.error(reason);
  exit(1);
}

/** Ignores late errors from a finished or abandoned test. */
function ignore(): void {}

/** Runs a test; resolves to whether it passes. */
async function passes({ run }: CollectedTest): Promise<boolean> {
  turns = 0;
  const start = performance.eventLoopUtilization();
  const outside = Promise.withResolvers<never>();
  fail = outside.reject;
  const look = setInterval(() => {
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
    clearInterval(look);
    fail = ignore;
  }
}

/** Records each test's coverage, and drops tests that fail or are slow. */
async function observe(): Promise<void> {
  const runs: Run[] = [];
  for (const test of collected) {
    seen.fill(0);
    const start = cpuUsage();
    const isFit = await passes(test);
    const { user, system } = cpuUsage(start);
    const ms = (user + system) / 1_000;
    const faults = Array.from(seen.keys()).filter((fault) => seen[fault] === 1);
    if (isFit && ms < LONGEST_MS) runs.push({ file: test.file, name: test.name, ms, turns, faults });
  }
  writeFileSync(job.runsFile, JSON.stringify(runs));
}

/** Runs the tests that cover a mutant, starting with the fastest and most specific. */
async function judge(fault: number, runs: readonly Run[]): Promise<Line> {
  const cost = (run: Run): number => (run.ms + 1) * run.faults.length;
  const able = runs.filter(({ faults }) => faults.includes(fault)).sort((a, b) => cost(a) - cost(b));
  let ms = 0;
  let tests = 0;
  for (const run of able) {
    if (ms + run.ms > EFFORT_MS) continue;
    ms += run.ms;
    const test = collected.find(({ file, name }) => file === run.file && name === run.name);
    if (test === undefined) continue;
    tests++;
    active = fault;
    mostTurns = run.turns * 20 + 100_000;
    const isKilled = !await passes(test) && !await passes(test);
    active = -1;
    mostTurns = Infinity;
    if (!isKilled) continue;
    return await passes(test) ? { kind: "killed", fault, test: run.name } : { kind: "tainted", fault };
  }
  return { kind: "survived", fault, tests };
}

function say(line: Line): void {
  stdout.write(`\n${MARK}${JSON.stringify(line)}\n`);
}

for (const file of job.tests) {
  turnTo(file);
  await import(pathToFileURL(join(cwd(), file)).href);
}
if (job.faults.length === 0) await observe();
else {
  const runs = JSON.parse(readFileSync(job.runsFile, "utf8")) as Run[];
  for (const fault of job.faults) {
    say({ kind: "begins", fault, tests: 0 });
    const line = await judge(fault, runs);
    say(line);
    if (line.kind === "tainted") break;
  }
}
exit();
