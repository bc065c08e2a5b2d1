// SPDX-License-Identifier: Apache-2.0

import { copyBytes } from "../bytes/concat.ts";
import { TikvError, type TikvErrorOptions } from "../errors.ts";

/** Options of a new {@linkcode DecodeError}. */
export interface DecodeErrorOptions extends TikvErrorOptions {
  /** The key, including the prefixes of its views. */
  readonly key: Uint8Array;
  /** The stored value. */
  readonly value: Uint8Array;
}

/** A stored value cannot be decoded. `kind` is `codec`, and `cause` is the parser's or codec's error. */
export class DecodeError extends TikvError<"codec"> {
  /** The key, including the prefixes of its views. Not enumerable, which keeps it out of logs. */
  declare readonly key: Uint8Array;
  /** The bytes that failed to decode. Not enumerable. */
  declare readonly value: Uint8Array;

  /** Creates the error. */
  constructor(message: string, { key, value, ...options }: DecodeErrorOptions) {
    super("codec", message, options);
    this.name = "DecodeError";
    Object.defineProperties(this, { key: { value: copyBytes(key) }, value: { value: copyBytes(value) } });
  }
}
