// SPDX-License-Identifier: Apache-2.0

import { equalBytes } from "../bytes/compare.ts";
import { type KeyRange, mergeRanges, type RangeInput, toRange } from "../bytes/key_range.ts";
import { describeType } from "../bytes/utf8.ts";
import { LazyIterator } from "../changes/lazy_iterator.ts";
import type { Client } from "../client/client.ts";
import { getInternals } from "../client/internals.ts";
import * as schema from "../config/schema.ts";
import { TikvError } from "../errors.ts";
import type { Reader } from "../txn/snapshot/reader.ts";
import { type LiveResult, SharedQuery } from "./shared_query.ts";

/** Options of {@linkcode live}. */
export interface LiveOptions {
  /**
   * Calls with the same client and key share one query while it has subscribers, and the first call's callback and
   * `minIntervalMs` apply. The key must therefore include every parameter of the callback, such as the user.
   */
  readonly key?: string | undefined;
  /** The minimum time between the starts of two runs. @default {50} */
  readonly minIntervalMs?: number | undefined;
  /** Cancels the iterations of this call, which then reject with the signal's reason. */
  readonly signal?: AbortSignal | undefined;
}

/**
 * Yields the result of a read-only callback, and reruns it whenever a commit changes its read set: a key, an
 * absent key, the part of a range that a scan has read, or a count.
 *
 * Each result reflects a snapshot at its `ts`, and timestamps increase. A slow consumer skips to the latest
 * result. Concurrent iterations share one query and its result objects; the query runs only while an iterator
 * is active.
 *
 * The callback may read only within `range`: a range, a collection with its indexes, or a list of them. Any other read is a `RangeError`. An error from the
 * callback ends all iterations. Outages are retried, and reported to the client's logger. The requirements of
 * `client.changes()` apply, but a range with keys that start with `r` is polled instead of rejected.
 *
 * @experimental
 */
export function live<T>(
  client: Client,
  range: RangeInput | readonly RangeInput[],
  callback: (reader: Reader) => Promise<T> | T,
  options: LiveOptions = {},
): AsyncIterable<LiveResult<T>> {
  const { key, minIntervalMs, signal } = OPTIONS_SCHEMA.read("the options of the live query", options);
  const { feeds, assertInScope = () => {} } = getInternals(client ?? {});
  if (feeds === undefined) {
    throw new TypeError(`Cannot run a live query on ${describeType(client)}: expected a client of connect()`);
  }
  const ranges = mergeRanges([range].flat().flatMap(toRanges));
  if (ranges.length === 0) throw new RangeError("Cannot run a live query: its range is empty");
  if (typeof callback !== "function") {
    throw new TypeError(`Cannot use ${describeType(callback)} as a live query: expected a function`);
  }
  const id = key ?? Symbol();
  const getOrCreateQuery = (): SharedQuery<T> => {
    signal?.throwIfAborted();
    const queries = QUERIES.get(client) ?? new Map<string | symbol, SharedQuery<unknown>>();
    QUERIES.set(client, queries);
    const query = queries.get(id) ??
      new SharedQuery({
        client,
        loadFeedOpener: feeds,
        ranges,
        callback,
        minIntervalMs,
        onEnd: () => queries.delete(id),
      });
    queries.set(id, query);
    if (equalRanges(query.ranges, ranges)) return query as SharedQuery<T>;
    throw new TikvError("misuse", 'Cannot share the live query: its "key" is in use with another range');
  };
  return {
    [Symbol.asyncIterator]: () =>
      new LazyIterator(
        { assertInScope },
        () => Promise.resolve(getOrCreateQuery().subscribe(signal)),
        (result) => result,
      ),
  };
}

/** A collection is a `{ prefix }` that also has the prefix of its indexes. */
function toRanges(input: RangeInput): KeyRange[] {
  const range = toRange(input);
  const isCollection = "indexPrefix" in input && input.indexPrefix instanceof Uint8Array;
  return isCollection ? [range, toRange({ prefix: input.indexPrefix as Uint8Array })] : [range];
}

function equalRanges(a: readonly KeyRange[], b: readonly KeyRange[]): boolean {
  return a.length === b.length &&
    a.every(({ start, end }, i) => b[i] && equalBytes(start, b[i].start) && equalBytes(end, b[i].end));
}

/** The running queries of each client. */
const QUERIES = new WeakMap<Client, Map<string | symbol, SharedQuery<unknown>>>();

const OPTIONS_SCHEMA = schema.object<LiveOptions>({
  key: schema.text,
  minIntervalMs: schema.number(0, 3_600_000).default(50),
  signal: schema.signal,
});
