// SPDX-License-Identifier: Apache-2.0
// How the parts of an operation are shown to whoever traces it; `observe/tracer.ts` does it. Times are those
// of the client's clock.

/** What a span attribute may hold. */
export type SpanValue = string | number | boolean;

/** Facts about a span, by name. Keys and values of the user are never among them. */
export type SpanAttributes = Readonly<Record<string, SpanValue>>;

/** A part that is under way. */
export interface ActiveSpan {
  /** Whether anybody will see it: others need not be told what is costly to find out. */
  readonly isRecorded: boolean;
  /** The trace that it belongs to, as 32 hexadecimal digits; undefined when the tracer does not tell. */
  readonly traceId: string | undefined;
  /** Adds facts. */
  describe(attributes: SpanAttributes): void;
  /** Notes something that happens now. */
  mark(name: string): void;
  /** Adds a part that is over. Only while it is active: before the work has ended. */
  add(part: PastSpan): void;
}

/** A part that is over, and that somebody else has measured. */
export interface PastSpan {
  readonly name: string;
  readonly startedAt: number;
  readonly durationMs: number;
  readonly parts?: readonly PastSpan[] | undefined;
}

/** A part that is about to begin. */
export interface TracedPart<T> {
  /** It is a call of the program. Others are shown as parts of one only, and not when the client works by itself. */
  readonly isWhole?: boolean | undefined;
  /** Whether others are called in it, and not only waited for. */
  readonly isCall?: boolean | undefined;
  readonly attributes?: SpanAttributes | undefined;
  /** Is called at once, and exactly once. What it awaits, and what that calls, is within the span. */
  readonly work: (span: ActiveSpan) => Promise<T>;
}

/** Shows parts of operations. */
export interface Tracing {
  /** Does work as a part of whatever is active. */
  run<T>(name: string, part: TracedPart<T>): Promise<T>;
}
