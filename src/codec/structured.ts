// SPDX-License-Identifier: Apache-2.0

import { readCbor } from "./cbor_read.ts";
import { writeCbor } from "./cbor_write.ts";
import type { Codec } from "./codec.ts";

/**
 * Encodes JSON types plus `undefined`, `bigint`, `NaN`, infinities, -0, `Date`, `Map`, `Set`, `RegExp`,
 * errors, `ArrayBuffer`, typed arrays, sparse arrays, and shared or circular references.
 *
 * Functions, symbols and class instances throw a `TypeError` with their path. Errors keep their name,
 * message, stack and cause, but not other fields or a custom class. A typed array stores only its own bytes,
 * not its whole buffer. `T` is not validated at runtime.
 *
 * The format is the same in every runtime: the version byte 0x01, then one definite-length CBOR item (RFC
 * 8949) with registered tags; see `docs/structured-values.md`. Other input is a `codec` error, and
 * declared lengths are checked against the input before allocating. Nesting beyond 1,000 levels is a
 * `RangeError`.
 *
 * @example Round-trip dates, sets and bigints
 * ```ts
 * import assert from "node:assert/strict";
 * import { structured } from "@tikv/client/codec";
 *
 * const order = structured<{ at: Date; tags: Set<string>; cents: bigint }>();
 * const stored = order.encode({ at: new Date(0), tags: new Set(["new"]), cents: 1999n });
 * assert.deepEqual(order.decode(stored), { at: new Date(0), tags: new Set(["new"]), cents: 1999n });
 * ```
 */
export function structured<T>(): Codec<T> {
  return {
    encode: (value: T): Uint8Array => writeCbor(value),
    decode: (encoded: Uint8Array): T => readCbor(encoded) as T,
  };
}
