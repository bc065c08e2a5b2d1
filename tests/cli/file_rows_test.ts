// SPDX-License-Identifier: Apache-2.0
// Input parsing: text encodings, CSV, JSON and error positions.

import assert from "node:assert/strict";
import { test } from "node:test";
import { gzipSync } from "node:zlib";
import * as fc from "fast-check";
import { createCsvParser, type CsvDialect } from "../../cli/formats/csv.ts";
import { decodeText, InputError, type InputSource } from "../../cli/formats/input.ts";
import { createJsonParser, findJsonError } from "../../cli/formats/json.ts";
import { parseRecords, type RecordParser } from "../../cli/formats/records.ts";
import { type FileHints, readRows } from "../../cli/formats/rows.ts";

async function* yieldEach<T>(...list: readonly T[]): AsyncGenerator<T, void, undefined> {
  for (const chunk of list) yield await Promise.resolve(chunk);
}

/** Yields chunks of `size`, so that chunk boundaries fall inside tokens. */
function chunked<T extends { slice(from: number, to: number): T; readonly length: number }>(
  input: T,
  size: number,
): AsyncGenerator<T, void, undefined> {
  return yieldEach(
    ...Array.from(
      { length: Math.ceil(input.length / size) },
      (_, index) => input.slice(index * size, (index + 1) * size),
    ),
  );
}

async function collect<T>(generator: AsyncIterable<readonly T[]>): Promise<T[]> {
  const items: T[] = [];
  for await (const batch of generator) items.push(...batch);
  return items;
}

async function read(bytes: Uint8Array, encoding?: string): Promise<string> {
  const texts: string[] = [];
  for await (const text of decodeText(chunked(bytes, 7), encoding)) texts.push(text);
  return texts.join("");
}

function utf16(text: string, isBigEndian: boolean): Uint8Array {
  const bytes = new Uint8Array(2 * text.length);
  const view = new DataView(bytes.buffer);
  for (let index = 0; index < text.length; index++) {
    view.setUint16(2 * index, text.charCodeAt(index), !isBigEndian);
  }
  return bytes;
}

const TEXT = 'id,name\n1,"Søren, 東京"\n2,👩‍🔧 and more words to make it a table\n';

test("decodeText() reads gzip, and UTF-8 and UTF-16 with or without a BOM", async () => {
  const utf8 = new TextEncoder();
  assert.equal(await read(utf8.encode(TEXT)), TEXT);
  assert.equal(await read(utf8.encode(`\ufeff${TEXT}`)), TEXT);
  for (const isBigEndian of [false, true]) {
    assert.equal(await read(utf16(`\ufeff${TEXT}`, isBigEndian)), TEXT);
    assert.equal(await read(utf16(TEXT, isBigEndian)), TEXT);
  }
  assert.equal(await read(gzipSync(utf8.encode(TEXT))), TEXT);
  assert.equal(await read(new Uint8Array(0)), "");
});

test("decodeText() does not mistake UTF-8 with NUL characters for UTF-16", async () => {
  const text = "id,name\n1,Ada\0\n2,Grace\0\n3,Jean\0\n4,Mary\0\n5,Hedy\0\n";
  assert.equal(await read(new TextEncoder().encode(text)), text);
});

test("decodeText() reads a legacy code page only with an explicit encoding", async () => {
  const windows1252 = Uint8Array.from("p\xeache \x80 5", (character) => character.charCodeAt(0));
  assert.equal(await read(windows1252, "windows-1252"), "pêche € 5");
  await assert.rejects(read(windows1252), {
    name: "InputError",
    message: /^the bytes 0xea 0x63 are not valid UTF-8, expected UTF-8 or UTF-16; .* --encoding windows-1252/,
  });
  const korean = Uint8Array.of(0xb2, 0xd4, 0x20, 0xb0, 0xb4);
  assert.equal(await read(korean, "euc-kr"), "꾈 객");
});

test("decodeText() advises a code page only if no later chunk has UTF-8", async () => {
  const legacy = Buffer.from(`Jos\xe9\n${"x\n".repeat(5_000)}`, "latin1");
  await assert.rejects(read(legacy), /pass --encoding windows-1252/);
  for (let padding = 0; padding < 7; padding++) {
    const mixed = Buffer.concat([legacy, Buffer.from(`${" ".repeat(padding)}€`)]);
    for (const bytes of [mixed, gzipSync(mixed)]) await assert.rejects(read(bytes), /but "€" is/);
  }
  // The rest of an input that fails or stalls is unknown.
  for (const rest of [() => Promise.reject(new Error("EIO")), () => new Promise<never>(() => {})]) {
    const input = async function* (): AsyncGenerator<Uint8Array> {
      yield* [legacy, legacy];
      await rest();
    };
    await assert.rejects(
      Array.fromAsync(decodeText(input())),
      /^(?!.*windows-1252).*the rest was not checked/,
    );
  }
});

test("decodeText() reports a ZIP archive and truncated gzip data", async () => {
  await assert.rejects(read(Uint8Array.of(0x50, 0x4b, 3, 4, 20, 0)), /a ZIP archive or an Excel workbook/);
  const truncated = gzipSync(new TextEncoder().encode(TEXT)).subarray(0, 40);
  await assert.rejects(read(truncated), /its gzip data is corrupt or truncated/);
});

async function rows(text: string, dialect: Partial<CsvDialect> = {}): Promise<(readonly string[])[]> {
  const items = await collect(parseRecords(yieldEach(text), createCsvParser({ separator: ",", ...dialect })));
  return items.map(({ record }) => record);
}

test("the CSV parser handles quotes, escaped quotes, quoted newlines and all line endings", async () => {
  assert.deepEqual(await rows('a,"b, ""c"""\r\n"1\r\n2",\n\n   \n"",x\ry,z'), [
    ["a", 'b, "c"'],
    ["1\r\n2", ""],
    ["", "x"],
    ["y", "z"],
  ]);
  assert.deepEqual(await rows('1, "a, b"', { skipInitialSpace: true }), [["1", "a, b"]]);
  assert.deepEqual(await rows('5" pipe\t"a"\n', { separator: "\t", isUnquoted: true }), [['5" pipe', '"a"']]);
});

test("the CSV parser reports the line and column of malformed quoting", async () => {
  const cases: readonly (readonly [text: string, position: string, pattern: RegExp])[] = [
    ['a,b\n1,"x\n2,3\n', "2:3", /^this quote is never closed/],
    ['a,b\n1,"x"y\n', "2:6", /^found "y" after the closing quote; expected a separator/],
    ['a,b\n1,"x\n2,"y"\n', "3:4", /^found "y" after the closing quote of a string that began 1 line above/],
    ['a,b\r\n1,5" pipe\r\n', "2:4", /^found a quote within a string/],
  ];
  for (const [text, position, pattern] of cases) {
    const error = await rows(text).then(() => undefined, (cause: InputError) => cause);
    assert.equal(`${error?.position?.line}:${error?.position?.column}`, position, text);
    assert.match(error?.message ?? "", pattern);
  }
});

async function objects(text: string): Promise<string[]> {
  return (await collect(parseRecords(yieldEach(text), createJsonParser()))).map(({ record }) =>
    record.source
  );
}

test("the JSON parser reads JSON Lines, multi-line objects and arrays", async () => {
  const [a, b] = ['{"key":"}{","value":"\\"]"}', '{\n  "key": "b",\n  "more": [{}, [1]]\n}'];
  for (const text of [`${a}\n${b}\n`, `${a}${b}`, `[${a},${b}]`, ` [\r\n${a}\r\n, ${b} ]\r\n`]) {
    assert.deepEqual(await objects(text), [a, b], text);
  }
  assert.deepEqual(await objects("[]"), []);
});

test("the JSON parser reports the line, column and cause of a syntax error", async () => {
  const validRow = '{"key":"a","value":"b"}';
  const cases: readonly (readonly [text: string, position: string, pattern: RegExp])[] = [
    [
      `${validRow},\n${validRow}`,
      "1:24",
      /^found ",", expected a row .*; a comma is only allowed between the items of an array/,
    ],
    [`[${validRow},\n]`, "2:1", /^found "]", expected a row .*; there is no comma after the last one/],
    [`[${validRow}\n`, "2:1", /^found the end, expected "]": the file is truncated/],
    [`${validRow}\n{"key":"a","value":"b",}`, "2:24", /^found "}" after a trailing comma/],
    [`${validRow}\n{"key":"a","value":"b"\n${validRow}`, "3:1", /^found "{", expected a comma or "}"/],
    [`${validRow}\n{"key":"a\n","value":"b"}`, "2:10", /^found the end of the line within a string/],
    [`// ${validRow}`, "1:1", /^found a comment/],
    [`\`\`\`json\n${validRow}\n\`\`\``, "1:1", /^found the fence of a code block/],
    ["<!DOCTYPE html><html>", "1:1", /^found HTML or XML/],
    ["key,value\na,b", "1:1", /^found "key", expected a row .*; a table is read with --format csv/],
    ['{"key":\u00a0"a"}', "1:8", /^found the character U\+00A0, expected a value/],
    ["{'key':'a'}", "1:2", /^found a single or typographic quote, expected a name in double quotes/],
    ['{"key":"a","value":NaN}', "1:20", /^found "NaN", expected a value/],
    ['{"key":"C:\\temp","value":"\\d"}', "1:27", /^found "\\d", expected "\\\\" for a backslash/],
  ];
  for (const [text, position, pattern] of cases) {
    const error = await objects(text).then(() => undefined, (cause: InputError) => cause);
    assert.match(error?.message ?? "", pattern, text);
    assert.equal(`${error?.position?.line}:${error?.position?.column}`, position, text);
  }
});

test("findJsonError() finds an error exactly when JSON.parse() throws", async () => {
  const corruptInputs = fc.tuple(
    fc.json(),
    fc.nat(),
    fc.nat(3),
    fc.constantFrom("", ",", '"', "}", "]", "\\", "0", "x", "\n"),
  )
    .map(([text, index, count, replacement]) => {
      const from = index % (text.length + 1);
      return text.slice(0, from) + replacement + text.slice(from + count);
    });
  await fc.assert(
    fc.property(fc.oneof(fc.json(), corruptInputs), (text) => {
      let isJson = true;
      try {
        JSON.parse(text);
      } catch {
        isJson = false;
      }
      assert.equal(findJsonError(text) === undefined, isJson, text);
    }),
    { seed: 7, numRuns: 2_000 },
  );
});

test("parseRecords() yields the same records and positions for every chunk size", async () => {
  const csv = 'id,text\r\n1,"a ""b""\r\n, c"\r\n\r\n2,d\r3,""\n4,e';
  const json = '[{"key":"a\\"","value":"}"},\r\n {"key":"b"}\r]\r\n';
  async function check<T>(text: string, parser: () => RecordParser<T>): Promise<void> {
    const input = await collect(parseRecords(yieldEach(text), parser()));
    assert.notEqual(input.length, 0);
    for (let size = 1; size < text.length; size++) {
      assert.deepEqual(
        await collect(parseRecords(chunked(text, size), parser())),
        input,
        `pieces of ${size}`,
      );
    }
  }
  await check(csv, () => createCsvParser({ separator: "," }));
  await check(json, createJsonParser);
});

function sourceWith(text: string, extension = ""): InputSource {
  const bytes = new TextEncoder().encode(text);
  return { name: "the text", extension, sizeBytes: bytes.length, read: () => yieldEach(bytes) };
}

async function table(
  text: string,
  hints: Partial<FileHints> & { readonly columns: readonly string[] },
): Promise<string[][]> {
  const items = await collect(readRows(sourceWith(text, "csv"), hints));
  return items.map((row) => hints.columns.map((column) => row.text(column, "value")));
}

test("readRows() detects the separator and skips titles above the header", async () => {
  const expected = [["1", "Ada"], ["2", "Grace, H."]];
  const columns = ["id", "name"];
  for (
    const text of [
      'id,name,city\n1,Ada,London\n2,"Grace, H.",\n',
      "id;name;city\r\n1;Ada;London\r\n2;Grace, H.;\r\n",
      "city\tname\tid\nLondon\tAda\t1\n\tGrace, H.\t2\n",
      "sep=;\nid;name\n1;Ada\n2;Grace, H.\n",
      "People 2021\n\nid|name\n1|Ada\n2|Grace, H.",
      ' ID , Name \n1,Ada\n2,"Grace, H."\n',
      'id, name\n1, Ada\n2, "Grace, H."\n',
      'id,name,\n1,Ada,\n2,"Grace, H.",\n,,\n',
    ]
  ) {
    assert.deepEqual(await table(text, { columns }), expected, text);
  }
  assert.deepEqual(
    await table('1;Ada\n2;"Grace, H."', { columns: ["1", "2"], isHeaderless: true }),
    expected,
  );
});

test("readRows() rejects a missing column, a wrong cell count and an ambiguous separator", async () => {
  await assert.rejects(table("id;name\n1;Ada\n", { columns: ["key"] }), {
    message: /^found the columns "id", "name", expected "key": select columns with --key-column/,
  });
  await assert.rejects(table("key,value\na,1,234\n", { columns: ["key", "value"] }), {
    message: "found 3 cells, expected 2 as the columns; a string with a separator in it needs quotes",
    position: { line: 2, column: 1 },
  });
  await assert.rejects(
    table("1,a;b\n2,c;d\n", { columns: ["1"], isHeaderless: true }),
    /more than one separator/,
  );
});

test("toJson() preserves JSON number literals and the column order of a table", async () => {
  const source = '{"id": 12345678901234567890, "b": 1.0}';
  const [object] = await collect(readRows(sourceWith(source), { columns: ["id"] }));
  assert.equal(object?.toJson(), source);
  const [row] = await collect(readRows(sourceWith('b,1,__proto__\n"""x""",é,\n', "csv"), { columns: ["b"] }));
  assert.equal(row?.toJson(), '{"b":"\\"x\\"","1":"é","__proto__":""}');
});
