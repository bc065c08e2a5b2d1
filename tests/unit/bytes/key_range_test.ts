// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { compareBytes, startsWith } from "../../../src/bytes/compare.ts";
import { EMPTY } from "../../../src/bytes/concat.ts";
import {
  ALL_KEYS,
  compareEnds,
  contains,
  containsByEnd,
  covers,
  intersect,
  isEmptyRange,
  keyAfter,
  type KeyRange,
  prefixEnd,
  prefixRange,
  type RangeInput,
  toRange,
} from "../../../src/bytes/key_range.ts";
import { utf8Encode } from "../../../src/bytes/utf8.ts";
import { keys } from "../../helpers/arbitraries.ts";

const b = (...bytes: number[]) => Uint8Array.from(bytes);

// Keys are short, so that equal, adjacent and nested ranges are common.
const shortKeys = () => keys(3);
const ranges = (): fc.Arbitrary<KeyRange> =>
  fc.record({ start: shortKeys(), end: shortKeys() }, { noNullPrototype: true });

test("toRange() accepts bounds and encodes strings as UTF-8", () => {
  assert.deepEqual(toRange({ start: "a", end: b(0x62) }), { start: b(0x61), end: b(0x62) });
  assert.deepEqual(toRange({ start: "a" }), { start: b(0x61), end: EMPTY });
  assert.deepEqual(toRange({ end: "é" }), { start: EMPTY, end: b(0xc3, 0xa9) });
  assert.deepEqual(toRange({ start: "b", end: "" }), { start: b(0x62), end: EMPTY });
  assert.deepEqual(toRange({ start: undefined, end: undefined }), ALL_KEYS);
  assert.deepEqual(toRange({}), ALL_KEYS);
  assert.equal(isEmptyRange(toRange({ start: "a", end: "a" })), true);
});

test("toRange() converts a prefix to exactly the keys that start with it", async () => {
  await fc.assert(fc.property(shortKeys(), shortKeys(), (prefix, key) => {
    assert.equal(contains(toRange({ prefix }), key), startsWith(key, prefix));
  }));
  assert.deepEqual(toRange({ prefix: "user/" }), { start: utf8Encode("user/"), end: utf8Encode("user0") });
  assert.deepEqual(toRange({ prefix: "" }), ALL_KEYS);
});

test("toRange() rejects start > end with a RangeError that redacts the keys", () => {
  assert.throws(() => toRange({ start: "secret", end: "a" }), (error: unknown) => {
    assert.ok(error instanceof RangeError);
    assert.equal(error.message.includes("secret"), false);
    assert.match(error.message, /6 bytes.*1 byte/);
    return true;
  });
});

test("toRange() throws a TypeError for malformed ranges", () => {
  const invalidInputs: unknown[] = [
    undefined,
    null,
    "a",
    1,
    b(1),
    ["a", "b"],
    { from: "a" },
    { start: "a", stop: "b" },
    { prefix: "a", start: "a" },
    { prefix: "a", end: "b" },
    { prefix: undefined },
    { prefix: undefined, start: "a" },
    { prefix: null },
    { start: null },
    { start: 1 },
    { prefix: "\ud800" },
  ];
  for (const input of invalidInputs) {
    assert.throws(() => toRange(input as RangeInput), TypeError, JSON.stringify(input));
  }
});

test("[TXN-156] prefixEnd() returns the first key after all keys with the prefix, or an empty key if there is none", () => {
  assert.deepEqual(prefixEnd(b(1, 2)), b(1, 3));
  assert.deepEqual(prefixEnd(b(1, 0xff, 0xff)), b(2));
  assert.deepEqual(prefixEnd(b(0xff, 0xff)), EMPTY);
  assert.deepEqual(prefixEnd(EMPTY), EMPTY);
  const prefix = b(1, 2);
  prefixEnd(prefix);
  assert.deepEqual(prefix, b(1, 2));
});

test("[TXN-156] keyAfter() returns the immediate successor", async () => {
  await fc.assert(fc.property(shortKeys(), shortKeys(), (key, other) => {
    const next = keyAfter(key);
    assert.ok(compareBytes(key, next) < 0);
    assert.ok(compareBytes(other, key) <= 0 || compareBytes(other, next) >= 0);
  }));
});

test("prefixRange() preserves range membership and excludes keys outside the prefix", async () => {
  await fc.assert(
    fc.property(shortKeys(), ranges(), shortKeys(), shortKeys(), (prefix, range, key, otherKey) => {
      const prefixedRange = prefixRange(prefix, range);
      assert.equal(contains(prefixedRange, Uint8Array.of(...prefix, ...key)), contains(range, key));
      if (!startsWith(otherKey, prefix)) assert.equal(contains(prefixedRange, otherKey), false);
    }),
  );
});

test("contains() includes the start and excludes the end", () => {
  const range = toRange({ start: "b", end: "d" });
  const results = ["a", "b", "c", "c\uffff", "d"].map((key) => contains(range, utf8Encode(key)));
  assert.deepEqual(results, [false, true, true, true, false]);
  assert.equal(contains(ALL_KEYS, EMPTY), true);
  assert.equal(contains(toRange({ start: "b" }), b(0xff)), true);
});

test("[REG-003] containsByEnd() excludes the start, includes the end, and treats an empty key as +inf", () => {
  const range = toRange({ start: "b", end: "d" });
  const results = ["a", "b", "b\0", "d", "d\0", ""].map((key) => containsByEnd(range, utf8Encode(key)));
  assert.deepEqual(results, [false, false, true, true, false, false]);
  const last = toRange({ start: "d" });
  assert.deepEqual(["d", "e", ""].map((key) => containsByEnd(last, utf8Encode(key))), [false, true, true]);
});

test("compareEnds() sorts an empty end key last", () => {
  const ends = [b(0), b(1), b(255), b(255, 255), EMPTY];
  for (const [i, left] of ends.entries()) {
    for (const [j, right] of ends.entries()) {
      assert.equal(Math.sign(compareEnds(left, right)), Math.sign(i - j));
    }
  }
});

test("intersect() contains exactly the keys that are in both ranges", async () => {
  await fc.assert(fc.property(ranges(), ranges(), shortKeys(), (left, right, key) => {
    const intersection = intersect(left, right);
    const inBoth = contains(left, key) && contains(right, key);
    assert.equal(intersection !== undefined && contains(intersection, key), inBoth);
    if (intersection !== undefined) {
      assert.equal(isEmptyRange(intersection), false);
      assert.equal(contains(intersection, intersection.start), true);
    }
  }));
});

test("isEmptyRange() is true if and only if the range does not contain its start", async () => {
  await fc.assert(fc.property(ranges(), (range) => {
    assert.equal(isEmptyRange(range), !contains(range, range.start));
  }));
});

test("covers() is true if and only if the intersection equals the inner range", async () => {
  await fc.assert(fc.property(ranges(), ranges(), (outer, inner) => {
    const intersection = intersect(outer, inner);
    const isSame = intersection !== undefined && compareBytes(intersection.start, inner.start) === 0 &&
      compareBytes(intersection.end, inner.end) === 0;
    assert.equal(covers(outer, inner), isSame || isEmptyRange(inner));
  }));
});
