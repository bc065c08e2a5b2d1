// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { test } from "node:test";
import { LoadError, rowsOf } from "../../tools/demo/rows.ts";
import { temporaryFiles } from "../helpers/command_line.ts";

async function rows(path: string): Promise<string[]> {
  const decoder = new TextDecoder("utf-8", { fatal: true });
  return (await rowsOf(path)).map(({ value }) => decoder.decode(value));
}

function utf16(text: string): Uint8Array {
  return new Uint8Array(Uint16Array.from(`\ufeff${text}`, (character) => character.charCodeAt(0)).buffer);
}

test("the demo keeps multi-line CSV records intact for any extension case, line ending and encoding", async () => {
  await using file = await temporaryFiles();
  const records = ["id;text", '1;"two\nlines, é"', "2;b"];
  for (const name of ["people.csv", "people.CSV", "people.Tsv"]) {
    const path = file(name);
    for (const lineEnd of ["\n", "\r\n", "\r"]) {
      const text = records.join(lineEnd) + lineEnd;
      await writeFile(path, text);
      assert.deepEqual(await rows(path), records);
      await writeFile(path, utf16(text));
      assert.deepEqual(await rows(path), records);
    }
  }
});

test("the demo loads every line of a folder's text files and skips binary files", async () => {
  await using file = await temporaryFiles();
  await mkdir(file("sub"));
  await writeFile(file("sub/a.txt"), "one\0\r\n\r\ntwo\rthree");
  await writeFile(file("sub/b.txt"), Uint8Array.of(0xe9, 0x0a));
  await writeFile(file("picture.png"), Uint8Array.of(0x89, 0x50, 0x4e, 0x47, 0, 0, 0xff));
  assert.deepEqual(await rows(file("")), ["one\0", "", "two", "three", "é"]);
  assert.deepEqual((await rowsOf(file(""))).map(({ key }) => key)[0], `${join("sub", "a.txt")}:0000001`);
});

test("the demo reports the position and cause of an error in a file", async () => {
  await using file = await temporaryFiles();
  const cases: readonly (readonly [name: string, content: string | Uint8Array, pattern: RegExp])[] = [
    ["a.jsonl", '{"a":1}\n{"a":1,}\n', /a\.jsonl", line 2, column 8: found "}" after a trailing comma/],
    ["a.csv", 'a,b\n1,"x\n', /a\.csv", line 2, column 3: this quote is never closed/],
    ["a.bin", Uint8Array.of(0x89, 0x50, 0, 0, 0xff), /a\.bin": it is neither text nor a table/],
    ["a.txt", "", /it has no line of text/],
  ];
  for (const [name, content, pattern] of cases) {
    await writeFile(file(name), content);
    await assert.rejects(rowsOf(file(name)), (error) => {
      assert.ok(error instanceof LoadError);
      assert.match(error.message, pattern);
      return true;
    });
  }
});
