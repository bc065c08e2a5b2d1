// SPDX-License-Identifier: Apache-2.0
// How `load` handles non-data lines, suspicious keys, mixed encodings, and backslashes outside dumps.

import assert from "node:assert/strict";
import { writeFile } from "node:fs/promises";
import { test } from "node:test";
import { codec, connect } from "../../../mod.ts";
import { Playground } from "../../../src/playground/mod.ts";
import { temporaryFiles, tikv } from "../../helpers/command_line.ts";

async function load(
  content: string | Uint8Array,
  options = "",
): Promise<{ code: number; err: string; stored: object }> {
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
  "a second table below IDs with letters": [
    "id,name,city\nA1,Ann,Oslo\nA2,Bo,Rome\n\norder,item,qty\nO501,bolt,3\n",
    5,
  ],
  "a second table below a cleared row": ["id,name\nA1,Ann\n,\nOrder,2024\nO501,bolt\n", 4],
  "a second table below a table of words": ["id,name\nann,Ann\nbo,Bo\n\ncity,country\nOslo,Norway\n", 5],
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
  "groups of rows between blank lines": ["id,name\nA1,Ann\n\nB1,Bo\n,\nC1,Cy\n", BY_ID, {
    A1: "Ann",
    B1: "Bo",
    C1: "Cy",
  }],
  "a double-spaced table of words": ["key,value\n\na,b\n\nc,d\n", "", { a: "b", c: "d" }],
  "a table without its spacer columns": ["id,name,,q1,,q2\n1,Ada,,3, ,4\n", "--key-column id", {
    1: '{"id":"1","name":"Ada","q1":"3","q2":"4"}',
  }],
  "a single column without a name": ["id,,q1\n1,,3\n", "--key-column id", { 1: '{"id":"1","":"","q1":"3"}' }],
  "nested IDs": [
    '{"_id":{"$oid":"65a1"},"name":"Ada"}\n{"_id":{"$oid":12345678901234567891},"name":"Bob"}\n' +
    '{"_id.$oid":"flat","_id":{"$oid":"nested"},"name":"Cy"}\n' +
    `{"_id":{"$oid":"long"},"name":"Di","more":"${"x".repeat(2_000_000)}"}\n`,
    "--key-template u/{_id.$oid} --value-column name",
    { "u/65a1": "Ada", "u/12345678901234567891": "Bob", "u/flat": "Cy", "u/long": "Di" },
  ],
  "a padded key of a dump": ['{"key":"a ","value":"1"}', "", { "a ": "1" }],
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

const SUSPECT_KEYS: Readonly<Record<string, readonly [cell: string, warning: RegExp]>> = {
  "a trailing space": ["A1 ", /"A1 ", with leading or trailing white space/],
  "a leading no-break space": ["\u00a0A1", /with leading or trailing white space/],
  "a rounded number": ["4.01E+15", /rounded/],
  "a spreadsheet error": ["#N/A", /missing value/],
};

for (const [name, [cell, warning]] of Object.entries(SUSPECT_KEYS)) {
  test(`load warns of a key with ${name}, and stores it unchanged`, async () => {
    const { code, err, stored } = await load(`id,name\nA1,Ann\n${cell},Anne\n`, BY_ID);
    assert.deepEqual([code, stored], [0, { A1: "Ann", [cell]: "Anne" }]);
    assert.match(err, /warning: the key of line 3 /);
    assert.match(err, warning);
  });
}

test("load warns of a cleared row in an export", async () => {
  const { code, err } = await load("key,value\na,1\n,\n", "--txn --format export");
  assert.equal(code, 0, err);
  assert.match(err, /the key of line 3 .* is empty/);
});

test("load finds the header below a long preamble, and otherwise names --header-line", async () => {
  const options = `${BY_ID} --format csv`;
  const withComments = (count: number): string => `${"# a, b, and c\n".repeat(count)}id,name\n1,Ada\n2,Bob\n`;
  for (const count of [2, 51, 1_000]) {
    const { err, stored } = await load(withComments(count), options);
    assert.deepEqual([err, stored], [`(using line ${count + 1} as the header: "id, name")`, PEOPLE]);
  }
  assert.match((await load(withComments(1_001), options)).err, /found the columns .* --header-line N/);
  assert.deepEqual((await load(withComments(1_001), `${options} --header-line 1002`)).stored, PEOPLE);
  const lateMatch = await load(`code,word\n${"1,a\n".repeat(50)}id,name\n2,b\n`, BY_ID);
  assert.deepEqual([lateMatch.code, lateMatch.stored], [2, {}]);
});

test("a rejection names the column or the option that resolves it", async () => {
  for (
    const [content, options, message] of [
      ["id,a,b,a\n1,2,3,4\n", "--key-column id", /columns 2 and 4 are both called "a"/],
      ["id,,a,,b\n1,,2,x,3\n", "--key-column id", /line 2.*column 4 has no name, but contains "x"/],
      ['{"_id":{"$oid":"65a1"}}', "--key-column _id", /as in --key-column '_id\.\$oid'/],
      ['{"_id":{"$oid":"65a1"}}', "--key-column _id.oid", /is missing, its parent has "\$oid"/],
    ] as const
  ) {
    const { code, err, stored } = await load(content, options);
    assert.deepEqual([code, stored], [2, {}]);
    assert.match(err, message);
  }
});

const latin1 = (text: string): Uint8Array => Uint8Array.from(text, (character) => character.charCodeAt(0));
const [UTF8_ROW, LEGACY_ROW] = ["1,Zo\xc3\xab\n", "2,Jos\xe9\n"];

test("load does not advise a legacy encoding for a file that also has UTF-8", async () => {
  const filler = Array.from({ length: 600 }, (_, index) => `${index + 3},${"x".repeat(1_000)}\n`).join("");
  for (
    const rows of ["", filler].flatMap((gap) => [UTF8_ROW + gap + LEGACY_ROW, LEGACY_ROW + gap + UTF8_ROW])
  ) {
    const { code, err } = await load(latin1(`id,name\n${rows}`), BY_ID);
    assert.equal(code, 2);
    assert.match(err, /but "Zoë" is: .* mixes encodings/);
    assert.doesNotMatch(err, /windows-1252/);
  }
  assert.match((await load(latin1(`\xef\xbb\xbfid,name\n${LEGACY_ROW}`), BY_ID)).err, /two files in one/);
});

test("load warns once if --encoding is applied to UTF-8 text, and obeys it", async () => {
  const options = `${BY_ID} --encoding windows-1252`;
  for (const rows of [UTF8_ROW, LEGACY_ROW + UTF8_ROW]) {
    const { code, err, stored } = await load(latin1(`id,name\n${rows}`), options);
    assert.deepEqual([code, Reflect.get(stored, "1")], [0, "ZoÃ«"]);
    assert.match(err, /^tikv: warning: --encoding windows-1252 garbles .* "Zoë"[^\n]*$/);
  }
  assert.deepEqual(await load(latin1(`id,name\n${LEGACY_ROW}`), options), {
    code: 0,
    err: "",
    stored: { 2: "José" },
  });
});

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
