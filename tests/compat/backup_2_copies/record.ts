// SPDX-License-Identifier: Apache-2.0
// Writes the fixtures of this folder. It runs in a checkout of 506cc425; see ../README.md.

import { cp, readdir, rm, writeFile } from "node:fs/promises";
import { fileURLToPath } from "node:url";
import { connect } from "../../../mod.ts";
import { Playground } from "../../../src/playground/mod.ts";
import { startCli, stateOf, untilRestorable } from "../../helpers/backup_fixture.ts";
import { temporaryFiles, tikvOk } from "../../helpers/command_line.ts";

const fixture = (name: string): string => fileURLToPath(new URL(`data/${name}`, import.meta.url));
const copy = (from: string, to: string): Promise<void> => cp(from, to, { recursive: true });
await using file = await temporaryFiles();
const states: Record<string, { ts: string; state: string[] }> = {};

/** Commits `entries` in a cluster, and backs it up. Without `flags`, the backup is killed while it runs. */
async function step(
  name: string,
  { cluster, backup, entries, flags }: {
    cluster: string;
    backup: string;
    entries: Record<string, string>;
    flags?: string[];
  },
): Promise<void> {
  await using playground = await Playground.start({ dataDir: file(cluster), dataMode: "txn", ports: {} });
  await using client = await connect(playground, { timeoutMs: 120_000 });
  await client.transaction((txn) =>
    Object.entries(entries).forEach(([key, value]) => txn.put(`a/${key}`, value))
  );
  const command = ["--pd", playground.pdAddresses.join(), "backup", file(backup), "--prefix", "a/"];
  let ts = await client.pd.timestamp();
  if (flags === undefined) {
    await using cli = await startCli(command);
    await untilRestorable(file(backup), ts, cli);
    await cli.kill();
  } else {
    await tikvOk(...command, "--once", ...flags);
    ts = JSON.parse(await tikvOk("backup", "status", file(backup), "--json")).timestamp;
  }
  states[name] = { ts: String(ts), state: await stateOf(client, "a/") };
  for (const lock of await readdir(file(backup))) {
    if (lock.startsWith(".")) await rm(`${file(backup)}/${lock}`);
  }
}

await step("shared", { cluster: "A", backup: "a", entries: { a: "50", b: "50" }, flags: [] });
await copy(file("A"), file("B"));
await copy(file("a"), file("b"));
await copy(file("a"), file("older"));
await step("lost", { cluster: "A", backup: "a", entries: { a: "20", c: "30" }, flags: ["--snapshot"] });
for (const name of ["forked", "overlapping", "restarted"]) await copy(file("a"), fixture(name));
await step("continued", { cluster: "B", backup: "b", entries: { a: "40", b: "60" }, flags: [] });
await copy(file("b"), fixture("forked"));
await step("overlapping", { cluster: "A", backup: "older", entries: { d: "1" }, flags: [] });
await copy(file("older"), fixture("overlapping"));
await step("restarted", { cluster: "A", backup: "new", entries: { e: "1" }, flags: [] });
await copy(file("new"), fixture("restarted"));
await step("killed", { cluster: "B", backup: "b", entries: { f: "1" } });
await copy(file("b"), fixture("killed"));
await copy(file("B"), fixture("cluster"));
await writeFile(fixture("states.json"), `${JSON.stringify(states, undefined, 2)}\n`);
