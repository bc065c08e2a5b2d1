// SPDX-License-Identifier: Apache-2.0
// A command that transfers a collection's records without its indexes says so.

import assert from "node:assert/strict";
import { test } from "node:test";
import { codec, connect } from "../../../mod.ts";
import { defineCollection } from "../../../src/collection/mod.ts";
import { defineExpiring } from "../../../src/expiry/mod.ts";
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

test("a dump of some of the records warns of the index that covers them all", async () => {
  await using cluster = await Playground.start({ dataMode: "txn", ports: {} });
  await using client = await connect(cluster, { timeoutMs: 120_000 });
  const orders = defineCollection({
    prefix: "order/",
    key: codec.uint64,
    value: codec.utf8,
    indexes: { byItem: (item) => item },
  });
  const codes = defineExpiring({ prefix: "code/", key: codec.utf8, value: codec.utf8 });
  await client.transaction(async (txn) => {
    await users.in(txn).put("ada", { email: "ada@example.org" });
    await orders.in(txn).put(1n, "tea");
    await codes.in(txn).put("ada", "1", { ttlMs: 600_000 });
  });
  const expected = {
    "--prefix user/ada": "user/ collection indexes",
    "--start user/a --end user/b": "user/ collection indexes",
    "--prefix order/\\x00": "order/ collection indexes",
    "--prefix code/a": "code/ expiry entries",
    "--prefix user/": undefined,
    "--prefix users/": undefined,
    "--start code/a": undefined,
  };
  for (const [range, warning] of Object.entries(expected)) {
    const { code, err } = await tikv(
      "--pd",
      cluster.pdAddresses.join(),
      "dump",
      "--txn",
      ...range.split(" "),
    );
    const warned = /only part of prefix "(.+?)", whose (.+?) are not dumped/.exec(err)?.slice(1).join(" ");
    assert.deepEqual([code, warned], [0, warning], range);
  }
});
