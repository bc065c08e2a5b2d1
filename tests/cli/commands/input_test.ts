// SPDX-License-Identifier: Apache-2.0
// The CLI rejects ambiguous input and escapes control characters in its output.

import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import { test } from "node:test";
import { parseIsoTime } from "../../../cli/args/duration.ts";
import { connect } from "../../../mod.ts";
import { fault, Playground } from "../../../src/playground/mod.ts";
import { type CliResult, temporaryFiles, tikv, tikvOk } from "../../helpers/command_line.ts";

async function dryRun(content: string, options: string): Promise<CliResult> {
  await using file = await temporaryFiles();
  await writeFile(file("rows"), content);
  return await tikv("load", file("rows"), "--dry-run", ...options.split(" ").filter((arg) => arg !== ""));
}

const OLD_DUMP = String.raw`{"key":"caf\\xc3\\xa9","value":"th\\xc3\\xa9"}`;
const EXPORT = "key,value\nphone,\\x2b44 20\n";
const BY_ID = "--key-column id --value-column name";

const REJECTED: Readonly<Record<string, readonly [content: string, options: string, message: RegExp]>> = {
  "a file in which a data row could be the header": [
    "name,contact,E-Mail\nAda,phone,a@x\nBob,email,b@x\nCy,post,c@x\n",
    "--key-column email",
    /ambiguous header: line 3 .* line 1 .*"E-Mail"/,
  ],
  "a file in which a title line could be the header": [
    "Sorted by,id\nid,name\n1,Ada\n",
    "--key-column id",
    /ambiguous header.*--header-line/,
  ],
  "a title line with a different separator than the header": [
    "Sorted by,id\nid;name\n1;Ada\n",
    "--key-column id",
    /ambiguous header/,
  ],
  "rows with different cell counts and no header": [
    "1;Ada\n2;Bob;x\n",
    "--no-header --key-column 1",
    /line 2.* 3 cells/,
  ],
  "the column number 0": ["1,Ada\n", "--no-header --key-column 1 --value-column 0", /1, 2, 3/],
  "an export without its manifest": [EXPORT, "--txn", /line 2.*--format export/],
  "an older dump with --values utf8": [OLD_DUMP, "--values utf8", /older dump.*--format dump/],
  "an older dump with --keys hex": [OLD_DUMP, "--keys hex", /older dump.*--format dump/],
  "a TTL in a transaction": [
    '{"key":"a","value":"1","ttlExpiresAt":"2999-01-01T00:00:00Z"}',
    "--txn",
    /--no-ttl/,
  ],
  "an expiry date that does not exist": [
    '{"key":"a","value":"1","ttlExpiresAt":"2130-02-31T00:00:00Z"}',
    "",
    /ISO 8601/,
  ],
  "a malformed expiry time": ['{"key":"a","value":"1","ttlExpiresAt":"60"}', "", /ISO 8601/],
  "a deeply nested value": [
    `{"key":"a","value":${"[".repeat(1e5)}${"]".repeat(1e5)}}`,
    "",
    /line 1.*"value" is an array/,
  ],
  "too many cells": [`key,value\n${"a,".repeat(200_000)}`, "", /line 2.*more than 100000 cells/],
  "a duplicate key 5,000 rows after the first": [
    `key,value\n${Array.from({ length: 5_001 }, (_, at) => `${at % 5_000},v\n`).join("")}`,
    "",
    /line 5002.* line 2\b/,
  ],
  "unknown columns and escapes ESC in their names": ["a\x1b[2J,b\n1,2\n", "", /"a\\x1b\[2J"/],
  "unknown JSON members and escapes ESC in their names": ['{"a\\u001b[2J\\n":1}', "", /"a\\x1b\[2J\\x0a"/],
};

for (const [name, [content, options, message]] of Object.entries(REJECTED)) {
  test(`load rejects ${name}`, async () => {
    const { code, err } = await dryRun(content, options);
    assert.equal(code, 2, err);
    assert.match(err, message);
  });
}

const ACCEPTED: Readonly<
  Record<string, readonly [content: string, options: string, entry: readonly string[], note?: RegExp]>
> = {
  "a header selected with --header-line": [
    "Sorted by,id\nid,name\n1,Ada\n",
    `${BY_ID} --header-line 2`,
    ["1", "Ada"],
    /line 2/,
  ],
  "a title with quotes": [
    'Report "Q3" export\n\nid,name\n1,Ada\n',
    BY_ID,
    ["1", "Ada"],
    /line 3 as the header/,
  ],
  "a title line padded with empty cells": [
    "Report,\nid,name\n1,Ada\n",
    BY_ID,
    ["1", "Ada"],
    /line 2 as the header/,
  ],
  "spaces before quotes": ['"id", "name"\n"1", "Ada"\n', BY_ID, ["1", "Ada"]],
  "a 64-bit id": ['{"a":{"id":1},"id": 1234567890123456789 ,"name":"Ada"}', BY_ID, [
    "1234567890123456789",
    "Ada",
  ]],
  "a long row": [`{"a":[${"{},".repeat(1e5)}{"id":2}],"id":1,"name":"A\\u0064a"}`, BY_ID, ["1", "Ada"]],
  "an export without its manifest if --format export is passed": [EXPORT, "--format export", [
    "phone",
    "+44 20",
  ]],
  "literal escapes in a table": [EXPORT, "--values utf8", ["phone", "\\x5cx2b44 20"]],
  "a Windows path in a table": ["key,value\na,C:\\x64\n", "", ["a", "C:\\x5cx64"]],
  "literal escapes in JSON": ['{"key":"a","value":"\\\\x00"}', "--values utf8 --format json", [
    "a",
    "\\x5cx00",
  ]],
  "hex keys without an encoding field, with a warning": [
    '{"key":"1001","value":"v"}',
    "--keys hex",
    ["\\x10\\x01", "v"],
    /--format dump/,
  ],
};

for (const [name, [content, options, entry, expectedStderr = /^$/]] of Object.entries(ACCEPTED)) {
  test(`load accepts ${name}`, async () => {
    const { out, err } = await dryRun(content, options);
    assert.match(err, expectedStderr);
    assert.deepEqual(out.split("\n").slice(2, -1).map((line) => line.split(/ {2,}/)), [entry]);
  });
}

test("every command that prints stored data escapes control characters", async () => {
  await using cluster = await Playground.start({ stores: 1, ports: {} });
  await using client = await connect(cluster, { timeoutMs: 120_000 });
  await client.raw.batchPut([["a", "paid\rfree"], ["b\x1b[2J", "\x1b[2J\u009b\nx"]]);
  const at = ["--pd", cluster.pdAddresses.join()];
  assert.equal(await tikvOk(...at, "get", "a"), "paid\\x0dfree");
  for (
    const args of [["scan"], ["scan", "--keys-only"], ["scan", "--json"], ["get", "a", "b\x1b[2J"], ["dump"]]
  ) {
    assert.doesNotMatch(
      await tikvOk(...at, ...args, "--keys", "utf8", "--values", "utf8"),
      /[^\P{Cc}\t\n]|\nx/u,
    );
  }
});

test("a raw range delete fails if it cannot rule out transactional data", { timeout: 60_000 }, async () => {
  await using cluster = await Playground.start({ stores: 1, ports: {} });
  await using client = await connect(cluster, { timeoutMs: 120_000 });
  await client.transaction((txn) => txn.put("a", "long".repeat(100)));
  cluster.faults.add({ method: "KvScan" }, fault.dropRequest());
  const { code } = await tikv(
    "--pd",
    cluster.pdAddresses.join(),
    "--timeout-ms",
    "1000",
    "delete",
    "--prefix",
    "a",
    "--yes",
  );
  assert.deepEqual([code, cluster.calls.get("RawDeleteRange") ?? 0], [3, 0]);
});

test("load reads a header of 60,000 columns and reports the limit for a longer one", async () => {
  const names = Array.from({ length: 60_000 }, (_, at) => `sample-${at}`);
  const wideResult = await dryRun(
    `id,${names}\nada,${names}\n`,
    "--key-column id --value-column sample-59999",
  );
  assert.match(wideResult.out, /ada +sample-59999/, wideResult.err);
  const longResult = await dryRun(`id,${"x".repeat(2_500_000)}\nada,1\n`, "--key-column id");
  assert.match(longResult.err, /first row is longer than/);
});

test("parseIsoTime() accepts each day that exists, also with an expanded year", () => {
  const times = {
    "+002030-01-01T00:00Z": Date.UTC(2030, 0, 1),
    "+012030-01-01T00:00Z": Date.UTC(12_030, 0, 1),
    "2032-02-29T23:00-02:00": Date.UTC(2032, 2, 1, 1),
    "2030-02T00:00Z": Date.UTC(2030, 1, 1),
    "2030-02-29T00:00Z": NaN,
    "+002030-04-31T00:00Z": NaN,
    "2030-13-01T00:00Z": NaN,
    "01-02-03T00:00Z": NaN,
  };
  for (const [text, ms] of Object.entries(times)) assert.equal(parseIsoTime(text), ms, text);
});
