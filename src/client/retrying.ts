// SPDX-License-Identifier: Apache-2.0

import { Sleeper } from "../async/time/sleeper.ts";
import { type ErrorKind, kindOf } from "../errors.ts";
import { getInternals } from "./internals.ts";

export interface RetryTask {
  readonly client: object;
  /** The name in log messages: a constant, which all tasks of one kind share. */
  readonly name: string;
  readonly signal: AbortSignal;
}

/**
 * Runs a step until it succeeds, with backoff. Logs a failure at most once a minute per client and name. Returns
 * undefined if the signal aborts first. Throws only non-retryable errors.
 */
export async function retryWithBackoff<T>(
  { client, name, signal }: RetryTask,
  step: () => Promise<T>,
): Promise<T | undefined> {
  const { warn, closing, environment: { clock, random } } = getInternals(client);
  for (let backoffMs = BASE_BACKOFF_MS;; backoffMs = Math.min(backoffMs * 2, MAX_BACKOFF_MS)) {
    try {
      return await step();
    } catch (error) {
      if (signal.aborted) return undefined;
      if (PERMANENT_ERRORS.has(kindOf(error))) throw error;
      const warnedAt = WARNED_AT.get(closing ?? client) ?? new Map<string, number>();
      if (clock.now() - (warnedAt.get(name) ?? -Infinity) >= WARNING_INTERVAL_MS) {
        WARNED_AT.set(closing ?? client, warnedAt.set(name, clock.now()));
        warn(`${name} failed and will be retried`, error);
      }
    }
    await new Sleeper(clock).wait(backoffMs * (0.5 + random.next() / 2), signal);
    if (signal.aborted) return undefined;
  }
}

/** The time of the last warning per name. Keyed by the closing signal, which a client shares with its views. */
const WARNED_AT = new WeakMap<object, Map<string, number>>();
const WARNING_INTERVAL_MS = 60_000;
const BASE_BACKOFF_MS = 100;
const MAX_BACKOFF_MS = 5_000;
const PERMANENT_ERRORS: ReadonlySet<ErrorKind | "other"> = new Set(
  [
    "other",
    "closed",
    "misuse",
    "unsupported",
    "codec",
    "too-large",
    "keyspace-not-found",
    "cluster-mismatch",
    "mixed-mode",
  ] as const,
);
