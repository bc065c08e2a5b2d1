// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import * as codec from "../../../src/codec/mod.ts";
import type {
  BoundOf,
  KeyCodec,
  PrefixKeyCodec,
  PrefixOf,
  RangeInputOf,
  ValueOf,
} from "../../../src/codec/mod.ts";
import { compareBytes } from "../../../src/bytes/compare.ts";
import { concatBytes, EMPTY } from "../../../src/bytes/concat.ts";
import { toRange } from "../../../src/bytes/key_range.ts";

const { toKeyRange } = codec;
const eventKey = codec.tuple<[day: string, seq: bigint]>();

/** A custom key codec that neither preserves order nor supports prefix ranges. */
const unorderedCodec: KeyCodec<string> = {
  ordered: false,
  encode: (value) => new TextEncoder().encode(value).reverse(),
  decode: (bytes) => new TextDecoder().decode(bytes.slice().reverse()),
};

/** Compiles only if both types are the same. */
function sameType<A, B>(_: [A] extends [B] ? ([B] extends [A] ? true : false) : false): void {}

test("toKeyRange() encodes tuple, string and byte prefixes", () => {
  assert.deepEqual(toKeyRange(eventKey, { prefix: ["2026-08-21"] }), eventKey.rangeOfPrefix(["2026-08-21"]));
  assert.deepEqual(toKeyRange(eventKey, { prefix: [] }), { start: EMPTY, end: Uint8Array.of(0xff) });
  assert.deepEqual(toKeyRange(codec.utf8, { prefix: "a" }), toRange({ prefix: "a" }));
  assert.deepEqual(toKeyRange(codec.utf8, { prefix: "" }), toRange({}));
  assert.deepEqual(
    toKeyRange(codec.bytes, { prefix: Uint8Array.of(1) }),
    toRange({ prefix: Uint8Array.of(1) }),
  );
});

test("toKeyRange() encodes typed bounds, including partial tuples", () => {
  assert.deepEqual(toKeyRange(codec.uint64, { start: 1n, end: 5n }), {
    start: codec.uint64.encode(1n),
    end: codec.uint64.encode(5n),
  });
  assert.deepEqual(toKeyRange(codec.utf8, { start: "a", end: "n" }), toRange({ start: "a", end: "n" }));
  assert.deepEqual(toKeyRange(eventKey, { start: ["2026-08-01"], end: ["2026-08-02", 7n] }), {
    start: codec.tuple<[string]>().encode(["2026-08-01"]),
    end: eventKey.encode(["2026-08-02", 7n]),
  });
  assert.deepEqual(toKeyRange(codec.uint64, { end: 5n }), { start: EMPTY, end: codec.uint64.encode(5n) });
  assert.deepEqual(toKeyRange(codec.uint64, {}), { start: EMPTY, end: EMPTY });
});

test("toKeyRange() throws a RangeError if start is after end", () => {
  assert.throws(() => toKeyRange(codec.int64, { start: 1n, end: -1n }), RangeError);
  assert.throws(() => toKeyRange(eventKey, { start: ["b"], end: ["a", 1n] }), RangeError);
});

test("toKeyRange() rejects a prefix if the codec does not support prefixes, at compile time and at runtime", () => {
  // @ts-expect-error an integer has no prefixes
  assert.throws(() => toKeyRange(codec.uint64, { prefix: 1n }), TypeError);
  // @ts-expect-error this codec has no prefixes
  assert.throws(() => toKeyRange(unorderedCodec, { prefix: "a" }), TypeError);
});

test("toKeyRange() rejects bounds for an unordered codec, but accepts the full range", () => {
  assert.throws(() => toKeyRange(unorderedCodec, { start: "a" }), TypeError);
  assert.throws(() => toKeyRange(unorderedCodec, { end: "a" }), TypeError);
  assert.deepEqual(toKeyRange(unorderedCodec, {}), { start: EMPTY, end: EMPTY });
});

test("toKeyRange() throws a TypeError for a malformed range or bounds of the wrong type", () => {
  const invalidInputs: unknown[] = [
    undefined,
    "a",
    ["a"],
    { prefix: "a", start: "a" },
    { prefix: undefined },
    { begin: "a" },
    { start: 1 },
    { end: 1n },
  ];
  for (const input of invalidInputs) {
    assert.throws(() => toKeyRange(codec.utf8, input as RangeInputOf<typeof codec.utf8>), TypeError);
  }
});

test("toKeyRange() rejects an undefined prefix without calling the codec", () => {
  const failingCodec: PrefixKeyCodec<string> = { ...codec.utf8, rangeOfPrefix: () => assert.fail("called") };
  const missingPrefix = { prefix: undefined } as unknown as { prefix: string };
  assert.throws(() => toKeyRange(failingCodec, missingPrefix), TypeError);
});

test("value, prefix and bound types are inferred from the codec", () => {
  sameType<ValueOf<typeof codec.utf8>, string>(true);
  sameType<ValueOf<typeof codec.uint64>, bigint>(true);
  sameType<ValueOf<typeof eventKey>, [day: string, seq: bigint]>(true);
  sameType<ValueOf<codec.Codec<{ a: 1 }>>, { a: 1 }>(true);
  sameType<PrefixOf<typeof codec.utf8>, string>(true);
  sameType<PrefixOf<typeof codec.uint64>, never>(true);
  sameType<PrefixOf<typeof eventKey>, readonly [] | readonly [string] | readonly [string, bigint]>(true);
  sameType<BoundOf<typeof codec.uint64>, bigint>(true);
  sameType<BoundOf<typeof eventKey>, PrefixOf<typeof eventKey>>(true);
  sameType<codec.TuplePrefix<readonly codec.TupleItem[]>, readonly codec.TupleItem[]>(true);
  const range: RangeInputOf<typeof eventKey> = { prefix: ["2026-08-21"] };
  assert.deepEqual(toKeyRange(eventKey, range).start, codec.tuple<[string]>().encode(["2026-08-21"]));
  // @ts-expect-error both forms at once
  const _both: RangeInputOf<typeof codec.utf8> = { prefix: "a", start: "a" };
});

test("tuple keys under a view's prefix sort by value", () => {
  const view = new TextEncoder().encode("event/");
  const keys = ([["b", 1n], ["a", 10n], ["a", 9n], ["a", -1n]] satisfies [string, bigint][])
    .map((key) => concatBytes(view, eventKey.encode(key)));
  keys.sort(compareBytes);
  assert.deepEqual(keys.map((key) => eventKey.decode(key.subarray(view.length))), [
    ["a", -1n],
    ["a", 9n],
    ["a", 10n],
    ["b", 1n],
  ]);
});

test("the entry point exports exactly the expected names", () => {
  const names = [
    "DecodeError",
    "ValidationError",
    "boolean",
    "bytes",
    "float64",
    "int64",
    "json",
    "structured",
    "toKeyRange",
    "tuple",
    "uint64",
    "utf8",
  ];
  assert.deepEqual(Object.keys(codec).sort(), names);
});
