// SPDX-License-Identifier: Apache-2.0
// An entry's key starts with the maximum commit timestamp of its transaction (see `versionstampWrites()`). No
// entry with a position up to a snapshot's timestamp can therefore commit after that snapshot.

import { Sleeper } from "../async/time/sleeper.ts";
import { concatBytes } from "../bytes/concat.ts";
import { hex, parseHex } from "../bytes/hex.ts";
import { attachToJson } from "../bytes/json_form.ts";
import { keyAfter, type KeyRange } from "../bytes/key_range.ts";
import type { ItemSource } from "../changes/lazy_iterator.ts";
import { getInternals } from "../client/internals.ts";
import { retryWithBackoff } from "../client/retrying.ts";
import type { Codec } from "../codec/codec.ts";
import type { ValueOut } from "../codec/coding.ts";
import { SnapshotTooOldError } from "../errors.ts";
import type { Reader } from "../txn/snapshot/reader.ts";
import type { CallOptions, Entry } from "../types.ts";
import {
  decodeEntry,
  ENTRY_PREFIX,
  FIRST_POSITION,
  lastPositionAt,
  type LogLayout,
  timestampAt,
  TRIM_MARKER_KEY,
} from "./layout.ts";
import type { LogClient, LogEntry } from "./types.ts";

/** A log bound to a client. */
export interface StoredLog<V extends Codec<unknown>> {
  readonly client: LogClient;
  readonly layout: LogLayout<V>;
  /** Includes the prefix of the view. */
  readonly prefix: Uint8Array;
}

export interface LogPageRequest extends CallOptions {
  readonly after: string | undefined;
  readonly limit: number;
}

export async function readLog<V extends Codec<unknown>>(
  log: StoredLog<V>,
  request: LogPageRequest,
): Promise<LogEntry<ValueOut<V>>[]> {
  const { rows, trimPosition } = await readPage(log, request);
  assertNotTrimmed(request.after, trimPosition);
  return rows.map((row) => toLogEntry(log, row));
}

/** Polls for the next entries until the signal aborts. */
export function followLog<V extends Codec<unknown>>(
  log: StoredLog<V>,
  options: { readonly after: string | undefined; readonly pollMs: number; readonly signal: AbortSignal },
): ItemSource<LogEntry<ValueOut<V>>> {
  const { client } = log;
  const { pollMs, signal } = options;
  const sleeper = new Sleeper(getInternals(client).environment.clock);
  let { after } = options;
  let bufferedRows: Entry[] = [];
  let isAtEnd = false;
  return {
    async next(): Promise<LogEntry<ValueOut<V>>> {
      for (;;) {
        signal.throwIfAborted();
        const row = bufferedRows.pop();
        if (row !== undefined) return toLogEntry(log, row);
        if (isAtEnd) await sleeper.wait(pollMs, signal);
        const page = await retryWithBackoff(
          { client, name: "Reading a log", signal },
          () => readPage(log, { after, limit: PAGE_ENTRIES, signal }),
        );
        if (page === undefined) continue;
        assertNotTrimmed(after, page.trimPosition);
        isAtEnd = page.rows.length < PAGE_ENTRIES;
        bufferedRows = page.rows.reverse();
        after = bufferedRows[0] === undefined ? after ?? page.trimPosition : positionOf(bufferedRows[0].key);
      }
    },
    close: () => Promise.resolve(),
  };
}

/**
 * Deletes one page per transaction and advances the trim marker, which lets readers detect missed entries.
 */
export async function trimLog<V extends Codec<unknown>>(
  { client, prefix }: StoredLog<V>,
  { through, signal, timeoutMs }: CallOptions & { readonly through: string },
): Promise<number> {
  for (let total = 0;;) {
    const count = await client.transaction(async (txn) => {
      const view = txn.sub(prefix);
      const lastReadable = lastPositionAt(txn.readTs);
      const range = positionRange(
        await readTrimMarker(view),
        through < lastReadable ? through : lastReadable,
      );
      const keys = await view.scanKeys(range, { limit: PAGE_ENTRIES }).toArray();
      for (const key of keys) view.delete(key);
      const last = keys.at(-1);
      if (last !== undefined) view.put(TRIM_MARKER_KEY, last.subarray(ENTRY_PREFIX.length));
      return keys.length;
    }, { signal, timeoutMs, isolation: "snapshot" });
    total += count;
    if (count < PAGE_ENTRIES) return total;
  }
}

async function readPage<V extends Codec<unknown>>(
  { client, prefix }: StoredLog<V>,
  { after, limit, signal, timeoutMs }: LogPageRequest,
): Promise<{ readonly rows: Entry[]; readonly trimPosition: string }> {
  const view = (await client.snapshot({ signal, timeoutMs })).sub(prefix);
  const trimPosition = await readTrimMarker(view);
  // Start at the trim marker, to skip the MVCC tombstones of trimmed entries.
  const range = positionRange(
    after !== undefined && after > trimPosition ? after : trimPosition,
    lastPositionAt(view.ts),
  );
  return { rows: await view.scan(range, { limit }).toArray(), trimPosition };
}

/** Returns the position of the last trimmed entry. */
export async function readTrimMarker(view: Reader): Promise<string> {
  const stored = await view.get(TRIM_MARKER_KEY);
  return stored === undefined ? FIRST_POSITION : hex(stored);
}

function assertNotTrimmed(after: string | undefined, trimPosition: string): void {
  if (after === undefined || after >= trimPosition) return;
  throw new SnapshotTooOldError(
    `Cannot read the log after ${after}: it was trimmed through ${trimPosition}`,
    {
      ts: timestampAt(after),
      safePoint: timestampAt(trimPosition),
    },
  );
}

/** Returns the key range of the positions in (`after`, `through`]. */
export function positionRange(after: string, through: string): KeyRange {
  const bound = (position: string): Uint8Array => keyAfter(concatBytes(ENTRY_PREFIX, parseHex(position)));
  return { start: bound(after), end: bound(through > after ? through : after) };
}

function toLogEntry<V extends Codec<unknown>>(
  { layout, prefix }: StoredLog<V>,
  { key, value }: Entry,
): LogEntry<ValueOut<V>> {
  const position = positionOf(key);
  return attachToJson({
    position,
    ts: timestampAt(position),
    value: decodeEntry(layout, { key: concatBytes(prefix, key), value }),
  });
}

export function positionOf(key: Uint8Array): string {
  return hex(key.subarray(ENTRY_PREFIX.length));
}

const PAGE_ENTRIES = 256;
