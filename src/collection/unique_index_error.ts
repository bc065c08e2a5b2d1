// SPDX-License-Identifier: Apache-2.0

import { KeyExistsError, type KeyExistsErrorOptions } from "../errors.ts";
import type { SkippedRecord } from "./types.ts";

/** Options of a new {@linkcode UniqueIndexError}. */
export interface UniqueIndexErrorOptions extends KeyExistsErrorOptions {
  /** The name of the index. */
  readonly index: string;
  /** The records that `reindex()` could not index. */
  readonly skipped?: readonly SkippedRecord[] | undefined;
}

/**
 * Another record has the same value in a unique index. `kind` is `key-exists`, and `key` is the index key.
 */
export class UniqueIndexError extends KeyExistsError {
  /** The name of the index, as in the definition. */
  readonly index: string;
  /** The records that `reindex()` could not index. Not enumerable, which keeps keys out of logs. */
  declare readonly skipped?: readonly SkippedRecord[] | undefined;

  /** Creates the error. */
  constructor(message: string, options: UniqueIndexErrorOptions) {
    super(message, options);
    this.name = "UniqueIndexError";
    this.index = options.index;
    Object.defineProperty(this, "skipped", { value: options.skipped });
  }
}
