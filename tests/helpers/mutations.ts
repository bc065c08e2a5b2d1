// SPDX-License-Identifier: Apache-2.0
// Seeded byte mutations for fuzzing parsers.

import { concatBytes } from "../../src/bytes/concat.ts";
import type { SeededRandom } from "../../src/testing/mod.ts";

/** Picks a sample and applies one to four mutations. */
export function randomMutation(random: SeededRandom, samples: readonly Uint8Array[]): Uint8Array {
  let bytes: Uint8Array = random.pick(samples);
  for (let i = random.int(4); i >= 0; i--) bytes = mutateOnce(random, bytes, random.pick(samples));
  return bytes;
}

function mutateOnce(random: SeededRandom, bytes: Uint8Array, other: Uint8Array): Uint8Array {
  const offset = random.int(bytes.length + 1);
  const end = Math.min(bytes.length, offset + random.int(8));
  const before = bytes.subarray(0, offset);
  switch (random.int(7)) {
    case 0:
      return before.slice();
    case 1:
      return concatBytes(before, bytes.subarray(end));
    case 2:
      return concatBytes(before, bytes.subarray(offset, end), bytes.subarray(offset));
    case 3:
      return concatBytes(before, other.subarray(random.int(other.length + 1)));
    case 4:
      return concatBytes(before, Uint8Array.of(random.pick(INTERESTING_BYTES)), bytes.subarray(offset));
    case 5: {
      // Length prefixes are often four bytes.
      const large = Uint8Array.from({ length: 4 }, () => random.pick(INTERESTING_BYTES));
      return concatBytes(before, large, bytes.subarray(offset + 4));
    }
    default: {
      const copy = bytes.slice();
      if (offset < copy.length) copy[offset] = (copy[offset] ?? 0) ^ (1 << random.int(8));
      return copy;
    }
  }
}

/** Numeric boundary values and syntax characters. */
const INTERESTING_BYTES: readonly number[] = [
  0,
  1,
  0x7f,
  0x80,
  0xfe,
  0xff,
  ...new TextEncoder().encode('\n\r"\\,:[]{}-%@?'),
];
