// SPDX-License-Identifier: Apache-2.0

import * as schema from "../config/schema.ts";
import type { CallOptions } from "../types.ts";
import { EMPTY } from "../bytes/concat.ts";
import { contains, intersect, keyAfter, type KeyRange } from "../bytes/key_range.ts";
import { NO_PRETENURE } from "../bytes/pretenure.ts";
import type { Codec, KeyCodec } from "../codec/codec.ts";
import type { EntryCodec, KeyIn, ViewRange } from "../codec/coding.ts";
import { type CursorScope, decodeCursor } from "./cursor.ts";

/** Options for a scan; `K` is the input type of keys. */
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
   * @default {undefined} the beginning of the scan
   */
  readonly after?: K | undefined;
  /**
   * A pagination cursor from {@linkcode ScanResult.toPage} for the same range and direction. It may be
   * untrusted input: an invalid cursor throws a `RangeError`, and no cursor can escape the range.
   *
   * @default {undefined} the beginning of the scan; `null` is equivalent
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
export function limitField(min: number): schema.Field<number, number, number> {
  const finiteLimit = schema.integer(min);
  return schema.custom((name, value: number) => value === Infinity ? value : finiteLimit.check(name, value))
    .default(Infinity);
}

/** The options that every scan has. */
export const SCAN_OPTIONS_SCHEMA: schema.Schema<ScanOptions<unknown>, CheckedScan> = schema.object<
  ScanOptions<unknown>,
  ScanDefaults
>({
  ...schema.CALL,
  limit: limitField(1),
  reverse: schema.boolean.default(false),
  batchSize: schema.integer(1, MAX_PAGE_LIMIT),
  // `remainingRange()` checks these two against the view's codec and the range.
  after: schema.custom((_, key) => key),
  cursor: schema.custom((_, cursor) => cursor),
});

/** Checks the options of a scan when it is created, not when it is read. */
export function checkScanOptions(
  options: ScanOptions<unknown> = {},
  optionsSchema: Pick<typeof SCAN_OPTIONS_SCHEMA, "read"> = SCAN_OPTIONS_SCHEMA,
): CheckedScan {
  return optionsSchema.read("the options of the scan", options);
}

/** An encoded scan with its validated options. Every layer receives the whole object. */
export interface ScanRequest extends CheckedScan {
  /** The operation name in errors and spans, such as `"raw.scan"`. */
  readonly name: string;
  /** The range, with `after` and `cursor` already applied. */
  readonly range: KeyRange;
  /** Whether this is a key-only scan; values may be empty. */
  readonly isKeysOnly: boolean;
}

/** Encodes the range of a scan, and removes the part before `after` or `cursor`. */
export function remainingRange<K extends KeyCodec<unknown>>(
  codec: EntryCodec<K, Codec<unknown>>,
  range: ViewRange<K>,
  { after, cursor, reverse }: Partial<Pick<CheckedScan, "after" | "cursor">> & Pick<CheckedScan, "reverse">,
): { readonly remaining: KeyRange; readonly scope: CursorScope } {
  const scope = { ...NO_PRETENURE, range: codec.encodeRange(range), isReverse: reverse };
  const hasCursor = cursor !== undefined && cursor !== null;
  if (after !== undefined) {
    if (hasCursor) throw new TypeError('Cannot use "after" and "cursor" together: expected one of them');
    return { remaining: rangeAfter(codec.encodeKey(after as KeyIn<K>), scope), scope };
  }
  if (!hasCursor) return { remaining: scope.range, scope };
  const key = codec.addPrefix(decodeCursor(scope, cursor));
  // A forged cursor must not escape the range.
  if (!contains(scope.range, key)) {
    throw new RangeError('Cannot use "cursor": its key is outside of the range');
  }
  return { remaining: rangeAfter(key, scope), scope };
}

/** Returns the remaining range after a key, in the scan direction. */
function rangeAfter(key: Uint8Array, { range, isReverse }: CursorScope): KeyRange {
  // Nothing precedes the empty key, and an empty end would mean unbounded.
  if (isReverse && key.length === 0) return EMPTY_RANGE;
  const remaining = isReverse ? { start: EMPTY, end: key } : { start: keyAfter(key), end: EMPTY };
  return intersect(range, remaining) ?? EMPTY_RANGE;
}

const EMPTY_RANGE: KeyRange = { start: Uint8Array.of(0), end: Uint8Array.of(0) };
