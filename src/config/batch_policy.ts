// SPDX-License-Identifier: Apache-2.0

import * as schema from "./schema.ts";

/**
 * A `batchPolicy` with explicit parameters, like client-go's `custom` policy. client-go's parameter `t` is
 * the `maxBatchWaitMs` option.
 */
export interface CustomBatchPolicy {
  /**
   * The condition under which a batch waits (client-go's `v`). `"interval"`: the average time between
   * requests, in units of `maxBatchWaitMs`, is below `threshold`. `"probability"`: the fraction of requests
   * that arrive within `maxBatchWaitMs` of the previous one is above `threshold`.
   */
  readonly strategy: "interval" | "probability";
  /**
   * The threshold that `strategy` compares against (client-go's `p`).
   *
   * @default 1 for `"interval"`, 0.5 for `"probability"`
   */
  readonly threshold?: number | undefined;
  /**
   * The weight of the latest request in the moving average, from 0.001 to 1 (client-go's `w`).
   *
   * @default {0.2}
   */
  readonly weight?: number | undefined;
  /**
   * The cap on one sampled interval, in units of `maxBatchWaitMs`, so that the average recovers quickly after
   * an idle period (client-go's `n`).
   *
   * @default {5}
   */
  readonly maxInterval?: number | undefined;
  /**
   * If set, a batch stops waiting once it reaches the moving average of recent batch sizes. The average is
   * rounded up if its fractional part is at least this value (client-go's `q`).
   *
   * @default {undefined} a batch waits until it reaches `batchWaitSize`
   */
  readonly roundSizeUpAt?: number | undefined;
}

type BatchPolicy = "none" | "overload" | "adaptive" | "always" | CustomBatchPolicy;

/** Validates the `batchPolicy` option: a preset name or a {@linkcode CustomBatchPolicy}. */
export const batchPolicy: schema.Field<BatchPolicy, BatchPolicy> = schema.custom((name, value) =>
  typeof value === "object" && value !== null
    ? CUSTOM_SCHEMA.check(name, value)
    : PRESET_SCHEMA.check(name, value)
);

const PRESET_SCHEMA = schema.oneOf("none", "overload", "adaptive", "always");
const CUSTOM_SCHEMA = schema.object<CustomBatchPolicy, CustomBatchPolicy>({
  strategy: schema.oneOf("interval", "probability").required(),
  threshold: schema.number(0),
  weight: schema.number(0.001, 1),
  maxInterval: schema.number(1, 1_000_000),
  roundSizeUpAt: schema.number(0, 1),
}).nested();
