// SPDX-License-Identifier: Apache-2.0
// Results as a Markdown table: the median of the rounds, and what it is of client-go's.

import type { Result } from "./load.ts";

const REFERENCE = "client-go";

/** What a brief table can show; a ratio is one to the first client, whose own figure is given. */
export const FIGURES = {
  cpu: { title: "CPU µs", isRatio: true, of: (result) => result.cpuUsPerOp },
  ops: { title: "ops/s", isRatio: true, of: (result) => result.opsPerSecond },
  p50: { title: "p50 µs", isRatio: false, of: (result) => result.p50Us },
  p99: { title: "p99 µs", isRatio: false, of: (result) => result.p99Us },
  rss: { title: "RSS MB", isRatio: false, of: (result) => result.rssMb },
  gc: { title: "collector %", isRatio: false, of: (result) => 100 * (result.gcShare ?? 0) },
} as const satisfies Record<string, Figure>;

/** One thing that is measured. */
export interface Figure {
  readonly title: string;
  readonly isRatio: boolean;
  readonly of: (result: Result) => number;
}

/** One figure: a row for each operation, a column for each client. */
export function briefTable(results: readonly Result[], { title, isRatio, of }: Figure): string {
  const phases = grouped(results, ({ operation, callers }) => `${operation}, ${callers}`);
  const rows = Array.from(phases, ([phase, ofPhase]) => {
    const figures = Array.from(grouped(ofPhase, clientOf).values(), (rounds) => median(rounds.map(of)));
    const cell = (figure: number, column: number): string =>
      isRatio && column > 0
        ? `× ${(figure / (figures[0] ?? NaN)).toFixed(2)}`
        : Math.round(figure).toLocaleString("en-US");
    return [phase, ...figures.map(cell)];
  });
  return aligned([[title, ...new Set(results.map(clientOf))], ...rows]);
}

function clientOf({ client, runtime }: Result): string {
  return `${client} ${runtime}`;
}

/** One table over all results, in the order in which they were measured. */
export function table(results: readonly Result[]): string {
  const rows = [[
    "operation",
    "callers",
    "client",
    "CPU µs/op (min–max)",
    "of client-go",
    "ops/s",
    "of client-go",
    "p50 µs",
    "p99 µs",
    "RSS MB",
    "collector %",
  ]];
  for (const [phase, ofPhase] of grouped(results, (result) => `${result.operation} ${result.callers}`)) {
    const byClient = grouped(ofPhase, clientOf);
    const reference = ofPhase.filter((result) => result.client === REFERENCE);
    const [operation = "", callers = ""] = phase.split(" ");
    for (const [client, rounds] of byClient) {
      rows.push([operation, callers, client, ...columns(rounds, reference)]);
    }
  }
  return aligned(rows);
}

function columns(rounds: readonly Result[], reference: readonly Result[]): string[] {
  const cpu = rounds.map(FIGURES.cpu.of);
  const ratio = (pick: (result: Result) => number): string =>
    reference.length === 0 ? "" : (median(rounds.map(pick)) / median(reference.map(pick))).toFixed(2);
  return [
    `${short(median(cpu))} (${short(Math.min(...cpu))}–${short(Math.max(...cpu))})`,
    ratio(FIGURES.cpu.of),
    Math.round(median(rounds.map(FIGURES.ops.of))).toLocaleString("en-US"),
    ratio(FIGURES.ops.of),
    Math.round(median(rounds.map(FIGURES.p50.of))).toString(),
    Math.round(median(rounds.map(FIGURES.p99.of))).toString(),
    Math.round(median(rounds.map(FIGURES.rss.of))).toString(),
    Math.round(median(rounds.map(FIGURES.gc.of))).toString(),
  ];
}

function short(value: number): string {
  return value < 10 ? value.toFixed(2) : value.toFixed(1);
}

/** The value in the middle. */
export function median(values: readonly number[]): number {
  const sorted = [...values].sort((a, b) => a - b);
  const middle = sorted.length >> 1;
  const upper = sorted[middle] ?? 0;
  return sorted.length % 2 === 1 ? upper : (upper + (sorted[middle - 1] ?? 0)) / 2;
}

function grouped<T>(items: readonly T[], name: (item: T) => string): Map<string, T[]> {
  const groups = new Map<string, T[]>();
  for (const item of items) {
    const group = groups.get(name(item));
    if (group === undefined) groups.set(name(item), [item]);
    else group.push(item);
  }
  return groups;
}

/** Rows as a Markdown table; the first one is the head. */
export function aligned(rows: readonly (readonly string[])[]): string {
  const widths = rows[0]?.map((_, column) => Math.max(...rows.map((row) => row[column]?.length ?? 0))) ?? [];
  const line = (row: readonly string[]): string =>
    `| ${row.map((cell, i) => cell.padEnd(widths[i] ?? 0)).join(" | ")} |`;
  const [head = [], ...body] = rows;
  return [line(head), `|${widths.map((width) => "-".repeat(width + 2)).join("|")}|`, ...body.map(line)].join(
    "\n",
  );
}
