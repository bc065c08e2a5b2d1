// SPDX-License-Identifier: Apache-2.0
// What all scans of views have in common: where they begin, and how their entries become the caller's.

import { EMPTY } from "../bytes/concat.ts";
import { contains, intersect, keyAfter, type KeyRange } from "../bytes/key_range.ts";
import type { Codec, KeyCodec } from "../codec/codec.ts";
import type { Coding, KeyIn, RawRange } from "../codec/coding.ts";
import type { Entry } from "../types.ts";
import { decodeCursor, encodeCursor } from "./cursor.ts";
import type { CheckedScan, ScanOptions } from "./scan_options.ts";
import { mapEach, type PageTiming, ScanResult } from "./scan_result.ts";

/** Where a scan begins, and how a later one goes on. */
export interface ScanPlace {
  /** What is left of the range. */
  readonly range: KeyRange;
  /** The cursor behind a key that the scan has found. */
  readonly cursorAfter: (key: Uint8Array) => string;
}

/** The pages of a scan, in bytes. */
export interface EntryScan<T> extends ScanPlace, Pick<CheckedScan, "limit"> {
  /** Begins to read; `limit` entries in all. */
  readonly pages: (limit: number, timing: PageTiming) => AsyncGenerator<readonly Entry[], void, undefined>;
  /** Makes a page what the caller gets. */
  readonly decode: (page: readonly Entry[]) => readonly T[];
  /** Does the work of a call that reads several pages; see {@linkcode ScanResult}. */
  readonly run?: (<R>(work: () => Promise<R>) => Promise<R>) | undefined;
}

/** Finds the place where a scan of a view begins. */
export function placeOf<K extends KeyCodec<unknown>, V extends Codec<unknown>>(
  coding: Coding<K, V>,
  range: RawRange<K>,
  { after, cursor, isReverse }:
    & Pick<ScanOptions<KeyIn<K>>, "after" | "cursor">
    & Pick<CheckedScan, "isReverse">,
): ScanPlace {
  const whole = coding.encodeRange(range);
  const scope = { range: whole, isReverse };
  const cursorAfter = (key: Uint8Array): string => encodeCursor(scope, coding.stripPrefix(key));
  if (after !== undefined) return { range: behind(coding.encodeKey(after), scope), cursorAfter };
  if (cursor === undefined || cursor === null) return { range: whole, cursorAfter };
  const key = coding.addPrefix(decodeCursor(scope, cursor));
  // Also one that somebody has made up does not lead out of the range.
  if (!contains(whole, key)) throw new RangeError('Cannot use "cursor": its key is outside of the range');
  return { range: behind(key, scope), cursorAfter };
}

/** Makes a scan of its parts. */
export function entryScan<T>({ limit, pages, decode, cursorAfter, run }: EntryScan<T>): ScanResult<T> {
  return new ScanResult((timing) => mapEach(pages(limit, timing), decode), {
    run,
    readPage: async () => {
      if (limit === Infinity) throw new TypeError('Cannot read one page: expected a scan with a "limit"');
      const entries: Entry[] = [];
      // One more tells whether there is another page.
      for await (const page of pages(limit + 1, "on-demand")) entries.push(...page);
      const last = entries.length > limit ? entries[limit - 1] : undefined;
      const cursor = last === undefined ? undefined : cursorAfter(last.key);
      return { items: [...decode(entries.slice(0, limit))], cursor };
    },
  });
}

/** What is left of a range behind a key. */
function behind(
  key: Uint8Array,
  { range, isReverse }: { readonly range: KeyRange; readonly isReverse: boolean },
): KeyRange {
  // An exclusive end that is empty would be unbounded; nothing comes before the empty key.
  if (isReverse && key.length === 0) return NOTHING;
  const rest = isReverse ? { start: EMPTY, end: key } : { start: keyAfter(key), end: EMPTY };
  return intersect(range, rest) ?? NOTHING;
}

const NOTHING: KeyRange = { start: Uint8Array.of(0), end: Uint8Array.of(0) };
