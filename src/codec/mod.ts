// SPDX-License-Identifier: Apache-2.0

/**
 * Codecs convert keys and values to and from the bytes that TiKV stores.
 *
 * A typed view takes a key codec and a value codec. This entry point exports them without the client, for
 * tools that handle the same data. Order-preserving key codecs support range scans over typed keys.
 *
 * @example Order-preserving key encoding
 * ```ts
 * import assert from "node:assert/strict";
 * import { json, tuple } from "@tikv/client/codec";
 *
 * const eventKey = tuple<[day: string, seq: bigint]>();
 * const keys = [eventKey.encode(["2026-08-21", 10n]), eventKey.encode(["2026-08-21", 9n])];
 * const text = (key: Uint8Array) => String.fromCharCode(...key); // compares like the bytes
 * keys.sort((a, b) => text(a) < text(b) ? -1 : 1);
 * assert.deepEqual(keys.map((key) => eventKey.decode(key)[1]), [9n, 10n]);
 *
 * const user = json<{ name: string }>();
 * assert.deepEqual(user.decode(user.encode({ name: "Ada" })), { name: "Ada" });
 * ```
 *
 * @module
 */

export type {
  /** The range bound type of a key codec. */
  BoundOf,
  /** Converts values to and from bytes. */
  Codec,
  /** A codec that can be used for keys. */
  KeyCodec,
  /** A key codec with prefixes of type `P`. */
  PrefixKeyCodec,
  /** The prefix type of a key codec. */
  PrefixOf,
  RangeInputOf,
  /** The value type of a codec. */
  ValueOf,
} from "./codec.ts";
export { toKeyRange } from "./codec.ts";
export { DecodeError } from "./decode_error.ts";
export type { DecodeErrorOptions } from "./decode_error.ts";
export { json } from "./json.ts";
export type { SchemaCodec, SchemaOptions } from "./schema_codec.ts";
export type { SchemaIssue, SchemaResult, StandardSchema } from "./standard_schema.ts";
export { ValidationError } from "./standard_schema.ts";
export { boolean, bytes, float64, int64, uint64, utf8 } from "./scalars.ts";
export { structured } from "./structured.ts";
export type { TupleItem, TuplePrefix } from "./tuple.ts";
export { tuple } from "./tuple.ts";
export type {
  /** A range given as a start and an end. */
  BoundsInput,
  /** The keys from `start` (inclusive) to `end` (exclusive). */
  KeyRange,
  /** All keys with a prefix. */
  PrefixInput,
} from "../bytes/key_range.ts";
export type {
  /** A key or raw value. */
  KeyInput,
} from "../bytes/utf8.ts";
