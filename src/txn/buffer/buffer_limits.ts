// SPDX-License-Identifier: Apache-2.0

import { TikvError } from "../../errors.ts";
import { maxValueLength } from "../../plan/size_limits.ts";

/** Size limits of a write buffer. All are unlimited by default, as in client-go. */
export interface BufferLimits {
  /** The size of one key plus its value. */
  readonly maxEntryBytes?: number | undefined;
  readonly maxTotalBytes?: number | undefined;
  /** The number of keys, including lock-only keys and tombstones. */
  readonly maxKeys?: number | undefined;
}

export interface WriteSizes {
  readonly keyCount: number;
  readonly sizeBytes: number;
  readonly keyBytes: number;
  /** 0 for a tombstone or a flag update. */
  readonly valueBytes: number;
  /** The size of the replaced value; undefined for a new key. */
  readonly replacedBytes: number | undefined;
  /** A hint appended to the error when the buffer is full. */
  readonly hint?: string | undefined;
}

/** Limits with their defaults. Not a literal, which V8 would pretenure; see `bytes/pretenure.ts`. */
export class CheckedLimits {
  readonly maxEntryBytes: number;
  readonly maxTotalBytes: number;
  readonly maxKeys: number;

  /** Throws a `RangeError` if a limit is negative or NaN. */
  constructor({ maxEntryBytes = Infinity, maxTotalBytes = Infinity, maxKeys = Infinity }: BufferLimits) {
    this.maxEntryBytes = checkLimit("maxEntryBytes", maxEntryBytes);
    this.maxTotalBytes = checkLimit("maxTotalBytes", maxTotalBytes);
    this.maxKeys = checkLimit("maxKeys", maxKeys);
  }
}

function checkLimit(name: keyof BufferLimits, limit: number): number {
  if (limit >= 0) return limit;
  throw new RangeError(`Cannot use ${name} ${limit}: expected 0 or more`);
}

/**
 * Throws `too-large` if a write would exceed a limit. Call it before modifying the buffer; client-go checks
 * the total size only after applying the write.
 */
export function assertFits(
  { maxEntryBytes, maxTotalBytes, maxKeys }: CheckedLimits,
  { keyCount, sizeBytes, keyBytes, valueBytes, replacedBytes, hint }: WriteSizes,
): void {
  if (keyBytes > MAX_KEY_BYTES) throw tooLargeError("the key", keyBytes, `${MAX_KEY_BYTES} bytes`);
  const entryBytes = keyBytes + valueBytes;
  if (entryBytes > maxEntryBytes) throw tooLargeError("the entry", entryBytes, `${maxEntryBytes} bytes`);
  const maxStoredBytes = keyBytes + maxValueLength(keyBytes, { format: "txn", maxEntryBytes });
  if (entryBytes > maxStoredBytes) {
    throw tooLargeError(
      "the entry",
      entryBytes,
      `${maxStoredBytes} bytes ("maxEntryBytes" less TiKV's overhead)`,
    );
  }
  const isNew = replacedBytes === undefined;
  const growthBytes = isNew ? entryBytes : valueBytes - replacedBytes;
  // A write that does not grow the buffer always fits.
  if (growthBytes > 0 && sizeBytes + growthBytes > maxTotalBytes) {
    throw tooLargeError("the transaction", sizeBytes + growthBytes, `${maxTotalBytes} bytes`, hint);
  }
  if (isNew && keyCount >= maxKeys) {
    throw tooLargeError("the transaction", keyCount + 1, `${maxKeys} keys`, hint);
  }
}

function tooLargeError(
  subject: string,
  actual: number,
  limit: string,
  hint?: string,
): TikvError<"too-large"> {
  return new TikvError(
    "too-large",
    `Cannot buffer the write: ${subject} would have ${actual} of at most ${limit}${
      hint === undefined ? "" : `; ${hint}`
    }`,
  );
}

/** The key size limit of client-go's `MemDB`. TiKV's configured limit may be lower. */
const MAX_KEY_BYTES = 65_535;
