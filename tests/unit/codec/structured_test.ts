// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { runInNewContext } from "node:vm";
import * as fc from "fast-check";
import { hex, parseHex } from "../../../src/bytes/hex.ts";
import { toLittleEndian } from "../../../src/codec/cbor_tags.ts";
import { structured } from "../../../src/codec/structured.ts";
import { throwsKind } from "../../helpers/error_kind.ts";

const codec = structured<unknown>();

function roundTrip(value: unknown): unknown {
  return codec.decode(codec.encode(value));
}

/** Golden encodings. This format is persisted, so existing entries must never change. */
const GOLDEN: readonly (readonly [value: unknown, digits: string])[] = [
  [null, "01f6"],
  [undefined, "01f7"],
  [false, "01f4"],
  [true, "01f5"],
  [0, "0100"],
  [23, "0117"],
  [24, "011818"],
  [255, "0118ff"],
  [256, "01190100"],
  [65_536, "011a00010000"],
  [2 ** 32, "011b0000000100000000"],
  [Number.MAX_SAFE_INTEGER, "011b001fffffffffffff"],
  [-1, "0120"],
  [-256, "0138ff"],
  [Number.MIN_SAFE_INTEGER, "013b001ffffffffffffe"],
  [2 ** 53, "01fa5a000000"],
  [-0, "01f98000"],
  [1.5, "01fa3fc00000"],
  [0.1, "01fb3fb999999999999a"],
  [Infinity, "01f97c00"],
  [-Infinity, "01f9fc00"],
  [NaN, "01f97e00"],
  ["", "0160"],
  ["a", "0161" + "61"],
  ["\u00e9\u6771\u{1f527}", "0169" + "c3a9e69db1f09f94a7"],
  ["x".repeat(24), "017818" + "78".repeat(24)],
  ["x".repeat(300), "0179012c" + "78".repeat(300)],
  [0n, "01c240"],
  [1n, "01c24101"],
  [-1n, "01c340"],
  [2n ** 64n, "01c249010000000000000000"],
  [-(2n ** 64n), "01c348ffffffffffffffff"],
  [new Uint8Array([1, 2]), "01420102"],
  [new Uint8ClampedArray([1]), "01d84441" + "01"],
  [new Int8Array([-1]), "01d84841" + "ff"],
  [new Uint16Array([1, 2]), "01d84544" + "01000200"],
  [new Int16Array([-2]), "01d84d42" + "feff"],
  [new Uint32Array([1]), "01d84644" + "01000000"],
  [new Int32Array([-2]), "01d84e44" + "feffffff"],
  [new BigUint64Array([1n]), "01d84748" + "0100000000000000"],
  [new BigInt64Array([-2n]), "01d84f48" + "feffffffffffffff"],
  [new Float32Array([1.5]), "01d85544" + "0000c03f"],
  [new Float64Array([1.5]), "01d85648" + "000000000000f83f"],
  [Uint8Array.of(7).buffer, "01d81b82" + "6b4172726179427566666572" + "4107"],
  [[], "0180"],
  [[1, [2]], "0182018102"],
  // deno-lint-ignore no-sparse-arrays
  [[1, , undefined], "018301d81ff7f7"],
  [{}, "01a0"],
  [{ b: 1, a: undefined }, "01a2" + "616201" + "6161f7"],
  [new Date(0), "01c100"],
  [new Date(1_500), "01c1fa3fc00000"],
  [new Map<unknown, unknown>([[1, "a"], [{}, null]]), "01d90103a2" + "016161" + "a0f6"],
  [new Set([1, "a"]), "01d9010282" + "016161"],
  [/a+/gi, "01d9524a82" + "62612b" + "626769"],
];

test("structured() encodes and decodes every supported type as the golden bytes", () => {
  for (const [value, digits] of GOLDEN) {
    assert.equal(hex(codec.encode(value)), digits);
    assert.deepEqual(codec.decode(parseHex(digits)), value);
  }
});

test("structured() preserves shared and circular references", () => {
  const shared = { a: 1 };
  assert.equal(hex(codec.encode([shared, shared])), "0182" + "d81ca1616101" + "d81d00");
  const [first, second] = roundTrip([shared, shared]) as object[];
  assert.equal(first, second);

  interface Node {
    readonly name: string;
    next?: Node;
    readonly children: Map<string, unknown>;
    readonly all: Set<unknown>;
  }
  const leaf: Node = { name: "leaf", children: new Map(), all: new Set() };
  const root: Node = { name: "root", next: leaf, children: new Map([["leaf", leaf]]), all: new Set([leaf]) };
  leaf.next = root;
  root.all.add(root.all);
  const decoded = roundTrip({ list: [root, leaf], leaf }) as { list: [Node, Node]; leaf: Node };
  assert.equal(decoded.list[0].next, decoded.leaf);
  assert.equal(decoded.leaf.next, decoded.list[0]);
  assert.equal(decoded.list[0].children.get("leaf"), decoded.list[1]);
  assert.deepEqual([...decoded.list[0].all], [decoded.leaf, decoded.list[0].all]);
  // A reference directly followed by another shared object.
  const [a, b] = [{}, {}];
  const [c, d, e, f] = roundTrip([a, a, b, b]) as object[];
  assert.ok(c === d && e === f && c !== e);
});

test("structured() decodes a shared string from another CBOR encoder, followed by an array", () => {
  // "x" tagged as shared, an empty array, and a reference to shared value 0.
  assert.deepEqual(codec.decode(parseHex("0183" + "d81c6178" + "80" + "d81d00")), ["x", [], "x"]);
});

test("structured() preserves an error's name, message, stack, cause and aggregated errors", () => {
  const cause = new RangeError("inner");
  const error = new TypeError("outer", { cause });
  const decoded = roundTrip(error) as Error;
  assert.ok(decoded instanceof TypeError && decoded.cause instanceof RangeError);
  assert.deepEqual([decoded.name, decoded.message, decoded.stack], ["TypeError", "outer", error.stack]);
  assert.deepEqual(Object.keys(decoded), []);

  class CustomError extends Error {
    override readonly name = "OwnError";
  }
  const custom = roundTrip(new CustomError("x")) as Error;
  assert.deepEqual([Object.getPrototypeOf(custom), custom.name, custom.message], [
    Error.prototype,
    "OwnError",
    "x",
  ]);

  const aggregate = roundTrip(new AggregateError([cause, 5], "both")) as AggregateError;
  assert.ok(aggregate instanceof AggregateError && aggregate.errors[0] instanceof RangeError);
  assert.deepEqual([aggregate.message, aggregate.errors[1]], ["both", 5]);

  const cyclic = new Error("circle");
  cyclic.cause = { error: cyclic };
  const restored = roundTrip(cyclic) as Error;
  assert.equal((restored.cause as { error: Error }).error, restored);

  const bareError = new Error("bare");
  delete bareError.stack;
  assert.equal(
    hex(codec.encode(bareError)),
    "01d81b82" + "654572726f72" + "a1676d657373616765" + "6462617265",
  );
  assert.equal((roundTrip(bareError) as Error).message, "bare");
});

test("structured() preserves dates to the millisecond over their whole range", async () => {
  const max = 8.64e15;
  await fc.assert(fc.property(fc.integer({ min: -max, max }), (ms) => {
    assert.equal((roundTrip(new Date(ms)) as Date).getTime(), ms);
  }));
  // Runtimes differ in whether invalid dates are deeply equal.
  assert.equal(hex(codec.encode(new Date(NaN))), "01c1f97e00");
  assert.ok(Number.isNaN((roundTrip(new Date(NaN)) as Date).getTime()));
  for (const ms of [-max, max, 1, -1, 4.45e15 + 1, 4.45e15 + 3]) {
    assert.equal((roundTrip(new Date(ms)) as Date).getTime(), ms);
  }
});

/** Converts maps and sets to arrays, because Bun's deep equality confuses map keys that are equal dates. */
function inOrder(value: unknown): unknown {
  if (value instanceof Map) return { map: Array.from(value, (entry) => entry.map(inOrder)) };
  if (value instanceof Set) return { set: Array.from(value, inOrder) };
  if (Array.isArray(value)) return value.map(inOrder);
  if (typeof value !== "object" || value === null) return value;
  if (Object.getPrototypeOf(value) !== Object.prototype) return value;
  return Object.fromEntries(Object.entries(value).map(([name, field]) => [name, inOrder(field)]));
}

test("structured() round-trips arbitrary supported values", async () => {
  const data = fc.anything({
    withBigInt: true,
    withDate: true,
    withMap: true,
    withSet: true,
    withSparseArray: true,
    withTypedArray: true,
    withNullPrototype: false,
    maxDepth: 4,
  });
  await fc.assert(
    fc.property(data, (value) => {
      const encoded = codec.encode(value);
      const decoded = codec.decode(encoded);
      assert.deepEqual(inOrder(decoded), inOrder(value));
      assert.deepEqual(codec.encode(decoded), encoded);
    }),
    { numRuns: 500 },
  );
});

test("structured() accepts cross-realm values and null-prototype objects", () => {
  const crossRealmValue = runInNewContext(
    `({ at: new Date(5), map: new Map([[1, [2]]]), bytes: new Uint8Array([1]), error: new TypeError("x") })`,
  );
  const decoded = roundTrip(crossRealmValue) as {
    at: Date;
    map: Map<number, number[]>;
    bytes: Uint8Array;
    error: Error;
  };
  assert.deepEqual([decoded.at, decoded.map, decoded.bytes], [
    new Date(5),
    new Map([[1, [2]]]),
    new Uint8Array([1]),
  ]);
  assert.ok(decoded.error instanceof TypeError);
  assert.deepEqual(roundTrip(Object.assign(Object.create(null), { a: 1 })), { a: 1 });
});

test("structured() stores __proto__ as an ordinary field", () => {
  const value = JSON.parse('{"__proto__":{"isAdmin":true}}');
  const decoded = roundTrip(value) as Record<string, unknown>;
  assert.equal(Object.getPrototypeOf(decoded), Object.prototype);
  assert.equal(decoded["isAdmin"], undefined);
  assert.deepEqual(Object.keys(decoded), ["__proto__"]);
});

test("structured() stores only the bytes that a typed array views, and decodes to a copy", () => {
  const buffer = new Uint8Array([0, 1, 0, 2, 0, 3]).buffer;
  const decoded = roundTrip(new Uint8Array(buffer, 1, 1)) as Uint8Array;
  assert.deepEqual([decoded, decoded.buffer.byteLength], [new Uint8Array([1]), 1]);
  const encoded = codec.encode(new Uint8Array([1, 2]));
  const read = codec.decode(encoded) as Uint8Array;
  encoded.fill(9);
  assert.deepEqual(read, new Uint8Array([1, 2]));
  assert.equal(hex(toLittleEndian(parseHex("00010002"), 2, false)), "01000200");
});

test("structured() rejects unsupported types and reports their path", () => {
  class User {
    readonly name = "Ada";
  }
  class Users extends Map<string, User> {}
  const invalidCases: readonly (readonly [value: unknown, message: RegExp])[] = [
    [() => {}, /^Cannot encode a function: expected data/],
    [{ user: { save: () => {} } }, /^Cannot encode a function at "user\.save"/],
    [{ users: [1, new User()] }, /^Cannot encode an object of class "User" at "users\.1"/],
    [new Map([["a", new Users()]]), /^Cannot encode an object of class "Users" at "0"/],
    [{ a: Symbol("x") }, /^Cannot encode a symbol at "a"/],
    [{ a: { [Symbol("x")]: 1 } }, /^Cannot encode a symbol at "a"/],
    [new Set([new WeakMap()]), /^Cannot encode an object of class "WeakMap" at "0"/],
    [Promise.resolve(1), /^Cannot encode an object of class "Promise"/],
    [new Number(1), /^Cannot encode an object of class "Number"/],
    [new DataView(new ArrayBuffer(1)), /^Cannot encode an object of class "DataView"/],
    ["\ud800", /lone surrogate/],
    [{ "\ud800": 1 }, /lone surrogate/],
  ];
  for (const [value, message] of invalidCases) {
    assert.throws(() => codec.encode(value), { name: "TypeError", message });
  }
});

test("structured() accepts 1,000 nesting levels and rejects more", () => {
  const nested = (levels: number, wrap: (inner: unknown) => unknown, leaf: unknown = 1): unknown => {
    let value = leaf;
    for (let i = 0; i < levels; i++) value = wrap(value);
    return value;
  };
  const wrappers: readonly ((inner: unknown) => unknown)[] = [
    (inner) => [inner],
    (inner) => ({ a: inner }),
    (inner) => new Map([[inner, 1]]),
    (inner) => new Set([inner]),
    (inner) => [inner, inner],
  ];
  for (const wrap of wrappers) {
    const value = nested(1_000, wrap);
    assert.deepEqual(codec.encode(roundTrip(value)), codec.encode(value));
    assert.throws(() => codec.encode(nested(1_001, wrap)), { name: "RangeError", message: /1000 levels/ });
  }
  // Bigints and references do not count as a level, so they fit at the maximum depth.
  const leaf = {};
  for (
    const value of [nested(1_000, (inner) => [inner], -5n), [leaf, nested(999, (inner) => [inner], leaf)]]
  ) {
    assert.deepEqual(codec.encode(roundTrip(value)), codec.encode(value));
  }
  throwsKind(() => codec.decode(parseHex("01" + "81".repeat(1_001) + "00")), "codec");
  throwsKind(() => codec.decode(parseHex("01" + "d81c".repeat(100_000) + "00")), "codec");
});

test("structured() decodes alternative encodings from other CBOR libraries", () => {
  const rows: readonly (readonly [digits: string, value: unknown])[] = [
    ["01f93e00", 1.5],
    ["01f90001", 2 ** -24],
    ["011bffffffffffffffff", 2n ** 64n - 1n],
    ["013bffffffffffffffff", -(2n ** 64n)],
    ["01c074323031332d30332d32315432303a30343a30305a", new Date("2013-03-21T20:04:00Z")],
    ["01c11a514b67b0", new Date("2013-03-21T20:04:00Z")],
    ["01d9524a81" + "6161", /a/],
  ];
  for (const [digits, value] of rows) assert.deepEqual(codec.decode(parseHex(digits)), value);
});

test("structured() rejects malformed bytes with a codec error", () => {
  const rows = [
    "",
    "00f6",
    "02f6",
    "7b7d",
    "01",
    "01f6f6",
    "0161",
    "01ff",
    "01f800",
    "01e0",
    "019f00ff",
    "015f4101ff",
    // Declared lengths far beyond the input.
    "019bffffffffffffffff",
    "01bb001fffffffffffff",
    "015b00000000ffffffff",
    "017a7fffffff",
    "01d901029affffffff",
    "01d90103baffffffff",
    // Malformed strings, fields and tags.
    "0161ff",
    "01a10001",
    "01a2616101616102",
    "01c500",
    "01d81d00",
    "0181d81d00",
    "01d81cd81d00",
    "01d81b8165" + "4572726f72",
    "01d81b82614161",
    "01d81b826b636f6e7374727563746f7241a0",
    "01d84543010203",
    "01d9524a81" + "6128",
    "01d9524a82" + "61616171",
    "0181d81f00",
    "01c16161",
    "01c06161",
  ];
  for (const digits of rows) throwsKind(() => codec.decode(parseHex(digits)), "codec");
});

test("structured() throws only codec errors for fuzzed input", async () => {
  const samples = GOLDEN.map(([value]) => codec.encode([value, { value }, new Map([[value, value]])]));
  const mutatedSamples = fc.tuple(fc.nat(samples.length - 1), fc.nat(), fc.nat(255)).map(([i, at, byte]) => {
    const bytes = (samples[i] as Uint8Array).slice();
    bytes[at % bytes.length] = byte;
    return bytes;
  });
  const randomInputs = fc.uint8Array({ maxLength: 40 }).map((bytes) => Uint8Array.of(1, ...bytes));
  await fc.assert(
    fc.property(fc.oneof(mutatedSamples, randomInputs), (bytes) => {
      try {
        codec.decode(bytes);
      } catch (error) {
        throwsKind(() => {
          throw error;
        }, "codec");
      }
    }),
    { numRuns: 5_000 },
  );
});
