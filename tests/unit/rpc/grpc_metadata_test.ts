// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import {
  assertMetadata,
  decodeGrpcMessage,
  encodeGrpcMessage,
  formatGrpcTimeout,
  headersToMetadata,
  parseGrpcStatus,
  parseGrpcTimeout,
} from "../../../src/rpc/grpc_metadata.ts";

test("headersToMetadata() drops pseudo-headers, joins repeated values and leaves -bin values encoded", () => {
  assert.deepEqual(
    headersToMetadata({ ":status": 200, "a": "1", "b": ["x", "y"], "c-bin": "AAE=", "d": undefined }),
    { "a": "1", "b": "x, y", "c-bin": "AAE=" },
  );
});

test("[RPC-012] assertMetadata() accepts valid metadata", () => {
  assertMetadata({ "tikv-forwarded-host": "127.0.0.1:20160", "x-bin": "AAE=", "a_b.c-1": "" });
});

test("assertMetadata() rejects invalid or reserved names and invalid values", () => {
  const invalidMetadata = [
    { "Upper": "1" },
    { ":path": "/x" },
    { "": "1" },
    { "with space": "1" },
    { "grpc-timeout": "1S" },
    { "te": "trailers" },
    { "content-type": "text/plain" },
    { "connection": "close" },
    { "x": "ümlaut" },
    { "x": "line\nbreak" },
  ];
  for (const metadata of invalidMetadata) {
    assert.throws(
      () => assertMetadata(metadata as Record<string, string>),
      TypeError,
      JSON.stringify(metadata),
    );
  }
});

test("parseGrpcStatus() parses the code and message, and maps an invalid code to UNKNOWN", () => {
  assert.deepEqual(parseGrpcStatus({ "grpc-status": "0" }), { code: 0, message: "" });
  assert.deepEqual(parseGrpcStatus({ "grpc-status": "14", "grpc-message": "no%20leader" }), {
    code: 14,
    message: "no leader",
  });
  assert.deepEqual(parseGrpcStatus({ "grpc-status": "-1" }), { code: 2, message: "" });
  assert.equal(parseGrpcStatus({ "content-type": "text/html" }), undefined);
});

test("encodeGrpcMessage() and decodeGrpcMessage() round-trip", () => {
  for (const text of ["", "plain text", "100 %", "%41", "zeile\nzwei", "größe 漢字 🙂", "\u0000\u007f"]) {
    const encoded = encodeGrpcMessage(text);
    assert.match(encoded, /^[\x20-\x7e]*$/);
    assert.equal(decodeGrpcMessage(encoded), text);
  }
});

test("decodeGrpcMessage() tolerates malformed percent-encoding", () => {
  assert.equal(decodeGrpcMessage("50% of %zz %4"), "50% of %zz %4");
  assert.equal(decodeGrpcMessage("%E6%BC"), "\ufffd");
});

test("formatGrpcTimeout() uses at most eight digits and never returns zero", () => {
  assert.equal(formatGrpcTimeout(0), "1m");
  assert.equal(formatGrpcTimeout(0.2), "1m");
  assert.equal(formatGrpcTimeout(1500.4), "1501m");
  assert.equal(formatGrpcTimeout(99_999_999), "99999999m");
  assert.equal(formatGrpcTimeout(100_000_000), "100000S");
  assert.equal(formatGrpcTimeout(1e12), "277778H");
  assert.equal(formatGrpcTimeout(1e300), "99999999H");
});

test("parseGrpcTimeout() parses every unit and ignores invalid values", () => {
  assert.deepEqual(
    ["2H", "2M", "2S", "2m", "2000u", "2000000n"].map((text) => parseGrpcTimeout(text)),
    [7_200_000, 120_000, 2000, 2, 2, 2],
  );
  for (const text of [undefined, "", "S", "5", "-1S", "1s", "123456789m"]) {
    assert.equal(parseGrpcTimeout(text), undefined);
  }
});
