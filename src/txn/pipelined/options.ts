// SPDX-License-Identifier: Apache-2.0

import * as schema from "../../config/schema.ts";
import { describeType } from "../../bytes/utf8.ts";

/** Options of a pipelined transaction. */
export interface PipelinedOptions {
  /**
   * Buffer size in bytes that triggers a flush. Memory use can be twice this: one buffer in flight, one
   * filling.
   *
   * @default {8388608} 8 MiB; client-go uses 16 MiB
   */
  readonly flushBytes?: number | undefined;
  /**
   * Maximum concurrent flush requests.
   *
   * @default `regionConcurrency` of the client
   */
  readonly flushConcurrency?: number | undefined;
  /**
   * Maximum regions whose locks are resolved concurrently after commit or rollback.
   *
   * @default {8} as in client-go
   */
  readonly resolveConcurrency?: number | undefined;
  /**
   * Fraction of time spent paused to throttle writes, from 0 to less than 1.
   *
   * @default {0}
   */
  readonly writeThrottleRatio?: number | undefined;
}

/** {@linkcode PipelinedOptions} with defaults applied. */
export type PipelinedSettings = schema.Checked<PipelinedOptions, { flushConcurrency: number | undefined }>;

/** Validates the option. Returns undefined if the transaction is not pipelined. */
export function checkPipelined(
  name: string,
  option: boolean | PipelinedOptions,
): PipelinedSettings | undefined {
  if (option === false) return undefined;
  if (option === true || typeof option === "object") {
    return PIPELINED_OPTIONS_SCHEMA.check(name, option === true ? {} : option);
  }
  throw new TypeError(`Cannot use ${describeType(option)} as "${name}": expected true, or an object`);
}

const PIPELINED_OPTIONS_SCHEMA = schema.object<PipelinedOptions, PipelinedSettings>({
  flushBytes: schema.number(1).default(8 * 1024 * 1024),
  flushConcurrency: schema.number(1),
  resolveConcurrency: schema.number(1).default(8),
  writeThrottleRatio: schema.number(0, 1).map((ratio, name) => {
    if (ratio === 1) throw new RangeError(`Cannot use 1 as "${name}": it would never write`);
    return ratio;
  }).default(0),
}).nested();
