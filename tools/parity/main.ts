// SPDX-License-Identifier: Apache-2.0
// docs/contributing/parity.md has a row per feature of client-go. A row that says "done" must be pinned by tests
// whose names carry its ID and that passed in this run, one of them through the public API.

import { readdir, readFile, writeFile } from "node:fs/promises";
import { join, relative } from "node:path";
import { parseArgs } from "node:util";
import { idsOf, type TaggedTest, taggedTests } from "./tagged_tests.ts";
import { ROOT } from "../runtimes.ts";

const FILE = join(ROOT, "docs/contributing/parity.md");

/** The ID prefix of test-tool rows, whose public API is the playground instead of a client. */
const PLAYGROUND_PREFIX = "TST-";

const STATUSES = ["done", "internal", "partly", "planned", "excluded"] as const;
type Status = typeof STATUSES[number];

/** One row of the table. */
export interface ParityRow {
  readonly id: string;
  readonly what: string;
  readonly status: Status;
  readonly note: string;
  readonly tests: number;
}

const ROW = /^\| ([A-Z]+-\d{3}) \| (.*?) \| (\w+) \| (.*?) \| (\d+) \|$/;

/** Parses the table. Throws on a malformed row. */
export function parseParity(text: string): ParityRow[] {
  const rows: ParityRow[] = [];
  for (const line of text.split("\n")) {
    if (!/^\| [A-Z]+-\d/.test(line)) continue;
    const match = ROW.exec(line);
    const status = match?.[3];
    if (match === null || !isStatus(status)) throw new Error(`Cannot read the parity row: ${line}`);
    rows.push({
      id: match[1] ?? "",
      what: match[2] ?? "",
      status,
      note: match[4] ?? "",
      tests: Number(match[5]),
    });
  }
  return rows;
}

function isStatus(text: string | undefined): text is Status {
  return (STATUSES as readonly (string | undefined)[]).includes(text);
}

/** Finds the tests of each ID in the sources. */
async function testsPerId(): Promise<Map<string, TaggedTest[]>> {
  const sources = new Map<string, string>();
  for (const entry of await readdir(join(ROOT, "tests"), { withFileTypes: true, recursive: true })) {
    const path = relative(ROOT, join(entry.parentPath, entry.name)).replaceAll("\\", "/");
    if (!entry.isFile() || !path.endsWith(".ts") || path.includes("node_modules")) continue;
    sources.set(path, await readFile(join(ROOT, path), "utf8"));
  }
  const tests = new Map<string, TaggedTest[]>();
  for (const test of taggedTests(sources)) {
    for (const id of test.ids) {
      // Unit tests of the playground do not cover the client.
      const counts = id.startsWith(PLAYGROUND_PREFIX) || !test.path.startsWith("tests/unit/playground/");
      tests.set(id, [...tests.get(id) ?? [], ...counts ? [test] : []]);
    }
  }
  return tests;
}

async function main(): Promise<void> {
  const { values } = parseArgs({
    args: Deno.args,
    options: { write: { type: "boolean" }, ran: { type: "string" } },
  });
  const text = await readFile(FILE, "utf8");
  const rows = parseParity(text);
  const tests = await testsPerId();
  if (values.write === true) {
    const updated = text.split("\n").map((line) => {
      const match = ROW.exec(line);
      if (match === null) return line;
      const [, id = "", what, status, note] = match;
      return `| ${id} | ${what} | ${status} | ${note} | ${tests.get(id)?.length ?? 0} |`;
    });
    await writeFile(FILE, updated.join("\n"));
    console.log(`parity: ${rows.length} rows written`);
    return;
  }
  const problems: string[] = [];
  const known = new Set(rows.map((row) => row.id));
  for (const id of tests.keys()) {
    if (!known.has(id)) problems.push(`${id}: tests name it, the table has no such row`);
  }
  if (known.size !== rows.length) problems.push("the table has a duplicate ID");
  const passed = values.ran === undefined
    ? undefined
    : JSON.parse(await readFile(values.ran, "utf8")) as string[];
  const passedIds = passed === undefined ? undefined : new Set(passed.flatMap(idsOf));
  for (const row of rows) {
    const count = tests.get(row.id)?.length ?? 0;
    // A count that is too low overstates nothing; `--write` updates it.
    if (row.tests > count) {
      problems.push(`${row.id}: the table counts ${row.tests} tests, there are ${count}`);
    }
    if (row.status !== "planned" && row.status !== "excluded" && count === 0) {
      problems.push(`${row.id}: "${row.status}" without a test`);
    }
    const isPublic = row.id.startsWith(PLAYGROUND_PREFIX) || tests.get(row.id)?.some((test) => test.isPublic);
    if (row.status === "done" && !isPublic) {
      problems.push(`${row.id}: "done", but none of its tests uses the public API`);
    }
    if (
      (row.status === "done" || row.status === "internal") && passedIds !== undefined &&
      !passedIds.has(row.id)
    ) {
      problems.push(`${row.id}: "${row.status}", but no test that names it passed in this run`);
    }
    if ((row.status === "excluded" || row.status === "partly") && row.note === "") {
      problems.push(`${row.id}: "${row.status}" without a reason`);
    }
  }
  for (const problem of problems) console.error(`parity: ${problem}`);
  const totals = STATUSES.map((status) => `${rows.filter((row) => row.status === status).length} ${status}`);
  console.log(`parity: ${rows.length} features: ${totals.join(", ")}`);
  if (problems.length > 0) Deno.exit(1);
}

if (import.meta.main) await main();
