// SPDX-License-Identifier: Apache-2.0
// Start-up CPU time of the npm package in a new Node process, and its install size, as ratios to mongodb's.
// The first transaction connects, reads a key, writes it and commits, on a playground and a MongoDB stub.
//
//   deno run -A bench/micro/import_time.ts [--runs 21] [--against TARBALL]

import { mkdir, mkdtemp, readdir, rm, stat, writeFile } from "node:fs/promises";
import { createRequire } from "node:module";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import process from "node:process";
import { parseArgs } from "node:util";
import { Playground } from "../../src/playground/mod.ts";
import { pack } from "../../tools/pack/pack.ts";
import { runtimeBinary, VERSIONS } from "../../tools/runtimes.ts";
import { aligned, median } from "../harness/table.ts";
import { startMongodbStub } from "./mongodb_stub.ts";

const MONGODB_VERSION = "8.0.0";

/** By package, a transaction on the server at `url` with the imported module `library`. */
const TRANSACTIONS = {
  "@tikv/client": `const client = await library.connect(url);
    await client.transaction(async (txn) => txn.put("key", await txn.get("key") ?? "value"));`,
  "mongodb": `const client = await new library.MongoClient(url).connect();
    const entries = client.db().collection("entries");
    await client.startSession().withTransaction(async (session) => {
      await entries.insertOne(await entries.findOne({ _id: "key" }, { session }) ?? { _id: "key" }, { session });
    });`,
} as const;

interface Subject {
  readonly label: string;
  readonly name: keyof typeof TRANSACTIONS;
  readonly folder: string;
  readonly url: string;
  /** For each run, the CPU milliseconds until the end of the import, and of the transaction. */
  readonly samples: (readonly number[])[];
}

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

async function measure({ name, folder, url }: Subject): Promise<number[]> {
  const program = `const url = ${JSON.stringify(url)}, start = process.cpuUsage();
    const cpuMs = ({ user, system } = process.cpuUsage(start)) => (user + system) / 1000;
    const library = await import(${JSON.stringify(name)});
    const importMs = cpuMs();
    ${TRANSACTIONS[name]}
    console.log(JSON.stringify([importMs, cpuMs()]));
    process.exit();`;
  await writeFile(join(folder, "main.mjs"), program);
  return JSON.parse(await run(await runtimeBinary("node"), ["main.mjs"], folder));
}

async function sizeMb(folder: string): Promise<number> {
  const entries = await readdir(folder, { recursive: true, withFileTypes: true });
  const files = entries.filter((entry) => entry.isFile());
  const sizes = await Promise.all(files.map(({ parentPath, name }) => stat(join(parentPath, name))));
  return sizes.reduce((sum, { size }) => sum + size, 0) / 1e6;
}

async function figuresOf({ samples, folder }: Subject): Promise<number[]> {
  const times = [0, 1].map((i) => median(samples.map((sample) => sample[i] ?? NaN)));
  return [...times, await sizeMb(join(folder, "node_modules"))];
}

const { values } = parseArgs({
  args: process.argv.slice(2),
  options: { runs: { type: "string", default: "21" }, against: { type: "string" } },
});
const runs = Number(values.runs);
const root = await mkdtemp(join(tmpdir(), "tikv-import-"));
try {
  const folder = join(root, "mongodb");
  await install(folder, `mongodb@${MONGODB_VERSION}`);
  await using stub = await startMongodbStub(createRequire(join(folder, "main.mjs"))("bson"));
  await using cluster = await Playground.start({ stores: 1, dataMode: "txn", ports: {} });
  const baseline: Subject = {
    label: `mongodb ${MONGODB_VERSION}`,
    name: "mongodb",
    folder,
    url: stub.url,
    samples: [],
  };
  const subjects = [baseline];
  for (
    const [label, tarball] of Object.entries({ "this checkout": await pack(root), "against": values.against })
  ) {
    if (tarball === undefined) continue;
    const folder = join(root, label);
    await install(folder, resolve(tarball));
    subjects.push({ label, name: "@tikv/client", folder, url: cluster.pdAddresses.join(), samples: [] });
  }

  // Interleaved, so that machine noise affects all packages equally.
  for (let round = 0; round < runs; round++) {
    for (const subject of subjects) subject.samples.push(await measure(subject));
  }
  if (stub.commits() !== runs) throw new Error(`mongodb committed ${stub.commits()} of ${runs} transactions`);

  const base = await figuresOf(baseline);
  const rows = [["", "import, ms", "through the first transaction, ms", "installed, MB"]];
  for (const subject of subjects) {
    const figures = await figuresOf(subject);
    rows.push([
      subject.label,
      ...figures.map((figure, i) => `${figure.toFixed(1)} (${(figure / (base[i] ?? NaN)).toFixed(2)})`),
    ]);
  }
  console.log(
    `Node ${VERSIONS.node}, the median of ${runs} runs, with the ratio to mongodb\n\n${aligned(rows)}`,
  );
} finally {
  await rm(root, { recursive: true, force: true });
}
