// SPDX-License-Identifier: Apache-2.0
// An entry's key starts with the maximum commit timestamp of its transaction (see `versionstampWrites()`). No
// entry with a position up to a snapshot's timestamp can therefore commit after that snapshot.

import { concatBytes } from "../bytes/concat.ts";
import { hex, parseHex } from "../bytes/hex.ts";
import { keyAfter, type KeyRange } from "../bytes/key_range.ts";
import type { Reader } from "../txn/snapshot/reader.ts";
import type { Snapshot } from "../txn/snapshot/snapshot.ts";
import type { Entry } from "../types.ts";
import { LogTrimmedError } from "./errors.ts";
import { ENTRY_PREFIX, FIRST_POSITION, lastPositionAt, timestampAt, TRIM_MARKER_KEY } from "./layout.ts";
import type { LogClient } from "./types.ts";

/** The keys of a log, and the client that reads them. */
export interface LogLocation {
  readonly client: LogClient;
  /** Includes the prefix of the view. */
  readonly prefix: Uint8Array;
  /** The prefix in hex. */
  readonly id: string;
}

/** Consecutive stored entries. Followers share pages, and `follower.ts` may empty `rows`. */
export interface LogPage {
  rows: readonly Entry[];
  readonly trimPosition: string;
  /** The position of the last row, or else the trim position. */
  readonly lastPosition: string;
  /** Whether the limit was reached. */
  readonly isFull: boolean;
}

export interface PageRequest {
  readonly prefix: Uint8Array;
  readonly after: string | undefined;
  /** @default the last position that the snapshot may read */
  readonly through?: string | undefined;
  readonly limit: number;
  readonly reverse?: boolean | undefined;
  /** Whether `after` was recently the end of the log, so that the scan need not wait for the trim marker. */
  readonly isAtEnd?: boolean | undefined;
}

export async function readPage(
  snapshot: Snapshot,
  { prefix, after, through = lastPositionAt(snapshot.ts), limit, reverse, isAtEnd }: PageRequest,
): Promise<LogPage> {
  const view = snapshot.sub(prefix);
  const marker = readTrimMarker(view);
  const scan = (from: string): Promise<Entry[]> =>
    view.scan(positionRange(from, through), { limit, reverse }).toArray();
  // Start at the trim marker, to skip the MVCC tombstones of trimmed entries.
  const [trimPosition, rows] = await Promise.all([
    marker,
    isAtEnd === true && after !== undefined
      ? scan(after)
      : marker.then((trimmed) => scan(after !== undefined && after > trimmed ? after : trimmed)),
  ]);
  const last = rows.at(-1);
  const lastPosition = last === undefined ? trimPosition : positionOf(last.key);
  return { rows, trimPosition, lastPosition, isFull: rows.length === limit };
}

/** Returns the position of the last trimmed entry. */
export async function readTrimMarker(view: Reader): Promise<string> {
  const stored = await view.get(TRIM_MARKER_KEY);
  return stored === undefined ? FIRST_POSITION : hex(stored);
}

export function assertNotTrimmed(after: string | undefined, { trimPosition: position }: LogPage): void {
  if (after === undefined || after >= position) return;
  throw new LogTrimmedError(`Cannot read the log after ${after}: it was trimmed through ${position}`, {
    ts: timestampAt(after),
    safePoint: timestampAt(position),
    position,
  });
}

/** Returns the key range of the positions in (`after`, `through`]. */
export function positionRange(after: string, through: string): KeyRange {
  const bound = (position: string): Uint8Array => keyAfter(concatBytes(ENTRY_PREFIX, parseHex(position)));
  return { start: bound(after), end: bound(through > after ? through : after) };
}

export function positionOf(key: Uint8Array): string {
  return hex(key.subarray(ENTRY_PREFIX.length));
}

export const PAGE_ENTRIES = 256;
