// SPDX-License-Identifier: Apache-2.0

import { checkNames, checkNumber, namesOf } from "../../config/checks.ts";
import { nameOf } from "../../bytes/utf8.ts";

/** How a pipelined transaction writes. */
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
   * @default `maxConcurrentParts` of the client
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

/** {@linkcode PipelinedOptions} checked and completed. */
export interface PipelinedSettings {
  readonly flushBytes: number;
  /** Undefined: as many as any operation of the client. */
  readonly flushConcurrency: number | undefined;
  readonly resolveConcurrency: number;
  readonly writeThrottleRatio: number;
}

/** Checks the option; undefined when the transaction is an ordinary one. */
export function checkPipelined(
  option: boolean | PipelinedOptions | undefined,
): PipelinedSettings | undefined {
  if (option === undefined || option === false) return undefined;
  if (typeof option !== "boolean" && typeof option !== "object") {
    throw new TypeError(`Cannot use ${nameOf(option)} as "pipelined": expected true, or an object`);
  }
  const options = option === true ? {} : option;
  checkNames('"pipelined"', options, NAMES);
  const { flushBytes = 8 * 1024 * 1024, flushConcurrency, resolveConcurrency = 8, writeThrottleRatio = 0 } =
    options;
  const count = { min: 1, max: Infinity };
  if (flushConcurrency !== undefined) checkNumber("pipelined.flushConcurrency", flushConcurrency, count);
  checkNumber("pipelined.writeThrottleRatio", writeThrottleRatio, { min: 0, max: 1 });
  if (writeThrottleRatio === 1) {
    throw new RangeError('Cannot use 1 as "pipelined.writeThrottleRatio": it would never write');
  }
  return {
    flushBytes: checkNumber("pipelined.flushBytes", flushBytes, count),
    flushConcurrency,
    resolveConcurrency: checkNumber("pipelined.resolveConcurrency", resolveConcurrency, count),
    writeThrottleRatio,
  };
}

const NAMES: ReadonlySet<string> = namesOf<PipelinedOptions>({
  flushBytes: true,
  flushConcurrency: true,
  resolveConcurrency: true,
  writeThrottleRatio: true,
});
