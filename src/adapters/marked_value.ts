// SPDX-License-Identifier: Apache-2.0
// Keyv and the rate limiter fall back to the keys that earlier releases used while they ignored an option. Other
// instances still own such keys, so new values carry a mark that excludes them from the fallback.
//
// The mark is CBOR's "shareable" tag, which every release reads and none wrote on a primitive. Objects stay unmarked,
// because the tag would renumber their references.

import { startsWith } from "../bytes/compare.ts";
import { concatBytes } from "../bytes/concat.ts";
import { MAJOR, TAG, VERSION } from "../codec/cbor_tags.ts";
import type { Codec } from "../codec/codec.ts";
import { structured } from "../codec/structured.ts";

/** A value, and whether a fallback may read and delete it. */
export interface MarkedValue<T> {
  readonly value: T;
  readonly isLegacy: boolean;
}

/** Structured values with the mark. */
export function markedValues<T>(): Codec<MarkedValue<T>> {
  const plain = structured<T>();
  return {
    encode: ({ value, isLegacy }) => {
      const encoded = plain.encode(value);
      return isLegacy || isObject(value) ? encoded : concatBytes(MARKED, encoded.subarray(1));
    },
    decode: (encoded) => {
      const value = plain.decode(encoded);
      return { value, isLegacy: isObject(value) || !startsWith(encoded, MARKED) };
    },
  };
}

function isObject(value: unknown): boolean {
  return typeof value === "object" && value !== null;
}

const MARKED = Uint8Array.of(VERSION, MAJOR.tag << 5 | 24, TAG.shared);
