// SPDX-License-Identifier: Apache-2.0
// Wrote the files in data/. Run it only in a checkout of f15b5da; see ../README.md.

import { mkdir, writeFile } from "node:fs/promises";
import { connect } from "../../../mod.ts";
import { hex } from "../../../src/bytes/hex.ts";
import { Playground } from "../../../src/playground/mod.ts";
import { tikvOk } from "../../helpers/command_line.ts";
import { BINARY, EXPORT_EXTENSIONS, FILE_ENTRIES, START_MS } from "../954aacd/samples.ts";
import { writeHistory } from "../data_dir/history.ts";
import { fixture, RAW_ENTRIES } from "./samples.ts";

Date.now = () => START_MS + Math.floor(performance.now());
await mkdir(fixture(""));

function writeJson(name: string, value: unknown): Promise<void> {
  return writeFile(fixture(name), `${JSON.stringify(value, undefined, 2)}\n`);
}

await writeJson("playground_v2.json", await writeHistory(fixture("playground_v2")));

{
  const dataDir = fixture("playground_v1ttl");
  await using cluster = await Playground.start({ apiVersion: "v1ttl", ports: {}, dataDir });
  await using client = await connect(cluster, { apiVersion: "v1ttl" });
  await client.raw.batchPut(RAW_ENTRIES);
  const dump = ["--pd", cluster.pdAddresses.join(), "dump"];
  await writeFile(fixture("dump_ttl.jsonl"), `${await tikvOk(...dump)}\n`);
  await writeFile(
    fixture("dump_ttl_hex.jsonl"),
    `${await tikvOk(...dump, "--keys", "hex", "--values", "hex")}\n`,
  );
}

await using cluster = await Playground.start({ mode: "txn", ports: {}, dataDir: fixture("playground_v1") });
await using client = await connect(cluster, { timeoutMs: 60_000 });
const run = (...args: string[]): Promise<string> =>
  tikvOk("--pd", cluster.pdAddresses.join(), ...args, "--prefix", "file/");
await client.transaction((txn) => FILE_ENTRIES.forEach(({ key, value }) => txn.put(key, value)));
await writeFile(fixture("dump.jsonl"), `${await run("dump", "--txn")}\n`);
for (const extension of EXPORT_EXTENSIONS) await run("txn", "export", fixture(`export.${extension}`));

const states: Record<string, Record<string, string>> = {};
async function commit(puts: Record<string, string | Uint8Array>, deletes: string[] = []): Promise<void> {
  await client.transaction((txn) => {
    for (const [key, value] of Object.entries(puts)) txn.put(key, value);
    for (const key of deletes) txn.delete(key);
  });
  const snapshot = await client.snapshot();
  const entries = await snapshot.scan({}).toArray();
  states[String(snapshot.ts)] = Object.fromEntries(entries.map(({ key, value }) => [hex(key), hex(value)]));
}

const backup = ["backup", fixture("backup"), "--once"];
await run(...backup);
await commit({ "file/a": "1", "file/binary": BINARY });
await commit({ "file/a": "2" }, ["file/café"]);
await run(...backup, "--snapshot");
await commit({ "file/long": "x".repeat(1_000) }, ["file/a"]);
await run(...backup);
await writeJson("backup_states.json", states);
