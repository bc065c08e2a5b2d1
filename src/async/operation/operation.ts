// SPDX-License-Identifier: Apache-2.0
// The per-call state that is passed through all layers, including whether a write is undetermined. See
// the overview in `region/call.ts`.

import type { ErrorContext, ErrorKind, RetryCause } from "../../errors.ts";
import { cloneError, TikvError, TimeoutError, UndeterminedError, withContext } from "../../errors.ts";
import type { BackoffEvent } from "./backoff.ts";
import { Backoffer } from "./backoff.ts";
import { type CallStep, LatencyBreakdown, type RequestTimings } from "./latency_breakdown.ts";
import { markForCallerFrames } from "./caller_frames.ts";
import type { Environment } from "../time/clock.ts";
import type { Deadline } from "../time/deadline.ts";
import type { CallLimit } from "./call_limit.ts";
import type { Tracing } from "./tracing.ts";
import { Work } from "./work.ts";

/** The `retry` event, emitted before each backoff. */
export interface RetryEvent extends BackoffEvent {
  readonly type: "retry";
  readonly operation: string;
}

export interface OperationOptions {
  readonly deadline: Deadline;
  readonly environment: Environment;
  readonly observer?: ((event: RetryEvent) => void) | undefined;
  /** Maximum total backoff time. If absent, only the deadline applies. */
  readonly budgetMs?: number | undefined;
  /** Base delay of the backoff after a read encounters a lock. */
  readonly lockBackoffMs?: number | undefined;
  /** Aborted when the client closes; interrupts any backoff. */
  readonly closing?: AbortSignal | undefined;
  /** Collects the latency breakdown, if the call is observed. */
  readonly times?: LatencyBreakdown | undefined;
  readonly tracing?: Tracing | undefined;
  /** The scan or transaction that the call belongs to. */
  readonly work?: Work | undefined;
  /** The client's pending calls, which limit how many may wait for a retry. */
  readonly calls?: CallLimit | undefined;
}

export interface ForkOptions {
  /** Replaces the parent's deadline; it may expire earlier or have an additional signal. */
  readonly deadline?: Deadline | undefined;
  /** Keeps an undetermined write from propagating to the parent; the forking code must handle it. */
  readonly isolatesUndetermined?: boolean | undefined;
}

/**
 * Why the outcome of a write is unknown.
 * - `in-flight`: no conclusive response arrived, so the write may still be applied, even after a retry.
 * - `lost-proposal`: the store lost track of the Raft proposal. The write is applied before any retry or
 *   never, so a retry's response reflects its outcome.
 */
export type UndeterminedReason = "in-flight" | "lost-proposal";

/** The state of one public call: its deadline, attempts, backoffs, and whether a write is undetermined. */
export class Operation {
  /** The public name, such as `"raw.get"`. */
  readonly name: string;
  readonly deadline: Deadline;
  readonly environment: Environment;
  /** The latency breakdown; undefined unless the call is observed. */
  readonly times: LatencyBreakdown | undefined;
  #work: Work | undefined;
  /** Undefined unless the call is traced. */
  readonly tracing: Tracing | undefined;
  // Not the options object: if the caller's literal were retained, V8 would pretenure that allocation site.
  readonly #observer: OperationOptions["observer"];
  readonly #budgetMs: number | undefined;
  readonly #lockBackoffMs: number | undefined;
  readonly #closing: AbortSignal | undefined;
  readonly #calls: CallLimit | undefined;
  readonly #parent: Operation | undefined;
  #isolatesUndetermined = false;
  #attempts = 0;
  #undeterminedReason: UndeterminedReason | undefined;
  #pastUndeterminedReason: UndeterminedReason | undefined;
  #backoffer: Backoffer | undefined;
  // Timings of failed requests, for the error context. Successful calls allocate none.
  #failures: LatencyBreakdown | undefined;

  constructor(name: string, options: OperationOptions, parent?: Operation) {
    this.name = name;
    this.deadline = options.deadline;
    this.environment = options.environment;
    this.times = options.times;
    this.#work = parent === undefined ? options.work : parent.#work;
    this.tracing = options.tracing;
    this.#observer = options.observer;
    this.#budgetMs = options.budgetMs;
    this.#lockBackoffMs = options.lockBackoffMs;
    this.#closing = options.closing;
    this.#calls = options.calls;
    this.#parent = parent;
  }

  /** Shared with the operation's forks. A call outside a scan or transaction creates it on first use. */
  get work(): Work {
    if (this.#work !== undefined) return this.#work;
    const work = this.#work = this.#parent?.work ?? new Work();
    if (this.#parent === undefined && this.#attempts > 0) work.start();
    return work;
  }

  set work(work: Work) {
    this.#work = work;
  }

  /** Like `work`, but creates none. */
  get existingWork(): Work | undefined {
    return this.#work ?? this.#parent?.existingWork;
  }

  /** Number of requests sent, including those of child operations. */
  get attempts(): number {
    return this.#attempts;
  }

  set attempts(attempts: number) {
    const { attempts: previous } = this;
    this.#attempts = attempts;
    if (this.#parent !== undefined) this.#parent.attempts += attempts - previous;
  }

  /** Whether a write was sent and its outcome is unknown. */
  get isUndetermined(): boolean {
    return this.#undeterminedReason !== undefined;
  }

  /** Why the write is currently undetermined; undefined if it is not. */
  get undeterminedReason(): UndeterminedReason | undefined {
    return this.#undeterminedReason;
  }

  /**
   * The most severe reason so far, even if it was cleared later. A successful retry does not always
   * determine the outcome, because the lost request may still be in flight.
   */
  get pastUndeterminedReason(): UndeterminedReason | undefined {
    return this.#pastUndeterminedReason;
  }

  /** Records that a write may have been applied. Propagates to the parent unless the fork is isolated. */
  markUndetermined(reason: UndeterminedReason): void {
    if (this.#undeterminedReason !== "in-flight") this.#undeterminedReason = reason;
    if (this.#pastUndeterminedReason !== "in-flight") this.#pastUndeterminedReason = reason;
    if (!this.#isolatesUndetermined) this.#parent?.markUndetermined(reason);
  }

  /**
   * Clears the undetermined state after a response has determined the write's outcome. The parent stays
   * undetermined, because another of its children may still be undetermined.
   */
  clearUndetermined(): void {
    this.#undeterminedReason = undefined;
  }

  /** The operation's backoffer, created on first use. */
  get backoffs(): Backoffer {
    if (this.#backoffer !== undefined) return this.#backoffer;
    const assertMayWait = (waitMs: number, cause: unknown): void => {
      // Only a retry can determine the outcome of a lost write.
      if (!this.isUndetermined) this.#calls?.assertMayWait(this.deadline.elapsedMs() + waitMs, cause);
    };
    return this.#backoffer = this.#parent?.backoffs.fork(this.deadline, assertMayWait) ?? new Backoffer({
      operation: this.name,
      deadline: this.deadline,
      random: this.environment.random,
      budgetMs: this.#budgetMs,
      lockBackoffMs: this.#lockBackoffMs,
      closing: this.#closing,
      tracing: this.tracing,
      assertMayWait,
      onWait: (backoff) => this.#observer?.({ type: "retry", operation: this.name, ...backoff }),
    });
  }

  /** Backoff totals by reason, longest first. */
  get waits(): readonly RetryCause[] {
    return this.#backoffer?.waits() ?? [];
  }

  /** Runs a step of the call, and records its duration and span if the call is observed. */
  async during<T>(step: CallStep, work: () => Promise<T>): Promise<T> {
    const { times, tracing, environment: { clock } } = this;
    const tracedWork = tracing === undefined ? work : () => tracing.run(STEP_SPAN_NAMES[step], { work });
    if (times === undefined) return await tracedWork();
    const startedAt = clock.now();
    try {
      return await tracedWork();
    } finally {
      times.addStep(step, clock.now() - startedAt);
    }
  }

  /** Records a failed request for the error context, unless `times` already records all requests. */
  addFailure(request: RequestTimings): void {
    if (this.times !== undefined) return;
    if (this.#parent !== undefined) this.#parent.addFailure(request);
    else (this.#failures ??= new LatencyBreakdown()).addRequest(request);
  }

  /**
   * Creates a child operation with separate backoff state. Its attempts and undetermined writes propagate to
   * this one.
   */
  fork(options: ForkOptions = {}): Operation {
    const { deadline = this.deadline, isolatesUndetermined = false } = options;
    const child = new Operation(this.name, {
      deadline,
      environment: this.environment,
      times: this.times,
      tracing: this.tracing,
      observer: this.#observer,
      budgetMs: this.#budgetMs,
      lockBackoffMs: this.#lockBackoffMs,
      closing: this.#closing,
      calls: this.#calls,
    }, this);
    child.#isolatesUndetermined = isolatesUndetermined;
    return child;
  }

  /** Charges a child's backoff time to this operation's budget; see {@linkcode Backoffer.merge}. */
  join(child: Operation): void {
    if (child.#backoffer !== undefined) this.backoffs.merge(child.#backoffer);
  }

  /**
   * Returns the error for the caller: `error` with the operation's context, or an
   * {@linkcode UndeterminedError} if a write may have been applied. Errors from outside the library are
   * returned unchanged. So is the abort reason, unless a write is undetermined.
   */
  fail(error: unknown): unknown {
    if (this.deadline.isAbortReason(error)) {
      return this.isUndetermined
        ? this.#undeterminedError("the caller aborted while it was in flight", error, {})
        : error;
    }
    if (!TikvError.is(error)) return error;
    if (this.isUndetermined && !DEFINITIVE_KINDS.has(error.kind)) {
      return this.#undeterminedError(error.message, error, error.context);
    }
    // All operations of a closed client share one error instance.
    const callerError = error.kind === "closed" ? cloneError(error) : this.#withBackoffCause(error);
    const isTraced = error.kind !== "overloaded" ||
      this.#calls?.rejections.takeStackTrace() !== false;
    if (isTraced) markForCallerFrames(callerError);
    return withContext(callerError, this.#context());
  }

  /** If the error is a timeout, adds its root cause: the error behind the longest backoff. */
  #withBackoffCause(error: TikvError): TikvError {
    const backoff = this.#backoffer?.longest;
    // An error with `waits` comes from the backoffer, and already includes the cause.
    if (!(error instanceof TimeoutError) || error.context.waits !== undefined) return error;
    if (backoff === undefined || !(backoff.lastCause instanceof Error)) return error;
    return new TimeoutError(`${error.message}; the last error was: ${backoff.lastCause.message}`, {
      cause: error.cause ?? backoff.lastCause,
      context: error.context,
    });
  }

  #undeterminedError(detail: string, cause: unknown, context: ErrorContext): UndeterminedError {
    const error = new UndeterminedError(`Outcome of "${this.name}" is undetermined: ${detail}`, {
      cause,
      context: { ...context, ...this.#context() },
    });
    markForCallerFrames(error);
    return error;
  }

  #context(): ErrorContext {
    const { waits } = this;
    const times = this.times ?? this.#failures;
    const steps = times?.steps ?? {};
    const requests = times?.requests ?? [];
    return {
      operation: this.name,
      attempts: this.#attempts,
      elapsedMs: Math.round(this.deadline.elapsedMs()),
      ...(waits.length === 0 ? {} : { waits }),
      ...(requests.length === 0 ? {} : { requests }),
      ...(Object.keys(steps).length === 0 ? {} : { steps }),
    };
  }
}

// The transaction layer raises these error kinds only after it has accounted for earlier attempts, so they
// are final. After a lost response, any other error leaves the write undetermined.
const DEFINITIVE_KINDS: ReadonlySet<ErrorKind> = new Set<ErrorKind>([
  "undetermined",
  "write-conflict",
  "deadlock",
  "lock-wait-timeout",
  "txn-aborted",
  "snapshot-too-old",
  "key-exists",
  "assertion-failed",
]);

const STEP_SPAN_NAMES: Readonly<Record<CallStep, string>> = {
  turn: "wait for a turn",
  timestamp: "get a timestamp",
  region: "find a region",
  units: "wait for units",
};
