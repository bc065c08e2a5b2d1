// SPDX-License-Identifier: Apache-2.0
// Import CPU time in a new Node process, and install size, compared with other database clients.
//
//   deno run -A bench/micro/import_time.ts [--runs 21]

import { mkdir, mkdtemp, readdir, rm, stat, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import process from "node:process";
import { parseArgs } from "node:util";
import { pack } from "../../tools/pack/pack.ts";
import { runtimeBinary, VERSIONS } from "../../tools/runtimes.ts";
import { aligned, median } from "../harness/table.ts";

/** The entry points to import, by package. */
const ENTRIES = {
  "@tikv/client": ["", "/raw", "/codec", "/pd", "/proto", "/playground"],
  "ioredis": [""],
  "mongodb": [""],
} as const;

/** The baseline packages and their versions. */
const OTHERS = { ioredis: "6.1.0", mongodb: "7.10.0" } as const;

/** Runs a program and returns its stdout. */
async function run(program: string, args: readonly string[], cwd: string): Promise<string> {
  const command = new Deno.Command(program, { args: [...args], cwd, stdin: "null" });
  const { success, stdout, stderr } = await command.output();
  const text = new TextDecoder();
  if (!success) throw new Error(`Cannot run ${program} ${args.join(" ")}: ${text.decode(stderr).trim()}`);
  return text.decode(stdout);
}

/** Installs a package and its dependencies in a new folder. */
async function install(folder: string, specifier: string): Promise<void> {
  await mkdir(folder, { recursive: true });
  await writeFile(join(folder, "package.json"), "{}");
  await run(await runtimeBinary("bun"), ["add", "--ignore-scripts", specifier], folder);
}

/** CPU time of one import in a new process, in milliseconds. */
async function importMs(name: string, folder: string): Promise<number> {
  const program = `const start = process.cpuUsage();
    await import(${JSON.stringify(name)});
    const { user, system } = process.cpuUsage(start);
    console.log((user + system) / 1000);
    process.exit();`;
  return Number(await run(await runtimeBinary("node"), ["--input-type=module", "--eval", program], folder));
}

async function sizeMb(folder: string): Promise<number> {
  const entries = await readdir(folder, { recursive: true, withFileTypes: true });
  const files = entries.filter((entry) => entry.isFile());
  const sizes = await Promise.all(files.map(({ parentPath, name }) => stat(join(parentPath, name))));
  return sizes.reduce((sum, { size }) => sum + size, 0) / 1e6;
}

/** Returns each figure with its ratios to the baselines. */
function rows(what: string, figures: ReadonlyMap<string, number>): string[][] {
  const others = Object.keys(OTHERS).map((name) => figures.get(name) ?? NaN);
  return [...figures].map(([name, figure]) => [
    `${name}: ${what}`,
    figure.toFixed(1),
    ...others.map((other) => (figure / other).toFixed(2)),
  ]);
}

const { values } = parseArgs({
  args: process.argv.slice(2),
  options: { runs: { type: "string", default: "21" } },
});
const runs = Number(values.runs);
const root = await mkdtemp(join(tmpdir(), "tikv-import-"));
try {
  await install(join(root, "@tikv/client"), await pack(root));
  for (const [name, version] of Object.entries(OTHERS)) await install(join(root, name), `${name}@${version}`);

  const imports = Object.entries(ENTRIES).flatMap(([name, entries]) =>
    entries.map((entry) => ({ name: `${name}${entry}`, folder: join(root, name), times: [] as number[] }))
  );
  // Interleaved, so that machine noise affects all packages equally.
  for (let round = 0; round < runs; round++) {
    for (const { name, folder, times } of imports) times.push(await importMs(name, folder));
  }

  const times = new Map(imports.map(({ name, times }) => [name, median(times)]));
  const sizes = new Map<string, number>();
  for (const name of Object.keys(ENTRIES)) sizes.set(name, await sizeMb(join(root, name, "node_modules")));
  const head = ["", "figure", ...Object.keys(OTHERS).map((name) => `of ${name}`)];
  console.log(`Node ${VERSIONS.node}, the median of ${runs} imports\n`);
  console.log(aligned([head, ...rows("import, ms", times), ...rows("installed, MB", sizes)]));
} finally {
  await rm(root, { recursive: true, force: true });
}
