// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { describe, it } from "node:test";
import { compareBytes } from "../../../src/bytes/compare.ts";
import { contains, containsByEnd, type KeyRange } from "../../../src/bytes/key_range.ts";
import { PackedRange } from "../../../src/region/cache/region.ts";
import { SeededRandom } from "../../../src/testing/seeded_random.ts";
import { bytes } from "../../helpers/region_fixture.ts";

const range = (start: string, end: string): KeyRange => ({ start: bytes(start), end: bytes(end) });

describe("PackedRange", () => {
  it("returns copies of its boundaries", () => {
    const packed = new PackedRange(range("b", "dd"));
    packed.start[0] = 0;
    assert.deepEqual([packed.start, packed.end, packed.keyBytes], [bytes("b"), bytes("dd"), 3]);
  });

  it("moveTo() stores a boundary shared by adjacent ranges once", () => {
    const buffer = new Uint8Array(9);
    const [first, second, third] = [range("", "ab"), range("ab", "cde"), range("x", "")].map((keyRange) =>
      new PackedRange(keyRange)
    ) as [PackedRange, PackedRange, PackedRange];
    assert.equal(first.moveTo(buffer, 0), 2);
    assert.equal(second.moveTo(buffer, 2), 5);
    assert.equal(third.moveTo(buffer, 5), 6);
    assert.deepEqual(buffer.subarray(0, 6), bytes("abcdex"));
    assert.deepEqual([first, second, third].map(({ start, end }) => ({ start, end })), [
      range("", "ab"),
      range("ab", "cde"),
      range("x", ""),
    ]);
    assert.deepEqual([first.sharesEnd(second), second.sharesEnd(third), third.sharesEnd(undefined)], [
      true,
      false,
      false,
    ]);
  });

  it("sharesEnd() is false for a longer boundary at the same offset", () => {
    const buffer = new Uint8Array(16);
    const [first, middle, long] = [range("aa", "ab"), range("ab", "ac"), range("abac", "b")].map((keyRange) =>
      new PackedRange(keyRange)
    ) as [PackedRange, PackedRange, PackedRange];
    long.moveTo(buffer, middle.moveTo(buffer, first.moveTo(buffer, 0)));
    assert.deepEqual(buffer.subarray(0, 7), bytes("aaabacb"));
    assert.equal(first.sharesEnd(long), false);
  });

  it("lookups and comparisons match those of a plain KeyRange after moveTo()", () => {
    const random = new SeededRandom(5);
    const key = (): Uint8Array => Uint8Array.from({ length: random.int(4) }, () => random.int(3));
    const buffer = new Uint8Array(8_000);
    let usedBytes = 0;
    for (let round = 0; round < 1_000; round++) {
      const [start, end] = [key(), key()].sort(compareBytes) as [Uint8Array, Uint8Array];
      const plainRange = { start, end: compareBytes(start, end) === 0 ? bytes("") : end };
      const packed = new PackedRange(plainRange);
      usedBytes = packed.moveTo(buffer, usedBytes);
      assert.deepEqual({ start: packed.start, end: packed.end }, plainRange);
      for (let probe = 0; probe < 20; probe++) {
        const probeKey = key();
        const order = compareBytes(start, probeKey);
        assert.equal(packed.contains(probeKey), contains(plainRange, probeKey));
        assert.equal(packed.containsByEnd(probeKey), containsByEnd(plainRange, probeKey));
        assert.equal(Math.sign(packed.compareStart(probeKey)), Math.sign(order));
        const prefixLength = packed.commonPrefixLength(probeKey, 0);
        assert.equal(packed.commonPrefixLength(probeKey, prefixLength), prefixLength);
        assert.equal(Math.sign(packed.compareStartFrom(probeKey, prefixLength)), Math.sign(order));
      }
    }
  });
});
