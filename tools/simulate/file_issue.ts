// SPDX-License-Identifier: Apache-2.0
// Opens a GitHub issue, with `gh`, for the first failing seed in a `deno task simulate` log. If an issue for
// the same failure is open, adds a comment instead.

import process from "node:process";

/** A GitHub issue. */
export interface Issue {
  readonly title: string;
  readonly body: string;
}

/** Finds the first failure in a log. */
export function issueFromLog(log: string): Issue | undefined {
  // deno-lint-ignore no-control-regex
  const lines = log.replaceAll(/\x1b\[[0-9;]*m/g, "").split("\n");
  const first = lines.findIndex((line) => FAILURE.test(line));
  const [, fault = ""] = FAILURE.exec(lines[first] ?? "") ?? [];
  if (first < 0) return undefined;
  const next = lines.findIndex((line, index) => index > first && /^(seed \d+|\d+ seeds)\b/.test(line));
  const report = lines.slice(first, next < 0 ? undefined : next).join("\n").slice(0, MAX_REPORT_LENGTH);
  // The fence must be longer than any run of backticks in the report.
  const fence = "`".repeat(Math.max(3, ...[...report.matchAll(/`+/g)].map(([ticks]) => ticks.length + 1)));
  return {
    // Mask numbers, so that the same failure has the same title for every seed.
    title: `Simulation: ${fault.replaceAll(/\d+/g, "N").slice(0, MAX_TITLE_LENGTH)}`,
    body: `${fence}text\n${report.trimEnd()}\n${fence}\n`,
  };
}

const FAILURE = /^seed \d+ FAILS: (.+)$/;
const MAX_REPORT_LENGTH = 60_000;
const MAX_TITLE_LENGTH = 150;

async function gh(...args: readonly string[]): Promise<string> {
  const { success, stdout } = await new Deno.Command("gh", { args: [...args], stderr: "inherit" }).output();
  if (!success) throw new Error(`Cannot file the issue: gh ${args[0]} ${args[1]} failed`);
  return new TextDecoder().decode(stdout);
}

async function main(path: string): Promise<void> {
  const issue = issueFromLog(await Deno.readTextFile(path));
  if (issue === undefined) {
    console.error(`No failing seed in ${path}: the run failed for another reason`);
    process.exitCode = 1;
    return;
  }
  const { title, body } = issue;
  const open: unknown = JSON.parse(await gh("issue", "list", "--limit", "1000", "--json", "number,title"));
  const known = (open as { number: number; title: string }[]).find((issue) => issue.title === title);
  const file = await Deno.makeTempFile();
  try {
    await Deno.writeTextFile(file, body);
    if (known === undefined) await gh("issue", "create", "--title", title, "--body-file", file);
    else await gh("issue", "comment", String(known.number), "--body-file", file);
  } finally {
    await Deno.remove(file);
  }
}

if (import.meta.main) await main(Deno.args[0] ?? "simulation.log");
