// SPDX-License-Identifier: Apache-2.0
// fast-check generators. Messages are built from their descriptors, so new fields are covered automatically.

import { create, type DescField, type DescMessage, type Message, ScalarType } from "@bufbuild/protobuf";
import { BinaryWriter, WireType } from "@bufbuild/protobuf/wire";
import * as fc from "fast-check";

const boundaryValues = fc.constantFrom(
  0n,
  1n,
  127n,
  128n,
  2n ** 32n,
  2n ** 53n - 1n,
  2n ** 53n,
  2n ** 63n,
  2n ** 64n - 1n,
);
const uint64 = fc.oneof(boundaryValues, fc.bigInt({ min: 0n, max: 2n ** 64n - 1n }));
const int64 = uint64.map((value) => BigInt.asIntN(64, value));
const uint32 = fc.oneof(
  fc.constantFrom(0, 1, 127, 128, 2 ** 32 - 1),
  fc.integer({ min: 0, max: 2 ** 32 - 1 }),
);
const int32 = uint32.map((value) => value | 0);

/** Byte strings, biased toward lengths at varint boundaries. */
export const arbitraryBytes: fc.Arbitrary<Uint8Array> = fc.oneof(
  fc.uint8Array({ maxLength: 12 }),
  fc.constantFrom(0, 1, 63, 64, 65, 127, 128, 300).map((length) => new Uint8Array(length).fill(length)),
);

const SCALARS: Partial<Record<ScalarType, fc.Arbitrary<unknown>>> = {
  [ScalarType.BOOL]: fc.boolean(),
  [ScalarType.BYTES]: arbitraryBytes,
  [ScalarType.DOUBLE]: fc.double({ noNaN: true }),
  [ScalarType.STRING]: fc.string({ unit: "grapheme", maxLength: 8 }),
  [ScalarType.UINT64]: uint64,
  [ScalarType.INT64]: int64,
  [ScalarType.UINT32]: uint32,
  [ScalarType.INT32]: int32,
};

/** `depth` limits nesting; `without` lists fields to omit. */
export function arbitraryMessage(
  desc: DescMessage,
  { depth = 3, without = [] as readonly string[] } = {},
): fc.Arbitrary<Message> {
  const values: Record<string, fc.Arbitrary<unknown>> = {};
  const choices = new Map<string, fc.Arbitrary<unknown>[]>();
  for (const field of desc.fields) {
    if (without.includes(field.localName)) continue;
    const value = arbitraryField(field, depth);
    if (value === undefined) continue;
    if (field.oneof === undefined) values[field.localName] = value;
    else {
      const cases = choices.get(field.oneof.localName) ?? [];
      cases.push(value.map((value) => ({ case: field.localName, value })));
      choices.set(field.oneof.localName, cases);
    }
  }
  for (const [name, cases] of choices) values[name] = fc.oneof(...cases);
  return fc.record(values, { requiredKeys: [] }).map((init) => create(desc, init));
}

function arbitraryField(field: DescField, depth: number): fc.Arbitrary<unknown> | undefined {
  if (field.fieldKind === "map") return undefined;
  const kind = field.fieldKind === "list" ? field.listKind : field.fieldKind;
  let element: fc.Arbitrary<unknown> | undefined;
  if (kind === "scalar" && field.scalar !== undefined) element = SCALARS[field.scalar];
  else if (kind === "enum" && field.enum !== undefined) {
    // Unknown enum values must round-trip too.
    element = fc.constantFrom(...field.enum.values.map(({ number }) => number), 77, -1);
  } else if (field.message !== undefined && depth > 0) {
    element = arbitraryMessage(field.message, { depth: depth - 1 });
  }
  if (element === undefined) return undefined;
  return field.fieldKind === "list" ? fc.array(element, { maxLength: 3 }) : element;
}

/** Fields of every wire type that kvproto does not define. */
export const unknownFields: fc.Arbitrary<Uint8Array> = fc.constantFrom(
  new Uint8Array(),
  new BinaryWriter().tag(500, WireType.Varint).uint64(2n ** 64n - 1n).finish(),
  new BinaryWriter().tag(501, WireType.LengthDelimited).bytes(new Uint8Array(200)).finish(),
  new BinaryWriter().tag(502, WireType.Bit32).fixed32(7).finish(),
  new BinaryWriter().tag(503, WireType.Bit64).fixed64(7n).finish(),
  new BinaryWriter().tag(504, WireType.StartGroup).tag(1, WireType.Varint).uint32(1)
    .tag(504, WireType.EndGroup).finish(),
);

/** Strips `$typeName`, `$unknown` and undefined fields from a message. */
export function toPlainObject(value: unknown): unknown {
  if (Array.isArray(value)) return value.map(toPlainObject);
  if (typeof value !== "object" || value === null || value instanceof Uint8Array) return value;
  const definedEntries = Object.entries(value).filter(([name, inner]) =>
    !name.startsWith("$") && inner !== undefined
  );
  return Object.fromEntries(definedEntries.map(([name, inner]) => [name, toPlainObject(inner)]));
}

/** Keys biased toward shared prefixes, the empty key, and the bytes 0x00, 0x01, 0xfe and 0xff. */
export function keys(maxLength = 20): fc.Arbitrary<Uint8Array> {
  const byte = fc.oneof(
    fc.constantFrom(0x00, 0x01, 0x61, 0x7f, 0x80, 0xfe, 0xff),
    fc.integer({ min: 0, max: 255 }),
  );
  return fc.array(byte, { maxLength }).map((bytes) => Uint8Array.from(bytes));
}

/** Strings biased toward NUL, non-ASCII and astral characters. */
export function texts(): fc.Arbitrary<string> {
  const unit = fc.oneof(
    fc.constantFrom("\0", "a", "\x7f", "é", "€", "😀", "\uffff"),
    fc.string({ unit: "binary" }),
  );
  return fc.array(unit, { maxLength: 20 }).map((units) => units.join(""));
}
