// SPDX-License-Identifier: Apache-2.0

import { formatTable } from "../../terminal/output.ts";
import type { RecordedSpan } from "./span_recorder.ts";

/** Renders a span and its descendants, one per row, each with a timeline bar. */
export function renderWaterfall(root: RecordedSpan, barWidth = 40): string {
  const totalMs = endTimeOf(root) - root.startedAt;
  const rows = flattenSpans(root, 0).map(({ span, depth }) => [
    `${"  ".repeat(depth)}${span.name}`,
    formatDetails(span),
    formatMs(span.startedAt - root.startedAt),
    formatMs(endTimeOf(span) - span.startedAt),
    renderBar(span, { startedAt: root.startedAt, totalMs, barWidth }),
  ]);
  const breakdown = latencyBreakdown(root).filter(([, ms]) => formatMs(ms) !== "0.0");
  const summary = breakdown.map(([category, ms]) => `${category} ${formatMs(ms)}`).join(", ");
  return `${formatTable(["", "", "at ms", "took ms", ""], alignRight(rows))}\n${
    formatMs(totalMs)
  } ms: ${summary}`;
}

interface Row {
  readonly span: RecordedSpan;
  readonly depth: number;
}

function flattenSpans(span: RecordedSpan, depth: number): Row[] {
  const children = [...span.children].sort((a, b) => a.startedAt - b.startedAt);
  return [{ span, depth }, ...children.flatMap((child) => flattenSpans(child, depth + 1))];
}

/** The server, region and error of a span. */
function formatDetails({ attributes, hasFailed }: RecordedSpan): string {
  const { [ADDRESS_ATTRIBUTE]: address, [PORT_ATTRIBUTE]: port } = attributes;
  const region = attributes["tikv.region.id"];
  const texts = [
    address === undefined ? undefined : port === undefined ? `${address}` : `${address}:${port}`,
    region === undefined ? undefined : `region ${region}`,
    attributes["tikv.reason"],
    attributes["tikv.region_error"],
    hasFailed ? `failed: ${attributes["error.type"]}` : undefined,
  ];
  return texts.filter((text) => text !== undefined).join(" ");
}

const ADDRESS_ATTRIBUTE = "server.address";
const PORT_ATTRIBUTE = "server.port";

function renderBar(
  span: RecordedSpan,
  { startedAt, totalMs, barWidth }: {
    readonly startedAt: number;
    readonly totalMs: number;
    readonly barWidth: number;
  },
): string {
  const cellOffset = (at: number): number =>
    totalMs === 0 ? 0 : Math.max(0, (at - startedAt) / totalMs * barWidth);
  const startColumn = Math.min(barWidth - 1, Math.floor(cellOffset(span.startedAt)));
  const end = Math.min(barWidth, Math.max(startColumn + 1, Math.ceil(cellOffset(endTimeOf(span)))));
  // Draw the time in the send queue in a lighter shade.
  const sentColumn = Math.min(
    end - 1,
    Math.max(startColumn, Math.floor(cellOffset(sentAtOf(span) ?? span.startedAt))),
  );
  return " ".repeat(startColumn) + "░".repeat(sentColumn - startColumn) + "█".repeat(end - sentColumn);
}

function formatMs(ms: number): string {
  return ms.toFixed(1);
}

/** Right-aligns the two time columns, which `formatTable()` would left-align as strings. */
function alignRight(rows: readonly (readonly string[])[]): string[][] {
  const widths = [2, 3].map((columnIndex) =>
    Math.max(...rows.map((row) => row[columnIndex]?.length ?? 0), HEADERS[columnIndex]?.length ?? 0)
  );
  return rows.map((row) =>
    row.map((cell, columnIndex) =>
      columnIndex === 2 || columnIndex === 3 ? cell.padStart(widths[columnIndex - 2] ?? 0) : cell
    )
  );
}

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
export function latencyBreakdown(root: RecordedSpan): [category: LatencyCategory, ms: number][] {
  const spans = withDepth(root, 0);
  const boundaries = spans.flatMap((
    { span },
  ) => [span.startedAt, endTimeOf(span), ...span.events.map(({ at }) => at)]);
  const boundariesInRoot = boundaries.filter((at) => at >= root.startedAt && at <= endTimeOf(root));
  const times = [...new Set(boundariesInRoot)].sort((a, b) => a - b);
  const totals = new Map<LatencyCategory, number>();
  times.slice(1).forEach((endTime, index) => {
    const startTime = times[index] ?? endTime;
    // Attribute each interval to the innermost active span.
    const activeSpans = spans.filter(({ span }) => span.startedAt <= startTime && endTimeOf(span) >= endTime);
    const { span } = activeSpans.reduce((innermost, candidate) =>
      candidate.depth >= innermost.depth ? candidate : innermost
    );
    const category = categoryOf(span, startTime);
    totals.set(category, (totals.get(category) ?? 0) + endTime - startTime);
  });
  return [...totals].sort(([, a], [, b]) => b - a);
}

/** Returns a span's end time. For an unfinished span, uses the time of its last event or child. */
export function endTimeOf(span: RecordedSpan): number {
  return span.endedAt ??
    Math.max(span.startedAt, ...span.events.map(({ at }) => at), ...span.children.map(endTimeOf));
}

/** Returns when a request left the send queue; undefined if the span has no `sent` event. */
function sentAtOf({ events }: RecordedSpan): number | undefined {
  return events.find(({ name }) => name === "sent")?.at;
}

function withDepth(span: RecordedSpan, depth: number): Row[] {
  return [{ span, depth }, ...span.children.flatMap((child) => withDepth(child, depth + 1))];
}

function categoryOf(span: RecordedSpan, at: number): LatencyCategory {
  const { name, attributes, children } = span;
  const knownCategory = CATEGORY_BY_SPAN[name];
  if (knownCategory !== undefined) return knownCategory;
  if (name.startsWith("tikv.")) return /Wait|Suspend|Throttle/.test(name) ? "store waits" : "store works";
  if (attributes["rpc.method"] === undefined) return "this process";
  if (attributes["tikv.store.id"] === undefined) return "PD";
  const sentAt = sentAtOf(span);
  if (sentAt === undefined || at < sentAt) return "queue";
  // Without the store's execution details, network time cannot be separated from store time.
  return children.some((child) => child.name === "tikv.RPC") ? "network" : "store and network";
}

const CATEGORY_BY_SPAN: Readonly<Partial<Record<string, LatencyCategory>>> = {
  "dial": "connecting",
  "Tso": "timestamp",
  "back-off": "back-off",
  "resolve locks": "locks",
  "wait for units": "resource group",
};

const HEADERS = ["", "", "at ms", "took ms", ""];
