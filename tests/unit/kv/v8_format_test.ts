// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import v8 from "node:v8";
import { hex, parseHex } from "../../../src/bytes/hex.ts";
import { decodeV8 } from "../../../src/kv/v8_read.ts";
import { encodeV8 } from "../../../src/kv/v8_write.ts";

const cyclic: Record<string, unknown> = { name: "loop" };
cyclic.self = cyclic;
const shared = { deep: [1, 2, 3] };
const buffer = new Uint8Array([1, 2, 3, 4, 5, 6, 7, 8]).buffer;
const sparseArray = [1, , 3];
const arrayWithProperty = Object.assign([1, 2], { more: "x" });

/** A sample of each type. Views are separate, because Node's serializer APIs encode them differently. */
const VALUES: Readonly<Record<string, unknown>> = {
  undefined,
  null: null,
  booleans: [true, false],
  integers: [0, 1, -1, 63, 64, -64, -65, 2 ** 30, 2 ** 31 - 1, -(2 ** 31), 2 ** 31, 2 ** 32],
  doubles: [-0, 0.5, NaN, Infinity, -1e300, Number.MAX_SAFE_INTEGER],
  bigints: [0n, 1n, -1n, 2n ** 64n - 1n, 2n ** 64n, -(2n ** 200n)],
  strings: [
    "",
    "abc",
    "\u00e9\0",
    "\u20ac",
    "ab\u20ac",
    "\ud800",
    "\u{1f600}".repeat(40),
    "x".repeat(10_000),
  ],
  objects: { a: 1, 7: "seven", "-1": 2, "\u20ac": {}, deep: { deeper: [] } },
  arrays: [[], [[1]], sparseArray, arrayWithProperty, [undefined]],
  references: [shared, shared, cyclic],
  dates: [new Date(0), new Date(NaN)],
  maps: new Map<unknown, unknown>([["a", 1], [{ b: 2 }, new Map()]]),
  sets: new Set<unknown>([1, "2", new Set([3n])]),
  expressions: [/a(b)\/c/gi, /\u20ac/su],
  wrappers: [Object(true), Object(false), Object(1.5), Object(5n), Object("text")],
};
const VIEWS = [
  buffer,
  new Uint8Array(buffer, 2, 3),
  new Float64Array(buffer),
  new BigInt64Array(buffer),
  new DataView(buffer, 1, 4),
  new Uint8ClampedArray([1, 300]),
  new Int16Array([1, -2]),
];

test("encodeV8() and decodeV8() round-trip every supported type", () => {
  for (const [name, value] of Object.entries({ ...VALUES, views: VIEWS })) {
    assert.deepEqual(decodeV8(encodeV8(value)), value, name);
  }
  const decoded = decodeV8(encodeV8(cyclic)) as typeof cyclic;
  assert.equal(decoded.self, decoded);
  const error = new RangeError("no", { cause: { code: 5 } });
  const copy = decodeV8(encodeV8(error)) as RangeError;
  assert.ok(copy instanceof RangeError);
  assert.deepEqual([copy.message, copy.cause, copy.stack], ["no", { code: 5 }, error.stack]);
});

// Bun's `node:v8` uses the format of JavaScriptCore.
if (!("Bun" in globalThis)) {
  test("the encoding interoperates with V8's serializer", () => {
    for (const [name, value] of Object.entries(VALUES)) {
      assert.deepEqual(v8.deserialize(encodeV8(value)), value, name);
      assert.deepEqual(decodeV8(new Uint8Array(v8.serialize(value))), value, name);
    }
    const views = new v8.Deserializer(encodeV8(VIEWS));
    views.readHeader();
    assert.deepEqual(views.readValue(), VIEWS);
    const error = v8.deserialize(encodeV8(new TypeError("no")));
    assert.ok(error instanceof TypeError);
  });
}

test("bytes recorded from V8 decode in every runtime", () => {
  const stored = "ff0f6f220161490222016241024e333333333333f33f4902240002220163630 4ac20ac207b03".replace(
    " ",
    "",
  );
  assert.deepEqual(decodeV8(parseHex(stored)), { a: 1, b: [1.2, 1], c: "\u20ac\u20ac" });
  assert.equal(hex(encodeV8({ a: 1 })), "ff0f6f22016149027b01");
  // Format version 16, as written by Deno 2.9.6.
  const views = decodeV8(parseHex("ff104101420801020304050607085642020300240001"));
  assert.deepEqual(views, [new Uint8Array([3, 4, 5])]);
  assert.deepEqual(decodeV8(parseHex("ff103b22016149023a02")), new Map([["a", 1]]));
});

test("unserializable values throw a TypeError", () => {
  for (const value of [() => 1, Symbol("s"), new WeakMap(), Promise.resolve(), { a: () => 1 }]) {
    assert.throws(() => encodeV8(value), TypeError);
  }
});

test("corrupt bytes throw a codec error", () => {
  const encoded = encodeV8([VALUES, VIEWS]);
  for (let length = 0; length < 2_000 && length < encoded.length; length++) {
    assert.throws(() => decodeV8(encoded.subarray(0, length)), { kind: "codec" });
  }
  for (const bytes of ["6f7b00", "ff0f5c", "ff6349", "ff0f42ffffffff0f00"]) {
    assert.throws(() => decodeV8(parseHex(bytes)), { kind: "codec" });
  }
  const polluted = decodeV8(encodeV8(JSON.parse('{"__proto__": {"a": 1}}'))) as { a?: number };
  assert.equal(polluted.a, undefined);
});
