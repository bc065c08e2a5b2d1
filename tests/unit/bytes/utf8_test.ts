// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { runInNewContext } from "node:vm";
import * as fc from "fast-check";
import { describeType, toBytes, utf8Decode, utf8Encode } from "../../../src/bytes/utf8.ts";
import { texts } from "../../helpers/arbitraries.ts";
import { throwsKind } from "../../helpers/error_kind.ts";

test("utf8Encode() and utf8Decode() round-trip", async () => {
  await fc.assert(fc.property(texts(), (text) => {
    const bytes = utf8Encode(text);
    assert.deepEqual(bytes, new TextEncoder().encode(text));
    assert.equal(utf8Decode(bytes), text);
  }));
});

test("utf8Encode() encodes ASCII on both sides of the fast path's length limit", () => {
  for (let length = 0; length < 100; length++) {
    const text = "k".repeat(length);
    assert.deepEqual(utf8Encode(text), new Uint8Array(length).fill(0x6b));
  }
});

test("utf8Encode() falls back from the ASCII fast path for a short non-ASCII string", () => {
  assert.deepEqual(utf8Encode("aé"), Uint8Array.of(0x61, 0xc3, 0xa9));
});

test("utf8Encode() rejects lone surrogates, which cannot round-trip", () => {
  for (const text of ["\ud800", "a\udc00", "\udc00\ud800", "x".repeat(100) + "\ud83d"]) {
    assert.throws(() => utf8Encode(text), TypeError);
  }
});

test("utf8Decode() rejects malformed bytes and keeps the cause", () => {
  for (const bytes of [[0x80], [0xc3], [0xc0, 0x80], [0xed, 0xa0, 0x80], [0xf5, 0x80, 0x80, 0x80]]) {
    const error = throwsKind(() => utf8Decode(Uint8Array.from(bytes)), "codec");
    assert.notEqual(error.cause, undefined);
  }
});

test("utf8Decode() keeps a byte order mark", () => {
  assert.equal(utf8Decode(Uint8Array.of(0xef, 0xbb, 0xbf, 0x61)), "\ufeffa");
});

test("toBytes() accepts strings and bytes, and throws a TypeError otherwise", () => {
  const bytes = Uint8Array.of(1);
  assert.equal(toBytes(bytes), bytes);
  assert.deepEqual(toBytes("é"), Uint8Array.of(0xc3, 0xa9));
  const invalidInputs: unknown[] = [
    undefined,
    null,
    1,
    1n,
    true,
    Symbol("s"),
    [1],
    {},
    new Uint16Array(1),
    new ArrayBuffer(1),
  ];
  for (const value of invalidInputs) assert.throws(() => toBytes(value as string), TypeError);
});

test("toBytes() accepts a Uint8Array from another realm", () => {
  const crossRealmBytes: Uint8Array = runInNewContext("Uint8Array.of(1, 2, 3).subarray(1)");
  const bytes = toBytes(crossRealmBytes);
  assert.ok(bytes instanceof Uint8Array);
  assert.deepEqual(bytes, Uint8Array.of(2, 3));
});

test("describeType() describes a value's type without revealing its content", () => {
  const descriptions = [undefined, null, "secret", 1, {}, [], new Map(), Object.create(null)].map(
    describeType,
  );
  assert.deepEqual(descriptions, [
    "undefined",
    "null",
    "a string",
    "a number",
    'an object of class "Object"',
    'an object of class "Array"',
    'an object of class "Map"',
    "an object",
  ]);
});
