// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { utf8Decode, utf8Encode } from "../../../../src/bytes/utf8.ts";
import { FlushedRanges } from "../../../../src/txn/pipelined/flush.ts";

function rangesOf(
  ...batches: readonly (readonly [regionId: number, first: string, last: string])[]
): string[] {
  const ranges = new FlushedRanges();
  for (const [id, first, last] of batches) {
    const keys = [utf8Encode(first), utf8Encode(last)] as const;
    ranges.add(BigInt(id), ...keys);
    // The keys are views of a buffer that may be reused, so `add()` must copy them.
    for (const key of keys) key.fill(0);
  }
  return ranges.merged().map(({ start, end }) => `${utf8Decode(start)}-${utf8Decode(end.subarray(0, -1))}`);
}

test("[TXN-135] each region has one range, from its smallest flushed key to its largest", () => {
  assert.deepEqual(rangesOf(), []);
  assert.deepEqual(rangesOf([1, "b", "b"]), ["b-b"]);
  assert.deepEqual(rangesOf([1, "c", "d"], [2, "x", "y"], [1, "b", "c"], [2, "y", "z"], [1, "c", "c"]), [
    "b-d",
    "x-z",
  ]);
});

test("[TXN-135] overlapping ranges of split or merged regions are merged", () => {
  assert.deepEqual(rangesOf([1, "a", "m"], [2, "h", "k"]), ["a-m"]);
  assert.deepEqual(rangesOf([2, "h", "p"], [1, "a", "m"], [3, "q", "q"]), ["a-p", "q-q"]);
});

test("[TXN-131] mayContain() is false for keys outside the flushed bounds", () => {
  const ranges = new FlushedRanges();
  const has = (key: string): boolean => ranges.mayContain(utf8Encode(key));
  assert.equal(has("b"), false);
  ranges.add(1n, utf8Encode("b"), utf8Encode("c"));
  ranges.add(2n, utf8Encode("x"), utf8Encode("x"));
  assert.deepEqual(["a", "b", "c", "x", "x0", "z"].map(has), [false, true, true, true, false, false]);
});
