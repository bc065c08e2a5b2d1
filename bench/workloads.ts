// SPDX-License-Identifier: Apache-2.0
// The workloads that `deno task bench` can run.

/** One row of a result table. */
export interface Workload {
  readonly operation: string;
  readonly callers: number;
  readonly valueBytes: number;
  /** The target for CPU time per operation against the stub, relative to client-go. */
  readonly goal?: number | undefined;
}

export const DEFAULT_VALUE_BYTES = 100;
const LARGE = 64 * 1024;

export const RAW_OPERATIONS: readonly string[] = ["get", "put", "batchGet", "scan"];

export const MIXES: readonly string[] = ["a", "b", "c", "d", "e", "f"].map((mix) => `ycsb-${mix}`);

export const TXN_OPERATIONS: readonly string[] = [
  "snapshotGet",
  "snapshotBatchGet",
  "snapshotScan",
  ...["1pc", "async", "2pc", "pessimistic"].flatMap((path) => [`txn1-${path}`, `txn10-${path}`]),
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
  { operation: "txn1-1pc", callers: 64, goal: 0.3 },
  { operation: "txn1-pessimistic", callers: 64, goal: 0.6 },
].map((workload) => ({ valueBytes: DEFAULT_VALUE_BYTES, ...workload }));

/** Returns a workload's name in a table. */
export function labelOf({ operation, callers, valueBytes }: Workload): string {
  const size = valueBytes % 1024 === 0 ? `${valueBytes / 1024} KiB` : `${valueBytes} B`;
  return `${operation}${valueBytes === DEFAULT_VALUE_BYTES ? "" : ` ${size}`}, ${callers}`;
}
