// SPDX-License-Identifier: Apache-2.0

import type { ErrorKind, RetryCause, TikvErrorOptions } from "../../errors.ts";
import { TikvError, TimeoutError } from "../../errors.ts";
import { onAborted } from "../sync/abort.ts";
import type { Random } from "../time/clock.ts";
import type { Deadline } from "../time/deadline.ts";
import type { Tracing } from "./tracing.ts";

/** The jitter strategy, which keeps clients that failed together from retrying together. */
export type Jitter = "none" | "equal" | "full" | "decorrelated";

/** An exponential backoff configuration, and the error kind to report when it is exhausted. */
export interface BackoffConfig {
  readonly baseMs: number;
  readonly capMs: number;
  readonly jitter: Jitter;
  readonly exhausted: ErrorKind;
}

/** The reason for a backoff. The names match client-go's, so that metrics are comparable. */
export type BackoffName =
  | "tikvRPC"
  | "txnLock"
  | "txnLockFast"
  | "pdRPC"
  | "regionMiss"
  | "regionScheduling"
  | "tikvServerBusy"
  | "tikvDiskFull"
  | "regionRecoveryInProgress"
  | "txnNotFound"
  | "staleCommand"
  | "maxTsNotSynced"
  | "commitTSLag"
  | "regionNotInitialized"
  | "isWitness";

/** The backoff configurations of client-go (`config/retry/config.go`). */
export const BACKOFF_CONFIGS: Readonly<Record<BackoffName, BackoffConfig>> = {
  tikvRPC: kind(100, 2_000, "equal", "connection"),
  txnLock: kind(100, 3_000, "equal", "timeout"),
  txnLockFast: kind(10, 3_000, "equal", "timeout"),
  pdRPC: kind(500, 3_000, "equal", "connection"),
  regionMiss: kind(2, 500, "none", "region-unavailable"),
  regionScheduling: kind(2, 500, "none", "region-unavailable"),
  tikvServerBusy: kind(2_000, 10_000, "equal", "server-busy"),
  tikvDiskFull: kind(500, 5_000, "none", "server-busy"),
  regionRecoveryInProgress: kind(100, 10_000, "equal", "region-unavailable"),
  txnNotFound: kind(2, 500, "none", "timeout"),
  staleCommand: kind(2, 1_000, "none", "region-unavailable"),
  maxTsNotSynced: kind(2, 500, "none", "region-unavailable"),
  commitTSLag: kind(2, 500, "none", "timeout"),
  regionNotInitialized: kind(2, 1_000, "none", "region-unavailable"),
  isWitness: kind(1_000, 10_000, "equal", "region-unavailable"),
};

export interface BackoffEvent {
  readonly reason: BackoffName;
  /** 1 for the first backoff with this reason. */
  readonly attempt: number;
  readonly waitMs: number;
  readonly regionId?: bigint | undefined;
  readonly storeId?: bigint | undefined;
}

export interface BackoffOptions {
  readonly regionId?: bigint | undefined;
  readonly storeId?: bigint | undefined;
  /** Caps this backoff only. */
  readonly maxMs?: number | undefined;
  /** The error kind to report for this cause, instead of that of its `BackoffConfig`. */
  readonly exhausted?: ErrorKind | undefined;
}

export interface BackofferOptions {
  /** The operation named in error messages, such as `"raw.get"`. */
  readonly operation?: string | undefined;
  readonly deadline: Deadline;
  readonly random: Random;
  /** Maximum total backoff time; 0 disables retries. If absent, only the deadline applies. */
  readonly budgetMs?: number | undefined;
  /** Overrides the base delay of `txnLockFast`. */
  readonly lockBackoffMs?: number | undefined;
  /** Throws if the client cannot afford another call that waits for a failed server. */
  readonly assertMayWait?: ((waitMs: number, cause: unknown) => void) | undefined;
  readonly onWait?: ((wait: BackoffEvent) => void) | undefined;
  /** Aborted when the client closes; interrupts any backoff. */
  readonly closing?: AbortSignal | undefined;
  readonly tracing?: Tracing | undefined;
}

/** The error behind a reason's latest backoff, and the kind to report if no retry succeeds. */
interface LastFailure {
  readonly lastCause: unknown;
  readonly lastKind: ErrorKind;
}

interface BackoffStats extends LastFailure {
  readonly count: number;
  readonly waitedMs: number;
  readonly lastWaitMs: number;
}

/**
 * The backoff state of one operation, like client-go's `Backoffer`. The delay grows independently for each
 * reason, and the total must fit the deadline and the budget. No reason is exempt, whereas client-go lets
 * "server busy" exceed the budget by ten minutes.
 */
export class Backoffer {
  /** The least time that the next attempt needs. Every wait leaves that much before the deadline. */
  roundTripMs = 0;
  readonly #options: BackofferOptions;
  readonly #budgetMs: number;
  readonly #parent: Backoffer | undefined;
  // The parent's total backoff time when this backoffer was forked.
  readonly #parentWaitMs: number;
  readonly #attempts = new Map<BackoffName, number>();
  readonly #stats = new Map<BackoffName, BackoffStats>();
  #totalWaitMs = 0;

  constructor(options: BackofferOptions, parent?: Backoffer) {
    this.#options = options;
    this.#parent = parent;
    this.#parentWaitMs = parent?.totalWaitMs ?? 0;
    this.#budgetMs = options.budgetMs ?? Infinity;
  }

  /** Total backoff time, excluding unmerged forks. */
  get totalWaitMs(): number {
    return this.#totalWaitMs;
  }

  /**
   * Sleeps for the next delay of `name`, shortened near the deadline ({@linkcode clampBackoffMs}). If the
   * deadline or budget is exhausted, rejects with the error of the reason with the most backoff time. On
   * abort, rejects with the signal's reason.
   */
  async wait(name: BackoffName, cause: unknown, options: BackoffOptions = {}): Promise<void> {
    const { deadline, random, onWait, lockBackoffMs } = this.#options;
    if (deadline.isAborted) throw deadline.signal?.reason;
    const attempts = this.#attempts.get(name) ?? 0;
    const lastMs = this.#stats.get(name)?.lastWaitMs ?? 0;
    const defaults = BACKOFF_CONFIGS[name];
    const config = name === "txnLockFast"
      ? { ...defaults, baseMs: lockBackoffMs ?? defaults.baseMs }
      : defaults;
    const failure = { lastCause: cause, lastKind: options.exhausted ?? config.exhausted };
    const delayMs = nextBackoffMs(config, { attempts, lastMs, random });
    const waitMs = clampBackoffMs(Math.min(delayMs, options.maxMs ?? Infinity), this.#remainingMs());
    if (waitMs === undefined || this.#totalWaitMs + waitMs > this.#budgetMs) {
      throw this.#exhaustedError(name, failure);
    }
    // The other reasons are waits for other transactions.
    if (config.exhausted !== "timeout") this.#options.assertMayWait?.(waitMs, cause);
    const { regionId, storeId } = options;
    onWait?.({ reason: name, attempt: attempts + 1, waitMs, regionId, storeId });
    const { closing, tracing } = this.#options;
    const sleepDeadline = closing === undefined ? deadline : deadline.withSignal(closing);
    const sleep = (): Promise<void> => sleepDeadline.sleep(waitMs, `retry after ${name} backoff`);
    await (tracing === undefined
      ? sleep()
      : tracing.run("back-off", { attributes: { "tikv.reason": name }, work: sleep }));
    // An interrupted backoff does not increase the next delay.
    this.#attempts.set(name, attempts + 1);
    this.#totalWaitMs += waitMs;
    this.#recordBackoff(name, waitMs, failure);
  }

  /**
   * Waits for `until` instead of a delay, at most for `maxMs` and the remaining budget. Returns in time for a
   * last attempt; after that attempt, it rejects as `wait()` does unless `until` resolves before the deadline.
   */
  async waitUntil(
    name: BackoffName,
    cause: unknown,
    { until, maxMs = Infinity, regionId }: BackoffOptions & { readonly until: Promise<void> },
  ): Promise<void> {
    const { deadline, closing, tracing, onWait } = this.#options;
    const { clock } = deadline;
    const failure = { lastCause: cause, lastKind: BACKOFF_CONFIGS[name].exhausted };
    const startedAt = clock.now();
    const remainingMs = this.#remainingMs();
    // Twice the reserve, because a timer may fire early.
    const isLast = remainingMs <= 2 * LAST_ATTEMPT_MS;
    const timeLeftMs = isLast ? remainingMs - 1 : remainingMs - LAST_ATTEMPT_MS;
    const limitMs = Math.max(0, Math.min(maxMs, timeLeftMs, this.#budgetMs - this.#totalWaitMs));
    this.#options.assertMayWait?.(limitMs, cause);
    const stops: (() => void)[] = [];
    const sleep = (): Promise<boolean> =>
      new Promise((resolve, reject) => {
        for (const signal of [deadline.token, closing]) {
          if (signal?.aborted) return reject(signal.reason);
          if (signal !== undefined) stops.push(onAborted(signal, () => reject(signal.reason)));
        }
        void until.then(() => resolve(true));
        if (limitMs === Infinity) return;
        const timer = clock.timer(limitMs, () => resolve(false));
        stops.push(() => timer.cancel());
      });
    const isWoken =
      await (tracing?.run("back-off", { attributes: { "tikv.reason": name }, work: sleep }) ?? sleep())
        .finally(() => stops.forEach((stop) => stop()));
    const waitMs = clock.now() - startedAt;
    this.#totalWaitMs += waitMs;
    this.#recordBackoff(name, Math.round(waitMs), failure);
    onWait?.({
      reason: name,
      attempt: this.#stats.get(name)?.count ?? 1,
      waitMs: Math.round(waitMs),
      regionId,
    });
    if (!isWoken && isLast && limitMs >= timeLeftMs) throw this.#exhaustedError(name, failure);
  }

  /** The reason with the most backoff time, which explains a timeout better than the most recent reason. */
  get longest(): (LastFailure & { readonly reason: BackoffName }) | undefined {
    let longest: (BackoffStats & { readonly reason: BackoffName }) | undefined;
    for (const [reason, stats] of this.#stats) {
      if (longest === undefined || stats.waitedMs > longest.waitedMs) longest = { reason, ...stats };
    }
    return longest;
  }

  /** Backoff totals by reason, including forks, longest first. */
  waits(): RetryCause[] {
    return [...this.#stats]
      .map(([reason, { count, waitedMs }]) => ({ reason, count, waitedMs }))
      .sort((a, b) => b.waitedMs - a.waitedMs);
  }

  /**
   * Creates the backoffer of a child operation, with initial delays and the remaining budget. The child's
   * backoffs also appear in the parent's `waits()`.
   */
  fork(
    deadline: Deadline = this.#options.deadline,
    assertMayWait: BackofferOptions["assertMayWait"] = this.#options.assertMayWait,
  ): Backoffer {
    const budgetMs = this.#budgetMs - this.#totalWaitMs;
    return new Backoffer({ ...this.#options, deadline, budgetMs, assertMayWait }, this);
  }

  /**
   * Charges a fork's backoff time to this budget. The times of sequential forks are summed; for concurrent
   * forks only the longest is charged. Idempotent.
   */
  merge(fork: Backoffer): void {
    this.#totalWaitMs = Math.max(this.#totalWaitMs, fork.#parentWaitMs + fork.#totalWaitMs);
  }

  /** How long an attempt can still be started. */
  #remainingMs(): number {
    return this.#options.deadline.remainingMs() - this.roundTripMs;
  }

  #recordBackoff(name: BackoffName, waitMs: number, failure: LastFailure): void {
    const { count = 0, waitedMs = 0 } = this.#stats.get(name) ?? {};
    this.#stats.set(name, { count: count + 1, waitedMs: waitedMs + waitMs, lastWaitMs: waitMs, ...failure });
    if (this.#parent !== undefined) this.#parent.#recordBackoff(name, waitMs, failure);
  }

  #exhaustedError(name: BackoffName, failure: LastFailure): TikvError {
    const waits = this.waits();
    const longest = this.longest ?? { reason: name, ...failure };
    const { reason } = longest;
    const { lastCause, lastKind } = reason === name ? failure : longest;
    const options: TikvErrorOptions = {
      cause: lastCause ?? failure.lastCause,
      context: { elapsedMs: Math.round(this.#options.deadline.elapsedMs()), waits },
    };
    const retryCount = waits.reduce((sum, { count }) => sum + count, 0);
    const { operation = "The operation" } = this.#options;
    const retries = retryCount === 1 ? "1 retry" : `${retryCount} retries`;
    const detail = options.cause instanceof Error ? `: ${options.cause.message}` : "";
    const message = `${operation} timed out after ${retries}${detail} [backoff: ${reason}]`;
    return lastKind === "timeout"
      ? new TimeoutError(message, options)
      : new TikvError(lastKind, message, options);
  }
}

/**
 * Caps a backoff at three quarters of the remaining time, which leaves room for further attempts. Returns
 * undefined if there is no time for another attempt.
 */
export function clampBackoffMs(waitMs: number, remainingMs: number): number | undefined {
  const maxMs = Math.floor(Math.min(remainingMs * 0.75, remainingMs - LAST_ATTEMPT_MS));
  if (waitMs <= maxMs) return waitMs;
  if (maxMs > 0) return maxMs;
  return waitMs < remainingMs ? waitMs : undefined;
}

/** Time reserved for the server to execute the last attempt. A write with less would likely be undetermined. */
const LAST_ATTEMPT_MS = 50;

/** Returns the next delay: exponential from the base to the cap, with jitter. */
export function nextBackoffMs(
  kind: BackoffConfig,
  state: { readonly attempts: number; readonly lastMs: number; readonly random: Random },
): number {
  const base = Math.max(2, kind.baseMs);
  const exponentialMs = Math.min(kind.capMs, base * 2 ** Math.min(state.attempts, 30));
  switch (kind.jitter) {
    case "none":
      return exponentialMs;
    case "equal":
      return exponentialMs / 2 + Math.floor(state.random.next() * (exponentialMs / 2));
    case "full":
      return Math.floor(state.random.next() * exponentialMs);
    case "decorrelated": {
      const jitterRange = Math.max(1, Math.max(state.lastMs, base) * 3 - base);
      return Math.min(kind.capMs, base + Math.floor(state.random.next() * jitterRange));
    }
  }
}

function kind(baseMs: number, capMs: number, jitter: Jitter, exhausted: ErrorKind): BackoffConfig {
  return { baseMs, capMs, jitter, exhausted };
}
