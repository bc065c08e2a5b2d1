// SPDX-License-Identifier: Apache-2.0

import { readCbor } from "./cbor_read.ts";
import { writeCbor } from "./cbor_write.ts";
import type { Codec } from "./codec.ts";
import { type SchemaCodec, schemaCodec, type SchemaOptions } from "./schema_codec.ts";
import type { StandardSchema } from "./standard_schema.ts";

/** Like `json(schema)`, in the structured format, which preserves types such as `Date` and `bigint`. */
export function structured<I, O>(schema: StandardSchema<I, O>, options?: SchemaOptions<O>): SchemaCodec<I, O>;
/**
 * Encodes JSON types plus `undefined`, `bigint`, `NaN`, infinities, -0, `Date`, `Map`, `Set`, `RegExp`,
 * errors, `ArrayBuffer`, typed arrays, sparse arrays, and shared or circular references.
 *
 * Functions, symbols and class instances throw a `TypeError` with their path. Errors keep their name,
 * message, stack and cause, but not other fields or a custom class. A typed array stores only its own bytes,
 * not its whole buffer. `T` is not validated at runtime.
 *
 * The format is the same in every runtime: the version byte 0x01, then one definite-length CBOR item (RFC
 * 8949) with registered tags; see `docs/reference/structured-values.md`. Other input is a `codec` error, and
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
export function structured<T>(): Codec<T>;
export function structured(schema?: StandardSchema, options?: SchemaOptions<unknown>): Codec<unknown> {
  return schema === undefined && options === undefined
    ? { ...CBOR_FORMAT }
    : schemaCodec(CBOR_FORMAT, schema as StandardSchema, options);
}

const CBOR_FORMAT: Codec<unknown> = {
  encode: (value) => writeCbor(value),
  decode: (encoded) => readCbor(encoded),
};
