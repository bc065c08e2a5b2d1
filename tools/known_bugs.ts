// SPDX-License-Identifier: Apache-2.0
// `deno task known-bugs`: reintroduces each known bug in a copy of the sources, and checks that its
// regression test fails. `--only a,b` selects bugs, `--list` lists them, and `--jobs` sets the concurrency.

import { cp, mkdir, mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { applyPatch, type KnownBug } from "../tests/known_bugs/known_bug.ts";
import { KNOWN_BUGS } from "../tests/known_bugs/all.ts";
import { parseJunit } from "./gate/junit.ts";
import { CACHE_DIR, ROOT } from "./runtimes.ts";

const SOURCES = ["mod.ts", "src", "bench", "gen", "cli", "tests", "tools"];
const TEST_TIMEOUT_MS = 180_000;

/** Whether a test detected a bug. */
type BugResult =
  | { readonly isCaught: true; readonly test: string }
  | { readonly isCaught: false; readonly reason: string };

/** Applies a bug's patch to the copy, runs its test, and reverts the patch. */
async function checkBug(bug: KnownBug, folder: string): Promise<BugResult> {
  const sources = new Map<string, string>();
  try {
    for (const patch of bug.patches) {
      const path = join(folder, patch.file);
      const source = await readFile(path, "utf8");
      if (!sources.has(path)) sources.set(path, source);
      await writeFile(path, applyPatch(source, patch));
    }
    return await runTest(bug, folder);
  } finally {
    for (const [path, source] of sources) await writeFile(path, source);
  }
}

async function runTest(
  { name, caughtBy: { file, filter, seed, failure } }: KnownBug,
  folder: string,
): Promise<BugResult> {
  const report = join(folder, `${name}.xml`);
  const output = await new Deno.Command(Deno.execPath(), {
    args: [
      "test",
      "-A",
      "--no-check",
      `--junit-path=${report}`,
      ...(filter === undefined ? [] : [`--filter=${filter}`]),
      file,
    ],
    // Deno finds the project's deno.json in a parent folder.
    cwd: folder,
    env: {
      NO_COLOR: "1",
      DENO_NO_UPDATE_CHECK: "1",
      ...(seed === undefined ? {} : { TIKV_SEED: String(seed), TIKV_SEEDS: "" }),
    },
    stdin: "null",
    signal: AbortSignal.timeout(TEST_TIMEOUT_MS),
  }).output();
  const results = parseJunit(await readFile(report, "utf8").catch(() => ""));
  const failed = results.filter(({ status }) => status === "failed");
  const expected = failed.find(({ message }) => summaryOf(message).includes(failure));
  if (expected !== undefined) return { isCaught: true, test: expected.name };
  if (failed.length > 0) {
    const messages = failed.map(({ message }) => summaryOf(message)).join(" | ");
    return { isCaught: false, reason: `the test failed for another reason: ${messages}` };
  }
  if (results.some(({ status }) => status === "passed")) {
    return { isCaught: false, reason: "the test passed" };
  }
  const stderr = output.success ? "" : `: ${new TextDecoder().decode(output.stderr).trim()}`;
  const reason = output.signal === null
    ? `no test finished${stderr}`
    : `the test timed out after ${TEST_TIMEOUT_MS / 1_000} s`;
  return { isCaught: false, reason };
}

/** A failure message on one line, without stack frames. */
function summaryOf(message: string): string {
  return message.replace(/^\s+at .*$/gm, "").replace(/\s+/g, " ").trim();
}

/** Checks the bugs concurrently and prints each result. Returns how many were caught. */
export async function checkBugs(bugs: readonly KnownBug[], jobs: number): Promise<number> {
  const parent = join(CACHE_DIR, "known-bugs");
  await mkdir(parent, { recursive: true });
  const queue = [...bugs];
  let caught = 0;
  const work = async (): Promise<void> => {
    const folder = await mkdtemp(join(parent, "copy-"));
    try {
      for (const source of SOURCES) await cp(join(ROOT, source), join(folder, source), { recursive: true });
      for (let bug = queue.shift(); bug !== undefined; bug = queue.shift()) {
        const start = Date.now();
        const result = await checkBug(bug, folder);
        const seconds = ((Date.now() - start) / 1_000).toFixed(1);
        if (result.isCaught) {
          caught++;
          console.log(`caught ${bug.name} (${seconds} s)\n  by ${bug.caughtBy.file}: ${result.test}`);
        } else {
          console.log(`MISSED ${bug.name} (${seconds} s): ${result.reason}\n  ${bug.effect}`);
        }
      }
    } finally {
      await rm(folder, { recursive: true, force: true });
    }
  };
  await Promise.all(Array.from({ length: Math.min(jobs, bugs.length) }, work));
  return caught;
}

async function main(): Promise<number> {
  const { values } = parseArgs({
    args: Deno.args,
    options: { jobs: { type: "string", default: "2" }, only: { type: "string" }, list: { type: "boolean" } },
  });
  if (values.list === true) {
    for (const { name, effect, from } of KNOWN_BUGS) console.log(`${name}: ${effect} (${from})`);
    return 0;
  }
  const only = values.only?.split(",").map((name) => name.trim());
  const unknown = only?.find((name) => !KNOWN_BUGS.some((bug) => bug.name === name));
  if (unknown !== undefined) {
    console.error(`Unknown bug "${unknown}": see --list`);
    return 2;
  }
  const bugs = KNOWN_BUGS.filter(({ name }) => only?.includes(name) ?? true);
  const caught = await checkBugs(bugs, Number(values.jobs));
  console.log(`\n${caught} of ${bugs.length} caught`);
  return caught === bugs.length ? 0 : 1;
}

if (import.meta.main) Deno.exit(await main());
