// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { BinaryWriter } from "@bufbuild/protobuf/wire";
import * as fc from "fast-check";
import { equalBytes } from "../../../src/bytes/compare.ts";
import { hex } from "../../../src/bytes/hex.ts";
import { IS_ALLOCATION_CHEAP } from "../../../src/bytes/concat.ts";
import { ProtoWriter, varintSize } from "../../../src/bytes/writer.ts";
import { keys, texts } from "../../helpers/arbitraries.ts";

/** The same write applied to `ProtoWriter` and to the reference `BinaryWriter`. */
type Step = {
  readonly write: (w: ProtoWriter) => unknown;
  readonly writeReference: (w: BinaryWriter) => unknown;
};

function steps(): fc.Arbitrary<Step> {
  const uint64 = fc.bigInt({ min: 0n, max: 2n ** 64n - 1n });
  const int64 = fc.bigInt({ min: -(2n ** 63n), max: 2n ** 63n - 1n });
  const int32 = fc.integer({ min: -(2 ** 31), max: 2 ** 31 - 1 });
  const largeBytes = fc.integer({ min: 0, max: 700 }).map((length) => new Uint8Array(length).fill(0xab));
  return fc.oneof(
    fc.tuple(fc.integer({ min: 1, max: 2 ** 29 - 1 }), fc.constantFrom(0, 1, 2, 5)).map((
      [field, type],
    ): Step => ({
      write: (w) => w.tag(field, type),
      writeReference: (w) => w.tag(field, type),
    })),
    fc.maxSafeNat().map((v): Step => ({ write: (w) => w.varint(v), writeReference: (w) => w.uint64(v) })),
    fc.nat(300).map((v): Step => ({ write: (w) => w.varint(v), writeReference: (w) => w.uint32(v) })),
    uint64.map((v): Step => ({ write: (w) => w.varint64(v), writeReference: (w) => w.uint64(v) })),
    int64.map((v): Step => ({ write: (w) => w.int64(v), writeReference: (w) => w.int64(v) })),
    int32.map((v): Step => ({ write: (w) => w.int32(v), writeReference: (w) => w.int32(v) })),
    uint64.map((v): Step => ({ write: (w) => w.fixed64(v), writeReference: (w) => w.fixed64(v) })),
    fc.double().map((v): Step => ({ write: (w) => w.double(v), writeReference: (w) => w.double(v) })),
    fc.boolean().map((v): Step => ({ write: (w) => w.bool(v), writeReference: (w) => w.bool(v) })),
    texts().map((v): Step => ({ write: (w) => w.string(v), writeReference: (w) => w.string(v) })),
    keys(100).map((v): Step => ({ write: (w) => w.bytes(v), writeReference: (w) => w.bytes(v) })),
    largeBytes.map((v): Step => ({ write: (w) => w.raw(v), writeReference: (w) => w.raw(v) })),
  );
}

/** Generates nested messages, some with a wrong length hint. */
function messages(depth = 3): fc.Arbitrary<Step> {
  const step = depth === 0 ? steps() : fc.oneof({ weight: 4, arbitrary: steps() }, {
    weight: 1,
    arbitrary: fc.tuple(messages(depth - 1), fc.constantFrom(0, 127, 128, 20_000)).map((
      [inner, expected],
    ): Step => ({
      write: (w) => {
        const mark = w.fork(expected);
        inner.write(w);
        w.join(mark);
      },
      writeReference: (w) => {
        w.fork();
        inner.writeReference(w);
        w.join();
      },
    })),
  });
  return fc.array(step, { maxLength: 12 }).map((parts): Step => ({
    write: (w) => parts.forEach((part) => part.write(w)),
    writeReference: (w) => parts.forEach((part) => part.writeReference(w)),
  }));
}

test("ProtoWriter matches BinaryWriter for any chunk size", async () => {
  const chunkBytes = fc.constantFrom(1, 7, 64, 16 * 1024);
  await fc.assert(
    fc.property(fc.array(messages(), { maxLength: 4 }), chunkBytes, (parts, size) => {
      const writer = new ProtoWriter(size);
      const finishedMessages: Uint8Array[] = [];
      const expected: Uint8Array[] = [];
      for (const part of parts) {
        const reference = new BinaryWriter();
        part.write(writer);
        part.writeReference(reference);
        const message = reference.finish();
        assert.equal(writer.length, message.length);
        finishedMessages.push(writer.finish());
        expected.push(message);
      }
      // Compare at the end, to detect a message that overwrites an earlier one.
      assert.deepEqual(finishedMessages.map(hex), expected.map(hex));
    }),
    { numRuns: 500 },
  );
});

test("join() writes the length prefix for any size and length hint", () => {
  for (const length of [0, 1, 127, 128, 129, 16_383, 16_384, 16_385, 2_097_151, 2_097_152]) {
    for (const expected of [0, 127, 128, 16_384, 2_097_152]) {
      const writer = new ProtoWriter(64);
      writer.raw(Uint8Array.of(0xee));
      const mark = writer.fork(expected);
      writer.raw(new Uint8Array(length).fill(0xcd));
      writer.join(mark).varint(1);
      const reference = new BinaryWriter().raw(Uint8Array.of(0xee)).bytes(new Uint8Array(length).fill(0xcd))
        .uint32(1);
      assert.ok(equalBytes(writer.finish(), reference.finish()), `${length}, expected ${expected}`);
    }
  }
});

test("later writes never modify a finished message", () => {
  const writer = new ProtoWriter(64);
  const first = writer.varint(1).finish();
  const second = writer.varint(2).finish();
  assert.equal(first.buffer === second.buffer, !IS_ALLOCATION_CHEAP); // one chunk, unless a copy is cheaper
  writer.raw(new Uint8Array(40).fill(3)).finish();
  writer.raw(new Uint8Array(40).fill(4)).finish();
  assert.deepEqual([first, second], [Uint8Array.of(1), Uint8Array.of(2)]);
  assert.equal(writer.finish().length, 0);
});

test("reset() discards only the unfinished message", () => {
  const writer = new ProtoWriter();
  const finishedMessage = writer.varint(1).finish();
  writer.bytes(new Uint8Array(100)).reset();
  assert.equal(writer.length, 0);
  assert.deepEqual(writer.varint(2).finish(), Uint8Array.of(2));
  assert.deepEqual(finishedMessage, Uint8Array.of(1));
});

test("ProtoWriter rejects out-of-range values without writing anything", () => {
  const writer = new ProtoWriter();
  const invalidWrites: (() => unknown)[] = [
    ...[-1, 0.5, NaN, Infinity, 2 ** 53].map((v) => () => writer.varint(v)),
    ...[-1n, 2n ** 64n].flatMap((v) => [() => writer.varint64(v), () => writer.fixed64(v)]),
    ...[2n ** 63n, -(2n ** 63n) - 1n].map((v) => () => writer.int64(v)),
    ...[2 ** 31, -(2 ** 31) - 1, 0.5, NaN].map((v) => () => writer.int32(v)),
  ];
  for (const write of invalidWrites) assert.throws(write, RangeError);
  assert.throws(() => writer.string("\ud800"), TypeError);
  assert.equal(writer.length, 0);
});

test("varintSize() is the number of bytes that varint() writes", async () => {
  await fc.assert(fc.property(fc.oneof(fc.maxSafeNat(), fc.nat(70_000)), (value) => {
    assert.equal(new ProtoWriter().varint(value).length, varintSize(value));
  }));
});
