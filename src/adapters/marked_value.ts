// SPDX-License-Identifier: Apache-2.0
// Earlier releases of the Keyv and rate limiter adapters ignored a prefix option, so reads fall back to the
// keys that those releases used. Instances without the option still write such keys, so new values carry a
// marker that excludes them from the fallback.
//
// The marker is CBOR's "shareable" tag: every release can decode it, and no earlier one wrote it on a
// primitive. Objects stay unmarked, because the tag would renumber their shared references.

import { startsWith } from "../bytes/compare.ts";
import { concatBytes } from "../bytes/concat.ts";
import { MAJOR, TAG, VERSION } from "../codec/cbor_tags.ts";
import type { Codec } from "../codec/codec.ts";
import { structured } from "../codec/structured.ts";

/** A value. If `isLegacy`, it has no marker, and the legacy key fallback may read and delete it. */
export interface MarkedValue<T> {
  readonly value: T;
  readonly isLegacy: boolean;
}

/** A structured codec that adds the marker. */
export function markedValueCodec<T>(): Codec<MarkedValue<T>> {
  const baseCodec = structured<T>();
  return {
    encode: ({ value, isLegacy }) => {
      const encoded = baseCodec.encode(value);
      return isLegacy || isObject(value) ? encoded : concatBytes(MARKER_PREFIX, encoded.subarray(1));
    },
    decode: (encoded) => {
      const value = baseCodec.decode(encoded);
      return { value, isLegacy: isObject(value) || !startsWith(encoded, MARKER_PREFIX) };
    },
  };
}

function isObject(value: unknown): boolean {
  return typeof value === "object" && value !== null;
}

const MARKER_PREFIX = Uint8Array.of(VERSION, MAJOR.tag << 5 | 24, TAG.shared);
