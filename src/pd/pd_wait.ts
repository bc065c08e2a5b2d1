// SPDX-License-Identifier: Apache-2.0

import { nextWaitMs } from "../async/operation/backoff.ts";
import type { Operation } from "../async/operation/operation.ts";

/**
 * Waits before PD is asked again. Never for long: others may have joined a question since, who have less time
 * than whoever asked it first.
 */
export function waitBeforeRetry(operation: Operation, cause: unknown): Promise<void> {
  const { random } = operation.environment;
  const maxMs = nextWaitMs(LONGEST, { attempts: 0, lastMs: 0, random });
  return operation.backoffs.wait("pdRPC", cause, { maxMs });
}

/** The first wait of client-go for PD (`BoPDRPC`), whose later ones are up to 3 s. */
const LONGEST = { baseMs: 500, capMs: 500, jitter: "equal", exhausted: "connection" } as const;
