// SPDX-License-Identifier: Apache-2.0
// What `overload_bench.ts` and its client processes exchange, one JSON line at a time. `bench/go/overload.go`
// implements the same.

import type { Phase, Sample } from "./open_loop.ts";

/** A transaction reads one new key and writes two, so nothing conflicts. A scan reads `SCAN_ROWS` rows. */
export const WORKLOADS = ["optimistic", "pessimistic", "get", "scan", "raw-get", "raw-put"] as const;

export function dataModeOf(workload: string): "raw" | "txn" {
  return workload.startsWith("raw") ? "raw" : "txn";
}

/** Calls rotate over the regions `PREFIX + 0` and so on, each of which has `SCAN_ROWS` rows below `/row/`. */
export const REGIONS = 6;
export const PREFIX = "bench-overload/";
export const SCAN_ROWS = 100;
export const VALUE: Uint8Array = new Uint8Array(100).fill(120);

export interface Job {
  readonly timeoutMs: number;
  /** If positive, this many callers run in a closed loop for the duration of the first phase. */
  readonly callers: number;
  readonly phases: readonly Phase[];
}

export interface JobResult {
  readonly samples: readonly Sample[];
  /** The size of the resident set, every 100 ms. */
  readonly rss: readonly { readonly atMs: number; readonly mb: number }[];
}
