// SPDX-License-Identifier: Apache-2.0

import { nameOf, utf8Decode, utf8Encode } from "../bytes/utf8.ts";
import { TikvError } from "../errors.ts";
import type { Codec } from "./codec.ts";

/**
 * Values as JSON text in UTF-8, which every other program can read.
 *
 * What JSON cannot say is lost without an error, as with `JSON.stringify()`: a `Date` comes back as a string; a
 * `Map`, a `Set` and an error as `{}`; a typed array as an object with numbers as names; `NaN` and the infinities
 * as `null`, -0 as 0; an object of a class as a plain one. Fields that are `undefined`, a function or a symbol are left
 * out, and such items of an array are `null`. A `bigint`, an object within itself, and a value without any JSON text
 * are a `TypeError`. {@linkcode structured} keeps all of that.
 *
 * `T` is the caller's word: what was written by others is not checked against it. Bytes that are no JSON are a
 * `codec` error with the parser's error as its `cause`; only that one may quote the stored text.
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
