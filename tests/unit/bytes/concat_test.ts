// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { concatBytes, copyBytes, EMPTY } from "../../../src/bytes/concat.ts";

test("concatBytes() copies its arguments into a new array", () => {
  const part = Uint8Array.of(1, 2);
  const result = concatBytes(part, EMPTY, Uint8Array.of(3));
  assert.deepEqual(result, Uint8Array.of(1, 2, 3));
  part[0] = 9;
  assert.deepEqual(result, Uint8Array.of(1, 2, 3));
  assert.notEqual(concatBytes(part), part);
  assert.deepEqual(concatBytes(), new Uint8Array(0));
});

test("copyBytes() returns a plain copy of a view or a subclass", () => {
  class ViewSlicingArray extends Uint8Array {
    // Returns a view instead of a copy, as Node's Buffer does.
    override slice(start?: number, end?: number): Uint8Array<ArrayBuffer> {
      return new Uint8Array(this.buffer as ArrayBuffer).subarray(start, end);
    }
  }
  const source = ViewSlicingArray.from([1, 2, 3]);
  const copy = copyBytes(source);
  source[0] = 9;
  assert.deepEqual(copy, Uint8Array.of(1, 2, 3));
  assert.equal(copy.constructor, Uint8Array);
  assert.equal(copyBytes(Uint8Array.of(7, 8, 9).subarray(1)).buffer.byteLength, 2);
});

test("EMPTY has no bytes", () => {
  assert.equal(EMPTY.length, 0);
  assert.equal(EMPTY.buffer.byteLength, 0);
});
