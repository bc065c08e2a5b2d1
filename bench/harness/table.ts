// SPDX-License-Identifier: Apache-2.0
// The workloads of `deno task bench`, and their result tables: medians of the rounds, and ratios to client-go.

import type { Measured } from "./compare.ts";
import type { Result } from "./load.ts";

const REFERENCE = "client-go";

/** The figures of a brief table. Ratios are relative to the first client, whose value is absolute. */
export const FIGURES = {
  cpu: { title: "CPU µs", isRatio: true, of: (result) => result.cpuUsPerOp },
  ops: { title: "ops/s", isRatio: true, of: (result) => result.opsPerSecond },
  p50: { title: "p50 µs", isRatio: false, of: (result) => result.p50Us },
  p99: { title: "p99 µs", isRatio: false, of: (result) => result.p99Us },
  rss: { title: "RSS MB", isRatio: false, of: (result) => result.rssMb },
  gc: { title: "GC %", isRatio: false, of: (result) => 100 * (result.gcShare ?? 0) },
} as const satisfies Record<string, Figure>;

export interface Figure {
  readonly title: string;
  readonly isRatio: boolean;
  readonly of: (result: Result) => number;
}

/** One figure: a row for each operation, a column for each client. */
export function briefTable(measured: readonly Measured[], { title, isRatio, of }: Figure): string {
  const rows = measured.map(({ workload, results }) => {
    const figures = Array.from(Map.groupBy(results, clientOf).values(), (rounds) => median(rounds.map(of)));
    const cell = (figure: number, column: number): string =>
      isRatio && column > 0
        ? `× ${(figure / (figures[0] ?? NaN)).toFixed(2)}`
        : Math.round(figure).toLocaleString("en-US");
    return [labelOf(workload), ...figures.map(cell)];
  });
  return aligned([[title, ...new Set(measured[0]?.results.map(clientOf))], ...rows]);
}

/** One row per workload. A cell of this client has one figure per runtime. */
export function summaryTable(measured: readonly Measured[]): string {
  const names = [...new Set(measured.flatMap(({ results }) => results.map(({ client }) => client)))];
  const compared = names.filter((name) => name !== REFERENCE);
  const others = names.filter((name) => !["public", "bare", "contract", "before"].includes(name));
  const hasGoals = measured.some(({ workload }) => workload.goal !== undefined);
  const rows = measured.map(({ workload, results }) => {
    const medians = (name: string, { of }: Figure): number[] => {
      const byRuntime = Map.groupBy(results.filter(({ client }) => client === name), clientOf);
      return Array.from(byRuntime.values(), (rounds) => median(rounds.map(of)));
    };
    const withOthers = (figure: Figure, format: (value: number) => string): string => {
      const cell = (name: string): string => medians(name, figure).map(format).join(" / ");
      return `${cell("public")} (${others.map(cell).join(", ")})`;
    };
    const [reference = NaN] = medians(REFERENCE, FIGURES.cpu);
    return [
      labelOf(workload),
      reference.toFixed(0),
      ...hasGoals ? [`${workload.goal ?? ""}`] : [],
      ...compared.map((name) =>
        medians(name, FIGURES.cpu).map((cpu) => (cpu / reference).toFixed(2)).join(" / ")
      ),
      withOthers(FIGURES.p99, (us) => (us / 1000).toFixed(us < 9_950 ? 1 : 0)),
      withOthers(FIGURES.rss, (mb) => mb.toFixed(0)),
    ];
  });
  return aligned([[
    "operation, callers",
    `${REFERENCE}, CPU µs`,
    ...hasGoals ? ["goal"] : [],
    ...compared.map((name) => name === "public" ? "this client" : name),
    `p99 ms (${others.join(", ")})`,
    `RSS MB (${others.join(", ")})`,
  ], ...rows]);
}

function clientOf({ client, runtime }: Result): string {
  return `${client} ${runtime}`;
}

/** One table over all results, in the order in which they were measured. */
export function table(measured: readonly Measured[]): string {
  const rows = [[
    "operation, callers",
    "client",
    "CPU µs/op (min–max)",
    "vs. client-go",
    "ops/s",
    "vs. client-go",
    "p50 µs",
    "p99 µs",
    "RSS MB",
    "GC %",
  ]];
  for (const { workload, results } of measured) {
    const reference = results.filter((result) => result.client === REFERENCE);
    for (const [client, rounds] of Map.groupBy(results, clientOf)) {
      rows.push([labelOf(workload), client, ...columns(rounds, reference)]);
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

export function median(values: readonly number[]): number {
  const sorted = [...values].sort((a, b) => a - b);
  const middle = sorted.length >> 1;
  const upper = sorted[middle] ?? 0;
  return sorted.length % 2 === 1 ? upper : (upper + (sorted[middle - 1] ?? 0)) / 2;
}

/** Formats rows as a Markdown table; the first row is the header. */
export function aligned(rows: readonly (readonly string[])[]): string {
  const widths = rows[0]?.map((_, column) => Math.max(...rows.map((row) => row[column]?.length ?? 0))) ?? [];
  const line = (row: readonly string[]): string =>
    `| ${row.map((cell, i) => cell.padEnd(widths[i] ?? 0)).join(" | ")} |`;
  const [head = [], ...body] = rows;
  return [line(head), `|${widths.map((width) => "-".repeat(width + 2)).join("|")}|`, ...body.map(line)].join(
    "\n",
  );
}

/** One row of a result table. */
export interface Workload {
  readonly operation: string;
  readonly callers: number;
  readonly valueBytes: number;
  /** The target for CPU time per operation against the stub, relative to client-go. */
  readonly goal?: number | undefined;
}

const DEFAULT_VALUE_BYTES = 100;
const LARGE = 64 * 1024;

export const RAW_OPERATIONS: readonly string[] = ["get", "put", "batchGet", "scan"];

export const MIXES: readonly string[] = ["a", "b", "c", "d", "e", "f"].map((mix) => `ycsb-${mix}`);

export const TXN_OPERATIONS: readonly string[] = [
  "snapshotGet",
  "snapshotBatchGet",
  "snapshotScan",
  ...["1pc", "async", "2pc", "pessimistic"].flatMap((path) => [`txn1-${path}`, `txn10-${path}`]),
  "txn2-update",
];

export const GOALS: readonly Workload[] = [
  { operation: "get", callers: 256, goal: 0.3 },
  { operation: "put", callers: 256, goal: 0.35 },
  { operation: "batchGet", callers: 256, goal: 0.8 },
  { operation: "scan", callers: 256, goal: 0.6 },
  { operation: "get", callers: 1, goal: 0.9 },
  { operation: "get", callers: 1, valueBytes: LARGE, goal: 1 },
  { operation: "put", callers: 1, valueBytes: LARGE, goal: 1.2 },
  { operation: "put", callers: 64, valueBytes: LARGE, goal: 1 },
  { operation: "snapshotBatchGet", callers: 64, goal: 0.6 },
  { operation: "snapshotScan", callers: 64, goal: 0.8 },
  { operation: "txn1-1pc", callers: 64, goal: 0.7 },
  { operation: "txn1-pessimistic", callers: 64, goal: 0.8 },
  { operation: "txn2-update", callers: 64, goal: 0.8 },
].map((workload) => ({ valueBytes: DEFAULT_VALUE_BYTES, ...workload }));

/** Returns a workload's name in a table. */
export function labelOf({ operation, callers, valueBytes }: Workload): string {
  const size = valueBytes % 1024 === 0 ? `${valueBytes / 1024} KiB` : `${valueBytes} B`;
  return `${operation}${valueBytes === DEFAULT_VALUE_BYTES ? "" : ` ${size}`}, ${callers}`;
}
