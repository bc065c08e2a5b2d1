// SPDX-License-Identifier: Apache-2.0
// Runs the shell examples of docs/administration/command-line.md.

import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { test } from "node:test";
import { type Client, connect } from "../../mod.ts";
import { Playground } from "../../src/playground/mod.ts";
import { leaveLock } from "../helpers/orphan_locks.ts";
import { shell } from "../helpers/shell.ts";
import { temporaryFiles } from "../helpers/command_line.ts";

interface Fixture {
  readonly cluster: Playground;
  readonly client: Client;
}

/** The sections to run, each with its setup. */
const SECTIONS: Readonly<Record<string, (fixture: Fixture) => Promise<unknown>>> = {
  "Dumps": ({ client }) => client.transaction((txn) => txn.put("user/1", "Ada")),
  "Exports": ({ client }) => client.transaction((txn) => txn.put("order/1", "open")),
  "Changes": ({ client }) => client.transaction((txn) => txn.put("order/1", "open")),
  "Locks": ({ cluster }) => leaveLock(cluster, ["seat/1", "seat/12"]),
  "Administration": ({ client }) =>
    client.transaction((txn) => {
      txn.put("seat/12", "Ada");
      for (let index = 0; index < 100; index++) txn.put(`job/${index}`, "waits");
    }),
};

for (const [title, prepare] of Object.entries(SECTIONS)) {
  test(`the commands in the section "${title}" succeed`, async () => {
    const page = await readFile(
      new URL("../../docs/administration/command-line.md", import.meta.url),
      "utf8",
    );
    const section = page.split(/^## /m).find((text) => text.startsWith(`${title}\n`)) ?? "";
    const script = [...section.matchAll(/^```sh\n([^]*?)^```/gm)].map(([, lines]) => lines).join("");
    assert.notEqual(script, "");
    await using cluster = await Playground.start({ dataMode: "txn", ports: {} });
    await using client = await connect(cluster, { dataMode: "txn" });
    await using file = await temporaryFiles();
    await prepare({ cluster, client });
    const { out, err } = await shell(cluster, "deno", `set -e; ${script}\necho done`, file(""));
    assert.match(out, /done\n$/, err);
  });
}
