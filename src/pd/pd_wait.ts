// SPDX-License-Identifier: Apache-2.0

import { nextWaitMs } from "../async/operation/backoff.ts";
import type { Operation } from "../async/operation/operation.ts";

/**
 * Backs off before a PD retry. The delay stays short, because callers with earlier deadlines may have joined
 * the same single-flight request.
 */
export function waitBeforeRetry(operation: Operation, cause: unknown): Promise<void> {
  const { random } = operation.environment;
  const maxMs = nextWaitMs(LONGEST, { attempts: 0, lastMs: 0, random });
  return operation.backoffs.wait("pdRPC", cause, { maxMs });
}

/** The first delay of client-go's `BoPDRPC`, which grows to 3 s there. */
const LONGEST = { baseMs: 500, capMs: 500, jitter: "equal", exhausted: "connection" } as const;
