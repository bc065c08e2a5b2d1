// SPDX-License-Identifier: Apache-2.0

import type { Operation } from "../async/operation/operation.ts";
import type { PdOperationCall } from "./connection/link.ts";

/**
 * Runs one PD call of a long operation with its own timeout. The call must be idempotent: a lost response
 * leaves the operation undetermined only if no retry succeeds.
 */
export async function pdStep<T>(
  operation: Operation,
  timeoutMs: number,
  work: (call: PdOperationCall) => Promise<T>,
): Promise<T> {
  const step = operation.fork({ deadline: operation.deadline.within(timeoutMs), isolatesUndetermined: true });
  try {
    return await work({ operation: step, deadline: step.deadline });
  } catch (error) {
    if (step.uncertainty !== undefined) operation.markUndetermined(step.uncertainty);
    throw error;
  } finally {
    operation.join(step);
  }
}
