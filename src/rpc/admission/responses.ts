// SPDX-License-Identifier: Apache-2.0
// What the errors in a response mean for the measurement of a store's queue. See `docs/contributing/admission.md`.

import { firstErrorOf } from "../commands/error_fields.ts";
import type { Permit } from "./lane_request.ts";

interface ResponseErrors {
  readonly regionError?: unknown;
  readonly error?: unknown;
  readonly errors?: readonly unknown[];
}

/** Whether its latency is that of the queue. A read that meets a lock has usually waited like any other, but an invalid request has not. */
export function isMeasurable(permit: Permit, response: unknown): boolean {
  const { error } = response as ResponseErrors;
  return isServed(permit, response) && !(error && permit.flow.hasSkippedQueue(permit));
}

/** Whether a late response shows that the store did the work. TiKV reports some expired reads as an error string or a key error. */
export function isSuccess(permit: Permit, response: unknown): boolean {
  return isServed(permit, response) && firstErrorOf(response) === undefined;
}

/** A region error or a write conflict may have skipped a part of the queue, and a lock wait is no part of it. */
function isServed({ command: { quirks } }: Permit, response: unknown): boolean {
  const { regionError, errors } = response as ResponseErrors;
  return regionError === undefined && !errors?.length && quirks.hasWaitedForLock?.(response) !== true;
}
