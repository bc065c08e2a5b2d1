// SPDX-License-Identifier: Apache-2.0

import type { RecordedSpan } from "../../cli/commands/trace/span_recorder.ts";

/** A span's name, or `[name, ...children]` if it has children. */
export type Named = string | NamedParts;

interface NamedParts extends ReadonlyArray<Named> {}

export function namesIn(spans: readonly RecordedSpan[]): Named[] {
  return spans.map(({ name, children }) => children.length === 0 ? name : [name, ...namesIn(children)]);
}

/** Flattens a span tree in pre-order. */
export function allIn(spans: readonly RecordedSpan[]): RecordedSpan[] {
  return spans.flatMap((span) => [span, ...allIn(span.children)]);
}
