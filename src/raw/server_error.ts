// SPDX-License-Identifier: Apache-2.0

import { serverError } from "../plan/server_error.ts";

export { serverError } from "../plan/server_error.ts";

/** Throws when an answer has an error text. */
export function assertNoError(method: string, text: string): void {
  if (text !== "") throw serverError(method, text);
}

/** An error of a single pair of an answer, as far as raw answers use it. */
interface PairError {
  readonly retryable?: string | undefined;
  readonly abort?: string | undefined;
}

/**
 * Throws when a pair of an answer has an error. A store that could not read at all answers with
 * one pair that has nothing else, so it must not be taken for an entry.
 */
export function assertNoPairError(method: string, error: PairError | undefined): void {
  if (error === undefined) return;
  const text = [error.abort, error.retryable].find((part) => part !== undefined && part !== "");
  throw serverError(method, text ?? "an error without a message");
}
