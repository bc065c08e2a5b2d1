// SPDX-License-Identifier: Apache-2.0
// The retry loop of `client.transaction()`.

import { clampBackoffMs, nextBackoffMs } from "../async/operation/backoff.ts";
import { markThrownByCaller } from "../async/operation/caller_frames.ts";
import type { Operation } from "../async/operation/operation.ts";
import { onAborted } from "../async/sync/abort.ts";
import { microtask } from "../async/time/clock.ts";
import type { Timers } from "../async/time/shared_timers.ts";
import { type AnyTikvError, TikvError, TimeoutError, withContext } from "../errors.ts";
import { sentinelKeyOf } from "./serializable/range_queue.ts";

/** One attempt: a transaction in which the callback runs once. */
export interface Attempt<H> {
  /** The argument of the callback. */
  readonly handle: H;
  /** Whether the attempt is rolled back, so that a retry cannot apply it twice. */
  isRolledBack(): boolean;
  /** Describes the pending work of a callback that timed out. */
  describeUnfinished(): string;
  /** Runs before the callback. */
  prepare(operation: Operation): Promise<void> | undefined;
  /** Commits, or rejects if the callback left calls running. */
  finish(operation: Operation): Promise<unknown>;
  /** Rolls back and releases locks. Later calls on the handle report `reason`. */
  abandon(reason: unknown, operation: Operation): Promise<void>;
  /** Rejects with a write conflict if an attempt that rolled back may have read inconsistent values. */
  confirmReads?(operation: Operation): Promise<void>;
  /** Calls the callback in the attempt's async context. */
  enclose?<T>(callback: () => T): T;
}

export interface AttemptPlan {
  /** Starts at 1. */
  readonly number: number;
  /** Whether `pessimisticAfter` has been reached. */
  readonly isEscalated: boolean;
}

export interface RetryOptions<H> {
  readonly maxAttempts: number;
  /** The number of conflicts after which attempts are pessimistic. */
  readonly pessimisticAfter: number;
  /** Begins an attempt's transaction at a new startTs. */
  begin(plan: AttemptPlan, operation: Operation): Promise<Attempt<H>>;
  /** Aborted when the client is closed. */
  readonly closing: AbortSignal;
  /** Enforces the deadline of the callback; by default, the operation's clock. */
  readonly timers?: Timers | undefined;
  /** Whether the retry after this error needs no backoff. */
  skipsBackoff?(error: TikvError): boolean;
  /** Called after each attempt, even if `begin` failed. */
  onEnd?(): void;
  onRetry(error: TikvError, attempt: number, waitMs: number): void;
}

/**
 * Runs the callback in a new transaction and commits it, retrying errors that a new startTs can fix. Never
 * retries an undetermined commit, which may have been applied.
 */
export async function runTransaction<H, T>(
  body: (handle: H) => Promise<T> | T,
  options: RetryOptions<H>,
  operation: Operation,
): Promise<T> {
  let conflicts = 0;
  for (let number = 1;; number++) {
    // Isolate the undetermined flag, so that it does not carry over to the next attempt. The commit reports an
    // undetermined outcome through its error.
    const attemptOperation = operation.fork({ isolatesUndetermined: true });
    let attempt: Attempt<H> | undefined;
    let failure: Failure;
    try {
      attempt = await options.begin(
        { number, isEscalated: conflicts >= options.pessimisticAfter },
        attemptOperation,
      );
      const preparing = attempt.prepare(attemptOperation);
      if (preparing !== undefined) await preparing;
      const value = await new CallbackRun(attempt, options, attemptOperation).start(body);
      await attempt.finish(attemptOperation);
      attemptOperation.existingWork?.onSuccess();
      return value;
    } catch (cause) {
      if (attempt === undefined) throw cause;
      failure = await abandon(attempt, cause, attemptOperation);
    } finally {
      options.onEnd?.();
      operation.join(attemptOperation);
    }
    const reason = assertRetryable(failure, { number, maxAttempts: options.maxAttempts }, operation);
    if (conflictKeysOf(reason) !== undefined) conflicts++;
    if (options.skipsBackoff?.(reason) === true) options.onRetry(reason, number, 0);
    else await waitBeforeRetry(options, { number, reason }, operation);
  }
}

interface Failure {
  readonly error: unknown;
  readonly isRolledBack: boolean;
}

/** Returns the reason to retry a failed attempt, or throws its error. */
function assertRetryable(
  { error, isRolledBack }: Failure,
  { number, maxAttempts }: { readonly number: number; readonly maxAttempts: number },
  operation: Operation,
): AnyTikvError {
  if (operation.deadline.isAbortReason(error)) throw error;
  const reason = isRolledBack ? retryReasonOf(error) : undefined;
  if (reason === undefined || number >= maxAttempts) {
    throw withContext(error, { transactionAttempts: number });
  }
  return reason;
}

/** Abandons a failed attempt. Returns its error, or the conflict that shows that it read inconsistent values. */
async function abandon<H>(
  attempt: Attempt<H>,
  error: unknown,
  operation: Operation,
): Promise<Failure> {
  await attempt.abandon(error, operation);
  const isRolledBack = attempt.isRolledBack();
  try {
    if (isRolledBack && mayDependOnReads(error, operation)) await attempt.confirmReads?.(operation);
    return { error, isRolledBack };
  } catch (conflict) {
    return { error: conflict, isRolledBack };
  }
}

function mayDependOnReads(error: unknown, { deadline }: Operation): boolean {
  if (deadline.isAbortReason(error)) return false;
  if (!TikvError.is(error)) return true;
  return error.retry !== "transaction" && error.kind !== "closed" && !deadline.isExpired();
}

/** Runs the callback until it settles, the deadline expires, the caller aborts or the client closes. */
class CallbackRun<H> {
  readonly #attempt: Attempt<H>;
  readonly #options: RetryOptions<H>;
  readonly #operation: Operation;
  #reject: ((reason: unknown) => void) | undefined;
  /** Set once it is watching. */
  #stopExpiry: (() => void) | undefined;
  #stopClosing: (() => void) | undefined;
  #isRunning = true;
  #isInterrupted = false;

  constructor(attempt: Attempt<H>, options: RetryOptions<H>, operation: Operation) {
    this.#attempt = attempt;
    this.#options = options;
    this.#operation = operation;
  }

  start<T>(body: (handle: H) => Promise<T> | T): Promise<T> {
    this.#operation.deadline.throwIfExpired(RUN_ACTION);
    const running = invoke(body, this.#attempt);
    return new Promise((resolve, reject) => {
      this.#reject = reject;
      running.then((value) => {
        if (this.#settle()) resolve(value);
      }, (error) => {
        markThrownByCaller(error);
        if (this.#settle()) reject(error);
      });
      // A callback that only writes has settled by then, and needs neither a timer nor a listener.
      microtask(() => this.#watch());
    });
  }

  #watch(): void {
    if (!this.#isRunning) return;
    const { closing, timers } = this.#options;
    this.#stopExpiry = this.#operation.deadline.onExpired(
      RUN_ACTION,
      (reason) => this.#interrupt(reason),
      timers,
    );
    if (closing.aborted) this.#interrupt(closing.reason);
    else this.#stopClosing = onAborted(closing, () => this.#interrupt(closing.reason));
  }

  /** Returns whether the callback's result counts. */
  #settle(): boolean {
    const isWatching = this.#stopExpiry !== undefined;
    if (!isWatching && (this.#operation.deadline.isExpired() || this.#options.closing.aborted)) this.#watch();
    this.#isRunning = false;
    this.#stopWatching();
    return !this.#isInterrupted;
  }

  #interrupt(reason: unknown): void {
    this.#isInterrupted = true;
    // Deferred, so that a callback that has just returned is not reported as unfinished.
    microtask(() => {
      this.#stopWatching();
      this.#reject?.(this.#isRunning ? explainTimeout(reason, this.#attempt, this.#operation) : reason);
    });
  }

  #stopWatching(): void {
    this.#stopExpiry?.();
    this.#stopClosing?.();
  }
}

/** If the error is the deadline's timeout, adds what the callback is waiting for. */
function explainTimeout<H>(error: unknown, attempt: Attempt<H>, operation: Operation): unknown {
  if (!(error instanceof TimeoutError) || operation.deadline.isAbortReason(error)) return error;
  return new TimeoutError(`${error.message}; ${attempt.describeUnfinished()}`, {
    context: { ...error.context, waits: operation.backoffs.waits() },
  });
}

function invoke<H, T>(body: (handle: H) => Promise<T> | T, attempt: Attempt<H>): Promise<T> {
  const { handle } = attempt;
  try {
    return Promise.resolve(
      attempt.enclose === undefined ? body(handle) : attempt.enclose(() => body(handle)),
    );
  } catch (error) {
    return Promise.reject(error);
  }
}

async function waitBeforeRetry<H>(
  options: RetryOptions<H>,
  { number, reason }: { readonly number: number; readonly reason: TikvError },
  operation: Operation,
): Promise<void> {
  const { random } = operation.environment;
  const backoffMs = nextBackoffMs(RETRY_BACKOFF, { attempts: number - 1, lastMs: 0, random });
  const waitMs = clampBackoffMs(backoffMs, operation.deadline.remainingMs());
  if (waitMs === undefined) {
    const { message, context } = operation.deadline.timeoutError("run the transaction again");
    throw new TimeoutError(`${message}; the last error was: ${reason.message}`, {
      cause: reason,
      context: { ...context, waits: operation.backoffs.waits(), transactionAttempts: number },
    });
  }
  options.onRetry(reason, number, waitMs);
  await operation.deadline.withSignal(options.closing).sleep(waitMs, "run the transaction again");
}

/** Finds the first `TikvError` in the cause chain, and returns it if retrying the transaction can fix it. */
export function retryReasonOf(error: unknown): AnyTikvError | undefined {
  let cause = error;
  for (let depth = 0; depth < MAX_CAUSES && typeof cause === "object" && cause !== null; depth++) {
    if (TikvError.is(cause)) return cause.retry === "transaction" ? cause : undefined;
    cause = (cause as { readonly cause?: unknown }).cause;
  }
  return undefined;
}

/** Returns the keys of a write conflict or deadlock; undefined for any other error. */
export function conflictKeysOf(reason: AnyTikvError): Uint8Array[] | undefined {
  if (reason.kind !== "write-conflict" && reason.kind !== "deadlock") return undefined;
  const keys = reason.kind === "deadlock"
    ? [reason.key, reason.deadlockKey]
    : [reason.range === undefined ? reason.key : sentinelKeyOf(reason.range)];
  // The key can be missing, in TiKV's response or in an error that the caller constructed.
  return keys.filter((key): key is Uint8Array => key !== undefined && key.length > 0);
}

// Full jitter keeps conflicting transactions from retrying in lockstep.
const RETRY_BACKOFF = { baseMs: 10, capMs: 1_000, jitter: "full", exhausted: "timeout" } as const;

const MAX_CAUSES = 16;
const RUN_ACTION = "run the transaction";
