// SPDX-License-Identifier: Apache-2.0

import { describeType, utf8Decode, utf8Encode } from "../bytes/utf8.ts";
import { TikvError } from "../errors.ts";
import type { Codec } from "./codec.ts";
import { type SchemaCodec, schemaCodec, type SchemaOptions } from "./schema_codec.ts";
import type { StandardSchema } from "./standard_schema.ts";

/**
 * Encodes values as UTF-8 JSON, validated by a Standard Schema (Zod, Valibot, ArkType) on every write and read.
 *
 * A write stores the schema's output, or throws a `ValidationError` with its issues. The schema must be
 * synchronous and accept its own output unchanged. Existing JSON is version 1; `upgrades` adds versions.
 */
export function json<I, O>(schema: StandardSchema<I, O>, options?: SchemaOptions<O>): SchemaCodec<I, O>;
/**
 * Encodes values as UTF-8 JSON.
 *
 * Lossy in the same way as `JSON.stringify()`: a `Date` becomes a string; a `Map`, `Set` or error becomes
 * `{}`; a typed array becomes an object with numeric keys; `NaN` and infinities become `null`; -0 becomes 0;
 * a class instance becomes a plain object. `undefined`, functions and symbols are omitted from objects and
 * become `null` in arrays. A `bigint`, a circular reference or a value with no JSON representation is a
 * `TypeError`. Use {@linkcode structured} for richer data.
 *
 * `T` is not validated without a schema. Invalid JSON is a `codec` error whose `cause` is the parser's error; only
 * the cause may quote stored data.
 */
export function json<T>(): Codec<T>;
export function json(schema?: StandardSchema, options?: SchemaOptions<unknown>): Codec<unknown> {
  return schema === undefined && options === undefined
    ? { ...JSON_FORMAT }
    : schemaCodec(JSON_FORMAT, schema as StandardSchema, options);
}

const JSON_FORMAT: Codec<unknown> = {
  encode(value: unknown): Uint8Array {
    const text: string | undefined = JSON.stringify(value);
    if (text === undefined) {
      throw new TypeError(`Cannot encode ${describeType(value)} as JSON: it has no JSON representation`);
    }
    return utf8Encode(text);
  },
  decode(encoded: Uint8Array): unknown {
    const text = utf8Decode(encoded);
    try {
      return JSON.parse(text);
    } catch (cause) {
      throw new TikvError("codec", `Cannot decode ${encoded.length} bytes as JSON: they are malformed`, {
        cause,
      });
    }
  },
};
