// SPDX-License-Identifier: Apache-2.0
// What `overload_bench.ts` and its client processes exchange, one JSON line at a time. `bench/go/overload.go`
// implements the same.

import type { Phase, Sample } from "./open_loop.ts";

/** A transaction reads one new key and writes two, so nothing conflicts. A scan reads `SCAN_ROWS` rows. */
export const WORKLOADS = ["optimistic", "pessimistic", "get", "scan"] as const;

/** Calls rotate over the regions `PREFIX + 0` and so on, each of which has `SCAN_ROWS` rows below `/row/`. */
export const REGIONS = 6;
export const PREFIX = "bench-overload/";
export const SCAN_ROWS = 100;
export const VALUE: Uint8Array = new Uint8Array(100).fill(120);

export interface Job {
  readonly workload: (typeof WORKLOADS)[number];
  readonly timeoutMs: number;
  /** If positive, this many callers run in a closed loop for the duration of the first phase. */
  readonly callers: number;
  readonly phases: readonly Phase[];
}

export interface JobResult {
  readonly samples: readonly Sample[];
  /** The largest resident set during the job. */
  readonly peakRssMb: number;
}
