// SPDX-License-Identifier: Apache-2.0

import { CallTimes } from "../async/operation/call_times.ts";
import { withCallerFrames } from "../async/operation/caller_frames.ts";
import { Deadline } from "../async/time/deadline.ts";
import { Operation } from "../async/operation/operation.ts";
import { nativeSignal } from "../async/own_signal.ts";
import type { InFlightCalls } from "../async/operation/in_flight_calls.ts";
import type { Tracing } from "../async/operation/tracing.ts";
import type { BurstLimiter } from "../async/turnstile.ts";
import { type ErrorKind, kindOf, TikvError } from "../errors.ts";
import { TRACING_CHANNELS } from "../observe/channels.ts";
import { noObserver } from "../observe/events.ts";
import { checkSignal, checkTimeout } from "../config/checks.ts";
import type { Settings } from "../config/settings.ts";
import type { CallOptions } from "../types.ts";
import type { Routing } from "./dispatch.ts";

/** The client state that every public call needs. */
export interface Session {
  readonly routing: Routing;
  readonly settings: Settings;
  /** Aborted when the client is closed, with a `closed` error as the reason. */
  readonly closing: AbortSignal;
  readonly running?: InFlightCalls | undefined;
  /** Its calls belong to work that was already admitted, so they may run while the client drains. */
  readonly isBegun?: boolean | undefined;
  /** Called for every operation; throws if the client's data mode forbids it. */
  readonly onUse?: (() => void) | undefined;
  /** The timings of the enclosing call. */
  readonly times?: CallTimes | undefined;
  readonly turnstile?: BurstLimiter | undefined;
}

/** The name and options of a public call. */
export interface OperationStart {
  /** Such as `"raw.get"`. */
  readonly name: string;
  readonly options: CallOptions | undefined;
  /** The view's defaults. Both its signal and the call's apply. */
  readonly defaults: CallOptions;
}

/**
 * Describes a call without the client's default timeout. Closing the client aborts it, even while it waits on
 * something other than an RPC.
 */
export function startOfLongCall(
  { closing }: Pick<Session, "closing">,
  { name, options, defaults }: OperationStart,
): OperationStart {
  const { timeoutMs, signal } = options ?? {};
  return {
    name,
    options: { timeoutMs, signal: anySignal(signal, closing) },
    defaults: { ...defaults, timeoutMs: defaults.timeoutMs ?? Infinity },
  };
}

/** Starts an operation. Throws if the client is closed, the signal is aborted or an option is invalid. */
export function startOperation(session: Session, start: OperationStart): Operation {
  if (session.isBegun !== true) session.running?.assertOpen(start.name);
  return begin(session, start);
}

/** Returns the session for admitted work, such as a transaction; see {@linkcode Session.isAdmitted}. */
export function admittedSession<S extends Session>(session: S): S {
  return { ...session, isBegun: true };
}

/** Counts a call as in flight until `leave()`. Returns a promise if admission control delays it. */
export function admit({ running, isBegun, turnstile }: Session, name: string): Promise<void> | undefined {
  if (isBegun !== true) running?.assertOpen(name);
  running?.enter();
  return turnstile?.enter();
}

/** Creates the operation of a call that was admitted. */
export function begin(session: Session, { name, options, defaults }: OperationStart): Operation {
  const { settings, closing } = session;
  if (closing.aborted) throw new TikvError("closed", `Cannot run ${name}: the client is closed`);
  session.onUse?.();
  let { timeoutMs = settings.timeoutMs, signal } = defaults;
  if (options !== undefined) {
    if (options.timeoutMs !== undefined) timeoutMs = checkTimeout("timeoutMs", options.timeoutMs);
    if (options.signal !== undefined) {
      checkSignal(options.signal);
      signal = anySignal(signal, options.signal);
    }
  }
  if (signal?.aborted) throw signal.reason;
  const { environment, observe: observer, tracer, lockBackoffMs } = settings;
  const deadline = Deadline.after(environment.clock, timeoutMs, signal);
  const tracing = tracer?.nested;
  return new Operation(name, {
    deadline,
    environment,
    observer,
    closing,
    times: session.times,
    tracing,
    lockBackoffMs,
  });
}

/** Runs a public call as one operation. */
export function runOperation<T>(
  session: Session,
  start: OperationStart,
  work: (operation: Operation) => Promise<T>,
): Promise<T> {
  const { observe, slowCallMs } = session.settings;
  // A copy, because V8 would pretenure the caller's literal.
  if (observe === noObserver) return perform(session, { ...start }, work);
  return observeCall(
    session,
    start.name,
    () => slowCallMs === Infinity ? perform(session, start, work) : performTimed(session, start, work),
  );
}

/** Runs the call with a latency breakdown, and emits `slow-call` if it applies. */
async function performTimed<T>(
  session: Session,
  start: OperationStart,
  work: (operation: Operation) => Promise<T>,
): Promise<T> {
  const { observe, slowCallMs, environment: { clock } } = session.settings;
  const times = new CallTimes(session.times);
  const startedAt = clock.now();
  let operation: Operation | undefined;
  let error: ErrorKind | "other" | undefined;
  try {
    return await perform({ ...session, times }, start, (own) => {
      times.addStep("turn", clock.now() - startedAt);
      return work(operation = own);
    });
  } catch (cause) {
    error = kindOf(cause);
    throw cause;
  } finally {
    times.addWaits(operation?.causes ?? []);
    const durationMs = clock.now() - startedAt;
    if (durationMs > slowCallMs) {
      const { requests, steps, waits } = times;
      observe({ type: "slow-call", operation: start.name, durationMs, error, requests, waits, steps });
    }
  }
}

/** Runs the work and emits a `call` event with its duration and outcome. */
export async function observeCall<T>(
  { settings }: Pick<Session, "settings">,
  operation: string,
  work: () => Promise<T>,
): Promise<T> {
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

async function perform<T>(
  session: Session,
  start: OperationStart,
  work: (operation: Operation) => Promise<T>,
): Promise<T> {
  const turn = admit(session, start.name);
  try {
    if (turn !== undefined) await turn;
    const operation = begin(session, start);
    const inSpan = spanFor(session, start.name);
    // The untraced path saves a promise.
    if (inSpan !== undefined) return await inSpan(() => workOf(operation, work));
    try {
      return await work(operation);
    } catch (error) {
      throw withCallerFrames(operation.fail(error));
    }
  } finally {
    session.running?.leave();
  }
}

/** Converts the error inside the span, so that the span records what the caller gets. */
async function workOf<T>(operation: Operation, work: (operation: Operation) => Promise<T>): Promise<T> {
  try {
    return await work(operation);
  } catch (error) {
    throw withCallerFrames(operation.fail(error));
  }
}

/**
 * Runs a public call that consists of several operations. It is admitted once, and `close()` waits for all of
 * it.
 */
export async function runCompound<S extends Session, T>(
  session: S,
  name: string,
  work: (session: S) => Promise<T>,
): Promise<T> {
  const { running } = session;
  if (session.isBegun !== true) running?.assertOpen(name);
  running?.enter();
  try {
    return await work(admittedSession(session));
  } finally {
    running?.leave();
  }
}

/** Runs work in a span. */
export type InSpan = <T>(work: () => Promise<T>) => Promise<T>;

/** Returns the span wrapper of a call; undefined without a tracer or a diagnostics channel subscriber. */
export function spanFor({ settings }: Pick<Session, "settings">, name: string): InSpan | undefined {
  const { tracer, keyspace } = settings;
  const channel = name === "transaction" ? TRACING_CHANNELS.transaction : TRACING_CHANNELS.command;
  if (!channel.isActive) return tracer === undefined ? undefined : spanOf(tracer, name, keyspace);
  const message = { operation: name, keyspace };
  if (tracer === undefined) return (work) => channel.run(message, work);
  const inSpan = spanOf(tracer, name, keyspace);
  return (work) => channel.run(message, () => inSpan(work));
}

function spanOf(tracer: Tracing, name: string, keyspace: string | undefined): InSpan {
  // OpenTelemetry's database conventions. Keys and values never appear.
  const attributes: Record<string, string> = { "db.system.name": "tikv", "db.operation.name": name };
  if (keyspace !== undefined) attributes["db.namespace"] = keyspace;
  const spanName = keyspace === undefined ? name : `${name} ${keyspace}`;
  return (work) => tracer.run(spanName, { isRoot: true, isClient: true, attributes, work });
}

/** Merges nested defaults: the inner timeout wins, and both signals apply. */
export function narrowDefaults(outer: CallOptions, { timeoutMs, signal }: CallOptions): CallOptions {
  checkSignal(signal);
  return {
    timeoutMs: timeoutMs === undefined ? outer.timeoutMs : checkTimeout("timeoutMs", timeoutMs),
    signal: anySignal(outer.signal, signal),
  };
}

/** Combines two optional signals. */
export function anySignal(a: AbortSignal | undefined, b: AbortSignal | undefined): AbortSignal | undefined {
  const ownA = nativeSignal(a);
  const ownB = nativeSignal(b);
  return ownA === undefined || ownB === undefined ? ownA ?? ownB : AbortSignal.any([ownA, ownB]);
}
