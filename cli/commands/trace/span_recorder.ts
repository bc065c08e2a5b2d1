// SPDX-License-Identifier: Apache-2.0

import { AsyncLocalStorage } from "node:async_hooks";
import type { SpanLike, SpanStart, SpanValue, TracerLike } from "../../../src/observe/tracer.ts";

/** Times are Unix milliseconds. */
export interface RecordedSpan {
  readonly name: string;
  readonly attributes: Record<string, SpanValue>;
  startedAt: number;
  endedAt: number | undefined;
  hasFailed: boolean;
  readonly events: { readonly name: string; readonly at: number }[];
  readonly children: RecordedSpan[];
}

/** A tracer that records spans as a tree. A new span becomes a child of the active span. */
export class SpanRecorder implements TracerLike {
  readonly roots: RecordedSpan[] = [];
  readonly #activeSpan = new AsyncLocalStorage<RecordedSpan>();

  startSpan(name: string, options?: SpanStart): SpanLike {
    return createSpanHandle(this.#record(name, options));
  }

  startActiveSpan<T>(name: string, options: SpanStart, work: (span: SpanLike) => T): T {
    const span = this.#record(name, options);
    return this.#activeSpan.run(span, () => work(createSpanHandle(span)));
  }

  #record(name: string, { attributes = {}, startTime = Date.now() }: SpanStart = {}): RecordedSpan {
    const span: RecordedSpan = {
      name,
      attributes: { ...attributes },
      startedAt: startTime,
      endedAt: undefined,
      hasFailed: false,
      events: [],
      children: [],
    };
    (this.#activeSpan.getStore()?.children ?? this.roots).push(span);
    return span;
  }
}

function createSpanHandle(span: RecordedSpan): SpanLike {
  return {
    setAttribute: (name, value) => {
      span.attributes[name] = value;
    },
    addEvent: (name, _, time = Date.now()) => void span.events.push({ name, at: time }),
    setStatus: ({ code }) => {
      span.hasFailed = code === STATUS_ERROR;
    },
    end: (time) => {
      // The client times its own spans precisely, whereas `Date.now()` has whole milliseconds.
      const childEnds = span.children.flatMap(({ endedAt }) => endedAt ?? []);
      if (time === undefined && childEnds.length > 0) {
        span.startedAt = Math.min(...span.children.map(({ startedAt }) => startedAt));
        span.endedAt = Math.max(...childEnds);
      } else span.endedAt = time ?? Date.now();
    },
  };
}

const STATUS_ERROR = 2;
