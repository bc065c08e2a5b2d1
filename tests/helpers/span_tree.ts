// SPDX-License-Identifier: Apache-2.0

import type { RecordedSpan } from "../../cli/commands/trace/span_recorder.ts";

/** A span by its name, with its parts if it has some. */
export type Named = string | NamedParts;

interface NamedParts extends ReadonlyArray<Named> {}

/** The names of spans, as a tree. */
export function namesIn(spans: readonly RecordedSpan[]): Named[] {
  return spans.map(({ name, children }) => children.length === 0 ? name : [name, ...namesIn(children)]);
}

/** Every span of a tree, each before its parts. */
export function allIn(spans: readonly RecordedSpan[]): RecordedSpan[] {
  return spans.flatMap((span) => [span, ...allIn(span.children)]);
}
