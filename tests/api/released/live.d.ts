// SPDX-License-Identifier: Apache-2.0
// Written by `deno task api`. Do not edit.

import type { Client, RangeInput, Reader, Timestamp } from "./client.d.ts";

export interface LiveOptions {
  readonly key?: string | undefined;
  readonly minIntervalMs?: number | undefined;
  readonly signal?: AbortSignal | undefined;
}
export interface LiveResult<T> {
  readonly value: T;
  readonly ts: Timestamp;
}
export declare function live<T>(
  client: Client,
  range: RangeInput | readonly RangeInput[],
  callback: (reader: Reader) => Promise<T> | T,
  options?: LiveOptions,
): AsyncIterable<LiveResult<T>>;
