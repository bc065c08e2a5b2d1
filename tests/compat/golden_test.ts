// SPDX-License-Identifier: Apache-2.0
// Encodings recorded by the first release, which must never change; see README.md.

import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import { test } from "node:test";
import { fileURLToPath } from "node:url";
import { CASES } from "./golden/cases.ts";

const hexOf = (bytes: Uint8Array): string =>
  Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("");
const bytesOf = (hex: string): Uint8Array =>
  Uint8Array.from(hex.match(/../g) ?? [], (byte) => Number.parseInt(byte, 16));

test("codecs and keyspaces encode and decode the golden bytes", async () => {
  const golden = await readFile(fileURLToPath(new URL("golden/bytes.txt", import.meta.url)), "utf8");
  assert.equal(CASES.map(({ name, encode }) => `${name}: ${hexOf(encode())}\n`).join(""), golden);
  const lines = golden.trimEnd().split("\n");
  assert.equal(lines.length, CASES.length);
  for (const [i, { name, decode }] of CASES.entries()) {
    const [actual, expected] = decode(bytesOf(lines[i]?.slice(name.length + 2) ?? ""));
    assert.deepEqual(actual, expected, name);
  }
});
