// SPDX-License-Identifier: Apache-2.0
// What one call of a user carries through the layers. The doubt about a write is among it; the rule for it
// stands in docs/contributing/architecture.md, "Undetermined writes".

import type { ErrorContext, ErrorKind, RetryCause } from "../../errors.ts";
import { copyOf, TikvError, TimeoutError, UndeterminedError, withContext } from "../../errors.ts";
import type { BackoffWait } from "./backoff.ts";
import { Backoffs } from "./backoff.ts";
import { type CallStep, CallTimes, type RequestTimes } from "./call_times.ts";
import { noteLeaving } from "./caller_frames.ts";
import type { Environment } from "../time/clock.ts";
import type { Deadline } from "../time/deadline.ts";
import type { Tracing } from "./tracing.ts";

/** A wait between two attempts of an operation; fits the `retry` event of an observer. */
export interface RetryEvent extends BackoffWait {
  readonly type: "retry";
  readonly operation: string;
}

/** Options of a new {@linkcode Operation}. */
export interface OperationOptions {
  readonly deadline: Deadline;
  readonly environment: Environment;
  readonly observer?: ((event: RetryEvent) => void) | undefined;
  /** Time that may be spent in waits between attempts; only the deadline bounds it when absent. */
  readonly budgetMs?: number | undefined;
  /** Base of the backoff after meeting a lock. */
  readonly lockBackoffMs?: number | undefined;
  /** Aborted when the client is closed: waits between attempts then end with its reason. */
  readonly closing?: AbortSignal | undefined;
  /** Where it notes what takes how long, if somebody wants to know. */
  readonly times?: CallTimes | undefined;
  /** Shows its parts to whoever traces it. */
  readonly tracing?: Tracing | undefined;
}

/** Options of {@linkcode Operation.fork}. */
export interface ForkOptions {
  /** An earlier end than that of the whole, or one more signal. */
  readonly deadline?: Deadline | undefined;
  /** Keeps doubts of the part from the whole; whoever made the part weighs them. */
  readonly isolatesUndetermined?: boolean | undefined;
}

/**
 * Why it is not known whether a write has happened.
 *
 * - `open`: its answer was lost, so it may also happen later.
 * - `decided`: its store has lost sight of it. Whatever became of it shows in the next answer.
 */
export type Doubt = "open" | "decided";

/**
 * One call of a user on its way through the layers: its deadline, what was tried, and whether a
 * write of it may have happened.
 */
export class Operation {
  /** The public name, such as `"raw.get"`. */
  readonly name: string;
  readonly deadline: Deadline;
  readonly environment: Environment;
  /** Where is noted what takes how long; absent when nobody wants to know. */
  readonly times: CallTimes | undefined;
  readonly #options: OperationOptions;
  readonly #parent: Operation | undefined;
  #keepsDoubt = false;
  #attempts = 0;
  #doubt: Doubt | undefined;
  // The worst of all that there were.
  #pastDoubt: Doubt | undefined;
  #backoffs: Backoffs | undefined;
  // Requests without a use, for its error; what goes well need not keep any account.
  #failures: CallTimes | undefined;

  constructor(name: string, options: OperationOptions, parent?: Operation) {
    this.name = name;
    this.deadline = options.deadline;
    this.environment = options.environment;
    this.times = options.times;
    // A copy, because V8 would pretenure the caller's literal.
    this.#options = { ...options };
    this.#parent = parent;
  }

  /** Shows its parts; undefined when nobody traces it. */
  get tracing(): Tracing | undefined {
    return this.#options.tracing;
  }

  /** Requests sent, those of parts included. */
  get attempts(): number {
    return this.#attempts;
  }

  set attempts(attempts: number) {
    const { attempts: before } = this;
    this.#attempts = attempts;
    if (this.#parent !== undefined) this.#parent.attempts += attempts - before;
  }

  /** A write was sent, and it is not known whether it has happened. */
  get isUndetermined(): boolean {
    return this.#doubt !== undefined;
  }

  /** The doubt that there is at the moment. */
  get doubt(): Doubt | undefined {
    return this.#doubt;
  }

  /**
   * The worst doubt that there was at some time, whatever was answered since. For writes that an answer to
   * a later attempt does not settle: one that was lost may still be on its way.
   */
  get pastDoubt(): Doubt | undefined {
    return this.#pastDoubt;
  }

  /** Notes that it is not known any more whether a write has happened. */
  markUndetermined(doubt: Doubt): void {
    if (this.#doubt !== "open") this.#doubt = doubt;
    if (this.#pastDoubt !== "open") this.#pastDoubt = doubt;
    if (!this.#keepsDoubt) this.#parent?.markUndetermined(doubt);
  }

  /**
   * Ends the doubt, as an answer that settles the write does. Only for the part that was answered: its whole
   * keeps the doubt, because other parts may be in it too.
   */
  settleDoubt(): void {
    this.#doubt = undefined;
  }

  /** The waits between attempts; made when the first one is needed. */
  get backoffs(): Backoffs {
    return this.#backoffs ??= this.#parent?.backoffs.fork(this.deadline) ?? new Backoffs({
      operation: this.name,
      deadline: this.deadline,
      random: this.environment.random,
      budgetMs: this.#options.budgetMs,
      lockBackoffMs: this.#options.lockBackoffMs,
      closing: this.#options.closing,
      tracing: this.#options.tracing,
      onWait: (wait) => this.#options.observer?.({ type: "retry", operation: this.name, ...wait }),
    });
  }

  /** What it has waited for between attempts, the longest first. */
  get causes(): readonly RetryCause[] {
    return this.#backoffs?.causes() ?? [];
  }

  /** Does work that the call waits for, and notes how long it took if somebody wants to know. */
  async during<T>(step: CallStep, work: () => Promise<T>): Promise<T> {
    const { times, tracing, environment: { clock } } = this;
    const inSpan = tracing === undefined ? work : () => tracing.run(SPANS[step], { work });
    if (times === undefined) return await inSpan();
    const startedAt = clock.now();
    try {
      return await inSpan();
    } finally {
      times.addStep(step, clock.now() - startedAt);
    }
  }

  /** Notes a request that was of no use, unless all of them are noted anyway. */
  noteFailure(request: RequestTimes): void {
    if (this.times !== undefined) return;
    if (this.#parent !== undefined) this.#parent.noteFailure(request);
    else (this.#failures ??= new CallTimes()).addRequest(request);
  }

  /** A part that is retried for itself. Attempts and doubts of it count for the whole as well. */
  fork(options: ForkOptions = {}): Operation {
    const { deadline = this.deadline, isolatesUndetermined = false } = options;
    const part = new Operation(this.name, { ...this.#options, deadline }, this);
    part.#keepsDoubt = isolatesUndetermined;
    return part;
  }

  /** Charges what a part waited to the budget of the whole; see {@linkcode Backoffs.merge}. */
  join(part: Operation): void {
    if (part.#backoffs !== undefined) this.backoffs.merge(part.#backoffs);
  }

  /**
   * The error that the caller gets for `error`: with the facts of the operation, or turned into an
   * {@linkcode UndeterminedError} when a write may have happened. Everything that is not an error
   * of this library is returned as it is, the caller's abort reason included.
   */
  fail(error: unknown): unknown {
    if (this.deadline.isAbortReason(error)) {
      return this.isUndetermined
        ? this.#undetermined("the caller aborted while it was in flight", error, {})
        : error;
    }
    if (!TikvError.is(error)) return error;
    if (this.isUndetermined && !SETTLED.has(error.kind)) {
      return this.#undetermined(error.message, error, error.context);
    }
    // All operations of a client that is closed end with one error.
    const own = error.kind === "closed" ? copyOf(error) : this.#withWait(error);
    noteLeaving(own);
    return withContext(own, this.#context());
  }

  /** That time was up says little: what was waited for until then is why. */
  #withWait(error: TikvError): TikvError {
    const wait = this.#backoffs?.longest;
    // An error that knows what it waited for has said so.
    if (!(error instanceof TimeoutError) || error.context.waits !== undefined) return error;
    if (wait === undefined || !(wait.lastCause instanceof Error)) return error;
    return new TimeoutError(`${error.message}; the last error was: ${wait.lastCause.message}`, {
      cause: error.cause ?? wait.lastCause,
      context: error.context,
    });
  }

  #undetermined(seen: string, cause: unknown, context: ErrorContext): UndeterminedError {
    const doubt = new UndeterminedError(`Outcome of "${this.name}" is undetermined: ${seen}`, {
      cause,
      context: { ...context, ...this.#context() },
    });
    noteLeaving(doubt);
    return doubt;
  }

  #context(): ErrorContext {
    const { causes } = this;
    const times = this.times ?? this.#failures;
    const steps = times?.steps ?? {};
    const requests = times?.requests ?? [];
    return {
      operation: this.name,
      attempts: this.#attempts,
      elapsedMs: Math.round(this.deadline.elapsedMs()),
      ...(causes.length === 0 ? {} : { waits: causes }),
      ...(requests.length === 0 ? {} : { requests }),
      ...(Object.keys(steps).length === 0 ? {} : { steps }),
    };
  }
}

// Answers about a transaction, which its own layer has weighed against what was sent before.
// After a lost answer any other error leaves open whether the write happened.
const SETTLED: ReadonlySet<ErrorKind> = new Set<ErrorKind>([
  "undetermined",
  "write-conflict",
  "deadlock",
  "lock-wait-timeout",
  "txn-aborted",
  "snapshot-too-old",
  "key-exists",
  "assertion-failed",
]);

/** What is waited for, as the name of a span. */
const SPANS: Readonly<Record<CallStep, string>> = {
  turn: "wait for a turn",
  timestamp: "get a timestamp",
  region: "find a region",
  units: "wait for units",
};
