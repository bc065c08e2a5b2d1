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

/** The tables of bench/README.md, with one row per workload: CPU time, then p99 latency and memory. */
export function summaryTables(measured: readonly Measured[]): string {
  const all = measured.flatMap(({ results }) => results);
  const clients = [...new Map(all.map((result) => [clientOf(result), result])).values()];
  const names = [...new Set(clients.map(({ client }) => client))];
  const columns = names.flatMap((name) => clients.filter(({ client }) => client === name));
  const compared = columns.filter(({ client }) => client !== REFERENCE);
  const complete = columns.filter(({ client }) => !["bare", "contract", "before"].includes(client));
  const cpuRows = [["operation", "callers", `${REFERENCE}, µs`, ...compared.map(titleOf)]];
  const otherRows = [[
    "operation",
    "callers",
    ...complete.map((column) => `${titleOf(column)}, ms`),
    ...complete.map((column) => `${titleOf(column)}, MB`),
  ]];
  for (const { workload, results } of measured) {
    const cells = (of: readonly Result[], figure: Figure, format: (value: number) => string): string[] =>
      of.map((column) => {
        const rounds = results.filter((result) => clientOf(result) === clientOf(column));
        return rounds.length === 0 ? "" : format(median(rounds.map(figure.of)));
      });
    const reference = median(results.filter(({ client }) => client === REFERENCE).map(FIGURES.cpu.of));
    const label = [operationOf(workload), `${workload.callers}`];
    cpuRows.push([
      ...label,
      reference.toFixed(0),
      ...cells(compared, FIGURES.cpu, (us) => (us / reference).toFixed(2)),
    ]);
    otherRows.push([
      ...label,
      ...cells(complete, FIGURES.p99, (us) => (us / 1000).toFixed(us < 9_950 ? 1 : 0)),
      ...cells(complete, FIGURES.rss, (mb) => mb.toFixed(0)),
    ]);
  }
  return `${aligned(cpuRows)}\n\n${aligned(otherRows)}`;
}

/** Returns a column title such as "Deno", "bare Deno" or "client-go". */
function titleOf({ client, runtime }: Result): string {
  const name = runtime.replace(/^./, (first) => first.toUpperCase());
  if (client === "public") return name;
  return ["bare", "contract", "before"].includes(client) ? `${client} ${name}` : client;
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

/** The rows that bench/README.md publishes for the stub. */
export const PUBLISHED: readonly Workload[] = [
  { operation: "get", callers: 256 },
  { operation: "put", callers: 256 },
  { operation: "batchGet", callers: 256 },
  { operation: "scan", callers: 256 },
  { operation: "get", callers: 1 },
  { operation: "get", callers: 1, valueBytes: LARGE },
  { operation: "put", callers: 1, valueBytes: LARGE },
  { operation: "put", callers: 64, valueBytes: LARGE },
  { operation: "snapshotBatchGet", callers: 64 },
  { operation: "snapshotScan", callers: 64 },
  { operation: "txn1-1pc", callers: 64 },
  { operation: "txn1-pessimistic", callers: 64 },
  { operation: "txn2-update", callers: 64 },
].map((workload) => ({ valueBytes: DEFAULT_VALUE_BYTES, ...workload }));

/** Returns a workload's name in a table. */
export function labelOf(workload: Workload): string {
  return `${operationOf(workload)}, ${workload.callers}`;
}

function operationOf({ operation, valueBytes }: Workload): string {
  const size = valueBytes % 1024 === 0 ? `${valueBytes / 1024} KiB` : `${valueBytes} B`;
  return valueBytes === DEFAULT_VALUE_BYTES ? operation : `${operation} ${size}`;
}
