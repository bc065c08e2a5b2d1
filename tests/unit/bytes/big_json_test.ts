// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { formatBigJson, parseBigJson } from "../../../src/bytes/big_json.ts";

test("parseBigJson() parses only unsafe integers as bigint", () => {
  const text =
    '{"id":7400000000000000001,"max":-9007199254740993,"safe":9007199254740991,"rate":0.12345678901234567}';
  assert.deepEqual(parseBigJson(text), {
    id: 7400000000000000001n,
    max: -9007199254740993n,
    safe: 9007199254740991,
    rate: 0.12345678901234567,
  });
});

test("parseBigJson() ignores digits in strings and keys", () => {
  const text =
    '{"7400000000000000001":"7400000000000000001","a\\"9007199254740993":"\\\\","n":[9007199254740993]}';
  assert.deepEqual(parseBigJson(text), {
    "7400000000000000001": "7400000000000000001",
    'a"9007199254740993': "\\",
    n: [9007199254740993n],
  });
});

test("parseBigJson() rejects invalid JSON", () => {
  for (const text of ["", "{", "7400000000000000001x", '{"a":9007199254740993']) {
    assert.throws(() => parseBigJson(text), SyntaxError, text);
  }
});

test("formatBigJson() writes bigints exactly and otherwise matches JSON.stringify()", () => {
  const value = {
    id: 7400000000000000001n,
    unsupportedReason: undefined,
    list: [1, undefined, null, "ä\n"],
    at: new Date(0),
  };
  const text = '{"id":7400000000000000001,"list":[1,null,null,"ä\\n"],"at":"1970-01-01T00:00:00.000Z"}';
  assert.equal(formatBigJson(value), text);
  assert.equal(formatBigJson(undefined), "null");
});
