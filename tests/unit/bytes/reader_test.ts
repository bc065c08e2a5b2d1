// SPDX-License-Identifier: Apache-2.0

import assert from "node:assert/strict";
import { test } from "node:test";
import { BinaryWriter } from "@bufbuild/protobuf/wire";
import * as fc from "fast-check";
import { parseHex } from "../../../src/bytes/hex.ts";
import { ProtoReader } from "../../../src/bytes/reader.ts";
import { throwsKind } from "../../helpers/error_kind.ts";

const reader = (hexDigits: string) => new ProtoReader(parseHex(hexDigits));
const uint64s = () => fc.oneof(fc.bigInt({ min: 0n, max: 2n ** 64n - 1n }), boundaryValues());

// Generates 2^n and 2^n ± 1, where the varint length changes or the low 32 bits overflow.
function boundaryValues(): fc.Arbitrary<bigint> {
  const nearPowersOfTwo = fc.tuple(fc.integer({ min: 0, max: 64 }), fc.constantFrom(-1n, 0n, 1n));
  return nearPowersOfTwo.map(([bits, delta]) => 2n ** BigInt(bits) + delta).filter((value) =>
    value >= 0n && value < 2n ** 64n
  );
}

test("varint64(), varintNumber() and varint32() decode the output of protobuf's BinaryWriter", async () => {
  await fc.assert(
    fc.property(uint64s(), (value) => {
      const bytes = new BinaryWriter().uint64(value).finish();
      const [bigintReader, exact, low, skipped] = [
        new ProtoReader(bytes),
        new ProtoReader(bytes),
        new ProtoReader(bytes),
        new ProtoReader(bytes),
      ];
      assert.equal(bigintReader.varint64(), value);
      assert.equal(low.varint32(), Number(value & 0xffffffffn));
      skipped.skip(0);
      for (const usedReader of [bigintReader, low, skipped]) assert.equal(usedReader.pos, bytes.length);
      if (value <= BigInt(Number.MAX_SAFE_INTEGER)) {
        assert.equal(exact.varintNumber(), Number(value));
        assert.equal(exact.pos, bytes.length);
      } else {
        throwsKind(() => exact.varintNumber(), "protocol");
      }
    }),
    { numRuns: 1000 },
  );
});

test("varint32() decodes a negative int32 encoded in 10 bytes", () => {
  const bytes = new BinaryWriter().int32(-2).finish();
  assert.equal(bytes.length, 10);
  assert.equal(new ProtoReader(bytes).varint32() | 0, -2);
});

test("int64() reads signed values", async () => {
  await fc.assert(fc.property(fc.bigInt({ min: -(2n ** 63n), max: 2n ** 63n - 1n }), (value) => {
    assert.equal(new ProtoReader(new BinaryWriter().int64(value).finish()).int64(), value);
  }));
});

test("non-minimal varints are accepted", () => {
  assert.equal(reader("8000").varint32(), 0);
  assert.equal(reader("ff8080808000").varint64(), 127n);
  assert.equal(reader("81808080808080808000").varintNumber(), 1);
  assert.equal(reader("80808080808080808001").varint64(), 2n ** 63n);
});

test("every read method rejects truncated varints and varints over 10 bytes", () => {
  const reads = ["varint32", "varint64", "varintNumber", "bool", "int64", "tag", "bytes", "enter"] as const;
  for (
    const hexDigits of [
      "",
      "80",
      "ffffff",
      "80808080",
      "8080808080",
      "ffffffffffffffffff",
      "8080808080808080808001",
    ]
  ) {
    for (const read of reads) {
      throwsKind(() => reader(hexDigits)[read](), "protocol", `${read} of ${hexDigits}`);
    }
    throwsKind(() => reader(hexDigits).skip(0), "protocol");
  }
});

test("bool() is true if any of the 64 bits is set", () => {
  assert.equal(reader("00").bool(), false);
  assert.equal(reader("8000").bool(), false);
  assert.equal(reader("01").bool(), true);
  assert.equal(reader("80808080808080808001").bool(), true);
});

test("tag() returns the field number and wire type, and rejects field 0", () => {
  assert.equal(reader("0a").tag(), (1 << 3) | 2);
  assert.equal(reader("f8ffffff0f").tag(), ((2 ** 29 - 1) << 3) >>> 0);
  for (const hexDigits of ["00", "02", "07"]) throwsKind(() => reader(hexDigits).tag(), "protocol");
});

test("double() reads little-endian values at unaligned offsets", () => {
  const input = new ProtoReader(parseHex("ff00000000000004c0ff").subarray(1));
  assert.equal(input.double(), -2.5);
  assert.equal(input.end - input.pos, 1);
  throwsKind(() => input.double(), "protocol");
  assert.equal(input.end - input.pos, 1);
});

test("bytes() returns a view of the field", () => {
  const source = parseHex("03aabbcc00");
  const input = new ProtoReader(source);
  const bytes = input.bytes();
  assert.deepEqual(bytes, Uint8Array.of(0xaa, 0xbb, 0xcc));
  assert.equal(bytes.buffer, source.buffer);
  assert.deepEqual(input.bytes(), new Uint8Array(0));
  throwsKind(() => input.bytes(), "protocol");
});

test("copyBytes() returns an exact-size copy for any length", () => {
  for (const length of [0, 1, 32, 33, 5_000]) {
    const encoded = bytesField(length);
    const copy = new ProtoReader(encoded).copyBytes();
    encoded.fill(0xee);
    assert.deepEqual([...copy], pattern(length));
    assert.equal(copy.buffer.byteLength, length);
  }
});

test("sharedBytes() copies fields into shared blocks of at most 8 KiB", async () => {
  const lengths = fc.array(fc.oneof(fc.integer({ min: 0, max: 300 }), fc.integer({ min: 0, max: 3_000 })), {
    maxLength: 80,
  });
  await fc.assert(fc.property(lengths, fc.boolean(), (sizes, isSharing) => {
    const encoded = concat(sizes.map(bytesField));
    const shared = new ProtoReader(encoded);
    if (isSharing) shared.startSharing();
    const fields = sizes.map(() => shared.sharedBytes());
    encoded.fill(0xee);
    for (const [i, field] of fields.entries()) {
      assert.deepEqual([...field], pattern(sizes[i] ?? 0));
      assert.equal(field.buffer.byteLength <= Math.max(8 * 1024, field.length), true);
      if (!isSharing) assert.equal(field.buffer.byteLength, field.length);
    }
    assert.equal(shared.pos, shared.end);
  }));
});

test("sharedBytes() never shares a block between messages", () => {
  const inner = concat([bytesField(10), bytesField(20)]);
  const input = new ProtoReader(
    concat([Uint8Array.of(inner.length), inner, Uint8Array.of(inner.length), inner]),
  );
  const blocks = [0, 1].map(() => {
    const outer = input.enter();
    input.startSharing();
    const [first, second] = [input.sharedBytes(), input.sharedBytes()];
    input.leave(outer);
    // Blocks are shared only in runtimes where that is faster than one allocation per field.
    const isShared = !("Bun" in globalThis);
    assert.equal(first.buffer === second.buffer, isShared);
    assert.equal(first.buffer.byteLength, isShared ? inner.length - 1 : first.length);
    return first.buffer;
  });
  assert.notEqual(blocks[0], blocks[1]);
});

test("sharedBytes() reads correctly after seeking backward", () => {
  const input = new ProtoReader(concat([bytesField(10), bytesField(20)]));
  input.pos = 11;
  input.startSharing();
  assert.deepEqual([...input.sharedBytes()], pattern(20));
  input.pos = 0;
  assert.deepEqual([...input.sharedBytes()], pattern(10));
});

/** A length-prefixed `bytes` field without its tag. */
function bytesField(length: number): Uint8Array<ArrayBuffer> {
  return new Uint8Array(new BinaryWriter().bytes(Uint8Array.from(pattern(length))).finish());
}

function pattern(length: number): number[] {
  return Array.from({ length }, (_, i) => (i * 31 + length) & 0xff);
}

function concat(parts: readonly Uint8Array[]): Uint8Array<ArrayBuffer> {
  return Uint8Array.from(parts.flatMap((part) => [...part]));
}

test("reads fail at the end of a nested message even if the buffer continues", () => {
  const input = reader("0001aa");
  const outer = input.enter();
  for (const read of ["varint32", "varint64", "bytes", "enter", "double", "bool"] as const) {
    throwsKind(() => input[read](), "protocol", read);
    input.pos = 1;
  }
  input.leave(outer);
  assert.deepEqual(input.bytes(), Uint8Array.of(0xaa));
});

test("bytes() returns a plain Uint8Array even if the input is a subclass such as Buffer", () => {
  class Chunk extends Uint8Array {}
  const chunk = Chunk.from([0, 2, 7, 8, 9]).subarray(1);
  const bytes = new ProtoReader(chunk).bytes();
  assert.equal(bytes.constructor, Uint8Array);
  assert.deepEqual(bytes, Uint8Array.of(7, 8));
  assert.equal(bytes.buffer, chunk.buffer);
});

test("a length prefix beyond the end of the input is rejected, not truncated to 32 bits", () => {
  for (
    const hexDigits of [
      "01",
      "02aa",
      "ffffffff0f00",
      "ffffffff07",
      "80808080808001aa",
      "ffffffffffffffffff01",
    ]
  ) {
    throwsKind(() => reader(hexDigits).bytes(), "protocol", hexDigits);
    throwsKind(() => reader(hexDigits).enter(), "protocol", hexDigits);
    throwsKind(() => reader(hexDigits).skip(2), "protocol", hexDigits);
  }
});

test("string() replaces malformed UTF-8 and keeps a byte order mark", () => {
  assert.equal(reader("03e282ac").string(), "€");
  assert.equal(reader("0161").string(), "a");
  assert.equal(reader("0261ff").string(), "a\ufffd");
  assert.equal(reader("03efbbbf").string(), "\ufeff");
});

test("enter() and leave() keep reads within nested messages", () => {
  // Field 1 { field 2 { varint 7, one unread byte }, field 3 }, followed by a trailing byte.
  const input = reader("0a06" + "12020799" + "18aa" + "05");
  assert.equal(input.tag(), 10);
  const outer = input.enter();
  assert.equal(input.tag(), 18);
  const middle = input.enter();
  assert.equal(input.end - input.pos, 2);
  assert.equal(input.varint32(), 7);
  throwsKind(() => input.varint32(), "protocol"); // 0x99 continues past the end of the message
  input.leave(middle);
  assert.equal(input.tag(), 24);
  input.leave(outer);
  assert.equal(input.varint32(), 5);
  assert.equal(input.pos, input.end);
});

test("enter() rejects a message longer than its parent", () => {
  const input = reader("02" + "05aa" + "bbbbbbbb");
  input.enter();
  throwsKind(() => input.enter(), "protocol");
});

test("skip() skips every wire type", () => {
  const bytes = new BinaryWriter().tag(1, 0).uint64(2n ** 64n - 1n).tag(2, 1).fixed64(1n).tag(3, 2).bytes(
    new Uint8Array(300),
  )
    .tag(4, 3).tag(5, 2).string("in a group").tag(6, 3).tag(6, 4).tag(4, 4).tag(7, 5).fixed32(1).tag(8, 0)
    .bool(true)
    .finish();
  const input = new ProtoReader(bytes);
  const fields: number[] = [];
  while (input.pos < input.end) {
    const tag = input.tag();
    fields.push(tag >>> 3);
    input.skip(tag);
  }
  assert.deepEqual(fields, [1, 2, 3, 4, 7, 8]);
  assert.equal(input.pos, bytes.length);
});

test("skip() rejects unknown wire types, mismatched or missing group ends, and excessive nesting", () => {
  for (const wireType of [4, 6, 7]) throwsKind(() => reader("00").skip(8 | wireType), "protocol");
  throwsKind(() => reader("14").skip((1 << 3) | 3), "protocol"); // group 1 closed as group 2
  throwsKind(() => reader("0801").skip((1 << 3) | 3), "protocol");
  reader("0b".repeat(99) + "0c".repeat(100)).skip((1 << 3) | 3);
  throwsKind(() => reader("0b".repeat(100) + "0c".repeat(101)).skip((1 << 3) | 3), "protocol");
});

test("a truncated message throws a protocol error unless it ends at a field boundary", () => {
  const message = new BinaryWriter().tag(1, 0).uint64(2n ** 40n).tag(2, 2).bytes(new Uint8Array(200)).tag(
    3,
    1,
  )
    .fixed64(5n)
    .tag(4, 5).fixed32(6).finish();
  const boundaries: number[] = [];
  for (let length = 0; length <= message.length; length++) {
    const input = new ProtoReader(message.subarray(0, length));
    const read = () => {
      while (input.pos < input.end) input.skip(input.tag());
    };
    try {
      read();
      boundaries.push(length);
      assert.equal(input.pos, length);
    } catch {
      input.pos = 0;
      throwsKind(read, "protocol");
    }
  }
  assert.equal(boundaries.length, 5);
});
