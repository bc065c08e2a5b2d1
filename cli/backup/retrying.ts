// SPDX-License-Identifier: Apache-2.0

import { setTimeout as delay } from "node:timers/promises";
import { TikvError } from "../../mod.ts";
import { warn } from "../terminal/log.ts";

interface RetryOptions {
  readonly operationName: string;
  readonly signal: AbortSignal;
  /** Checked after each failure. If it returns true, the failure is final. */
  readonly hasExpired?: () => boolean;
}

/** Retries an idempotent operation during cluster outages, as the change feed does. */
export async function withRetry<T>(
  work: () => Promise<T>,
  { operationName, signal, hasExpired }: RetryOptions,
): Promise<T> {
  for (;;) {
    try {
      return await work();
    } catch (error) {
      signal.throwIfAborted();
      if (!TikvError.is(error) || (error.retry !== "call" && error.kind !== "undetermined")) throw error;
      if (hasExpired?.()) throw error;
      warn(`${operationName} is stalled, retrying: ${error.message}`);
      await delay(BACKOFF_MS);
    }
  }
}

/** How long `backup --once` and `restore` wait without progress. */
export const STALL_TIMEOUT_MS = 3_600_000;
const BACKOFF_MS = 1_000;
