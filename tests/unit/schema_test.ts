// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import * as schema from "../../src/config/schema.ts";

interface Options {
  readonly count?: number | undefined;
  readonly isOn?: boolean | undefined;
  readonly inner?: { readonly size: number } | undefined;
}

const OPTIONS = schema.object<Options>({
  count: schema.integer(1).default(3),
  isOn: schema.boolean.default(true).orNull(),
  inner: schema.object<{ size: number }>({ size: schema.number(0).required() }).nested(),
});
const DEFAULTS = { count: 3, isOn: true, inner: undefined };
const read = (options: unknown): unknown => OPTIONS.read("the options", options as Options);

test("a schema fills in defaults for absent and undefined options, and never mutates the defaults", () => {
  assert.deepEqual(read({ count: 5, isOn: false }), { ...DEFAULTS, count: 5, isOn: false });
  assert.deepEqual(read({ count: undefined }), DEFAULTS);
});

test("a schema reads inherited and non-enumerable options", () => {
  assert.deepEqual(read(Object.create({ count: 5 })), { ...DEFAULTS, count: 5 });
  const hidden = Object.defineProperties({}, { count: { value: 5 }, other: { value: 1 } });
  assert.deepEqual(read(hidden), { ...DEFAULTS, count: 5 });
});

test("null is treated as absent only for options declared with orNull()", () => {
  assert.deepEqual(read({ isOn: null }), DEFAULTS);
  assert.throws(() => read({ count: null }), { name: "TypeError", message: /null as "count"/ });
});

test("the error for a nested option includes its full path", () => {
  assert.throws(() => read({ inner: {} }), { name: "TypeError", message: /undefined as "inner.size"/ });
  assert.throws(() => read({ inner: { size: -1 } }), { name: "RangeError", message: /"inner.size"/ });
  assert.throws(() => read({ inner: { sise: 1 } }), { message: /"inner": unknown option "sise", did you/ });
});
