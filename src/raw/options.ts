// SPDX-License-Identifier: Apache-2.0

import { checkCallOptions, checkNumber, optionNames } from "../config/checks.ts";
import * as schema from "../config/schema.ts";
import { type CheckedScan, checkScanOptions, MAX_PAGE_LIMIT } from "../plan/scan_options.ts";
import type { CallOptions } from "../types.ts";

/** Options of a call that writes values. */
export interface PutOptions extends CallOptions {
  /**
   * TTL in seconds; 0 and `Infinity` mean no expiry. Requires API version `"v1ttl"` or 2; otherwise the call
   * fails with `unsupported`.
   *
   * @default the view's TTL from {@linkcode Raw.with}, otherwise 0
   */
  readonly ttlSeconds?: number | undefined;
}

/** Options of `batchScan()` and `batchScanKeys()`. */
export interface BatchScanOptions extends CallOptions {
  /** Maximum entries per range. */
  readonly eachLimit: number;
  /**
   * Scans each range in descending key order.
   *
   * @default {false}
   */
  readonly reverse?: boolean | undefined;
}

/** Validates a TTL and returns its wire value (0 for no expiry), or the view's default. */
export function checkTtl(ttlSeconds: number | undefined, defaultTtl: bigint): bigint {
  if (ttlSeconds === undefined) return defaultTtl;
  if (ttlSeconds === Infinity) return 0n;
  return BigInt(checkNumber("ttlSeconds", ttlSeconds, TTL_RULE));
}

/** Validates the options and returns the TTL. */
export function checkPutOptions(options: PutOptions | undefined, defaultTtl: bigint): bigint {
  if (options === undefined) return defaultTtl;
  checkCallOptions(options, PUT_NAMES);
  return checkTtl(options.ttlSeconds, defaultTtl);
}

export function checkBatchScanOptions(options: BatchScanOptions): CheckedScan {
  const { eachLimit: limit, ...scanOptions } = BATCH_SCAN_SCHEMA.read("the options of the scan", options);
  return checkScanOptions({ ...scanOptions, limit });
}

const TTL_RULE = { min: 0, max: Number.MAX_SAFE_INTEGER, isWhole: true };

const PUT_NAMES = optionNames<PutOptions>({ signal: true, timeoutMs: true, ttlSeconds: true });
const BATCH_SCAN_SCHEMA = schema.object<BatchScanOptions, schema.Call>({
  ...schema.CALL,
  eachLimit: schema.integer(1, MAX_PAGE_LIMIT).required(),
  reverse: schema.boolean.default(false).orNull(),
});
