// SPDX-License-Identifier: Apache-2.0
// A file that was edited, concatenated or damaged gives the result of the clean file, or a message with the cause.

import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { readFile, writeFile } from "node:fs/promises";
import { test } from "node:test";
import { gzipSync } from "node:zlib";
import { decodeText } from "../../../cli/formats/input.ts";
import { connect } from "../../../mod.ts";
import { Playground } from "../../../src/playground/mod.ts";
import { createAuthority } from "../../helpers/certificates.ts";
import { type CliResult, temporaryFiles, tikv, tikvOk } from "../../helpers/command_line.ts";

type Content = string | Uint8Array;

const join = (...parts: readonly (Content | readonly number[])[]): Uint8Array =>
  Buffer.concat(parts.map((part) => typeof part === "string" ? Buffer.from(part) : Uint8Array.from(part)));

async function dryRun(content: Content, options: string, name = "rows"): Promise<CliResult> {
  await using file = await temporaryFiles();
  await writeFile(file(name), content);
  return await tikv("load", file(name), "--dry-run", "--json", ...options.split(" ").filter(Boolean));
}

const TABLE = "key,value\na,1\n";
const BY_ID = "--key-column id";
const HEADERLESS = "--no-header --key-column 1";
const PADDING = new Uint8Array(512);

const REJECTED: Record<string, readonly [content: Content, options: string, message: RegExp]> = {
  "a JSON row with two keys": [
    '{"key":"a","value":"1","key":"b"}',
    "",
    /line 1.*two members are called "key"/,
  ],
  "a JSON row with two values": ['{"key":"a","value":"1","value":"2"}', "", /called "value"/],
  "a repeated member whose name is escaped": [
    '{"\\u00e9":1,"\\u00e9":2}',
    "--key-column \u00e9",
    /two members/,
  ],
  "a JSON row with two encodings": [
    '{"key":"a","value":"31","valueEncoding":"hex","valueEncoding":"utf8"}',
    "",
    /called "valueEncoding"/,
  ],
  "a repeated nested key": ['{"id":{"a":"1","a":"2"}}', "--key-column id.a", /called "a"/],
  "a repeated parent of the key": ['{"id":{"a":"1"},"id":{"a":"2"}}', "--key-column id.a", /called "id"/],
  "a repeated key in a long row": [`{"id":1,"a":"${"x".repeat(1 << 17)}","id":2}`, BY_ID, /called "id"/],
  "two columns that match except for case": ["ID,Id,n\n1,2,x\n", BY_ID, /two columns are called "id"/],
  "gzip members with padding between them": [
    join(gzipSync(TABLE), PADDING, gzipSync("b,2\n")),
    "",
    /more data follows the end of its gzip data/,
  ],
  "gzip members with a megabyte of padding between them": [
    join(gzipSync(TABLE), new Uint8Array(1 << 20), gzipSync("b,2\n")),
    "",
    /more data follows the end of its gzip data/,
  ],
  "a truncated second gzip member": [
    join(gzipSync(TABLE), gzipSync("b,2\n").subarray(0, 14)),
    "",
    /truncated/,
  ],
  "big-endian UTF-32": [join([0, 0, 0xfe, 0xff, 0, 0, 0, 0x61]), "", /UTF-32/],
};

for (const [name, [content, options, message]] of Object.entries(REJECTED)) {
  test(`load rejects ${name}`, async () => {
    const { code, err } = await dryRun(content, options);
    assert.equal(code, 2, err);
    assert.match(err, message);
  });
}

const SILENT = /^$/;
const EXPIRING = '{"key":"a","value":"1","ttlExpiresAt":"2130-01-01T00:00:00Z"}';
const RENAMED = "--key-template new/{key} --value-column value";
const LOADED: Record<string, readonly [content: Content, options: string, rows: number, stderr: RegExp]> = {
  "a repeated JSON member that it does not use": ['{"id":1,"a":{"id":2},"a":"\\"id\\":"}', BY_ID, 1, SILENT],
  "a dump with TTLs": [EXPIRING, "", 1, SILENT],
  "a dump with TTLs under other keys": [EXPIRING, RENAMED, 1, /"ttlExpiresAt" of line 1 is ignored/],
  "such a dump with --no-ttl": [EXPIRING, `${RENAMED} --no-ttl`, 1, SILENT],
  "such a dump with --ttl": [EXPIRING, `${RENAMED} --ttl 60`, 1, SILENT],
  "a dump with TTLs that was saved as a table": [
    "key,value,ttlExpiresAt\na,1,\nb,2,2130-01-01T00:00:00Z\n",
    "",
    2,
    /"ttlExpiresAt" of line 3 is ignored/,
  ],
  "a column by its exact name": ["ID,id\n1,2\n", BY_ID, 1, SILENT],
  "concatenated and padded gzip members": [join(gzipSync(TABLE), gzipSync("b,2\n"), PADDING), "", 2, SILENT],
  "rows that all end in a separator": ["id,name\n1,Ada,\n2,Bob,\n", BY_ID, 2, SILENT],
  "a cell of several lines": ['id,address\n1,"Ada\n1 Main St, Flat 2\nRome"\n', BY_ID, 1, SILENT],
  "a row that an unquoted separator has shifted": [
    "id,name,city,note\n1,Ada,Rome,\n2,Smith, John,Oslo,\n",
    BY_ID,
    2,
    /warning: line 3 has more cells than the header and line 2.*shifted/,
  ],
  "such a row before the others": [
    "id,price,note\n1,1,200,\n2,3,x\n",
    BY_ID,
    2,
    /line 2 has more cells .* line 3/,
  ],
  "rows between two stray quotes": [
    'id,size\n1,"5\n2,6\n3,7"\n4,8\n',
    BY_ID,
    2,
    /line 2 .*3 lines.*--no-quotes/,
  ],
  "ditto marks": ['id\tsize\tn\n1\tbig\t1\n2\t"\t2\n3\t"\t3\n', BY_ID, 2, /line 3 .*2 lines.*--no-quotes/],
  "a table with a hole": [
    join(TABLE, "b,2", PADDING.subarray(0, 20), "9\nz,4\n"),
    "",
    3,
    /line 3 .*zero byte/,
  ],
  "a table that ends in Ctrl-Z": [`${TABLE}b,2\x1a`, "", 2, /line 3 .*end-of-file marker/],
  "lists joined without a line break": ["id\n1\ufeffid\n2\n", BY_ID, 2, /line 2 .*byte order mark/],
  "rows without a header that two separators split": [
    "a;1,5;x\nb;2,5\n",
    HEADERLESS,
    2,
    /split at ",", but every row also contains ";".*--separator/,
  ],
};

for (const [name, [content, options, rows, stderr]] of Object.entries(LOADED)) {
  test(`load reads ${name} ${stderr === SILENT ? "silently" : "with a warning"}`, async () => {
    const { out, err } = await dryRun(content, options);
    assert.match(err, stderr);
    assert.deepEqual(JSON.parse(out), { rows });
  });
}

test("load warns if it splits a TSV file without a header at another separator", async () => {
  const { err } = await dryRun("Smith, J\nDoe, K\n", HEADERLESS, "names.tsv");
  assert.match(err, /split at ",", but the file is named .tsv.*--separator/);
});

test("decodeText() keeps the state of a legacy encoding between chunks", async () => {
  const decode = async (encoding: string, ...parts: readonly Uint8Array[]): Promise<string> =>
    (await Array.fromAsync(decodeText(ReadableStream.from(parts), encoding))).join("");
  const filler = "a".repeat(5_000);
  assert.equal(
    await decode("iso-2022-jp", join(filler), join('\x1b$B$"'), join("$$\x1b(B")),
    `${filler}\u3042\u3044`,
  );
  assert.equal(await decode("windows-1252", join([0x80, 0x93, 0xe9])), "\u20ac\u201c\u00e9");
});

/** How Windows editors and shells save text. */
const RESAVED: Record<string, (text: string) => Uint8Array> = {
  "UTF-8 with a byte order mark": (text) => Buffer.from(`\ufeff${text.replaceAll("\n", "\r\n")}`),
  "UTF-16": (text) => Buffer.from(`\ufeff${text.replaceAll("\n", "\r\n")}`, "utf16le"),
};

/** Starts a cluster with ten transactional keys below `k/`. */
async function startSource(): Promise<AsyncDisposable & { readonly pd: string }> {
  const cluster = await Playground.start({ dataMode: "txn", ports: {} });
  await using client = await connect(cluster, { timeoutMs: 120_000 });
  await client.transaction((txn) => [...Array(10).keys()].forEach((i) => txn.put(`k/${i}`, "value")));
  return { pd: cluster.pdAddresses.join(), [Symbol.asyncDispose]: () => cluster.close() };
}

for (const [name, resave] of Object.entries(RESAVED)) {
  test(`a PEM file in ${name} is read`, async () => {
    const ca = createAuthority();
    await using cluster = await Playground.start({ ports: { tls: ca.issue({ ips: ["127.0.0.1"] }) } });
    await using file = await temporaryFiles();
    await writeFile(file("ca.pem"), resave(ca.cert));
    await tikvOk("--pd", cluster.pdAddresses.join(), "--tls-ca", file("ca.pem"), "put", "k", "v");
  });

  test(`the manifest of an export in ${name} is read`, async () => {
    await using source = await startSource();
    await using file = await temporaryFiles();
    await tikvOk("--pd", source.pd, "txn", "export", file("a.csv"));
    await writeFile(file("a.csv.info"), resave(await readFile(file("a.csv.info"), "utf8")));
    assert.match(await tikvOk("--pd", source.pd, "txn", "import", file("a.csv"), "--replace"), /^10 entries/);
  });
}

test("load warns if an export is shorter than its manifest says, or unfinished", async () => {
  await using source = await startSource();
  await using file = await temporaryFiles();
  await tikvOk("--pd", source.pd, "txn", "export", file("a.csv"));
  const warningOf = async (...options: string[]): Promise<string> =>
    (await tikv("load", "--txn", file("a.csv"), "--dry-run", ...options)).err;
  assert.equal(await warningOf(), "");
  const [text, manifest] = [await readFile(file("a.csv")), await readFile(file("a.csv.info"), "utf8")];
  await writeFile(file("a.csv"), text.subarray(0, -20));
  for (const options of [[], ["--format", "export"]]) {
    assert.match(await warningOf(...options), /warning: .*expected \d+.*truncated or modified/);
  }
  await writeFile(file("a.csv"), text);
  await writeFile(
    file("a.csv.info"),
    JSON.stringify({ ...JSON.parse(manifest), isWhole: false, nextHex: "6c" }),
  );
  assert.match(await warningOf(), /warning: .*incomplete.*--resume/);
});

test("copy reads a state file that was saved again, and rejects one with a damaged position", async () => {
  await using source = await startSource();
  await using target = await Playground.start({ dataMode: "txn", clusterId: 2n, ports: {} });
  await using file = await temporaryFiles();
  const args = ["--pd", source.pd, "copy", "--to", target.pdAddresses.join(), "--prefix", "k/"];
  const copy = (): Promise<CliResult> => tikv(...args, "--once", "--state", file("state"));
  await tikvOk(...args, "--once", "--state", file("state"));
  const state = await readFile(file("state"), "utf8");
  for (const damage of [{ next: 6123 }, { next: "6b2" }, { cursor: 1 }, { doneTs: 4.55e17 }]) {
    await writeFile(file("state"), JSON.stringify({ ...JSON.parse(state), ...damage }));
    const { code, err } = await copy();
    assert.deepEqual([code, /is damaged: "(\w+)"/.exec(err)?.[1]], [2, ...Object.keys(damage)], err);
  }
  for (const resave of Object.values(RESAVED)) {
    await writeFile(file("state"), resave(state));
    const { code, err } = await copy();
    assert.equal(code, 0, err);
  }
});
