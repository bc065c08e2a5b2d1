// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import type { ApiVersionName, CommandMode } from "../../../src/playground/state/api_version.ts";
import { ApiVersionRules, StorageError } from "../../../src/playground/state/api_version.ts";
import { bytes } from "../../helpers/gen_client.ts";

const V1 = 0;
const V1TTL = 1;
const V2 = 2;

function errorOf(action: () => void): string | undefined {
  try {
    action();
    return undefined;
  } catch (error) {
    if (error instanceof StorageError) return error.message;
    throw error;
  }
}

test("[RAW-022] a store accepts the same combinations of API version and key mode as TiKV", () => {
  const rows: readonly (readonly [ApiVersionName, number, CommandMode, string, boolean])[] = [
    ["v1", V1, "raw", "k", true],
    ["v1", V1, "txn", "k", true],
    ["v1", V1TTL, "raw", "k", false],
    ["v1", V2, "raw", "rk", false],
    ["v1ttl", V1, "raw", "k", true],
    ["v1ttl", V1TTL, "raw", "k", false],
    ["v1ttl", V1, "txn", "k", false],
    ["v1ttl", V2, "raw", "rk", false],
    ["v2", V2, "raw", "r\0\0\0k", true],
    ["v2", V2, "raw", "x\0\0\0k", false],
    ["v2", V2, "raw", "k", false],
    ["v2", V2, "raw", "", false],
    ["v2", V2, "txn", "x\0\0\0k", true],
    ["v2", V2, "txn", "r\0\0\0k", false],
    ["v2", V1, "raw", "r\0\0\0k", false],
    ["v2", V1, "txn", "t\0k", true],
    ["v2", V1, "txn", "m\0k", true],
    ["v2", V1, "txn", "k", false],
    ["v2", 3, "raw", "rk", false],
  ];
  for (const [storage, request, mode, key, isAccepted] of rows) {
    const rules = new ApiVersionRules(storage);
    const result = errorOf(() => rules.checkKeys("raw_get", mode, request, [bytes(key)]));
    assert.equal(
      result === undefined,
      isAccepted,
      `${storage} ${request} ${mode} ${JSON.stringify(key)}: ${result}`,
    );
  }
});

test("[RAW-022] API version error messages match TiKV's", () => {
  assert.equal(
    errorOf(() => new ApiVersionRules("v1").checkKeys("raw_get", "raw", V2, [bytes("k")])),
    "Api version in request does not match with TiKV storage, cmd: raw_get, storage: V1, request: V2",
  );
  assert.equal(
    errorOf(() => new ApiVersionRules("v2").checkKeys("raw_put", "raw", V2, [bytes("k")])),
    "Key mode mismatched with the request mode, cmd: raw_put, storage: V2, key: 6B",
  );
  const range = { start: bytes("ra"), end: undefined };
  assert.equal(
    errorOf(() => new ApiVersionRules("v2").checkRanges("raw_scan", "raw", V2, [range])),
    `Key mode mismatched with the request mode, cmd: raw_scan, storage: V2, range: (Some("7261"), None)`,
  );
});

test("[KS-003] an API V2 range must stay within one key mode or end at that mode's upper bound", () => {
  const rows: readonly (readonly [string, string | undefined, boolean])[] = [
    ["r\0\0\0a", "r\0\0\0b", true],
    ["r", "s", true],
    ["r\0\0\0a", "s", true],
    ["r\0\0\0a", "s\0\0\0", false],
    ["r\0\0\0a", "", false],
    ["r\0\0\0a", undefined, false],
    ["", "r\0\0\0a", false],
    ["a", "r", false],
    ["x\0\0\0a", "x\0\0\0b", false],
  ];
  for (const [start, end, isAccepted] of rows) {
    const range = { start: bytes(start), end: end === undefined ? undefined : bytes(end) };
    const result = errorOf(() => new ApiVersionRules("v2").checkRanges("raw_scan", "raw", V2, [range]));
    assert.equal(result === undefined, isAccepted, JSON.stringify([start, end]));
  }
});

test("[RAW-018] column family names are accepted in API V1 and rejected in V2", () => {
  for (const name of ["default", "lock", "write"] as const) {
    assert.equal(new ApiVersionRules("v1").columnFamily(name), name);
  }
  assert.equal(new ApiVersionRules("v2").columnFamily(""), "default");
  assert.equal(errorOf(() => new ApiVersionRules("v1").columnFamily("other")), "invalid cf name: other");
  assert.equal(
    errorOf(() => new ApiVersionRules("v2").columnFamily("default")),
    "cf is deprecated in API V2, cf name: default",
  );
});
