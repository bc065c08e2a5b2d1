// SPDX-License-Identifier: Apache-2.0
// Pagination cursors: a scan position as a URL-safe string.

import { equalBytes } from "../bytes/compare.ts";
import { concatBytes } from "../bytes/concat.ts";
import { crc64 } from "../bytes/crc64.ts";
import type { KeyRange } from "../bytes/key_range.ts";
import { describeType } from "../bytes/utf8.ts";

export interface CursorScope {
  /** The full range of the scan, not its unread part. */
  readonly range: KeyRange;
  readonly isReverse: boolean;
}

/**
 * Encodes the position after a key as base64url: a version, a fingerprint of the range and direction, the
 * key, and a checksum.
 *
 * @param key the last key, without the view's prefix
 */
export function encodeCursor(scope: CursorScope, key: Uint8Array): string {
  const body = concatBytes(VERSION, computeFingerprint(scope), key);
  let binary = "";
  for (const byte of concatBytes(body, computeChecksum(body))) binary += String.fromCharCode(byte);
  return btoa(binary).replaceAll("+", "-").replaceAll("/", "_").replace(/=+$/, "");
}

/**
 * Returns the key of a cursor. Throws a `RangeError` if it is corrupt or belongs to another range or
 * direction.
 */
export function decodeCursor(scope: CursorScope, cursor: unknown): Uint8Array {
  if (typeof cursor !== "string") {
    throw new TypeError(
      `Cannot use ${describeType(cursor)} as "cursor": expected the string returned with a page`,
    );
  }
  const bytes = decodeBase64Url(cursor);
  const end = bytes.length - CHECKSUM_BYTES;
  const body = bytes.subarray(0, Math.max(0, end));
  const isValid = body.length > FINGERPRINT_BYTES && equalBytes(computeChecksum(body), bytes.subarray(end));
  if (!isValid || body[0] !== VERSION[0]) {
    throw new RangeError('Cannot use "cursor": it is damaged, expected the string returned with a page');
  }
  if (!equalBytes(computeFingerprint(scope), body.subarray(1, 1 + FINGERPRINT_BYTES))) {
    throw new RangeError(
      'Cannot use "cursor": it belongs to a scan with another range or direction',
    );
  }
  return body.subarray(1 + FINGERPRINT_BYTES);
}

function computeFingerprint({ range, isReverse }: CursorScope): Uint8Array {
  // The length prefix makes the concatenation of the bounds unambiguous.
  const length = `${isReverse ? "-" : "+"}${range.start.length}:`;
  return computeChecksum(concatBytes(new TextEncoder().encode(length), range.start, range.end));
}

function computeChecksum(bytes: Uint8Array): Uint8Array {
  const checksum = new Uint8Array(CHECKSUM_BYTES);
  new DataView(checksum.buffer).setUint32(0, Number(crc64(bytes) & 0xffff_ffffn));
  return checksum;
}

function decodeBase64Url(cursor: string): Uint8Array {
  // `atob()` ignores whitespace and padding, so reject them here.
  if (!/^[\w-]+$/.test(cursor)) return new Uint8Array(0);
  try {
    return Uint8Array.from(
      atob(cursor.replaceAll("-", "+").replaceAll("_", "/")),
      (char) => char.charCodeAt(0),
    );
  } catch {
    return new Uint8Array(0);
  }
}

const VERSION = Uint8Array.of(1);
const FINGERPRINT_BYTES = 4;
const CHECKSUM_BYTES = 4;
