// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import * as fc from "fast-check";
import { compareBytes } from "../../../../src/bytes/compare.ts";
import { hex, parseHex } from "../../../../src/bytes/hex.ts";
import { utf8Encode } from "../../../../src/bytes/utf8.ts";
import { SeededRandom } from "../../../../src/testing/seeded_random.ts";
import { KeyIndex } from "../../../../src/txn/buffer/key_index.ts";

const EMPTY = new Uint8Array(0);

/** Returns the IDs of all keys in ascending key order. */
function forward(index: KeyIndex): number[] {
  const keyIds: number[] = [];
  for (let at = index.first(); at !== 0; at = index.after(at)) keyIds.push(index.at(at));
  return keyIds;
}

function backward(index: KeyIndex): number[] {
  const keyIds: number[] = [];
  for (let at = index.last(); at !== 0; at = index.before(at)) keyIds.push(index.at(at));
  return keyIds;
}

function insertAll(keys: Iterable<Uint8Array>): KeyIndex {
  const index = new KeyIndex();
  for (const key of keys) if (index.find(key) === 0) index.insert(key);
  return index;
}

/** Asserts that the index holds exactly `keys`, in order, and that `find` and `seek` agree. */
function assertHas(index: KeyIndex, keys: readonly Uint8Array[]): void {
  const names = [...new Set(keys.map(hex))];
  const sorted = names.toSorted();
  const idByName = new Map(names.map((name, i) => [name, i + 1]));
  const keyIds = sorted.map((name) => idByName.get(name));
  assert.deepEqual(forward(index), keyIds);
  assert.deepEqual(backward(index), keyIds.toReversed());
  assert.equal(index.count, names.length);
  for (const [at, name] of sorted.entries()) {
    const key = parseHex(name);
    const number = keyIds[at] ?? 0;
    assert.equal(index.find(key), number);
    assert.deepEqual(index.key(number), key);
    assert.equal(index.keyLength(number), key.length);
    assert.equal(index.at(index.seek(key)), number);
    const [before, after] = [index.seekBefore(key), index.seek(Uint8Array.of(...key, 0))];
    assert.equal(before === 0 ? undefined : index.at(before), keyIds[at - 1]);
    assert.equal(after === 0 ? undefined : index.at(after), keyIds[at + 1]);
  }
}

test("[TXN-050] an empty index finds nothing and allocates nothing", () => {
  const index = new KeyIndex();
  assert.deepEqual(
    [index.first(), index.last(), index.seek(EMPTY), index.seekBefore(utf8Encode("z"))],
    [0, 0, 0, 0],
  );
  assert.equal(index.find(EMPTY), 0);
  assert.equal(index.capacityBytes, 0);
});

test("[TXN-050] keys with shared prefixes are found and ordered by content", async () => {
  const byte = fc.constantFrom(0, 1, 0x61, 0xff);
  const tail = fc.array(byte, { maxLength: 7 });
  // Trailing zeros, prefixes of other keys and long common prefixes defeat a 4-byte comparison.
  const prefix = fc.constantFrom("", "t\0\0\0", "table/rows/", "\0\0\0\0\0\0\0\0");
  const key = fc.tuple(prefix, tail).map(([start, end]) => Uint8Array.of(...utf8Encode(start), ...end));
  await fc.assert(
    fc.property(fc.array(key, { maxLength: 400, size: "max" }), (keys) => {
      assertHas(insertAll(keys), keys);
    }),
    { numRuns: 150, seed: SEED },
  );
});

test("[TXN-050] 20,000 keys are sorted whether inserted ascending, descending or shuffled", () => {
  const random = new SeededRandom(SEED);
  const numbered = Array.from({ length: 20_000 }, (_, i) => {
    const key = new Uint8Array(12);
    key.set(utf8Encode("t_"));
    new DataView(key.buffer).setUint32(4, i * 7919);
    return key;
  });
  const shuffled = numbered.map((key) => ({ key, at: random.next() })).toSorted((a, b) => a.at - b.at)
    .map(({ key }) => key);
  for (const keys of [numbered, numbered.toReversed(), shuffled]) assertHas(insertAll(keys), keys);
});

test("[TXN-050] maximum-length keys are distinguished by their last byte", () => {
  const keys = Array.from({ length: 200 }, (_, i) => new Uint8Array(65_535).fill(i, 65_534));
  const index = insertAll(keys);
  assert.deepEqual(forward(index), keys.map((_, i) => i + 1));
  for (const [i, key] of keys.entries()) assert.equal(index.find(key), i + 1);
  assert.ok(index.compare(1, 65_534, keys[1] ?? EMPTY) < 0);
});

test("[TXN-050] keys inserted between ordered reads appear in sorted order", () => {
  const random = new SeededRandom(SEED);
  const keys: Uint8Array[] = [];
  const index = new KeyIndex();
  const add = (key: Uint8Array): void => {
    if (index.find(key) !== 0) return;
    index.insert(key);
    keys.push(key);
  };
  const numbered = (number: number): Uint8Array => utf8Encode(`row/${String(number).padStart(8, "0")}`);
  for (let i = 0; i < 3000; i++) add(numbered(random.int(1_000_000)));
  assertHas(index, keys);
  // Inserts at random positions, clustered, at the end and at the start.
  const keyGenerators = [
    () => random.int(1_000_000),
    (i: number) => 500_000 + i,
    (i: number) => 1_000_000 + i,
    () => 0,
  ];
  for (const generateKey of keyGenerators) {
    for (let i = 0; i < 700; i++) {
      const key = numbered(generateKey(i));
      add(key);
      assert.deepEqual(index.key(index.at(index.seek(key))), key);
    }
    assertHas(index, keys);
  }
});

test("[TXN-050] find() and insert() handle random keys after a sorted bulk load", () => {
  const numbered = (number: number): Uint8Array => utf8Encode(`row/${String(number).padStart(8, "0")}`);
  const load = Array.from({ length: 2000 }, (_, i) => numbered(i * 10));
  for (const ordered of [load, load.toReversed()]) {
    const random = new SeededRandom(SEED);
    const index = insertAll(ordered);
    const keys = [...ordered];
    for (let i = 0; i < 1000; i++) {
      const number = random.int(20_000);
      const key = numbered(number);
      const isKnown = keys.some((other) => compareBytes(other, key) === 0);
      assert.equal(index.find(key) !== 0, isKnown);
      if (isKnown) continue;
      assert.equal(index.insert(key), keys.push(key));
    }
    assertHas(index, keys);
  }
});

test("[TXN-050] find() does not depend on the position of the previous lookup", () => {
  const keys = Array.from({ length: 100 }, (_, i) => utf8Encode(`row/${i % 2 === 0 ? i : 200 - i}`));
  const index = insertAll(keys);
  for (let first = 0; first < keys.length; first++) {
    for (let second = 0; second < keys.length; second++) {
      assert.equal(index.find(keys[first] ?? EMPTY), first + 1);
      assert.equal(index.find(keys[second] ?? EMPTY), second + 1);
    }
    assert.equal(index.find(utf8Encode("row/none")), 0);
  }
});

test("[TXN-050] ascending keys have under 40 bytes of overhead each", () => {
  const keys = Array.from({ length: 50_000 }, (_, i) => utf8Encode(`row/${String(i).padStart(8, "0")}`));
  const index = insertAll(keys);
  assert.ok(compareBytes(keys[0] ?? EMPTY, keys[1] ?? EMPTY) < 0);
  assert.ok(index.capacityBytes < 50_000 * (12 + 40), `${index.capacityBytes} bytes`);
});

const SEED = 20_261_124;

/**
 * Returns keys whose hashes collide for any seed: the bits flipped in one word are canceled by those flipped
 * in the next.
 */
function collidingKeys(pairs: number): Uint8Array[] {
  return Array.from({ length: 2 ** pairs }, (_, bits) => {
    const key = new Uint8Array(pairs * 8);
    const view = new DataView(key.buffer);
    for (let pair = 0; pair < pairs; pair++) {
      if ((bits >> pair & 1) === 0) continue;
      view.setUint32(pair * 8, 0x8000_0000, true);
      view.setUint32(pair * 8 + 4, 0x8001_0000, true);
    }
    return key;
  });
}

test("keys with colliding hashes are found and ordered", () => {
  const colliding = collidingKeys(13);
  const random = new SeededRandom(5);
  const shuffled = colliding.map((key) => ({ key, order: random.next() })).sort((a, b) => a.order - b.order)
    .map(({ key }) => key);
  const others = Array.from({ length: 200 }, (_, i) => utf8Encode(`other ${i}`));
  assertHas(insertAll([...others, ...shuffled]), [...others, ...shuffled]);
  // Sorted keys enter the hash table incrementally.
  const sorted = colliding.toSorted(compareBytes);
  assertHas(insertAll([...sorted, ...others]), [...sorted, ...others]);
});
