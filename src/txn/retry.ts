// SPDX-License-Identifier: Apache-2.0
// The retry loop of `client.transaction()`.

import { clampBackoffMs, nextBackoffMs } from "../async/operation/backoff.ts";
import { markThrownByCaller } from "../async/operation/caller_frames.ts";
import type { Operation } from "../async/operation/operation.ts";
import { NO_PRETENURE } from "../bytes/pretenure.ts";
import { type AnyTikvError, TikvError, TimeoutError, withContext } from "../errors.ts";
import { sentinelKeyOf } from "./serializable/range_queue.ts";

/** One attempt: a transaction in which the callback runs once. */
export interface Attempt<H> {
  /** The argument of the callback. */
  readonly handle: H;
  /**
   * Whether the attempt is rolled back, so that a retry cannot apply it twice. Not a getter: V8 would create
   * a hidden class per object literal, and that class would retain the attempt until the next major GC.
   */
  readonly isRolledBack: () => boolean;
  /** Describes the pending work of a callback that timed out. */
  describeUnfinished(): string;
  /** Runs before the callback. */
  prepare(operation: Operation): Promise<void>;
  /** Commits, or rejects if the callback left calls running. */
  finish(operation: Operation): Promise<void>;
  /** Rolls back and releases locks. Later calls on the handle report `reason`. */
  abandon(reason: unknown, operation: Operation): Promise<void>;
  /** Rejects with a write conflict if an attempt that rolled back may have read inconsistent values. */
  confirmReads?(operation: Operation): Promise<void>;
  /** Calls the callback in the attempt's async context. */
  readonly enclose?: (<T>(callback: () => T) => T) | undefined;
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
  readonly begin: (plan: AttemptPlan, operation: Operation) => Promise<Attempt<H>>;
  /** Aborted when the client is closed. */
  readonly closing: AbortSignal;
  /** Whether the retry after this error needs no backoff. */
  readonly skipsBackoff?: ((error: TikvError) => boolean) | undefined;
  /** Called after each attempt, even if `begin` failed. */
  readonly onEnd?: (() => void) | undefined;
  readonly onRetry: (error: TikvError, attempt: number, waitMs: number) => void;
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
    const result = await runAttempt(body, {
      ...NO_PRETENURE,
      plan: { number, isEscalated: conflicts >= options.pessimisticAfter },
      options,
      operation,
    });
    if ("value" in result) return result.value;
    const { error } = result;
    if (operation.deadline.isAbortReason(error)) throw error;
    const reason = result.isRolledBack ? retryReasonOf(error) : undefined;
    if (reason === undefined) throw withContext(error, { transactionAttempts: number });
    if (number >= options.maxAttempts) throw withContext(error, { transactionAttempts: number });
    if (conflictKeysOf(reason) !== undefined) conflicts++;
    if (options.skipsBackoff?.(reason) === true) options.onRetry(reason, number, 0);
    else await waitBeforeRetry({ ...options, number, reason }, operation);
  }
}

type AttemptResult<T> = { readonly value: T } | { readonly error: unknown; readonly isRolledBack: boolean };

async function runAttempt<H, T>(
  body: (handle: H) => Promise<T> | T,
  { plan, options, operation }: {
    readonly plan: AttemptPlan;
    readonly options: RetryOptions<H>;
    readonly operation: Operation;
  },
): Promise<AttemptResult<T>> {
  // Isolate the undetermined flag, so that it does not carry over to the next attempt. The commit reports an
  // undetermined outcome through its error.
  const attemptOperation = operation.fork({ isolatesUndetermined: true });
  try {
    const attempt = await options.begin(plan, attemptOperation);
    try {
      await attempt.prepare(attemptOperation);
      const value = await runCallback(
        body,
        { ...NO_PRETENURE, attempt, closing: options.closing },
        attemptOperation,
      );
      await attempt.finish(attemptOperation);
      return { value };
    } catch (error) {
      await attempt.abandon(error, attemptOperation);
      const isRolledBack = attempt.isRolledBack();
      if (isRolledBack && mayDependOnReads(error, operation)) {
        try {
          await attempt.confirmReads?.(attemptOperation);
        } catch (conflict) {
          return { error: conflict, isRolledBack };
        }
      }
      return { error, isRolledBack };
    }
  } finally {
    options.onEnd?.();
    operation.join(attemptOperation);
  }
}

function mayDependOnReads(error: unknown, { deadline }: Operation): boolean {
  if (deadline.isAbortReason(error)) return false;
  if (!TikvError.is(error)) return true;
  return error.retry !== "transaction" && error.kind !== "closed" && !deadline.isExpired();
}

/** Runs the callback until it settles, the deadline expires, the caller aborts or the client closes. */
async function runCallback<H, T>(
  body: (handle: H) => Promise<T> | T,
  { attempt, closing }: { readonly attempt: Attempt<H>; readonly closing: AbortSignal },
  operation: Operation,
): Promise<T> {
  operation.deadline.throwIfExpired("run the transaction");
  let isRunning = true;
  const running = (async () => {
    try {
      const { enclose, handle } = attempt;
      return await (enclose === undefined ? body(handle) : enclose(() => body(handle)));
    } catch (error) {
      markThrownByCaller(error);
      throw error;
    } finally {
      isRunning = false;
    }
  })();
  // An abandoned callback may still reject, which must not be an unhandled rejection.
  running.catch(() => {});
  try {
    return await operation.deadline.withSignal(closing).race(running, "run the transaction");
  } catch (error) {
    if (!isRunning || !(error instanceof TimeoutError) || operation.deadline.isAbortReason(error)) {
      throw error;
    }
    throw new TimeoutError(`${error.message}; ${attempt.describeUnfinished()}`, {
      context: { ...error.context, waits: operation.backoffs.waits() },
    });
  }
}

async function waitBeforeRetry<H>(
  { number, reason, onRetry, closing }: RetryOptions<H> & {
    readonly number: number;
    readonly reason: TikvError;
  },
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
  onRetry(reason, number, waitMs);
  await operation.deadline.withSignal(closing).sleep(waitMs, "run the transaction again");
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
