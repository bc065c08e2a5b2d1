// SPDX-License-Identifier: Apache-2.0

import { nameOf, utf8Decode, utf8Encode } from "../bytes/utf8.ts";
import { TikvError } from "../errors.ts";
import type { Codec } from "./codec.ts";

/**
 * Encodes values as UTF-8 JSON.
 *
 * Lossy in the same way as `JSON.stringify()`: a `Date` becomes a string; a `Map`, `Set` or error becomes
 * `{}`; a typed array becomes an object with numeric keys; `NaN` and infinities become `null`; -0 becomes 0;
 * a class instance becomes a plain object. `undefined`, functions and symbols are omitted from objects and
 * become `null` in arrays. A `bigint`, a circular reference or a value with no JSON representation is a
 * `TypeError`. Use {@linkcode structured} for richer data.
 *
 * `T` is not validated at runtime. Invalid JSON is a `codec` error whose `cause` is the parser's error; only
 * the cause may quote stored data.
 */
export function json<T>(): Codec<T> {
  return {
    encode(value: T): Uint8Array {
      const text: string | undefined = JSON.stringify(value);
      if (text === undefined) {
        throw new TypeError(`Cannot encode ${nameOf(value)} as JSON: it has no JSON representation`);
      }
      return utf8Encode(text);
    },
    decode(encoded: Uint8Array): T {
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
}
