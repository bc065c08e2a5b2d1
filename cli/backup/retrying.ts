// SPDX-License-Identifier: Apache-2.0

import { setTimeout as delay } from "node:timers/promises";
import { TikvError } from "../../mod.ts";
import { warn } from "../terminal/log.ts";

/** Retries an idempotent operation during cluster outages, as the change feed does. */
export async function withRetry<T>(
  work: () => Promise<T>,
  { operationName, signal }: { readonly operationName: string; readonly signal: AbortSignal },
): Promise<T> {
  for (;;) {
    try {
      return await work();
    } catch (error) {
      signal.throwIfAborted();
      if (!TikvError.is(error) || (error.retry !== "call" && error.kind !== "undetermined")) throw error;
      warn(`${operationName} is stalled, retrying: ${error.message}`);
      await delay(BACKOFF_MS);
    }
  }
}

const BACKOFF_MS = 1_000;
