// SPDX-License-Identifier: Apache-2.0
// Runs test files with a runtime's own test runner, and counts the results.

import { readdirSync, statSync } from "node:fs";
import { mkdir, readFile, rm, writeFile } from "node:fs/promises";
import { join, resolve } from "node:path";
import { pathToFileURL } from "node:url";
import { parseJunit } from "./junit.ts";
import { CACHE_DIR, runtimeBinary, type RuntimeName } from "../runtimes.ts";
import { execute, ROOT } from "./execute.ts";
import { FAILED, type Outcome, PASSED, type Print, skippedOutcome, sum } from "./step.ts";

/** The runtimes that every portable test runs in. */
export const RUNTIMES: readonly RuntimeName[] = ["deno", "bun", "node"];

/** The folder with each suite's entry module, output and JUnit report. */
export const REPORTS: string = join(CACHE_DIR, "reports");

/** The names of the tests that have passed in this run, for the parity check. */
export const passedTests: Set<string> = new Set();

/** Must pass in every suite: Deno and Node can exit with 0 when a file throws after it has registered a test. */
const LAST_TEST = "all files have loaded, and no test has leaked";

/** Test files that run in one process. */
export interface Suite {
  readonly name: string;
  readonly runtime: RuntimeName;
  readonly files: readonly string[];
  readonly env?: Readonly<Record<string, string>> | undefined;
}

/** Expands files and folders below `tests/` to test files. Throws if one does not exist. */
export function testFiles(...paths: readonly string[]): string[] {
  return paths.map((path) => join("tests", path)).flatMap((path) => {
    if (statSync(join(ROOT, path)).isFile()) return [path];
    return readdirSync(join(ROOT, path), { recursive: true, encoding: "utf8" })
      .filter((name) => name.endsWith("_test.ts")).sort().map((name) => join(path, name));
  });
}

/** Runs a suite. It fails if the runner crashes or no test passes. */
export async function runSuite({ name, runtime, files, env }: Suite, print: Print): Promise<Outcome> {
  const base = join(REPORTS, name.replace(/\W+/g, "_").replace(/_$/, ""));
  const [entry, report, log] = [`${base}_test.ts`, `${base}.xml`, `${base}.log`];
  await mkdir(REPORTS, { recursive: true });
  for (const file of [report, log]) await rm(file, { force: true });
  await writeFile(entry, entryModule(files));
  const args = [...runnerArguments(runtime, report), entry];
  const { success, text } = await execute(await runtimeBinary(runtime), args, { env, log });

  const outcomes: Outcome[] = [];
  let isComplete = false;
  for (const result of parseJunit(await readFile(report, "utf8").catch(() => ""))) {
    if (result.name === LAST_TEST && result.status === "passed") {
      isComplete = success;
      continue;
    }
    if (result.status === "skipped") outcomes.push(skippedOutcome(describeSkip(result.name)));
    else outcomes.push(result.status === "passed" ? PASSED : FAILED);
    if (result.status === "passed") passedTests.add(result.name);
    if (result.status === "failed") print(`  FAILED ${result.name}\n${result.message.slice(0, 2_000)}`);
    if (result.status === "skipped") print(`  skipped: ${describeSkip(result.name)}`);
  }
  const outcome = sum(outcomes);
  const omitted = [...text.matchAll(/^not applicable: (\d+), .* lacks "(.+?)"/gm)];
  if (omitted.length > 0) {
    print(`  not applicable: ${omitted.map(([, count, need]) => `${need} ${count}`).join(", ")}`);
  }
  if (outcome.failed > 0) print(`  full output: ${log}`);
  if (outcome.failed > 0 || (isComplete && outcome.passed > 0)) return outcome;
  print(
    `${text.slice(-5_000)}\n  FAILED: ${
      isComplete ? "no test ran" : "a file did not load, or the runner crashed"
    }`,
  );
  return sum([outcome, FAILED]);
}

/** Splits a name that `tests/helpers/skip.ts` has given a skipped test. */
function describeSkip(name: string): string {
  const [title, reason = "no reason given; use testUnless()"] = name.split("; skipped: ");
  return `the test "${title}": ${reason}`;
}

/** Imports all files into one module, because Deno loads the whole client again for each test module. */
function entryModule(files: readonly string[]): string {
  const url = (file: string): string => JSON.stringify(pathToFileURL(resolve(ROOT, file)));
  return [
    `import { test } from "node:test";`,
    `import { assertNoLeaks } from ${url("tests/helpers/leak_check.ts")};`,
    ...files.map((file) => `import ${url(file)};`),
    `test("${LAST_TEST}", assertNoLeaks);`,
  ].join("\n");
}

function runnerArguments(runtime: RuntimeName, report: string): string[] {
  switch (runtime) {
    case "deno":
      return ["test", "-A", "--no-check", `--junit-path=${report}`];
    case "bun":
      return ["test", "--timeout=300000", "--reporter=junit", `--reporter-outfile=${report}`];
    default:
      return [
        "--test",
        "--test-isolation=none",
        "--no-warnings",
        "--test-reporter=spec",
        "--test-reporter-destination=stdout",
        "--test-reporter=junit",
        `--test-reporter-destination=${report}`,
      ];
  }
}
