// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import type { ErrorKind } from "../../../src/errors.ts";
import { assertNoPairError, serverError } from "../../../src/raw/server_error.ts";

// TiKV formats errors with `Display` in point responses and with `Debug` in scan pairs.
const TEXTS: readonly [text: string, kind: ErrorKind][] = [
  ["ttl is not enabled, but get put request with ttl", "unsupported"],
  ["Error(TtlNotEnabled)", "unsupported"],
  [
    "Api version in request does not match with TiKV storage, cmd: raw_get, storage: V1ttl, request: V2",
    "unsupported",
  ],
  [
    "Error(ApiVersionNotMatched { cmd: raw_scan, storage_api_version: V1, req_api_version: V2 })",
    "unsupported",
  ],
  [
    "Key mode mismatched with the request mode, cmd: raw_get, storage: V2, key: 7365637265746B6579",
    "unsupported",
  ],
  ['Error(InvalidKeyMode { cmd: raw_get, key: "7365637265746B6579" })', "unsupported"],
  ['Error(InvalidKeyRangeMode { cmd: raw_scan, range: "..." })', "unsupported"],
  ["cf is deprecated in API V2, cf name: write", "unsupported"],
  ["invalid cf name: x", "unsupported"],
  ['Error(InvalidCf("x"))', "unsupported"],
  ["max key size exceeded, size: 9000, limit: 8192", "too-large"],
  ["Coprocessor plugin is disabled!", "unsupported"],
  ["No registered coprocessor with name 'count'", "unsupported"],
  [
    "The plugin 'count' with version '1.0.0' does not satisfy the version constraint '^2'",
    "unsupported",
  ],
  ["an unknown error", "server"],
];

test("[RAW-004] [RAW-022] serverError() maps TiKV's error strings to error kinds", () => {
  for (const [text, kind] of TEXTS) assert.equal(serverError("RawGet", text).kind, kind, text);
});

test("serverError() redacts keys in TiKV's error strings", () => {
  for (const [text] of TEXTS) {
    assert.doesNotMatch(serverError("RawGet", text).message, /7365637265746B6579/, text);
  }
});

test("[RAW-005] assertNoPairError() throws for an error in any field", () => {
  assert.doesNotThrow(() => assertNoPairError("RawScan", undefined));
  for (const error of [{ abort: "broken" }, { retryable: "broken" }, { abort: "", retryable: "broken" }]) {
    assert.throws(() => assertNoPairError("RawScan", error), /broken/);
  }
  assert.throws(() => assertNoPairError("RawScan", {}), /without a message/);
});
