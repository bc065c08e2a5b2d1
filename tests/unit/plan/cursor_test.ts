// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8Encode } from "../../../src/bytes/utf8.ts";
import { ROOT_CODEC } from "../../../src/codec/coding.ts";
import { decodeCursor, encodeCursor } from "../../../src/plan/cursor.ts";
import { remainingRange } from "../../../src/plan/scan_options.ts";

const RANGE = { start: utf8Encode("a"), end: utf8Encode("m") };

test("the cursor encoding is stable", () => {
  const scope = { range: RANGE, isReverse: false };
  assert.equal(encodeCursor(scope, utf8Encode("key ?")), "AfZu_mJrZXkgPz-vHzc");
  assert.deepEqual(decodeCursor(scope, "AfZu_mJrZXkgPz-vHzc"), utf8Encode("key ?"));
});

test("a forged cursor outside the range is rejected", () => {
  for (const isReverse of [false, true]) {
    for (const key of ["", "Z", "m", "z"]) {
      const cursor = encodeCursor({ range: RANGE, isReverse }, utf8Encode(key));
      assert.throws(
        () => remainingRange(ROOT_CODEC, { start: "a", end: "m" }, { cursor, reverse: isReverse }),
        { name: "RangeError", message: /outside of the range/ },
      );
    }
  }
});

test("resuming after the empty key yields an empty range in reverse, and all other keys in a forward scan", () => {
  const reverseRange = remainingRange(ROOT_CODEC, {}, { after: "", reverse: true }).remaining;
  assert.deepEqual(reverseRange, { start: Uint8Array.of(0), end: Uint8Array.of(0) });
  const forwardRange = remainingRange(ROOT_CODEC, {}, { after: "", reverse: false }).remaining;
  assert.deepEqual(forwardRange, { start: Uint8Array.of(0), end: new Uint8Array(0) });
});
