// SPDX-License-Identifier: Apache-2.0

import { serverError } from "../plan/server_error.ts";

export { serverError } from "../plan/server_error.ts";

/** Throws if a response's `error` field is set. */
export function assertNoError(method: string, text: string): void {
  if (text !== "") throw serverError(method, text);
}

/** The fields of `kvrpcpb.KeyError` that raw responses use. */
interface PairError {
  readonly retryable?: string | undefined;
  readonly abort?: string | undefined;
}

/**
 * Throws if a pair has an error. TiKV reports a failed read as a single pair with only `error` set, which
 * must not be mistaken for an entry.
 */
export function assertNoPairError(method: string, error: PairError | undefined): void {
  if (error === undefined) return;
  const text = [error.abort, error.retryable].find((part) => part !== undefined && part !== "");
  throw serverError(method, text ?? "an error without a message");
}
