// SPDX-License-Identifier: Apache-2.0

import type { RecordedSpan } from "./span_recorder.ts";

/** A category of the latency breakdown. The strings are CLI output. */
export type TimeUse =
  | "connecting"
  | "timestamp"
  | "PD"
  | "queue"
  | "network"
  | "store and network"
  | "store waits"
  | "store works"
  | "back-off"
  | "locks"
  | "resource group"
  | "this process";

/** Returns the time per category, longest first. The times add up to the duration of the span. */
export function whereTimeWent(whole: RecordedSpan): [use: TimeUse, ms: number][] {
  const spans = withDepth(whole, 0);
  const edges = spans.flatMap(({ span }) => [span.startedAt, endOf(span), ...span.marks.map(({ at }) => at)]);
  const inside = edges.filter((at) => at >= whole.startedAt && at <= endOf(whole));
  const moments = [...new Set(inside)].sort((a, b) => a - b);
  const totals = new Map<TimeUse, number>();
  moments.slice(1).forEach((until, index) => {
    const from = moments[index] ?? until;
    // Attribute each interval to the innermost active span.
    const active = spans.filter(({ span }) => span.startedAt <= from && endOf(span) >= until);
    const { span } = active.reduce((best, one) => one.depth >= best.depth ? one : best);
    const use = useOf(span, from);
    totals.set(use, (totals.get(use) ?? 0) + until - from);
  });
  return [...totals].sort(([, a], [, b]) => b - a);
}

/** The end of a span; for an unfinished one, the time of its last event or child. */
export function endOf(span: RecordedSpan): number {
  return span.endedAt ??
    Math.max(span.startedAt, ...span.marks.map(({ at }) => at), ...span.parts.map(endOf));
}

/** When a request left the send queue; undefined for other spans. */
export function sentAtOf({ marks }: RecordedSpan): number | undefined {
  return marks.find(({ name }) => name === "sent")?.at;
}

interface Deep {
  readonly span: RecordedSpan;
  readonly depth: number;
}

function withDepth(span: RecordedSpan, depth: number): Deep[] {
  return [{ span, depth }, ...span.parts.flatMap((part) => withDepth(part, depth + 1))];
}

function useOf(span: RecordedSpan, at: number): TimeUse {
  const { name, attributes, parts } = span;
  const own = OWN_USES[name];
  if (own !== undefined) return own;
  if (name.startsWith("tikv.")) return /Wait|Suspend|Throttle/.test(name) ? "store waits" : "store works";
  if (attributes["rpc.method"] === undefined) return "this process";
  if (attributes["tikv.store.id"] === undefined) return "PD";
  const sentAt = sentAtOf(span);
  if (sentAt === undefined || at < sentAt) return "queue";
  // Without the store's own timing, network and store time cannot be separated.
  return parts.some((part) => part.name === "tikv.RPC") ? "network" : "store and network";
}

const OWN_USES: Readonly<Partial<Record<string, TimeUse>>> = {
  "dial": "connecting",
  "Tso": "timestamp",
  "back-off": "back-off",
  "resolve locks": "locks",
  "wait for units": "resource group",
};
