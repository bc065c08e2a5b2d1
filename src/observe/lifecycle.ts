// SPDX-License-Identifier: Apache-2.0
// The lifecycle of a public call, shared by store calls, scan pages and PD calls: admit it, create its operation, run
// it in a span, add context to its error, and emit its events.

import { LatencyBreakdown } from "../async/operation/latency_breakdown.ts";
import type { CallLimit } from "../async/operation/call_limit.ts";
import { withCallerFrames } from "../async/operation/caller_frames.ts";
import type { InFlightCalls } from "../async/operation/in_flight_calls.ts";
import { Operation } from "../async/operation/operation.ts";
import { HIGH_PRIORITY } from "../async/operation/priority.ts";
import type { Tracing } from "../async/operation/tracing.ts";
import type { Work } from "../async/operation/work.ts";
import { anySignal } from "../async/sync/abort.ts";
import { Deadline } from "../async/time/deadline.ts";
import type { BurstLimiter } from "../async/time/burst_limiter.ts";
import { checkSignal, checkTimeout } from "../config/checks.ts";
import type { Settings } from "../config/settings.ts";
import { type ErrorKind, kindOf, TikvError, withContext } from "../errors.ts";
import type { CallOptions } from "../types.ts";
import { type ChannelMessage, TRACING_CHANNELS, type TracingChannel } from "./channels.ts";
import { noopObserver } from "./events.ts";

/** The client state that every public call needs. */
export interface CallEnvironment {
  readonly settings: Settings;
  /** Aborted when the client is closed, with a `closed` error as the reason. */
  readonly closing?: AbortSignal | undefined;
  readonly running?: InFlightCalls | undefined;
  /** Paces new calls. Those that continue other work pass the limiter instead, so they never wait behind new ones. */
  readonly callQueue?: CallPacer | undefined;
  readonly limiter?: BurstLimiter | undefined;
  /** Whether calls belong to work that was already admitted, and so may run while the client drains. */
  readonly isAdmitted?: boolean | undefined;
  /** Whether calls are steps of another call, and so emit no `call` or `slow-call` event. */
  readonly isInternal?: boolean | undefined;
  /** Called for every operation; throws if the client's data mode forbids it. */
  readonly onUse?: (() => void) | undefined;
  /** The timings of the enclosing call. */
  readonly times?: LatencyBreakdown | undefined;
  /** The transaction that the calls belong to. They do not count toward `maxPendingCalls`. */
  readonly work?: Work | undefined;
  /** Overrides {@linkcode spanFor}. */
  readonly spanFor?: ((name: string) => SpanWrapper | undefined) | undefined;
}

/** See `rpc/admission/call_queue.ts`. */
export interface CallPacer extends Pick<BurstLimiter, "enter" | "onResponse"> {
  readonly isBehind: boolean;
  refuse(name: string, timeoutMs: number, priority: number | undefined): TikvError | undefined;
  mustWait(priority: number | undefined): boolean;
  wait(name: string, deadline: Deadline, priority: number | undefined): Promise<void>;
}

export interface OperationInit {
  /** The operation name, such as `"raw.get"`. */
  readonly name: string;
  readonly options: CallOptions | undefined;
  /** The view's default options. If both the view and the call have a signal, either aborts the call. */
  readonly defaults: CallOptions;
  /** The scan that the call belongs to. */
  readonly work?: Work | undefined;
  /** Whether the call starts at any load: a readiness probe, a later page of a scan, or cleanup. */
  readonly isExempt?: boolean | undefined;
  /** The `CommandPri` of the call's requests. */
  readonly priority?: number | undefined;
  /** Delays the call within its timeout. */
  readonly gate?:
    | {
      enter(deadline: Deadline, priority: number | undefined): Promise<void> | undefined;
      onSuccess(): void;
    }
    | undefined;
  /**
   * Set if the call loads a page of a scan, to the reason with which the scan cancels it. A canceled page is not a
   * failed call. A page may be prefetched, so its error gets the caller's frames only when the scan throws it.
   */
  readonly pageCancelReason?: unknown;
}

export type SpanWrapper = <T>(work: () => Promise<T>) => Promise<T>;

/**
 * A call that usually ends with its first response. The lifecycle awaits that response itself: each promise in
 * between would cost several percent of the call's CPU time.
 */
export interface Exchange<R, T> {
  /** @param now the current time, if it is known */
  send(operation: Operation, now: number | undefined): Promise<R>;
  /** Returns the final response, or undefined if the call needs a `retry()`. */
  accept(response: R): R | undefined;
  retry(outcome: FirstOutcome<R>): Promise<R>;
  /** Called after the call has ended. */
  toResult(response: R): T;
}

export type FirstOutcome<R> = { readonly response: R } | { readonly error: unknown };

type CallWork<R, T> = ((operation: Operation) => Promise<T>) | Exchange<R, T>;

/** Runs a public call from its admission to its last event. */
export function runOperation<T, R = never>(
  client: CallEnvironment,
  start: OperationInit,
  work: CallWork<R, T>,
): Promise<T> {
  // Not async, so that `start` does not outlive an `await`: V8 would pretenure the caller's literal.
  const call = new PublicCall(client, start);
  return call.admit() ?? call.run(work);
}

/** One call. After `admit()`, `run()` takes it through the other steps. */
class PublicCall {
  readonly #client: CallEnvironment;
  readonly #name: string;
  readonly #options: CallOptions | undefined;
  readonly #defaults: CallOptions;
  readonly #work: Work | undefined;
  readonly #isExempt: boolean;
  readonly #priority: number | undefined;
  readonly #gate: OperationInit["gate"];
  readonly #pageCancelReason: unknown;
  /** Undefined unless the call emits events. */
  #startedAt: number | undefined;
  #operation: Operation | undefined;
  /** Present if the call may emit `slow-call`. */
  readonly #times: LatencyBreakdown | undefined;
  #error: ErrorKind | "other" | undefined;
  /** The limit that counts this call. */
  #limit: CallLimit | undefined;

  constructor(client: CallEnvironment, start: OperationInit) {
    this.#client = client;
    this.#name = start.name;
    this.#options = start.options;
    this.#defaults = start.defaults;
    this.#work = start.work;
    this.#isExempt = start.isExempt === true;
    this.#priority = start.priority;
    this.#gate = start.gate;
    this.#pageCancelReason = start.pageCancelReason;
    const { observe, slowCallMs, environment } = client.settings;
    if (observe === noopObserver || client.isInternal === true) return;
    this.#startedAt = environment.clock.now();
    if (slowCallMs !== Infinity) this.#times = new LatencyBreakdown(client.times);
  }

  /** Returns the rejection of a refused call. An admitted call must `run()`. */
  admit(): Promise<never> | undefined {
    const { running, isAdmitted, isInternal, work: transaction } = this.#client;
    try {
      if (isAdmitted === true) running?.assertInScope();
      else running?.assertOpen(this.#name);
    } catch (error) {
      this.#fail(error);
      this.#emit();
      return Promise.reject(withContext(error, { operation: this.#name }));
    }
    const limit = transaction === undefined && isInternal !== true ? running?.limit : undefined;
    const refusal = limit && this.#enter(limit);
    if (limit === undefined || refusal === undefined) {
      this.#limit = limit;
      running?.enter();
      this.#countManual(1);
      return undefined;
    }
    // An overloaded client may refuse ten calls for each that it serves, so this path does not even throw.
    this.#fail(refusal);
    this.#emit();
    return limit.rejections.reject(refusal);
  }

  async run<R, T>(work: CallWork<R, T>): Promise<T> {
    const client = this.#client;
    let response: R | undefined;
    let deadline: Deadline | undefined;
    try {
      const queue = client.settings.admissionControl && this.#queue()?.mustWait(this.#priority) === true
        ? this.#queue()
        : undefined;
      const delay = queue === undefined ? this.#pacer()?.enter() : undefined;
      if (delay !== undefined) await delay;
      deadline = this.#startTimeout();
      // Wait before the operation exists, which saves memory for each of many waiting calls.
      const turn = queue === undefined
        ? this.#gate?.enter(deadline, this.#priority)
        : this.#waitIn(queue, deadline);
      const runInSpan = client.spanFor === undefined
        ? spanFor(client, this.#name)
        : client.spanFor(this.#name);
      if (typeof work === "function") {
        if (runInSpan !== undefined) return await this.#runInSpan(runInSpan, { work, deadline, turn });
        if (turn !== undefined) await turn;
        return await work(this.#begin(deadline));
      }
      if (runInSpan !== undefined) {
        response = await this.#runInSpan(runInSpan, { work: asFunction(work), deadline, turn });
      } else {
        if (turn !== undefined) await turn;
        const pending = work.send(this.#begin(deadline), turn === undefined ? deadline.startedAt : undefined);
        let first: R | undefined;
        try {
          first = await pending;
        } catch (error) {
          response = await work.retry({ error });
        }
        response ??= work.accept(first as R) ?? await work.retry({ response: first as R });
      }
    } catch (error) {
      const failure = this.#fail(error);
      if (deadline !== undefined && this.#isLate(deadline, error)) {
        client.running?.limit?.onLateCall?.(deadline.startedAt);
      }
      if (this.#error === "overloaded") await client.running?.limit?.rejections.nextTurn();
      throw this.#pageCancelReason === undefined ? withCallerFrames(failure) : failure;
    } finally {
      this.#leave();
    }
    return work.toResult(response);
  }

  /** What delays the call if it is the excess of a burst. */
  #pacer(): Pick<BurstLimiter, "enter" | "onResponse"> | undefined {
    return this.#queue() ?? this.#client.limiter;
  }

  /** Throws if the client is closed, the signal aborted or an option invalid. */
  #startTimeout(): Deadline {
    return startTimeout(this.#client, this.#name, this.#options, this.#defaults);
  }

  #begin(deadline: Deadline): Operation {
    const client = this.#client;
    this.#times?.addStep("turn", this.#elapsedMs());
    const times = this.#times ?? client.times;
    return this.#operation = createOperation(client, this.#name, deadline, this.#work, times);
  }

  /** Records the failure and returns the error for the caller. If invoked again, returns its argument. */
  #fail(error: unknown): unknown {
    if (this.#error !== undefined) return error;
    if (error !== undefined && error === this.#pageCancelReason) this.#startedAt = undefined;
    const failure = this.#operation === undefined ? error : this.#operation.fail(error);
    this.#error = kindOf(failure);
    return failure;
  }

  #leave(): void {
    if (this.#error === undefined) {
      this.#pacer()?.onResponse();
      this.#gate?.onSuccess();
    }
    this.#limit?.leave();
    this.#countManual(-1);
    this.#client.running?.leave();
    this.#emit();
  }

  /** Whether it belongs to a transaction that its caller commits, for which no enclosing call counts. */
  get #isManual(): boolean {
    return this.#client.work?.timeoutMs === Infinity && this.#client.isInternal !== true;
  }

  #countManual(change: number): void {
    const limit = this.#isManual ? this.#client.running?.limit : undefined;
    if (limit !== undefined) limit.manualCalls += change;
  }

  /** Whether one of the application's own calls has failed for lack of time. */
  #isLate(deadline: Deadline, error: unknown): boolean {
    if ((this.#limit === undefined && !this.#isManual) || error === this.#pageCancelReason) return false;
    const kind = this.#error;
    return kind === "overloaded" || kind === "timeout" || kind === "undetermined" || deadline.isAborted;
  }

  #enter(limit: CallLimit): TikvError | undefined {
    const { callQueue, settings } = this.#client;
    const timeoutMs = this.#options?.timeoutMs ?? this.#defaults.timeoutMs ?? settings.timeoutMs;
    const refusal = this.#isExempt ? undefined : callQueue?.refuse(this.#name, timeoutMs, this.#priority);
    return refusal ?? limit.enter(this.#name, this.#isExempt, this.#priority === HIGH_PRIORITY);
  }

  #queue(): CallPacer | undefined {
    return this.#limit === undefined || this.#isExempt ? undefined : this.#client.callQueue;
  }

  #waitIn(queue: CallPacer, deadline: Deadline): Promise<void> {
    const turn = queue.wait(this.#name, deadline, this.#priority);
    return this.#gate === undefined ? turn : turn.then(() => this.#gate?.enter(deadline, this.#priority));
  }

  /** Converts the error inside the span, so that the span records the error that the caller receives. */
  #runInSpan<T>(
    runInSpan: SpanWrapper,
    { work, deadline, turn }: {
      readonly work: (operation: Operation) => Promise<T>;
      readonly deadline: Deadline;
      readonly turn: Promise<void> | undefined;
    },
  ): Promise<T> {
    return runInSpan(async () => {
      try {
        if (turn !== undefined) await turn;
        return await work(this.#begin(deadline));
      } catch (error) {
        const failure = this.#fail(error);
        throw this.#pageCancelReason === undefined ? withCallerFrames(failure) : failure;
      }
    });
  }

  /** Emits `call`, and `slow-call` if it applies. */
  #emit(): void {
    if (this.#startedAt === undefined) return;
    const { observe, slowCallMs } = this.#client.settings;
    const operation = this.#name;
    const durationMs = this.#elapsedMs();
    const error = this.#error;
    observe({ type: "call", operation, durationMs, error });
    if (this.#times === undefined) return;
    if (this.#operation === undefined) this.#times.addStep("turn", durationMs);
    this.#times.addWaits(this.#operation?.waits ?? []);
    if (durationMs <= slowCallMs) return;
    const { requests, waits, steps } = this.#times;
    observe({ type: "slow-call", operation, durationMs, error, requests, waits, steps });
  }

  #elapsedMs(): number {
    return this.#client.settings.environment.clock.now() - (this.#startedAt ?? 0);
  }
}

function asFunction<R>(exchange: Exchange<R, unknown>): (operation: Operation) => Promise<R> {
  return (operation) =>
    exchange.send(operation, undefined).then(
      (response) => exchange.accept(response) ?? exchange.retry({ response }),
      (error) => exchange.retry({ error }),
    );
}

function startTimeout(
  client: CallEnvironment,
  name: string,
  options: CallOptions | undefined,
  defaults: CallOptions,
): Deadline {
  const { settings, closing } = client;
  if (closing?.aborted) throw new TikvError("closed", `Cannot run ${name}: the client is closed`);
  client.onUse?.();
  let { timeoutMs = settings.timeoutMs, signal } = defaults;
  if (options !== undefined) {
    if (options.timeoutMs !== undefined) timeoutMs = checkTimeout("timeoutMs", options.timeoutMs);
    if (options.signal !== undefined) {
      checkSignal(options.signal);
      signal = anySignal(signal, options.signal);
    }
  }
  if (signal?.aborted) throw signal.reason;
  return Deadline.after(settings.environment.clock, timeoutMs, signal);
}

function createOperation(
  client: CallEnvironment,
  name: string,
  deadline: Deadline,
  work: Work | undefined,
  times: LatencyBreakdown | undefined,
): Operation {
  const { closing, settings: { environment, observe: observer, tracer, lockBackoffMs } } = client;
  const tracing = tracer?.nested;
  return new Operation(name, {
    deadline,
    environment,
    observer,
    closing,
    times,
    tracing,
    lockBackoffMs,
    work: client.work ?? work,
    calls: client.running?.limit,
  });
}

/**
 * Runs a public call that consists of several operations. It is admitted once, and `close()` waits until it
 * has finished.
 */
export async function runCompound<S extends CallEnvironment, T>(
  session: S,
  name: string,
  work: (session: S) => Promise<T>,
): Promise<T> {
  // Its operations count toward `maxPendingCalls`.
  session.running?.assertOpen(name);
  session.running?.enter();
  try {
    return await work(admittedSession(session));
  } finally {
    session.running?.leave();
  }
}

/** Returns the session for admitted work, such as a transaction; see {@linkcode CallEnvironment.isAdmitted}. */
export function admittedSession<S extends CallEnvironment>(session: S): S {
  return { ...session, isAdmitted: true };
}

/** Runs the work and emits a `call` event with its duration and outcome. */
export function observeCall<T>(
  { settings }: Pick<CallEnvironment, "settings">,
  operation: string,
  work: () => Promise<T>,
): Promise<T> {
  return settings.observe === noopObserver ? work() : runObserved(settings, operation, work);
}

async function runObserved<T>(settings: Settings, operation: string, work: () => Promise<T>): Promise<T> {
  const { observe, environment: { clock } } = settings;
  const startedAt = clock.now();
  let error: ErrorKind | "other" | undefined;
  try {
    return await work();
  } catch (cause) {
    error = kindOf(cause);
    throw cause;
  } finally {
    observe({ type: "call", operation, durationMs: clock.now() - startedAt, error });
  }
}

/**
 * Returns the start options of a long-running call, which has no default timeout. Closing the client aborts
 * the call, even while it waits on something other than an RPC.
 */
export function longCallOptions(
  { closing }: Pick<CallEnvironment, "closing">,
  { name, options, defaults }: OperationInit,
): OperationInit {
  const { timeoutMs, signal } = options ?? {};
  return {
    name,
    options: { timeoutMs, signal: anySignal(signal, closing) },
    defaults: { ...defaults, timeoutMs: defaults.timeoutMs ?? Infinity },
  };
}

/** Returns the span wrapper of a call; undefined without a tracer or a diagnostics channel subscriber. */
export function spanFor(
  { settings }: Pick<CallEnvironment, "settings">,
  name: string,
): SpanWrapper | undefined {
  const { tracer, keyspace } = settings;
  const channel = name === "transaction" ? TRACING_CHANNELS.transaction : TRACING_CHANNELS.command;
  const runInSpan = tracer === undefined ? undefined : createSpanWrapper(tracer, name, keyspace);
  return channel.isActive
    ? createChannelWrapper(channel, { operation: name, keyspace }, runInSpan)
    : runInSpan;
}

function createChannelWrapper(
  channel: TracingChannel,
  message: ChannelMessage,
  runInSpan: SpanWrapper | undefined,
): SpanWrapper {
  return (work) => channel.run(message, runInSpan === undefined ? work : () => runInSpan(work));
}

/** Returns a wrapper that runs work in the root span of a call. */
export function createSpanWrapper(tracer: Tracing, name: string, keyspace: string | undefined): SpanWrapper {
  // OpenTelemetry's database conventions. Keys and values never appear.
  const attributes: Record<string, string> = { "db.system.name": "tikv", "db.operation.name": name };
  if (keyspace !== undefined) attributes["db.namespace"] = keyspace;
  const spanName = keyspace === undefined ? name : `${name} ${keyspace}`;
  return (work) => tracer.run(spanName, { isRoot: true, isClient: true, attributes, work });
}

/** Merges nested defaults: the inner timeout takes precedence, and either signal aborts the call. */
export function mergeCallOptions(outer: CallOptions, { timeoutMs, signal }: CallOptions): CallOptions {
  checkSignal(signal);
  return {
    timeoutMs: timeoutMs === undefined ? outer.timeoutMs : checkTimeout("timeoutMs", timeoutMs),
    signal: anySignal(outer.signal, signal),
  };
}
