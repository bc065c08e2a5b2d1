// SPDX-License-Identifier: Apache-2.0

import * as schema from "../config/schema.ts";
import type { CallOptions } from "../types.ts";

/** Options of a scan; `K` is the input type of keys. */
export interface ScanOptions<K = never> extends CallOptions {
  /**
   * Maximum number of entries.
   *
   * @default {Infinity}
   */
  readonly limit?: number | undefined;
  /**
   * Scans in descending key order. The range's bounds are not swapped.
   *
   * @default {false}
   */
  readonly reverse?: boolean | undefined;
  /**
   * Starts after this key in the scan direction. The key need not exist.
   *
   * @default {undefined} the edge of the range
   */
  readonly after?: K | undefined;
  /**
   * A pagination cursor from {@linkcode ScanResult.toPage} for the same range and direction. It may be
   * untrusted input: an invalid cursor throws a `RangeError`, and no cursor can escape the range.
   *
   * @default {undefined} the edge of the range, as with `null`
   */
  readonly cursor?: string | null | undefined;
  /**
   * Entries per request, and therefore per page.
   *
   * @default {undefined} adaptive: about `scanPageBytes` per page
   */
  readonly batchSize?: number | undefined;
}

/** Validated {@linkcode ScanOptions} with defaults applied. */
export type CheckedScan = schema.Checked<ScanOptions<unknown>, ScanDefaults>;

/** The numeric options that have no default. */
export type ScanDefaults = schema.Call & { batchSize: number | undefined };

/** The largest number of entries in one request: the protobuf field has 32 bits. */
export const MAX_PAGE_LIMIT = 0xffff_ffff;

/** A `limit` of at least `min`, or `Infinity`. */
export function limitFrom(min: number): schema.Field<number, number, number> {
  const finite = schema.integer(min);
  return schema.custom((name, value: number) => value === Infinity ? value : finite.check(name, value))
    .default(Infinity);
}

/** The options that every scan has. */
export const SCAN_OPTIONS: schema.Schema<ScanOptions<unknown>, CheckedScan> = schema.object<
  ScanOptions<unknown>,
  ScanDefaults
>({
  ...schema.CALL,
  limit: limitFrom(1),
  reverse: schema.boolean.default(false),
  batchSize: schema.integer(1, MAX_PAGE_LIMIT),
  // `remainingRange()` checks these two against the view's codec and the range.
  after: schema.custom((_, key) => key),
  cursor: schema.custom((_, cursor) => cursor),
});

/** Checks the options of a scan when it is created, not when it is read. */
export function checkScanOptions(
  options: ScanOptions<unknown> = {},
  allowed: Pick<typeof SCAN_OPTIONS, "read"> = SCAN_OPTIONS,
): CheckedScan {
  return allowed.read("the options of the scan", options);
}
