// SPDX-License-Identifier: Apache-2.0

import { EMPTY } from "../bytes/concat.ts";
import { contains, intersect, keyAfter, type KeyRange } from "../bytes/key_range.ts";
import { YOUNG } from "../bytes/young_array.ts";
import type { Codec, KeyCodec } from "../codec/codec.ts";
import type { Coding, KeyIn, ViewRange } from "../codec/coding.ts";
import { type CursorScope, decodeCursor } from "./cursor.ts";
import type { CheckedScan } from "./scan_options.ts";

/** An encoded scan with its validated options. Every layer receives the whole object. */
export interface ScanRequest extends CheckedScan {
  /** For errors and spans, such as `"raw.scan"`. */
  readonly name: string;
  /** With `after` and `cursor` already applied. */
  readonly range: KeyRange;
  /** Values are not needed, and may come back empty. */
  readonly isKeysOnly: boolean;
}

/** Encodes the range of a scan, and removes the part before `after` or `cursor`. */
export function remainingRange<K extends KeyCodec<unknown>>(
  coding: Coding<K, Codec<unknown>>,
  range: ViewRange<K>,
  { after, cursor, reverse }: Partial<Pick<CheckedScan, "after" | "cursor">> & Pick<CheckedScan, "reverse">,
): { readonly rest: KeyRange; readonly scope: CursorScope } {
  const scope = { ...YOUNG, range: coding.encodeRange(range), isReverse: reverse };
  const hasCursor = cursor !== undefined && cursor !== null;
  if (after !== undefined) {
    if (hasCursor) throw new TypeError('Cannot use "after" and "cursor" together: expected one of them');
    return { rest: rangeAfter(coding.encodeKey(after as KeyIn<K>), scope), scope };
  }
  if (!hasCursor) return { rest: scope.range, scope };
  const key = coding.addPrefix(decodeCursor(scope, cursor));
  // A forged cursor must not escape the range.
  if (!contains(scope.range, key)) {
    throw new RangeError('Cannot use "cursor": its key is outside of the range');
  }
  return { rest: rangeAfter(key, scope), scope };
}

/** Returns the remaining range after a key, in the scan direction. */
function rangeAfter(key: Uint8Array, { range, isReverse }: CursorScope): KeyRange {
  // Nothing precedes the empty key, and an empty end would mean unbounded.
  if (isReverse && key.length === 0) return NOTHING;
  const rest = isReverse ? { start: EMPTY, end: key } : { start: keyAfter(key), end: EMPTY };
  return intersect(range, rest) ?? NOTHING;
}

const NOTHING: KeyRange = { start: Uint8Array.of(0), end: Uint8Array.of(0) };
