// SPDX-License-Identifier: Apache-2.0
// `deno task api`: writes the API report to `tests/api/current/`, and fails on a breaking change from
// `tests/api/released/`. `--release` makes the current report the released one. `--check` fails on drift
// instead of writing.

import { execFileSync } from "node:child_process";
import { cp, mkdir, readdir, readFile, rm, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { parseArgs } from "node:util";
import { type Evidence, unacceptedChanges } from "./accepted.ts";
import { breakingChanges, protoBreakingChanges } from "./changes.ts";
import { reportOf } from "./declarations.ts";
import { ROOT } from "../runtimes.ts";

const REPORTS = join(ROOT, "tests/api");
const CURRENT = join(REPORTS, "current");
const RELEASED = join(REPORTS, "released");
/** Reported changes that are harmless or documented, each with its evidence. */
const ACCEPTED = join(REPORTS, "accepted.json");
const UPGRADING = join(ROOT, "docs/production/upgrading.md");

const ADVICE = `Programs written against the last release must still compile and run.
Restore removed names as thin aliases, and make new arguments and options optional.
Otherwise add the line to tests/api/accepted.json, with a "program" in tests/api/programs/ that shows the
change to be harmless, or the "upgrading" sentence of docs/production/upgrading.md that describes it.`;

/** Writes the report of the sources below `root` into a folder; returns the names of the files that changed. */
async function writeReport(
  root: string,
  folder: string,
  options: { readonly check: boolean },
): Promise<string[]> {
  const { exports } = JSON.parse(await readFile(join(root, "deno.json"), "utf8"));
  const report = new Map<string, string>();
  for (const [name, text] of reportOf(root, exports)) {
    const format = (input: string): string =>
      execFileSync(Deno.execPath(), ["fmt", "-"], { cwd: ROOT, input, encoding: "utf8" });
    // Nested conditional types need two passes to reach the form that `deno fmt --check` accepts.
    report.set(name, name.endsWith(".ts") ? format(format(text)) : text);
  }
  return await syncFolder(folder, report, options);
}

/** Returns the breaking changes that are not accepted with evidence. */
async function problemsOf(released: string, current: string): Promise<string[]> {
  const accepted: Record<string, Evidence> = JSON.parse(await readFile(ACCEPTED, "utf8"));
  const files = await readdir(released);
  const messages = await Promise.all(
    [released, current].map((folder) => readFile(join(folder, "proto.txt"), "utf8")),
  );
  const [before = "", after = ""] = messages;
  const changes = [...breakingChanges(released, current, files), ...protoBreakingChanges(before, after)];
  return unacceptedChanges(changes, accepted, {
    reports: REPORTS,
    upgrading: await readFile(UPGRADING, "utf8"),
  });
}

async function main(): Promise<number> {
  const { values } = parseArgs({
    args: Deno.args,
    options: {
      check: { type: "boolean", default: false },
      release: { type: "boolean" },
      root: { type: "string" },
    },
  });
  if (values.root !== undefined) {
    // `--root` is a checkout of a release, such as a worktree of its tag.
    await writeReport(values.root, RELEASED, values);
    return 0;
  }
  const changed = await writeReport(ROOT, CURRENT, values);
  if (changed.length > 0) {
    console.log(
      `The public surface has changed; commit ${changed.map((name) => `tests/api/current/${name}`)}`,
    );
  }
  const problems = await problemsOf(RELEASED, CURRENT);
  if (problems.length > 0) {
    console.error(`${problems.map((problem) => `- ${problem}`).join("\n")}\n\n${ADVICE}`);
    return 1;
  }
  if (values.release === true) {
    await cp(CURRENT, RELEASED, { recursive: true });
    await writeFile(ACCEPTED, "{}\n");
  }
  return 0;
}

if (import.meta.main) Deno.exit(await main());

/**
 * Makes a folder hold exactly the files of a report, and returns the names of those that differed. With `check`
 * it writes nothing, and rejects if any differ.
 */
export async function syncFolder(
  folder: string,
  report: ReadonlyMap<string, string>,
  { check }: { readonly check: boolean },
): Promise<string[]> {
  await mkdir(folder, { recursive: true });
  const existing = await readdir(folder);
  const changed: string[] = [];
  for (const name of [...new Set([...report.keys(), ...existing])].sort()) {
    const [path, text] = [join(folder, name), report.get(name)];
    if (existing.includes(name) && text === await readFile(path, "utf8")) continue;
    changed.push(name);
    if (!check) await (text === undefined ? rm(path) : writeFile(path, text));
  }
  if (check && changed.length > 0) {
    throw new Error(
      `The API report is out of date (${changed.join(", ")}): run \`deno task api\` and commit it`,
    );
  }
  return changed;
}
