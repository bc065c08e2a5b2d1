// SPDX-License-Identifier: Apache-2.0

import type { RecordedSpan } from "./span_recorder.ts";

/** A category of the latency breakdown. The strings are CLI output. */
export type LatencyCategory =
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
export function latencyBreakdown(root: RecordedSpan): [use: LatencyCategory, ms: number][] {
  const spans = withDepth(root, 0);
  const edges = spans.flatMap((
    { span },
  ) => [span.startedAt, endOf(span), ...span.events.map(({ at }) => at)]);
  const inside = edges.filter((at) => at >= root.startedAt && at <= endOf(root));
  const times = [...new Set(inside)].sort((a, b) => a - b);
  const totals = new Map<LatencyCategory, number>();
  times.slice(1).forEach((until, index) => {
    const from = times[index] ?? until;
    // Attribute each interval to the innermost active span.
    const active = spans.filter(({ span }) => span.startedAt <= from && endOf(span) >= until);
    const { span } = active.reduce((best, one) => one.depth >= best.depth ? one : best);
    const category = categoryOf(span, from);
    totals.set(category, (totals.get(category) ?? 0) + until - from);
  });
  return [...totals].sort(([, a], [, b]) => b - a);
}

/** The end of a span; for an unfinished one, the time of its last event or child. */
export function endOf(span: RecordedSpan): number {
  return span.endedAt ??
    Math.max(span.startedAt, ...span.events.map(({ at }) => at), ...span.children.map(endOf));
}

/** When a request left the send queue; undefined for other spans. */
export function sentAtOf({ events }: RecordedSpan): number | undefined {
  return events.find(({ name }) => name === "sent")?.at;
}

interface NestedSpan {
  readonly span: RecordedSpan;
  readonly depth: number;
}

function withDepth(span: RecordedSpan, depth: number): NestedSpan[] {
  return [{ span, depth }, ...span.children.flatMap((part) => withDepth(part, depth + 1))];
}

function categoryOf(span: RecordedSpan, at: number): LatencyCategory {
  const { name, attributes, children } = span;
  const own = CATEGORY_BY_SPAN[name];
  if (own !== undefined) return own;
  if (name.startsWith("tikv.")) return /Wait|Suspend|Throttle/.test(name) ? "store waits" : "store works";
  if (attributes["rpc.method"] === undefined) return "this process";
  if (attributes["tikv.store.id"] === undefined) return "PD";
  const sentAt = sentAtOf(span);
  if (sentAt === undefined || at < sentAt) return "queue";
  // Without the store's own timing, network and store time cannot be separated.
  return children.some((part) => part.name === "tikv.RPC") ? "network" : "store and network";
}

const CATEGORY_BY_SPAN: Readonly<Partial<Record<string, LatencyCategory>>> = {
  "dial": "connecting",
  "Tso": "timestamp",
  "back-off": "back-off",
  "resolve locks": "locks",
  "wait for units": "resource group",
};
