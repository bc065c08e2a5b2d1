// SPDX-License-Identifier: Apache-2.0

import { CallTimes } from "../async/operation/call_times.ts";
import { withCallerFrames } from "../async/operation/caller_frames.ts";
import { Deadline } from "../async/time/deadline.ts";
import { Operation } from "../async/operation/operation.ts";
import { ownSignal } from "../async/own_signal.ts";
import type { Running } from "../async/operation/in_flight_calls.ts";
import type { Tracing } from "../async/operation/tracing.ts";
import type { Turnstile } from "../async/turnstile.ts";
import { type ErrorKind, kindOf, TikvError } from "../errors.ts";
import { TRACING_CHANNELS } from "../observe/channels.ts";
import { noObserver } from "../observe/events.ts";
import { checkSignal, checkTimeout } from "../config/checks.ts";
import type { Settings } from "../config/settings.ts";
import type { CallOptions } from "../types.ts";
import type { Routing } from "./dispatch.ts";

/** What every public operation of a client is built on. */
export interface Session {
  readonly routing: Routing;
  readonly settings: Settings;
  /** Aborted when the client is closed, with a `closed` error as the reason. */
  readonly closing: AbortSignal;
  /** The calls that are under way. */
  readonly running?: Running | undefined;
  /** Its calls belong to something that has begun: they go on while the client waits for what runs. */
  readonly isBegun?: boolean | undefined;
  /** Called for every operation; throws where this kind of data must not be used. */
  readonly onUse?: (() => void) | undefined;
  /** The account of the call that all its operations belong to. */
  readonly times?: CallTimes | undefined;
  /** Where very many operations that begin at once wait for their turn. */
  readonly turnstile?: Turnstile | undefined;
}

/** How a public operation begins. */
export interface OperationStart {
  /** Such as `"raw.get"`. */
  readonly name: string;
  /** What the caller gave for this call. */
  readonly options: CallOptions | undefined;
  /** What holds for all calls of the caller's view; the signals of both count. */
  readonly defaults: CallOptions;
}

/**
 * How a call begins that takes as long as there is to do: the time of a client is for ordinary calls. What within
 * it calls nobody hears of the end of the client, too.
 */
export function startOfLongCall(
  { closing }: Pick<Session, "closing">,
  { name, options, defaults }: OperationStart,
): OperationStart {
  const { timeoutMs, signal } = options ?? {};
  return {
    name,
    options: { timeoutMs, signal: eitherOf(signal, closing) },
    defaults: { ...defaults, timeoutMs: defaults.timeoutMs ?? Infinity },
  };
}

/** Begins an operation; throws when the client is closed, the signal is aborted or an option is bad. */
export function startOperation(session: Session, start: OperationStart): Operation {
  if (session.isBegun !== true) session.running?.assertOpen(start.name);
  return begin(session, start);
}

/** The session of what has begun, such as a transaction: see {@linkcode Session.isBegun}. */
export function sessionOfBegun<S extends Session>(session: S): S {
  return { ...session, isBegun: true };
}

/** Counts a call until `session.running.leave()`. Returns a promise if it has to wait for its turn. */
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
      signal = eitherOf(signal, options.signal);
    }
  }
  if (signal?.aborted) throw signal.reason;
  const { environment, observe: observer, tracer, lockBackoffMs } = settings;
  const deadline = Deadline.after(environment.clock, timeoutMs, signal);
  const tracing = tracer?.ofParts;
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

/** Does the work of a public call as one operation, in a span if there is a tracer. */
export function runOperation<T>(
  session: Session,
  start: OperationStart,
  work: (operation: Operation) => Promise<T>,
): Promise<T> {
  const { observe, slowCallMs } = session.settings;
  // A copy, because V8 would pretenure the caller's literal.
  if (observe === noObserver) return perform(session, { ...start }, work);
  return told(
    session,
    start.name,
    () => slowCallMs === Infinity ? perform(session, start, work) : performTimed(session, start, work),
  );
}

/** Does the work with an account of what takes how long, and tells it if it was slow. */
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

/** Tells the observers of a client how the work ended, and how long it took. */
export async function told<T>(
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
    // Most calls have nobody who traces them, and one promise less.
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

/** The error is the one that the caller gets, also for whoever traces the call. */
async function workOf<T>(operation: Operation, work: (operation: Operation) => Promise<T>): Promise<T> {
  try {
    return await work(operation);
  } catch (error) {
    throw withCallerFrames(operation.fail(error));
  }
}

/**
 * Does the work of a public call that consists of several operations: once it has begun, all of them may, and the
 * client waits for the whole.
 */
export async function runWhole<S extends Session, T>(
  session: S,
  name: string,
  work: (session: S) => Promise<T>,
): Promise<T> {
  const { running } = session;
  if (session.isBegun !== true) running?.assertOpen(name);
  running?.enter();
  try {
    return await work(sessionOfBegun(session));
  } finally {
    running?.leave();
  }
}

/** Does work in a span. */
export type InSpan = <T>(work: () => Promise<T>) => Promise<T>;

/** How work of this name is shown to those who trace calls; undefined when nobody does. */
export function spanFor({ settings }: Pick<Session, "settings">, name: string): InSpan | undefined {
  const { tracer, keyspace } = settings;
  const channel = name === "transaction" ? TRACING_CHANNELS.transaction : TRACING_CHANNELS.command;
  if (!channel.isHeard) return tracer === undefined ? undefined : spanOf(tracer, name, keyspace);
  const message = { operation: name, keyspace };
  if (tracer === undefined) return (work) => channel.run(message, work);
  const inSpan = spanOf(tracer, name, keyspace);
  return (work) => channel.run(message, () => inSpan(work));
}

function spanOf(tracer: Tracing, name: string, keyspace: string | undefined): InSpan {
  // The names of OpenTelemetry for database calls. Keys and values never appear.
  const attributes: Record<string, string> = { "db.system.name": "tikv", "db.operation.name": name };
  if (keyspace !== undefined) attributes["db.namespace"] = keyspace;
  const spanName = keyspace === undefined ? name : `${name} ${keyspace}`;
  return (work) => tracer.run(spanName, { isWhole: true, isCall: true, attributes, work });
}

/** Defaults of calls within others: the time of the inner ones counts, and the signals of both. */
export function narrowDefaults(outer: CallOptions, { timeoutMs, signal }: CallOptions): CallOptions {
  checkSignal(signal);
  return {
    timeoutMs: timeoutMs === undefined ? outer.timeoutMs : checkTimeout("timeoutMs", timeoutMs),
    signal: eitherOf(outer.signal, signal),
  };
}

/** A signal that is aborted as soon as one of the two is. */
export function eitherOf(a: AbortSignal | undefined, b: AbortSignal | undefined): AbortSignal | undefined {
  const ownA = ownSignal(a);
  const ownB = ownSignal(b);
  return ownA === undefined || ownB === undefined ? ownA ?? ownB : AbortSignal.any([ownA, ownB]);
}
