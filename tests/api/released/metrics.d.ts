// SPDX-License-Identifier: Apache-2.0
// Written by `deno task api`. Do not edit.

import type { Observer } from "./client.d.ts";

export interface Metrics {
  readonly observe: Observer;
  readonly contentType: string;
  text(): string;
}
export interface MetricsOptions {
  readonly prefix?: string | undefined;
  readonly labels?: Readonly<Record<string, string>> | undefined;
}
export declare function createMetrics(options?: MetricsOptions): Metrics;
