// SPDX-License-Identifier: Apache-2.0
// The call that runs a transaction again until it is committed or there is no use in it.

import { fittingWaitMs, nextWaitMs } from "../async/operation/backoff.ts";
import { markThrownByCaller } from "../async/operation/caller_frames.ts";
import type { Operation } from "../async/operation/operation.ts";
import { KeySet } from "../bytes/key_map.ts";
import { YOUNG } from "../bytes/young_array.ts";
import { type AnyTikvError, TikvError, TimeoutError, withContext } from "../errors.ts";
import { queueKeyOf } from "./serializable/range_queue.ts";

/** One attempt. */
export interface Attempt<H> {
  /** What the body gets. */
  readonly handle: H;
  /**
   * Whether the attempt has left nothing behind that could be done twice. Not a getter: in a literal V8 makes a
   * hidden class for each object then, which keeps the attempt until the next full collection.
   */
  readonly isUndone: () => boolean;
  /** What a body that still runs is held up by. */
  whyUnfinished(): string;
  /** What comes before the body. */
  prepare(operation: Operation): Promise<void>;
  /** Refuses what was left running, and commits. */
  finish(operation: Operation): Promise<void>;
  /** Ends what is left of it and takes its locks away; the handle says why from then on. */
  abandon(reason: unknown, operation: Operation): Promise<void>;
}

/** What an attempt is begun with. */
export interface AttemptPlan {
  /** Counted from 1. */
  readonly number: number;
  readonly isPessimistic: boolean;
  /** Keys that others were faster with in earlier attempts. */
  readonly contested: readonly Uint8Array[];
}

/** How often, and how. */
export interface RunOptions<H> {
  readonly maxAttempts: number;
  /** Conflicts after which further attempts lock before they write. */
  readonly pessimisticAfter: number;
  readonly isPessimistic: boolean;
  /** Makes the transaction of an attempt, at a new timestamp. */
  readonly begin: (plan: AttemptPlan, operation: Operation) => Promise<Attempt<H>>;
  /** Aborted when the client is closed. */
  readonly closing: AbortSignal;
  /** Whether the next attempt can begin at once after an error. */
  readonly skipsBackoff?: ((error: TikvError) => boolean) | undefined;
  /** Called when an attempt has ended, also if it failed to begin. */
  readonly onEnd?: (() => void) | undefined;
  readonly onRetry: (error: TikvError, attempt: number, waitMs: number) => void;
}

/**
 * Runs the body on a new transaction and commits that, again and again while it fails for a reason
 * that a new timestamp can help against. After an undetermined commit the body is never run again:
 * what it did may have happened.
 */
export async function runTransaction<H, T>(
  body: (handle: H) => Promise<T> | T,
  options: RunOptions<H>,
  operation: Operation,
): Promise<T> {
  let { isPessimistic } = options;
  let conflicts = 0;
  const contested = new KeySet();
  for (let number = 1;; number++) {
    const ahead = isPessimistic && conflicts >= options.pessimisticAfter ? [...contested] : [];
    const result = await tryOnce(body, {
      ...YOUNG,
      plan: { number, isPessimistic, contested: ahead },
      options,
      operation,
    });
    if ("value" in result) return result.value;
    const { error } = result;
    if (operation.deadline.isAbortReason(error)) throw error;
    const reason = result.isUndone ? retryReasonOf(error) : undefined;
    if (reason === undefined) throw withContext(error, { transactionAttempts: number });
    if (number >= options.maxAttempts) throw withContext(error, { transactionAttempts: number });
    const keys = conflictKeysOf(reason);
    for (const key of keys ?? []) contested.add(key);
    if (keys !== undefined && ++conflicts >= options.pessimisticAfter) isPessimistic = true;
    if (options.skipsBackoff?.(reason) === true) options.onRetry(reason, number, 0);
    else await waitBeforeRetry({ ...options, number, reason }, operation);
  }
}

type Outcome<T> = { readonly value: T } | { readonly error: unknown; readonly isUndone: boolean };

async function tryOnce<H, T>(
  body: (handle: H) => Promise<T> | T,
  { plan, options, operation }: {
    readonly plan: AttemptPlan;
    readonly options: RunOptions<H>;
    readonly operation: Operation;
  },
): Promise<Outcome<T>> {
  // What is in doubt is told by the error of the commit; the next attempt begins without doubts.
  const part = operation.fork({ isolatesUndetermined: true });
  try {
    const attempt = await options.begin(plan, part);
    try {
      await attempt.prepare(part);
      const value = await runBody(body, { ...YOUNG, attempt, closing: options.closing }, part);
      await attempt.finish(part);
      return { value };
    } catch (error) {
      await attempt.abandon(error, part);
      return { error, isUndone: attempt.isUndone() };
    }
  } finally {
    options.onEnd?.();
    operation.join(part);
  }
}

/** The body ends when it settles, when time is up, when the caller aborts, or with the client. */
async function runBody<H, T>(
  body: (handle: H) => Promise<T> | T,
  { attempt, closing }: { readonly attempt: Attempt<H>; readonly closing: AbortSignal },
  operation: Operation,
): Promise<T> {
  operation.deadline.throwIfExpired("run the transaction");
  let isRunning = true;
  const running = (async () => {
    try {
      return await body(attempt.handle);
    } catch (error) {
      markThrownByCaller(error);
      throw error;
    } finally {
      isRunning = false;
    }
  })();
  // What a body does after it was given up is its own business; it is not unhandled.
  running.catch(() => {});
  try {
    return await operation.deadline.withSignal(closing).race(running, "run the transaction");
  } catch (error) {
    if (!isRunning || !(error instanceof TimeoutError) || operation.deadline.isAbortReason(error)) {
      throw error;
    }
    throw new TimeoutError(`${error.message}; ${attempt.whyUnfinished()}`, {
      context: { ...error.context, waits: operation.backoffs.causes() },
    });
  }
}

async function waitBeforeRetry<H>(
  { number, reason, onRetry, closing }: RunOptions<H> & {
    readonly number: number;
    readonly reason: TikvError;
  },
  operation: Operation,
): Promise<void> {
  const { random } = operation.environment;
  const curveMs = nextWaitMs(BETWEEN_ATTEMPTS, { attempts: number - 1, lastMs: 0, random });
  const waitMs = fittingWaitMs(curveMs, operation.deadline.remainingMs());
  if (waitMs === undefined) {
    const { message, context } = operation.deadline.timeoutError("run the transaction again");
    throw new TimeoutError(`${message}; the last error was: ${reason.message}`, {
      cause: reason,
      context: { ...context, waits: operation.backoffs.causes(), transactionAttempts: number },
    });
  }
  onRetry(reason, number, waitMs);
  await operation.deadline.withSignal(closing).sleep(waitMs, "run the transaction again");
}

/**
 * The error for which running everything again can help: the thrown one, or what led to it. The
 * first error of the library decides, whatever was behind that.
 */
export function retryReasonOf(error: unknown): AnyTikvError | undefined {
  let at = error;
  for (let depth = 0; depth < MAX_CAUSES && typeof at === "object" && at !== null; depth++) {
    if (TikvError.is(at)) return at.retry === "transaction" ? at : undefined;
    at = (at as { readonly cause?: unknown }).cause;
  }
  return undefined;
}

/** Returns the keys that a transaction has lost to others; undefined if the error is no conflict. */
export function conflictKeysOf(reason: AnyTikvError): Uint8Array[] | undefined {
  if (reason.kind !== "write-conflict" && reason.kind !== "deadlock") return undefined;
  const keys = reason.kind === "deadlock"
    ? [reason.key, reason.deadlockKey]
    : [reason.range === undefined ? reason.key : queueKeyOf(reason.range)];
  // A response need not name the key, and a caller's own error of the kind has none.
  return keys.filter((key): key is Uint8Array => key !== undefined && key.length > 0);
}

// Chance keeps those apart that met before; whoever lost often waits longer.
const BETWEEN_ATTEMPTS = { baseMs: 10, capMs: 1_000, jitter: "full", exhausted: "timeout" } as const;

const MAX_CAUSES = 16;
