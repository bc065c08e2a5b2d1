// SPDX-License-Identifier: Apache-2.0

import { type ErrorKind, TikvError } from "../../errors.ts";

/** Returns whether a failed region or store lookup is not retryable. */
export function isFinalMetaError(error: unknown): boolean {
  // Any other error class is a programming error.
  return !TikvError.is(error) || FINAL.has(error.kind);
}

const FINAL: ReadonlySet<ErrorKind> = new Set<ErrorKind>([
  "closed",
  "misuse",
  "unsupported",
  "protocol",
  // Region boundaries that cannot be decoded will not decode on a retry either.
  "codec",
  "mixed-mode",
  "keyspace-not-found",
  "cluster-mismatch",
  "tls",
]);
