// SPDX-License-Identifier: Apache-2.0

import {
  type BoundsInput,
  copyRange,
  createRange,
  isPrefixInput,
  type KeyRange,
  type PrefixInput,
} from "../bytes/key_range.ts";
import { toBytesCopy } from "../bytes/ownership.ts";

/**
 * Converts values to and from bytes: `decode(encode(value))` equals `value`.
 *
 * `encode` throws a `TypeError` or `RangeError` for a value that it cannot represent; `decode` throws a
 * `codec` error for malformed bytes.
 */
export interface Codec<T> {
  /** Encodes a value. */
  encode(value: T): Uint8Array;
  /** Decodes bytes produced by `encode`. */
  decode(bytes: Uint8Array): T;
}

/** A codec that can be used for keys. */
export interface KeyCodec<T> extends Codec<T> {
  /**
   * Whether the encoding preserves order. If not, `{ start, end }` ranges are rejected; single keys and
   * whole-view scans still work.
   */
  readonly ordered: boolean;
}

/**
 * A key codec with prefixes of type `P`: the first characters of a string, the first items of a
 * tuple. Every key is also a prefix, so `P` includes `T`.
 */
export interface PrefixKeyCodec<T, P = T> extends KeyCodec<T> {
  /**
   * Returns the range of keys that start with `prefix`. A prefix used as a bound in `{ start, end }` is
   * encoded as the start of this range.
   */
  rangeOfPrefix(prefix: P): KeyRange;
}

/** The value type of a codec. */
export type ValueOf<C> = C extends Codec<infer T> ? T : never;

/** The prefix type of a key codec; `never` if it does not support prefixes. */
export type PrefixOf<C> = C extends { rangeOfPrefix(prefix: infer P): KeyRange } ? P : never;

/** The type of range bounds for a key codec. */
export type BoundOf<C> = C extends { rangeOfPrefix(prefix: infer P): KeyRange } ? P : ValueOf<C>;

/** A range over keys of a codec: `{ prefix }` or `{ start, end }`. */
export type RangeInputOf<C> = PrefixInput<PrefixOf<C>> | BoundsInput<BoundOf<C>>;

/**
 * Encodes a range of typed keys as byte bounds.
 *
 * In addition to the checks on byte ranges, throws a `TypeError` for `{ prefix }` if the codec has no
 * prefixes, and for bounds if it does not preserve order.
 */
export function toKeyRange<C extends KeyCodec<unknown>>(codec: C, input: RangeInputOf<C>): KeyRange {
  const keys: KeyCodec<unknown> & Partial<PrefixKeyCodec<unknown, unknown>> = codec;
  if (isPrefixInput<unknown, unknown>(input)) {
    if (keys.rangeOfPrefix === undefined) {
      throw new TypeError("Cannot use the range: this key codec has no prefixes, expected { start, end }");
    }
    return copyRange(keys.rangeOfPrefix(input.prefix));
  }
  return createRange(encodeBound(keys, input.start), encodeBound(keys, input.end));
}

function encodeBound(
  keys: KeyCodec<unknown> & Partial<PrefixKeyCodec<unknown, unknown>>,
  bound: unknown,
): Uint8Array {
  if (bound === undefined) return new Uint8Array(0);
  if (!keys.ordered) {
    throw new TypeError(
      "Cannot use the range: this key codec does not preserve order, so bounds have no meaning",
    );
  }
  return toBytesCopy(keys.rangeOfPrefix === undefined ? keys.encode(bound) : keys.rangeOfPrefix(bound).start);
}
