// SPDX-License-Identifier: Apache-2.0

import { Sleeper } from "../async/time/sleeper.ts";
import { concatBytes } from "../bytes/concat.ts";
import { attachToJson } from "../bytes/json_form.ts";
import { getInternals } from "../client/internals.ts";
import type { Codec } from "../codec/codec.ts";
import type { ValueOut } from "../codec/coding.ts";
import { anySignal } from "../async/sync/abort.ts";
import type { CallOptions, Entry, Timestamp } from "../types.ts";
import { LogDecodeError } from "./errors.ts";
import {
  decodeEntry,
  ENTRY_PREFIX,
  LAST_POSITION,
  lastPositionAt,
  type LogLayout,
  msUntilReadable,
  timestampAt,
  TRIM_MARKER_KEY,
  TSO_STEP_MS,
} from "./layout.ts";
import {
  assertNotTrimmed,
  type LogLocation,
  PAGE_ENTRIES,
  type PageRequest,
  positionOf,
  positionRange,
  readPage,
  readTrimMarker,
} from "./page.ts";
import type { LogEntry, LogHandover } from "./types.ts";

/** A log bound to a client. */
export interface StoredLog<V extends Codec<unknown>> extends LogLocation {
  readonly layout: LogLayout<V>;
}

export async function readLog<V extends Codec<unknown>>(
  log: StoredLog<V>,
  { signal, timeoutMs, ...request }: CallOptions & Omit<PageRequest, "prefix">,
): Promise<LogEntry<ValueOut<V>>[]> {
  const page = await readPage(await log.client.snapshot({ signal, timeoutMs }), {
    ...request,
    prefix: log.prefix,
  });
  assertNotTrimmed(request.after, page);
  const entries: LogEntry<ValueOut<V>>[] = [];
  try {
    for (const row of page.rows) entries.push(toLogEntry(log, row));
  } catch (error) {
    // The next forward read starts at this entry, and throws.
    if (entries.length === 0 || request.reverse === true) throw error;
  }
  return entries;
}

/**
 * A snapshot contains every entry up to its timestamp, and some of the later ones. This finds the last of
 * those, waits until no earlier entry can commit, and returns the earlier ones that the snapshot lacks.
 */
export async function readHandover<V extends Codec<unknown>>(
  log: StoredLog<V>,
  { since, ...call }: CallOptions & { readonly since: Timestamp },
): Promise<LogHandover<ValueOut<V>>> {
  const { client, prefix } = log;
  const after = lastPositionAt(since);
  const view = (await client.snapshot({ ...call, ts: since })).sub(prefix);
  const included = (await view.scanKeys(positionRange(after, LAST_POSITION)).toArray()).map(positionOf);
  const through = included.at(-1);
  if (through === undefined) return { entries: [], position: after };
  const { environment: { clock }, closing } = getInternals(client);
  for (;;) {
    const snapshot = await client.snapshot(call);
    const waitMs = msUntilReadable(through, snapshot.ts);
    if (waitMs > 0) {
      await new Sleeper(clock).wait(waitMs + TSO_STEP_MS, anySignal(call.signal, closing));
      continue;
    }
    // Read at the entry's own deadline, so that a trim after it cannot interfere.
    const final = await client.snapshot({ ...call, ts: timestampAt(through) });
    const page = await readPage(final, { prefix, after, through, limit: Infinity });
    assertNotTrimmed(after, page);
    const isIncluded = new Set(included);
    const rows = page.rows.filter(({ key }) => !isIncluded.has(positionOf(key)));
    return { entries: rows.map((row) => toLogEntry(log, row)), position: through };
  }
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

export function toLogEntry<V extends Codec<unknown>>(
  { layout, prefix }: StoredLog<V>,
  row: Entry,
): LogEntry<ValueOut<V>> {
  const position = positionOf(row.key);
  try {
    const value = decodeEntry(layout, { key: concatBytes(prefix, row.key), value: row.value });
    return attachToJson({ position, ts: timestampAt(position), value });
  } catch (error) {
    const { message, cause, key = concatBytes(prefix, row.key), value = row.value } = error as LogDecodeError;
    throw new LogDecodeError(`${message} (log position ${position})`, { cause, key, value, position });
  }
}
