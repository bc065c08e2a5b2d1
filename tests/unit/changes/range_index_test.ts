// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { contains, type KeyRange } from "../../../src/bytes/key_range.ts";
import { utf8Encode } from "../../../src/bytes/utf8.ts";
import { RangeIndex } from "../../../src/changes/range_index.ts";
import { SeededRandom } from "../../../src/testing/seeded_random.ts";

test("RangeIndex finds the same ranges as a linear search, after random additions and deletions", () => {
  const random = new SeededRandom(1);
  const randomKey = (): Uint8Array => Uint8Array.from({ length: random.int(4) }, () => random.int(4));
  const index = new RangeIndex<KeyRange & { id: number }>();
  const ranges: (KeyRange & { id: number })[] = [];
  for (let id = 0; id < 2_000; id++) {
    const range = { start: randomKey(), end: randomKey(), id };
    ranges.push(range);
    index.add(range);
    for (const removed of ranges.splice(random.int(ranges.length), random.int(2))) index.delete(removed);
    const key = randomKey();
    assert.deepEqual(
      index.containing(key).map(({ id }) => id).sort((a, b) => a - b),
      ranges.filter((range) => contains(range, key)).map(({ id }) => id),
    );
  }
});

test("RangeIndex visits few of 10,000 overlapping ranges for a key that none contains", () => {
  const index = new RangeIndex<KeyRange>();
  let visits = 0;
  for (let i = 0; i < 10_000; i++) {
    const [start, end] = i % 2 === 0 ? ["k/", `k/a${i}`] : [`k/x${i}`, "k0"];
    const startKey = utf8Encode(start);
    index.add({
      get start(): Uint8Array {
        visits++;
        return startKey;
      },
      end: utf8Encode(end),
    });
  }
  visits = 0;
  assert.deepEqual(index.containing(utf8Encode("k/m")), []);
  assert.ok(visits < 50, `${visits} visits`);
});
