// SPDX-License-Identifier: Apache-2.0

import type { RecordedSpan } from "../../cli/commands/trace/span_recorder.ts";

/** A span's name, or `[name, ...children]` if it has children. */
export type SpanNames = string | SpanNameList;

interface SpanNameList extends ReadonlyArray<SpanNames> {}

export function spanNames(spans: readonly RecordedSpan[]): SpanNames[] {
  return spans.map(({ name, children }) => children.length === 0 ? name : [name, ...spanNames(children)]);
}

/** Flattens a span tree in pre-order. */
export function flattenSpans(spans: readonly RecordedSpan[]): RecordedSpan[] {
  return spans.flatMap((span) => [span, ...flattenSpans(span.children)]);
}
