// SPDX-License-Identifier: Apache-2.0
// Bulk commands check TiKV's size limits before they write anything.

import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import { test } from "node:test";
import { connect } from "../../../mod.ts";
import { Playground } from "../../../src/playground/mod.ts";
import { temporaryFiles, tikv, tikvOk } from "../../helpers/command_line.ts";

const ENTRY_BYTES = 8 * 1024 * 1024;
const ROWS = `key,value\n${Array.from({ length: 1_500 }, (_, n) => `row/${n},1\n`).join("")}`;

test("load reports the line of a key or value that exceeds TiKV's limit once encoded", async () => {
  await using cluster = await Playground.start({ ports: {}, stores: 1 });
  await using file = await temporaryFiles();
  const load = (...args: string[]) =>
    tikv("--pd", cluster.pdAddresses.join(), "load", file("a.csv"), ...args);
  await writeFile(file("a.csv"), `${ROWS}${"k".repeat(7_505)},1\n`);
  assert.equal((await load("--dry-run")).code, 0);
  for (const args of [["--txn", "--dry-run"], ["--txn"]]) {
    assert.match(
      (await load(...args)).err,
      /line 1502.*has 7505 bytes, expected at most 7279; nothing is written/,
    );
  }
  await writeFile(file("a.csv"), `${ROWS}k,${"v".repeat(ENTRY_BYTES - 1)}\n`);
  for (const args of [[], ["--txn"]]) {
    assert.match(
      (await load(...args)).err,
      /line 1502.*have 8388608 bytes, expected at most .*nothing is written/,
    );
  }
});

test("load and import write a value near the limit next to a long key", async () => {
  await using cluster = await Playground.start({ ports: {}, stores: 1, apiVersion: 2, keyspaces: ["copy"] });
  await using file = await temporaryFiles();
  const connectArgs = ["--pd", cluster.pdAddresses.join(), "--api-version", "2"];
  await writeFile(file("a.csv"), `key,value\n${"a".repeat(7_000)},1\nb,${"v".repeat(ENTRY_BYTES - 200)}\n`);
  assert.equal(await tikvOk(...connectArgs, "load", file("a.csv"), "--txn"), "2 rows loaded");
  await tikvOk(...connectArgs, "txn", "export", file("a.tikv"), "--start", "a", "--end", "c");
  await tikvOk(...connectArgs, "--keyspace", "copy", "txn", "import", file("a.tikv"));
});

test("import writes nothing if the keyspace prefix makes a key too large", async () => {
  await using source = await Playground.start({ ports: {}, stores: 1 });
  await using target = await Playground.start({ ports: {}, stores: 1, apiVersion: 2 });
  await using file = await temporaryFiles();
  await using client = await connect(source);
  await client.transaction((txn) => ["a", "b".repeat(7_279)].forEach((key) => txn.put(key, "1")));
  await tikvOk(
    "--pd",
    source.pdAddresses.join(),
    "txn",
    "export",
    file("a.tikv"),
    "--start",
    "a",
    "--end",
    "c",
  );
  const { code, err } = await tikv(
    "--pd",
    target.pdAddresses.join(),
    "--api-version",
    "2",
    "txn",
    "import",
    file("a.tikv"),
  );
  assert.equal(code, 2);
  assert.match(err, /the key has 7279 bytes, expected at most 7275/);
});
