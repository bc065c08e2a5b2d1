// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { escapeBytes } from "../../../src/bytes/escaped.ts";
import { hex, parseHex } from "../../../src/bytes/hex.ts";
import { redactKey } from "../../../src/bytes/redact.ts";
import { utf8Encode } from "../../../src/bytes/utf8.ts";
import { keys } from "../../helpers/arbitraries.ts";

const ALL_BYTES = Uint8Array.from({ length: 256 }, (_, byte) => byte);

test("hex() and parseHex() round-trip", async () => {
  await fc.assert(fc.property(keys(), (bytes) => {
    assert.deepEqual(parseHex(hex(bytes)), bytes);
    assert.deepEqual(parseHex(hex(bytes).toUpperCase()), bytes);
  }));
  assert.deepEqual(parseHex(hex(ALL_BYTES)), ALL_BYTES);
  assert.equal(hex(Uint8Array.of(0, 10, 255)), "000aff");
});

test("parseHex() rejects odd lengths and non-hex characters", () => {
  for (const text of ["0", "0g", " 00", "00 ", "0x00", "00\n", "٠٠"]) {
    assert.throws(() => parseHex(text), TypeError);
  }
});

test("escapeBytes() gives each byte a distinct printable form", () => {
  const forms = Array.from(ALL_BYTES, (byte) => escapeBytes(Uint8Array.of(byte)));
  assert.equal(new Set(forms).size, ALL_BYTES.length);
  assert.equal(escapeBytes(ALL_BYTES), forms.join(""));
  for (const form of forms) assert.match(form, /^(?:[ -[\]-~]|\\\\|\\x[0-9a-f]{2})$/);
});

test("escapeBytes() keeps printable ASCII and escapes all other bytes", () => {
  assert.equal(escapeBytes(utf8Encode('a b~"\\\n\x7fé')), 'a b~"\\\\\\x0a\\x7f\\xc3\\xa9');
});

test("redactKey() redacts the key and prints only its length unless revealKeys is set", () => {
  assert.equal(redactKey(Uint8Array.of(1, 2), false), "<redacted> (2 bytes)");
  assert.equal(redactKey(Uint8Array.of(1), false), "<redacted> (1 byte)");
  assert.equal(redactKey(Uint8Array.of(), false), "<redacted> (0 bytes)");
  assert.equal(redactKey(Uint8Array.of(1, 0xab), true), "01ab");
  assert.equal(redactKey(Uint8Array.of(), true), "(empty)");
  assert.equal(redactKey(new Uint8Array(32), true), "00".repeat(32));
  assert.equal(redactKey(new Uint8Array(33), true), `${"00".repeat(32)}... (33 bytes)`);
});
