// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { Buffer } from "node:buffer";
import { test } from "node:test";
import { pooledBytes, pooledCopy } from "../../../src/bytes/pool.ts";
import { concatBytes, EMPTY } from "../../../src/bytes/concat.ts";
import { utf8Encode } from "../../../src/bytes/utf8.ts";

const PREFIX = Uint8Array.of(0, 0xff, 1);

test("pooledBytes() concatenates a prefix and a string, and never overwrites an earlier result", () => {
  // Use enough keys to fill several pool blocks.
  const texts = Array.from({ length: 2_000 }, (_, i) => "key/".repeat(i % 60) + i);
  const results = texts.map((text) => pooledBytes(PREFIX, text));
  assert.deepEqual(results, texts.map((text) => concatBytes(PREFIX, utf8Encode(text))));
  assert.deepEqual(pooledBytes(new Uint8Array(0), ""), new Uint8Array(0));
});

test("pooledBytes() returns undefined for long and non-ASCII strings", () => {
  assert.equal(pooledBytes(PREFIX, "x".repeat(254)), undefined);
  assert.equal(pooledBytes(PREFIX, "x".repeat(253))?.length, 256);
  for (const text of ["ä", "a key with a 🔑", "\ud800"]) assert.equal(pooledBytes(PREFIX, text), undefined);
  assert.deepEqual(pooledBytes(PREFIX, "next"), concatBytes(PREFIX, utf8Encode("next")));
});

test("pooledCopy() copies a Buffer of any length, with and without a prefix", () => {
  for (const prefix of [EMPTY, PREFIX]) {
    for (const length of [0, 1, 12, 13, 32, 33, 2_045, 2_046, 2_048, 2_049]) {
      const content = Uint8Array.from({ length }, (_, i) => i % 255 + 1);
      const source = Buffer.from([9, ...content, 9]).subarray(1, -1);
      const copy = pooledCopy(prefix, source);
      source.fill(0);
      assert.deepEqual(copy, concatBytes(prefix, content));
    }
  }
});
