// SPDX-License-Identifier: Apache-2.0
// The internal tracing interface, implemented by `observe/tracer.ts`. Times are on the client's clock.

/** The value of a span attribute. */
export type SpanValue = string | number | boolean;

/** Span attributes by name. They never contain user keys or values. */
export type SpanAttributes = Readonly<Record<string, SpanValue>>;

export interface ActiveSpan {
  /** Whether the span is sampled. If not, skip attributes that are expensive to compute. */
  readonly isSampled: boolean;
  /** The trace ID as 32 hexadecimal digits, if the tracer exposes it. */
  readonly traceId: string | undefined;
  setAttributes(attributes: SpanAttributes): void;
  /** Adds a span event at the current time. */
  addEvent(name: string): void;
  /** Adds a finished child span. Must be called before this span ends. */
  add(span: FinishedSpan): void;
}

/** A finished span that was measured elsewhere, such as in a store. */
export interface FinishedSpan {
  readonly name: string;
  readonly startedAt: number;
  readonly durationMs: number;
  readonly parts?: readonly FinishedSpan[] | undefined;
}

export interface SpanOptions<T> {
  /**
   * Whether this is a public call. Other spans are recorded only inside one, so background work is not
   * traced.
   */
  readonly isRoot?: boolean | undefined;
  /** Whether the span makes a remote call (span kind `CLIENT`), as opposed to only waiting. */
  readonly isClient?: boolean | undefined;
  readonly attributes?: SpanAttributes | undefined;
  /** Called synchronously, exactly once, with the span active in its async context. */
  readonly work: (span: ActiveSpan) => Promise<T>;
}

export interface Tracing {
  /** Runs work in a child of the active span. */
  run<T>(name: string, span: SpanOptions<T>): Promise<T>;
}
