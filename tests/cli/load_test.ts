// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { readFile, writeFile } from "node:fs/promises";
import { dirname, join } from "node:path";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { gzipSync } from "node:zlib";
import type { Client } from "../../mod.ts";
import { hex } from "../../src/bytes/hex.ts";
import { utf8Decode } from "../../src/bytes/utf8.ts";
import { fault, type Playground } from "../../src/playground/mod.ts";
import { type CliResult, temporaryFiles } from "../helpers/command_line.ts";
import { type CliFixture, startCliFixture } from "./fixture.ts";
import { closedAddress } from "../helpers/network_faults.ts";

const GOLDEN = join(dirname(fileURLToPath(import.meta.url)), "golden");

/** An API V2 cluster and a temporary directory for the files to load. */
class Fixture implements AsyncDisposable {
  readonly cluster: Playground;
  readonly client: Client;
  readonly tikv: CliFixture["run"];
  readonly #file: (name: string) => string;
  readonly #stack = new AsyncDisposableStack();

  private constructor(cli: CliFixture, file: ((name: string) => string) & AsyncDisposable) {
    ({ cluster: this.cluster, client: this.client, run: this.tikv } = this.#stack.use(cli));
    this.#file = this.#stack.use(file);
  }

  static async open(): Promise<Fixture> {
    return new Fixture(await startCliFixture({ stores: 1, apiVersion: "v2" }), await temporaryFiles());
  }

  /** Writes `content` to a file and runs `tikv load` on it. */
  async load(name: string, content: string | Uint8Array, ...args: readonly string[]): Promise<CliResult> {
    await writeFile(this.#file(name), content);
    const result = await this.tikv("load", this.#file(name), ...args);
    return { ...result, err: result.err.replaceAll(this.#file("/"), "") };
  }

  /** All raw entries, decoded as UTF-8. */
  async stored(): Promise<Record<string, string>> {
    const entries = await this.client.raw.scan({}).toArray();
    return Object.fromEntries(entries.map(({ key, value }) => [utf8Decode(key), utf8Decode(value)]));
  }

  storedHex(): Promise<string[]> {
    return Array.fromAsync(this.client.raw.scan({}), ({ key, value }) => `${hex(key)} ${hex(value)}`);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#stack.disposeAsync();
  }
}

test("a format 1 dump loads byte for byte and round-trips in every encoding", async () => {
  const expected = (await readFile(join(GOLDEN, "dump_format_1.hex"), "utf8")).trimEnd().split("\n");
  await using fixture = await Fixture.open();
  const golden = await readFile(join(GOLDEN, "dump_format_1.jsonl"));
  const { code, out, err } = await fixture.load("dump.jsonl", golden);
  assert.deepEqual([code, out], [0, "14 rows loaded"]);
  assert.match(err, /^\(read as an older dump.*\)$/);
  assert.deepEqual(await fixture.storedHex(), expected);
  for (const encodings of [[], ["--keys", "utf8", "--values", "utf8"], ["--values", "hex"]]) {
    const dumpResult = await fixture.tikv("dump", ...encodings);
    await using other = await Fixture.open();
    assert.deepEqual(await other.load("dump.jsonl", dumpResult.out), {
      code: 0,
      out: "14 rows loaded",
      err: "",
    });
    assert.deepEqual(await other.storedHex(), expected);
  }
});

test("load stores the strings of third-party JSON Lines verbatim", async () => {
  await using fixture = await Fixture.open();
  const rows = {
    "C:\\temp\\x41": "\\\\nas\\share",
    "json": '{"re":"\\\\d+","says":"\\"hi\\""}',
    "pêche": "one\ntwo",
  };
  const lines = Object.entries(rows).map(([key, value]) => JSON.stringify({ key, value }));
  assert.deepEqual(await fixture.load("rows.jsonl", lines.join("\n")), {
    code: 0,
    out: "3 rows loaded",
    err: "",
  });
  assert.deepEqual(await fixture.stored(), rows);
});

test("load reports how it interpreted ambiguous backslashes, and --values overrides it", async () => {
  await using fixture = await Fixture.open();
  const line = JSON.stringify({ key: "re", value: "\\\\d+" });
  const autoDetectResult = await fixture.load("rows.jsonl", line);
  assert.match(autoDetectResult.err, /read as an older dump, in which the two backslashes on line 1 are one/);
  assert.deepEqual(await fixture.stored(), { re: "\\d+" });
  assert.deepEqual(await fixture.load("rows.jsonl", line, "--values", "utf8", "--format", "json"), {
    code: 0,
    out: "1 row loaded",
    err: "",
  });
  assert.deepEqual(await fixture.stored(), { re: "\\\\d+" });
  const mixedEscapes = `${JSON.stringify({ key: "a", value: "C:\\temp" })}\n${
    JSON.stringify({ key: "b", value: "\\x00" })
  }`;
  const rejected = await fixture.load("rows.jsonl", mixedEscapes);
  assert.equal(rejected.code, 2);
  assert.match(
    rejected.err,
    /line 1, column 1: ambiguous escapes: a literal backslash here, and on line 2 a byte escape/,
  );
});

test("load writes nothing if any row is invalid", async () => {
  await using fixture = await Fixture.open();
  const validRows = Array.from(
    { length: 3_000 },
    (_, index) => JSON.stringify({ key: `k${index}`, value: "v" }),
  ).join(
    "\n",
  );
  const cases: readonly (readonly [name: string, content: string | Uint8Array, pattern: RegExp])[] = [
    [
      "a.jsonl",
      `${validRows}\n{"key":"x"}`,
      /"a\.jsonl", line 3001, column 1: line 3001 is not \{"key": …, "value": …\}/,
    ],
    [
      "a.jsonl",
      `${validRows}\n{"key":"x","value":5}`,
      /line 3001, column 1: "value" is a number, 5, expected a string/,
    ],
    [
      "a.jsonl",
      `${validRows}\n{"key":"x","value":null}`,
      /line 3001, column 1: "value" is null, expected a string/,
    ],
    [
      "a.csv",
      "key,value\na,1\n,total\n",
      /line 3, column 1: "key" is empty, and the key needs it/,
    ],
    [
      "a.jsonl",
      Uint8Array.from(`${validRows}\n{"key":"p\xeache","value":"v"}`, (c) => c.charCodeAt(0)),
      /line 3001, column 10: the bytes 0xea/,
    ],
    ["a.csv", "key,value\na,1\nb,2\na,3\n", /line 4, column 1: the key a duplicates line 2/],
    ["a.csv", "", /^tikv: Cannot load "a\.csv": it is empty, expected rows; nothing is written$/],
    ["a.csv", "key,value\n", /"a\.csv": it has no rows; nothing is written$/],
    [
      "a.jsonl",
      `${validRows}\n${JSON.stringify({ key: "k".repeat(200_000), value: "v" })}`,
      /line 3001, column 1: the key has 200000 bytes, expected at most 8188/,
    ],
    [
      "a.jsonl",
      `${validRows}\n${JSON.stringify({ key: "x", value: "v".repeat(9_000_000) })}`,
      /line 3001, column 1: the key and its value have 9000001 bytes, expected at most 8388608/,
    ],
  ];
  for (const [name, content, pattern] of cases) {
    const result = await fixture.load(name, content);
    assert.equal(result.code, 2, result.err);
    assert.match(result.err, pattern);
    assert.match(result.err, /; nothing is written$/);
    assert.deepEqual(await fixture.stored(), {});
  }
});

test("the key size limit applies to decoded bytes, not to the escaped key in a dump", async () => {
  await using fixture = await Fixture.open();
  const key = new Uint8Array(8_000);
  await fixture.client.raw.put(key, "v");
  const dumpResult = await fixture.tikv("dump");
  await fixture.client.raw.deleteRange({});
  for (const text of [dumpResult.out, JSON.stringify({ key: "\\x00".repeat(key.length), value: "v" })]) {
    assert.equal((await fixture.load("dump.jsonl", text)).out, "1 row loaded");
    assert.deepEqual(await fixture.client.raw.scanKeys({}).toArray(), [key]);
    await fixture.client.raw.deleteRange({});
  }
});

test("load supports named columns, key templates and whole rows as values", async () => {
  await using fixture = await Fixture.open();
  const csv = 'id;name;city\n1;Ada;"London; GB"\n';
  const cases: readonly (readonly [name: string, content: string, args: readonly string[], want: object])[] =
    [
      ["people.CSV", csv, ["--key-column", "id", "--value-column", "name"], { "1": "Ada" }],
      ["people.csv", csv, ["--key-column", "ID"], { "1": '{"id":"1","name":"Ada","city":"London; GB"}' }],
      ["people.txt", csv, ["--key-template", "user/{name}/{id}", "--value-column", "city"], {
        "user/Ada/1": "London; GB",
      }],
      ["people.json", '[{"id": 7, "big": 12345678901234567890}]', ["--key-template", "n/{id}"], {
        "n/7": '{"id": 7, "big": 12345678901234567890}',
      }],
      ["people", "1\tAda\n", ["--format", "tsv", "--no-header", "--key-column", "2", "--value-column", "1"], {
        "Ada": "1",
      }],
    ];
  for (const [name, content, args, expected] of cases) {
    assert.deepEqual(
      await fixture.load(name, content, ...args),
      { code: 0, out: "1 row loaded", err: "" },
      name,
    );
    assert.deepEqual(await fixture.stored(), expected);
    await fixture.client.raw.deleteRange({});
  }
  assert.equal((await fixture.load("people.csv.gz", gzipSync(csv), "--key-column", "id")).code, 0);
  assert.deepEqual(Object.keys(await fixture.stored()), ["1"]);
});

test("load --dry-run previews entries without connecting to a cluster", async () => {
  await using fixture = await Fixture.open();
  const result = await fixture.load(
    "a.csv",
    "key,value\na,1\nb,2\n",
    "--dry-run",
    "--pd",
    await closedAddress(),
  );
  assert.deepEqual(result, {
    code: 0,
    out: "key  value\n───  ─────\na    1\nb    2\n2 rows can be loaded; nothing is written",
    err: "",
  });
});

test("load --txn writes transactional data and rejects empty values", async () => {
  await using fixture = await Fixture.open();
  assert.equal((await fixture.load("a.csv", "key,value\na,1\n", "--txn")).code, 0);
  assert.deepEqual(await fixture.stored(), {});
  assert.equal((await fixture.tikv("get", "a", "--txn")).out, "1");
  assert.match(
    (await fixture.load("a.csv", "key,value\na,\n", "--txn")).err,
    /line 2, column 1: the value is empty/,
  );
});

test("a failed load reports its progress, and --skip-rows resumes it", async () => {
  await using fixture = await Fixture.open();
  const content = Array.from(
    { length: 2_500 },
    (_, index) => JSON.stringify({ key: `k${index}`, value: "v" }),
  )
    .join("\n");
  const rule = fixture.cluster.faults.add({ key: "k2100" }, fault.requestError("no more"));
  const failedResult = await fixture.load("a.jsonl", content);
  assert.equal(failedResult.code, 3);
  assert.match(
    failedResult.err,
    /2048 rows are written, up to line 2048; resume with --skip-rows 2048/,
  );
  rule.remove();
  assert.equal((await fixture.load("a.jsonl", content, "--skip-rows", "2048")).out, "452 rows loaded");
  assert.equal(Object.keys(await fixture.stored()).length, 2_500);
});

test("get prints text verbatim and escapes other bytes with a notice", async () => {
  await using fixture = await Fixture.open();
  await fixture.client.raw.batchPut([["text", "pêche\n\\d"], ["bell", "\x07"], [
    "bytes",
    Uint8Array.of(0xff, 0x5c),
  ]]);
  assert.deepEqual(await fixture.tikv("get", "text"), { code: 0, out: "pêche\n\\d", err: "" });
  const bellResult = await fixture.tikv("get", "bell");
  assert.equal(bellResult.out, "\\x07");
  assert.match(bellResult.err, /not plain text: \\xNN stands for a byte/);
  assert.equal(
    (await fixture.tikv("get", "text", "bytes", "--json")).out,
    '{"key":"text","value":"pêche\\n\\\\d"}\n{"key":"bytes","value":"\\\\xff\\\\\\\\","valueEncoding":"escaped"}',
  );
});

test("deleting a range with transactional data requires --txn", async () => {
  await using fixture = await startCliFixture({ stores: 1 });
  const { client, run } = fixture;
  await client.transaction((txn) => txn.put("a", "1"));
  const { code, err } = await run("delete", "--prefix", "", "--yes");
  assert.equal(code, 2);
  assert.match(err, /nothing is deleted: the range has transactional data: pass --txn/);
  assert.equal((await run("delete", "--prefix", "", "--yes", "--txn")).code, 0);
  assert.equal(await (await client.snapshot()).has("a"), false);
});

test("dump and scan suggest --txn if the range has only transactional data", async () => {
  for (const apiVersion of ["v1", "v2"] as const) {
    await using fixture = await startCliFixture({ stores: 1, apiVersion });
    const { client, run } = fixture;
    await client.transaction((txn) => txn.put("a", "1"));
    const dump = await run("dump");
    assert.deepEqual([dump.code, dump.out], [2, ""]);
    assert.match(dump.err, /nothing is dumped, but the range has transactional data: pass --txn/);
    const outOfPrefixResult = await run("dump", "--prefix", "b");
    assert.deepEqual([outOfPrefixResult.code, outOfPrefixResult.out], [0, ""]);
    const scan = await run("scan");
    assert.equal(scan.code, 0);
    assert.match(scan.err, /nothing found, but the range has transactional data/);
    const txnDump = await run("dump", "--txn");
    assert.deepEqual([txnDump.code, txnDump.out], [0, '{"key":"a","value":"1"}']);
  }
});
