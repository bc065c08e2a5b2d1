// SPDX-License-Identifier: Apache-2.0
// How `load` handles non-data lines in tables, and backslashes in JSON that is not a dump.

import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import { test } from "node:test";
import { codec, connect } from "../../../mod.ts";
import { Playground } from "../../../src/playground/mod.ts";
import { temporaryFiles, tikv } from "../../helpers/command_line.ts";

async function load(content: string, options = ""): Promise<{ code: number; err: string; stored: object }> {
  await using cluster = await Playground.start({ stores: 1, apiVersion: 2, ports: {} });
  await using client = await connect(cluster);
  await using file = await temporaryFiles();
  await writeFile(file("rows"), content);
  const args = options.split(" ").filter((arg) => arg !== "");
  const { code, err } = await tikv(
    "--pd",
    cluster.pdAddresses.join(),
    "--api-version",
    "2",
    "load",
    file("rows"),
    ...args,
  );
  const entries = await client.raw.sub("", { key: codec.utf8 }).scan({}).toArray();
  return {
    code,
    err,
    stored: Object.fromEntries(entries.map(({ key, value }) => [key, new TextDecoder().decode(value)])),
  };
}

const BY_ID = "--key-column id --value-column name";
const PEOPLE = { 1: "Ada", 2: "Bob" };
const withLinesBetweenRows = (lines: string): string => `id,name\n1,Ada\n${lines}\n2,Bob\n`;
const withLinesAfterRows = (lines: string): string => `id,name\n1,Ada\n2,Bob\n${lines}\n`;

const SKIPPED: Readonly<Record<string, string>> = {
  "a repeated header": withLinesBetweenRows("id,name"),
  "a repeated header with a BOM and CRLF": withLinesBetweenRows("\ufeffid,name\r"),
  "a repeated header with a BOM and quotes": withLinesBetweenRows('\ufeff"id","name"'),
  "a repeated header with different case and spacing": withLinesBetweenRows("ID, Name,"),
  "a repeated sep= line": `sep=,\n${withLinesBetweenRows("sep=,\nid,name")}`,
  "a quoted sep= line with a BOM": withLinesBetweenRows('\ufeff"sep=,"'),
  "a repeated title": `People,\n${withLinesBetweenRows("People,\nid,name")}`,
  "a file name line printed by tail(1)": withLinesBetweenRows("\n==> b.csv <==\nid,name"),
  "a psql footer": "id|name\n1|Ada\n2|Bob\n(2 rows)\n",
  "a translated psql footer": withLinesAfterRows("(2 Zeilen)"),
  "a psql timing line": withLinesAfterRows("Time: 0,412 ms"),
  "a mysql footer": withLinesAfterRows("2 rows in set, 1 warning (0.00 sec)"),
  "a sqlcmd separator line and footer": "id,name\n--,----\n1,Ada\n2,Bob\n\n(2 rows affected)\n",
  "a SQL*Plus footer": withLinesAfterRows("2 rows selected."),
  "a separator line": withLinesBetweenRows("=====,====="),
  "a Markdown delimiter row": "id|name\n:-|-:\n1|Ada\n2|Bob\n",
  "an end-of-file marker": withLinesAfterRows("\x1a"),
  "a row of spaces": withLinesBetweenRows(" , "),
};

for (const [name, content] of Object.entries(SKIPPED)) {
  test(`load skips and reports ${name}`, async () => {
    const { code, err, stored } = await load(content, BY_ID);
    assert.deepEqual([code, stored], [0, PEOPLE], err);
    assert.match(err, /line \d+ is skipped: /);
  });
}

const SUSPECT: Readonly<Record<string, readonly [content: string, line: number, options?: string]>> = {
  "a totals row": [withLinesAfterRows("Total,2"), 4],
  "a totals row after non-numeric keys": ["key,value\na,1\nb,2\nGrand Total,3\n", 4, ""],
  "a totals row between concatenated files": ["key,value\na,1\nSumme,1\nkey,value\nb,2\n", 3, ""],
  "a note padded with empty cells": ["key,value\na,1\nb,2\nExported on 2024-01-31,\n", 4, ""],
  "a note below an empty line": [withLinesAfterRows("\nAuthor,Cy"), 5],
  "a comment": [withLinesBetweenRows("# second part, by Cy"), 3],
  "a title line between concatenated files": [withLinesBetweenRows("February,\nid,name"), 3],
  "a header with a renamed column": [withLinesBetweenRows("id,title"), 3],
  "the repeated header of a single column": ["email\na@x\nemail\nb@x\n", 3, "--key-column email"],
  "a row of placeholders": [withLinesBetweenRows("-,-"), 3],
  "a first row of wildcards": ["key,value\n*,*\na,1\n", 2, ""],
  "a first row of placeholders": ["key,value\n-,-\na,1\n", 2, ""],
  "a key of dashes with an empty value": ["key,value\na,1\n---,\n", 3, ""],
  "a row of mixed separator characters": ["key,value\na,1\n***,___\n", 3, ""],
  "a cell that resembles a database shell's status line": ["name\nreport\nCopy 2\n", 3, "--key-column name"],
  "a key that resembles a database shell's footer": ["key,value\nok,OK\nNo rows selected,\n", 3, ""],
  "a translation of the column names": ["key,value\nok,OK\nKey,Value\n", 3, ""],
  "a header with two renamed columns": ["sku,name,price\nA1,a,1\nsku,title,cost\n", 3, "--key-column sku"],
};

for (const [name, [content, line, options = BY_ID]] of Object.entries(SUSPECT)) {
  test(`load warns of ${name}, which could be data`, async () => {
    const { code, err } = await load(content, options);
    assert.equal(code, 0, err);
    assert.match(err, new RegExp(`line ${line} is treated as data, but `));
  });
}

const REJECTED: Readonly<Record<string, readonly [content: string, message: RegExp]>> = {
  "a repeated header in another order": [withLinesBetweenRows("name,id"), /line 3.*another order/],
  "an aligned psql table": [" id | name \n----+------\n  1 | Ada\n(1 row)\n", /line 2.*aligned/],
  "an aligned mysql table": [
    "+----+------+\n| id | name |\n+----+------+\n|  1 | Ada  |\n",
    /line 3.*aligned/,
  ],
  "an aligned Markdown table": ["| id | name |\n|---|---|\n| 1 | Ada |\n", /line 2.*aligned/],
};

for (const [name, [content, message]] of Object.entries(REJECTED)) {
  test(`load rejects ${name}`, async () => {
    const { code, err, stored } = await load(content, BY_ID);
    assert.deepEqual([code, stored], [2, {}]);
    assert.match(err, message);
  });
}

const HARMLESS: Readonly<Record<string, readonly [content: string, options: string, stored: object]>> = {
  "a cell that equals the key column's name except for case": [
    "id,city,state\n1,Reno,NV\n2,Boise,ID\n",
    "--key-column id",
    { 1: '{"id":"1","city":"Reno","state":"NV"}', 2: '{"id":"2","city":"Boise","state":"ID"}' },
  ],
  "a cell that equals the key column's name": [
    "name,email,contact_by\nAda,a@x,email\n",
    "--key-column email",
    { "a@x": '{"name":"Ada","email":"a@x","contact_by":"email"}' },
  ],
  "a first row of words, one of which is the key column's name": [
    "name,login,contact_by\nAda,ada,login\n",
    "--key-column login",
    { ada: '{"name":"Ada","login":"ada","contact_by":"login"}' },
  ],
  "translations of the messages of database shells": [
    "key,value\nNo rows selected,Keine Zeilen\n1 row selected.,Eine Zeile\n",
    "",
    { "No rows selected": "Keine Zeilen", "1 row selected.": "Eine Zeile" },
  ],
  "a cell that equals the only selected column's name": [
    "contact_by,email\nemail,a@x\n",
    "--key-column email",
    { "a@x": '{"contact_by":"email","email":"a@x"}' },
  ],
  "a state code below a header in capitals": ["ID,STATE\nx,ID\n", "--key-column id", {
    x: '{"ID":"x","STATE":"ID"}',
  }],
  "keys and values that resemble headers, footers or comments": [
    "key,value\nkey,1\nb,value\ntotal,5\n#fff,---\n(3 rows),x\nc,\n-1,-\n",
    "",
    { "key": "1", "b": "value", "total": "5", "#fff": "---", "(3 rows)": "x", "c": "", "-1": "-" },
  ],
  "a header within a quoted cell": ['id,name\n1,"a\nid,name\n(1 row)"\n', BY_ID, {
    1: "a\nid,name\n(1 row)",
  }],
  "concatenated files with a BOM and no header": [
    "1,Ada\n\ufeff2,Bob\n",
    "--no-header --key-column 1 --value-column 2",
    PEOPLE,
  ],
  "concatenated JSON Lines with a BOM": [
    '{"key":"1","value":"Ada"}\n\ufeff{"key":"2","value":"Bob"}',
    "",
    PEOPLE,
  ],
  "every line with --all-rows": ["key,value\nkey,value\n---,---\n", "--all-rows", {
    "key": "value",
    "---": "---",
  }],
};

for (const [name, [content, options, stored]] of Object.entries(HARMLESS)) {
  test(`load stores ${name} without a warning`, async () => {
    assert.deepEqual(await load(content, options), { code: 0, err: "", stored });
  });
}

test("load skips the footer of a single-column table, and reports a header repeated after 9,000 rows once", async () => {
  const ids = Array.from({ length: 9_000 }, (_, index) => `${index},name of ${index}\n`);
  const lateHeaderResult = await load(`id,name\n${ids.join("")}id,name\n9000,Cy\n`, BY_ID);
  assert.deepEqual([Object.keys(lateHeaderResult.stored).length, lateHeaderResult.err.split("\n").length], [
    9_001,
    1,
  ]);
  assert.deepEqual(Object.keys((await load("id\n1\n2\n(2 rows)\n", "--key-column id")).stored), ["1", "2"]);
});

test("load preserves backslashes in JSON that is not a dump", async () => {
  const value = String.raw`"bin\\x86"`;
  for (
    const content of [
      `{"key":"a","value":${value},"note":"32-bit"}`,
      `[{"key":"a","value":${value}}]`,
      `{"key": "a", "value": ${value}}`,
      `{"value":${value},"key":"a"}`,
      `{"key":"a","value":${value}}\n{"key":"city","value":"Zürich"}`,
      String.raw`{"key":"a","value":${value},"n":1} {"key":"b","value":"C:\\sdk"}`,
    ]
  ) {
    const { code, err, stored } = await load(content);
    assert.deepEqual([code, Reflect.get(stored, "a")], [0, String.raw`bin\x86`], `${content}: ${err}`);
  }
});

test("load warns when it decodes the escapes of an older dump, unless --format dump is passed", async () => {
  const dump = String.raw`{"key":"a","value":"th\\xc3\\xa9"}`;
  const { err, stored } = await load(dump);
  assert.deepEqual(stored, { a: "thé" });
  assert.match(err, /read as an older dump.*line 1.*--values utf8/);
  assert.match((await load(dump, "--dry-run")).err, /read as an older dump/);
  assert.deepEqual(await load(dump, "--format dump"), { code: 0, err: "", stored });
});
