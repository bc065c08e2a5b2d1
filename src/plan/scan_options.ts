// SPDX-License-Identifier: Apache-2.0

import { checkBoolean, checkCallEnd, checkNames, checkNumber, namesOf } from "../config/checks.ts";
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

/** {@linkcode ScanOptions} with their defaults. */
export type CheckedScan = ScanOptions<unknown> & { readonly limit: number; readonly reverse: boolean };

/** Checks options of a scan, at once and not first when it is read. */
export function checkScanOptions(
  options: ScanOptions<unknown> | undefined,
  names: ReadonlySet<string> = SCAN_NAMES,
): CheckedScan {
  if (options !== undefined) {
    checkNames("the options of the scan", options, names);
    checkCallEnd(options);
  }
  const { signal, timeoutMs, limit = Infinity, reverse = false, batchSize, after, cursor } = options ?? {};
  return {
    signal,
    timeoutMs,
    after,
    cursor,
    limit: limit === Infinity ? limit : checkNumber("limit", limit, COUNT_RULE),
    reverse: checkBoolean("reverse", reverse),
    batchSize: batchSize === undefined ? undefined : checkNumber("batchSize", batchSize, PAGE_RULE),
  } satisfies Record<keyof ScanOptions, unknown>;
}

/** The options that every scan has. */
export const SCAN_NAMES: ReadonlySet<string> = namesOf<ScanOptions>({
  signal: true,
  timeoutMs: true,
  limit: true,
  reverse: true,
  batchSize: true,
  after: true,
  cursor: true,
});

const COUNT_RULE = { min: 1, max: Number.MAX_SAFE_INTEGER, isWhole: true };
/** How many entries a request may ask for: the wire has 32 bits for it. */
export const PAGE_RULE = { min: 1, max: 0xffff_ffff, isWhole: true } as const;
