// SPDX-License-Identifier: Apache-2.0

import { tmpdir } from "node:os";
import { TikvError } from "../../mod.ts";

/**
 * Describes the I/O error of a `SpillFile` in the terms of the command line, which has no `spillDirectory`.
 * Undefined for any other error.
 */
export function describeSpillError(error: unknown): string | undefined {
  if (!TikvError.is(error) || error.kind !== "misuse") return undefined;
  const { cause } = error;
  if (!(cause instanceof Error) || TikvError.is(cause)) return undefined;
  return `could not sort the log in TMPDIR ("${tmpdir()}"): ${cause.message}`;
}
