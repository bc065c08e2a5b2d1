// SPDX-License-Identifier: Apache-2.0

import * as fc from "fast-check";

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
