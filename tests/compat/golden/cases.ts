// SPDX-License-Identifier: Apache-2.0
// Values whose encoding the first release recorded: one line of `bytes.txt` each, in this order.

import type { Codec } from "../entries/client.ts";
import {
  boolean,
  bytes,
  float64,
  int64,
  json,
  tuple,
  type TupleItem,
  uint64,
  utf8,
} from "../entries/codec.ts";
import { type ApiKeyCodec, v1Codec, v1TtlCodec, v2Codec } from "../entries/pd.ts";

/** A value whose encoding must never change. */
export interface Case {
  readonly name: string;
  encode(): Uint8Array;
  /** Returns the decoded and the expected value. */
  decode(stored: Uint8Array): readonly [seen: unknown, expected: unknown];
}

function casesOf<T>(name: string, codec: Codec<T>, values: readonly T[]): Case[] {
  return values.map((value, i) => ({
    name: `${name} ${i}`,
    encode: () => codec.encode(value),
    decode: (stored) => [codec.decode(stored), value],
  }));
}

const EVERY_BYTE = Uint8Array.from({ length: 256 }, (_, i) => i);
const TEXTS = [
  "",
  "a",
  "a\0b",
  "S\u00f8ren",
  "\u6771\u4eac",
  "\u{1f469}\u200d\u{1f527}",
  "\ufeffx",
  "\uffff",
];
const BIGINTS = [0n, 1n, 255n, 256n, 2n ** 53n, 2n ** 63n - 1n];
const NUMBERS = [-Infinity, -Number.MAX_VALUE, -1.5, -5e-324, -0, 0, 5e-324, 1, 1.5, 2 ** 53, Infinity, NaN];
const JSONS: readonly unknown[] = [
  null,
  true,
  'a"\\\n\u2028',
  -0.5,
  [],
  {},
  { b: 1, a: [{ "": null }], "\u00e9": "\u6771" },
];
const TUPLES: readonly (readonly TupleItem[])[] = [
  [],
  [null],
  ["", "a", "a\0b", "\u6771\u4eac"],
  [new Uint8Array(0), EVERY_BYTE],
  [false, true],
  ...BIGINTS.flatMap((value) => [[value], [-value]]),
  [2n ** 64n, -(2n ** 64n), 2n ** 200n, -(2n ** 200n)],
  ...NUMBERS.map((value) => [value]),
  [["a", [1n, null]], [], "after"],
];

const KEYS = ["", "a", "12345678", "\xff\xff\xff\xff\xff\xff\xff\xff\xff"].map((text) =>
  Uint8Array.from(text, (character) => character.charCodeAt(0))
);

function keyCasesOf(name: string, keys: ApiKeyCodec): Case[] {
  const ranges = KEYS.slice(1).map((start) => ({ start, end: new Uint8Array(0) }));
  return [
    ...KEYS.slice(1).map((key, i): Case => ({
      name: `${name} key ${i}`,
      encode: () => keys.encodeKey(key),
      decode: (stored) => [keys.decodeKey(stored), key],
    })),
    ...KEYS.slice(1).map((key, i): Case => ({
      name: `${name} region key ${i}`,
      encode: () => keys.encodeRegionKey(key),
      decode: (stored) => [keys.decodeRegionKey(stored), key],
    })),
    ...ranges.map((range, i): Case => ({
      name: `${name} end of an open range ${i}`,
      encode: () => keys.encodeRange(range).end,
      decode: (end) => [keys.decodeRange({ start: keys.encodeKey(range.start), end }), range],
    })),
  ];
}

export const CASES: readonly Case[] = [
  ...casesOf("bytes", bytes, [new Uint8Array(0), EVERY_BYTE]),
  ...casesOf("utf8", utf8, TEXTS),
  ...casesOf("uint64", uint64, [...BIGINTS, 2n ** 64n - 1n]),
  ...casesOf("int64", int64, [...BIGINTS, ...BIGINTS.map((value) => -value), -(2n ** 63n)]),
  ...casesOf("float64", float64, NUMBERS),
  ...casesOf("boolean", boolean, [false, true]),
  ...casesOf("json", json<unknown>(), JSONS),
  ...casesOf("tuple", tuple<readonly TupleItem[]>(), TUPLES),
  ...keyCasesOf("v1 raw", v1Codec("raw")),
  ...keyCasesOf("v1 txn", v1Codec("txn")),
  ...keyCasesOf("v1ttl", v1TtlCodec()),
  ...keyCasesOf("v2 raw 0", v2Codec("raw", 0)),
  ...keyCasesOf("v2 txn 4660", v2Codec("txn", 0x1234)),
  ...keyCasesOf("v2 txn last", v2Codec("txn", 0xfffffe)),
];
