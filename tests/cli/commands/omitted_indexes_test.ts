// SPDX-License-Identifier: Apache-2.0
// A command that transfers a collection's records without its indexes says so.

import assert from "node:assert/strict";
import { test } from "node:test";
import { codec, connect } from "../../../mod.ts";
import { defineCollection } from "../../../src/collection/mod.ts";
import { Playground } from "../../../src/playground/mod.ts";
import { temporaryFiles, tikv } from "../../helpers/command_line.ts";

const users = defineCollection({
  prefix: "user/",
  key: codec.utf8,
  value: codec.json<{ email: string }>(),
  unique: { byEmail: (user) => user.email },
});

for (
  const [range, isOmitted] of [[["--prefix", "user/"], true], [["--prefix", "plain/"], false], [[
    "--end",
    "v",
  ], false]] as const
) {
  const result = isOmitted ? "warn of the omitted indexes" : "omit no index";
  test(`export, import, dump and copy with ${range.join(" ")} ${result}`, async () => {
    await using source = await Playground.start({ apiVersion: "v2", dataMode: "txn", ports: {} });
    await using target = await Playground.start({
      apiVersion: "v2",
      dataMode: "txn",
      clusterId: 2n,
      ports: {},
    });
    await using file = await temporaryFiles();
    await using client = await connect(source, { timeoutMs: 120_000 });
    await client.transaction(async (txn) => {
      txn.put("plain/a", "1");
      await users.in(txn).put("ada", { email: "ada@example.org" });
    });
    const commands = {
      exported: ["txn", "export", file("a.tikv"), ...range],
      restored: ["txn", "import", file("a.tikv"), "--replace"],
      dumped: ["dump", "--txn", ...range],
      copied: ["copy", "--once", "--to", target.pdAddresses.join(), ...range],
    };
    for (const [action, args] of Object.entries(commands)) {
      const { code, err } = await tikv("--pd", source.pdAddresses.join(), "--api-version", "v2", ...args);
      const warned = /indexes under prefix "index\/user\/" are not (\w+).*reindex\(\)/.exec(err)?.[1];
      assert.deepEqual([code, warned], [0, isOmitted ? action : undefined], err);
    }
  });
}
