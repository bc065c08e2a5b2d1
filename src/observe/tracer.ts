// SPDX-License-Identifier: Apache-2.0
// The subset of OpenTelemetry's tracing API that is used, typed structurally to avoid a dependency.

import { type Clock, systemClock } from "../async/time/clock.ts";
import { contextVariable } from "../async/context.ts";
import type {
  ActiveSpan,
  FinishedSpan,
  SpanAttributes,
  SpanOptions,
  SpanValue,
  Tracing,
} from "../async/operation/tracing.ts";
import { TikvError } from "../errors.ts";
import type { Observer } from "./events.ts";

export type { SpanValue } from "../async/operation/tracing.ts";

/** The subset of an OpenTelemetry `Span` that is used. Times are milliseconds since 1970. */
export interface SpanLike {
  /** Sets an attribute. */
  setAttribute(name: string, value: SpanValue): unknown;
  /** Adds an event. */
  addEvent?(name: string, attributes?: Record<string, SpanValue>, time?: number): unknown;
  /** Records an exception. */
  recordException?(error: Error): unknown;
  /** Sets the status; 2 is an error. */
  setStatus?(status: { code: number; message?: string }): unknown;
  /** Ends the span. */
  end(time?: number): void;
  /** Whether the span is being recorded. */
  isRecording?(): boolean;
  /** The trace context, which is propagated to stores. */
  spanContext?(): { readonly traceId: string };
}

/** Options for a new span. */
export interface SpanStart {
  /** The OpenTelemetry span kind: 0 (internal) for a step, 2 (client) for a call. */
  kind?: number;
  /** Initial attributes. */
  attributes?: Record<string, SpanValue>;
  /** The start time, in milliseconds since 1970. */
  startTime?: number;
}

/** The subset of an OpenTelemetry `Tracer` that is used. */
export interface TracerLike {
  /** Starts a span. */
  startSpan(name: string, options?: SpanStart): SpanLike;
  /**
   * Starts a span that is the parent of spans started during the callback. Without this method, calls get no
   * child spans.
   */
  startActiveSpan?<T>(name: string, options: SpanStart, work: (span: SpanLike) => T): T;
}

const KIND_INTERNAL = 0;
const KIND_CLIENT = 2;
const STATUS_ERROR = 2;

/** Wraps the user's tracer, so that its errors can neither fail an operation nor mask its result. */
export class GuardedTracer implements Tracing {
  readonly #tracer: TracerLike;
  readonly #observe: Observer;
  readonly #clock: Clock;
  /** Wall time minus monotonic time. */
  #offsetMs = 0;
  #hasFailed = false;
  /** Set within a public call, so that background work creates no orphan spans. */
  readonly #isInCall = contextVariable<true>();

  /** @param options.observe receives a warning for the tracer's first error */
  constructor(
    tracer: TracerLike,
    { observe, clock = systemClock }: { readonly observe: Observer; readonly clock?: Clock | undefined },
  ) {
    this.#tracer = tracer;
    this.#observe = observe;
    this.#clock = clock;
  }

  /** The tracer for child spans; undefined if it lacks `startActiveSpan()` and so cannot parent them. */
  get nested(): Tracing | undefined {
    return typeof this.#tracer.startActiveSpan === "function" ? this : undefined;
  }

  run<T>(name: string, options: SpanOptions<T>): Promise<T> {
    const isInCall = this.#isInCall;
    if (options.isRoot === true && isInCall !== undefined) {
      return isInCall.run(true, () => this.#run(name, options));
    }
    return isInCall === undefined || isInCall.getStore() === true
      ? this.#run(name, options)
      : this.#runInSpan(undefined, options.work);
  }

  #run<T>(name: string, { isClient = false, attributes = {}, work }: SpanOptions<T>): Promise<T> {
    let result: Promise<T> | undefined;
    const options = {
      kind: isClient ? KIND_CLIENT : KIND_INTERNAL,
      attributes: { ...attributes },
      startTime: this.#startTime(),
    };
    this.guarded(() => {
      const tracer = this.#tracer;
      if (typeof tracer.startActiveSpan !== "function") {
        result = this.#runInSpan(tracer.startSpan(name, options), work);
        return;
      }
      tracer.startActiveSpan(name, options, (span) => {
        result ??= this.#runInSpan(span, work);
      });
    });
    // Run the work even if the tracer threw or never called back.
    return result ?? this.#runInSpan(undefined, work);
  }

  /** Adds a finished span as a child of the active one. */
  add({ name, startedAt, durationMs, parts = [] }: FinishedSpan): void {
    const tracer = this.#tracer;
    const options = { kind: KIND_INTERNAL, attributes: {}, startTime: this.wallTimeAt(startedAt) };
    const endTime = this.wallTimeAt(startedAt + durationMs);
    if (parts.length === 0 || tracer.startActiveSpan === undefined) {
      return tracer.startSpan(name, options).end(endTime);
    }
    tracer.startActiveSpan(name, options, (span) => {
      for (const child of parts) this.add(child);
      span.end(endTime);
    });
  }

  wallTimeAt(at: number = this.#clock.now()): number {
    return at + this.#offsetMs;
  }

  /** Runs a tracer call, and reports its error instead of throwing. */
  guarded<T>(action: () => T): T | undefined {
    try {
      return action();
    } catch (cause) {
      const message = 'Ignored an error from "tracer"; further errors are not reported';
      if (!this.#hasFailed) this.#observe({ type: "warning", message, cause });
      this.#hasFailed = true;
      return undefined;
    }
  }

  /**
   * Returns the start time of a span. All times derive from the monotonic clock, so that a child never starts
   * before its parent. Wall time is truncated to milliseconds, so each sample underestimates the
   * wall-to-monotonic offset. The largest sample is therefore kept, unless the wall clock was set back.
   */
  #startTime(): number {
    const now = this.#clock.now();
    const offsetMs = this.#clock.wallNow() - now;
    if (offsetMs > this.#offsetMs || this.#offsetMs - offsetMs > MAX_DRIFT_MS) this.#offsetMs = offsetMs;
    return this.wallTimeAt(now);
  }

  async #runInSpan<T>(span: SpanLike | undefined, work: SpanOptions<T>["work"]): Promise<T> {
    try {
      return await work(new RunningSpan(span, this));
    } catch (error) {
      this.guarded(() => {
        span?.setAttribute("error.type", TikvError.is(error) ? error.kind : "other");
        if (error instanceof Error) span?.recordException?.(error);
        span?.setStatus?.({ code: STATUS_ERROR });
      });
      throw error;
    } finally {
      this.guarded(() => span?.end(this.wallTimeAt()));
    }
  }
}

class RunningSpan implements ActiveSpan {
  readonly #span: SpanLike | undefined;
  readonly #tracer: GuardedTracer;

  constructor(span: SpanLike | undefined, tracer: GuardedTracer) {
    this.#span = span;
    this.#tracer = tracer;
  }

  get isSampled(): boolean {
    const span = this.#span;
    return span !== undefined && this.#tracer.guarded(() => span.isRecording?.()) !== false;
  }

  get traceId(): string | undefined {
    const traceId = this.#tracer.guarded(() => this.#span?.spanContext?.().traceId);
    // OpenTelemetry uses all zeros for an invalid trace ID.
    return traceId !== undefined && TRACE_ID.test(traceId) && traceId !== INVALID_TRACE_ID
      ? traceId
      : undefined;
  }

  setAttributes(attributes: SpanAttributes): void {
    this.#tracer.guarded(() => {
      for (const [name, value] of Object.entries(attributes)) this.#span?.setAttribute(name, value);
    });
  }

  addEvent(name: string): void {
    this.#tracer.guarded(() => this.#span?.addEvent?.(name, {}, this.#tracer.wallTimeAt()));
  }

  add(child: FinishedSpan): void {
    this.#tracer.guarded(() => this.#tracer.add(child));
  }
}

/** Returns OpenTelemetry's `server.*` attributes for an address. */
export function serverAttributes(address: string): SpanAttributes {
  const [, host = address, port] = /^(.*):(\d+)$/.exec(address) ?? [];
  return port === undefined
    ? { "server.address": host }
    : { "server.address": host, "server.port": Number(port) };
}

const MAX_DRIFT_MS = 2;
const TRACE_ID = /^[0-9a-f]{32}$/;
const INVALID_TRACE_ID = "0".repeat(32);
