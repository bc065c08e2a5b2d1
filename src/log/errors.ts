// SPDX-License-Identifier: Apache-2.0

import { DecodeError, type DecodeErrorOptions } from "../codec/decode_error.ts";
import { type RetryAdvice, SnapshotTooOldError, type SnapshotTooOldErrorOptions } from "../errors.ts";

/** An entry of a log cannot be decoded. `kind` is `codec`. */
export class LogDecodeError extends DecodeError {
  /** The position of the entry. Pass it as `after` to skip the entry. */
  readonly position: string;

  /** Creates the error. */
  constructor(message: string, { position, ...options }: DecodeErrorOptions & { readonly position: string }) {
    super(message, options);
    this.position = position;
  }
}

/**
 * Entries that a reader has not received were trimmed. `kind` is `snapshot-too-old`. To continue without them,
 * use `position`: later entries can share the timestamp in `safePoint`.
 */
export class LogTrimmedError extends SnapshotTooOldError {
  /** Always `never`: another attempt would fail in the same way. */
  override readonly retry: RetryAdvice = "never";
  /** The position of the last trimmed entry. Pass it as `after` to resume at the oldest remaining one. */
  readonly position: string;

  /** Creates the error. */
  constructor(message: string, options: SnapshotTooOldErrorOptions & { readonly position: string }) {
    super(message, options);
    this.position = options.position;
  }
}
