// SPDX-License-Identifier: Apache-2.0

import { type Clock, systemClock } from "../async/time/clock.ts";
import { copyBytes } from "../bytes/concat.ts";
import { KeyMap, KeySet } from "../bytes/key_map.ts";
import { ALL_KEYS, contains, keyAfter, type KeyRange } from "../bytes/key_range.ts";
import { ROOT_CODEC } from "../codec/coding.ts";
import { bytes } from "../codec/scalars.ts";
import { Schema } from "../config/schema.ts";
import {
  type CheckedScan,
  limitField,
  SCAN_OPTIONS_SCHEMA,
  type ScanOptions,
  type ScanRequest,
} from "../plan/scan_options.ts";
import {
  type ByteSource,
  createReadNames,
  type PageOpener,
  type Pages,
  prefixOfView,
  type ReadNames,
} from "../plan/typed_reader.ts";
import { countKeys, type ReaderLike } from "../txn/snapshot/reader.ts";
import { type CallOptions, type Entry, MAX_TS, physicalMsOf, type Timestamp } from "../types.ts";
import {
  decodeExpiring,
  entryKeyOf,
  expiredRangeEnd,
  type ExpiringValue,
  expiryBucketMs,
  SHARDS,
} from "./layout.ts";
import type { AnyExpiringLayout } from "./sweep.ts";
import { compareBytes } from "../bytes/compare.ts";
import type { KeyInput } from "../bytes/utf8.ts";
import type { ExpiringViews } from "./types.ts";

/** Byte-level reads of the entries that are unexpired at a timestamp. */
export class ExpiringSource implements ByteSource {
  readonly names: ReadNames = NAMES;
  // This clock omits `Clock.turn`, so decoding never yields to the event loop. The client's clock is not
  // reachable from a reader.
  readonly clock: Clock = NON_YIELDING_CLOCK;
  readonly scanOptions = EXPIRING_SCAN;
  readonly #entries: ReaderLike;
  readonly #index: () => ReaderLike;
  readonly #ts: Timestamp;

  constructor(root: ReaderLike, ts: Timestamp, { prefix, indexPrefix }: AnyExpiringLayout) {
    this.#entries = root.sub(prefix, BYTES);
    this.#index = () => root.sub(indexPrefix, BYTES);
    this.#ts = ts;
  }

  /** The time against which expiry is checked: the read timestamp, or the local clock at `"latest"`. */
  get nowMs(): number {
    return this.#ts === MAX_TS ? systemClock.wallNow() : physicalMsOf(this.#ts);
  }

  async get(
    key: Uint8Array,
    _name: string,
    options: CallOptions | undefined,
  ): Promise<ExpiringValue | undefined> {
    const stored = await this.#entries.get(key, options);
    // Some stores return an empty value for a missing key. A real entry always has a header.
    if (stored === undefined || stored.length === 0) return undefined;
    const entry = decodeEntry(this.#entries, { key, value: stored });
    return entry.expiresAtMs > this.nowMs ? entry : undefined;
  }

  async batchGet<T>(
    keys: Iterable<T>,
    encode: (key: T) => Uint8Array,
    options: CallOptions | undefined,
  ): Promise<KeyMap<ExpiringValue>> {
    const liveEntries = new KeyMap<ExpiringValue>();
    const { nowMs } = this;
    for (const [key, stored] of await this.#entries.batchGet(Array.from(keys, encode), options)) {
      const entry = decodeEntry(this.#entries, { key, value: stored });
      if (entry.expiresAtMs > nowMs) liveEntries.set(key, entry);
    }
    return liveEntries;
  }

  scan(scan: ScanRequest): PageOpener {
    return (limit) => this.#livePages({ ...scan, limit });
  }

  count(range: KeyRange, options: CallOptions | undefined): Promise<number | undefined> {
    return countLive(this.#entries, this.#index(), { range, nowMs: this.nowMs, options });
  }

  async *#livePages(scan: ScanRequest): Pages {
    const { nowMs } = this;
    let remaining = scan.limit;
    if (remaining === 0) return;
    for await (const page of this.#storedPages(scan)) {
      const liveEntries: Entry[] = [];
      for (const { key, value: stored } of page) {
        const { value, expiresAtMs } = decodeEntry(this.#entries, { key, value: stored });
        if (expiresAtMs <= nowMs) continue;
        liveEntries.push({ key, value });
        if (--remaining === 0) break;
      }
      if (liveEntries.length > 0) yield liveEntries;
      if (remaining === 0) return;
    }
  }

  /**
   * Scans the stored entries, expired ones included. These do not count toward the limit, so the scan
   * continues past `limit` if the caller needs more.
   */
  async *#storedPages({ name: _name, isKeysOnly: _isKeysOnly, range, ...scan }: ScanRequest): Pages {
    const options = { ...scan, after: undefined, cursor: undefined };
    let lastKey: Uint8Array | undefined;
    let count = 0;
    for await (const page of this.#entries.scan(range, options).pages()) {
      count += page.length;
      lastKey = copyBytes((page.at(-1) as Entry).key);
      yield page;
    }
    if (count === scan.limit) {
      yield* this.#entries.scan(range, { ...options, limit: Infinity, after: lastKey }).pages();
    }
  }
}

/** Parses the expiry header of an entry that was read through `view`. An error reports the full key. */
function decodeEntry(view: object, entry: Entry): ExpiringValue {
  try {
    return decodeExpiring(entry.value);
  } catch (error) {
    throw ROOT_CODEC.under(prefixOfView(view)).decodeError(error, entry);
  }
}

/**
 * Returns the encoded keys with a prefix that have not expired at the snapshot's timestamp. The expiry time
 * is part of the value, but only entries with an index key in a current or past expiry bucket can have
 * expired, so only their values are read.
 */
export async function liveKeys(
  layout: AnyExpiringLayout,
  snapshot: ExpiringViews,
  prefix: KeyInput,
): Promise<Uint8Array[]> {
  const entries = snapshot.sub(layout.prefix);
  const nowMs = physicalMsOf(snapshot.ts);
  const keys = await entries.scanKeys({ prefix }).toArray();
  const candidateSet = keys.length <= INDEX_SCAN_THRESHOLD
    ? undefined
    : await scanExpiryCandidates(snapshot.sub(layout.indexPrefix), { range: ALL_KEYS, nowMs });
  const candidates = keys.filter((key) => candidateSet?.has(key) ?? true);
  const expired = await filterExpired(entries, candidates, { nowMs });
  return keys.filter((key) => !expired.has(key));
}

interface ExpiryQuery {
  readonly range: KeyRange;
  readonly nowMs: number;
  readonly options?: CallOptions | undefined;
}

/** Counts the unexpired entries in a range. Returns undefined if scanning the range is cheaper. */
async function countLive(
  entries: ReaderLike,
  index: ReaderLike,
  query: ExpiryQuery,
): Promise<number | undefined> {
  const stored = await countKeys(entries, query.range, query.options);
  if (stored <= PAGE_KEYS) return stored === 0 ? 0 : undefined;
  return stored - (await filterExpired(entries, [...await scanExpiryCandidates(index, query)], query)).size;
}

async function filterExpired(
  entries: ReaderLike,
  keys: readonly Uint8Array[],
  { nowMs, options }: Omit<ExpiryQuery, "range">,
): Promise<KeySet> {
  const expired = new KeySet();
  for (let offset = 0; offset < keys.length; offset += PAGE_KEYS) {
    for (const [key, value] of await entries.batchGet(keys.slice(offset, offset + PAGE_KEYS), options)) {
      if (decodeEntry(entries, { key, value }).expiresAtMs <= nowMs) expired.add(key);
    }
  }
  return expired;
}

/**
 * Returns the keys of entries that may have expired. Uses a skip scan: one request for a small index, about
 * one per shard for a large one.
 */
async function scanExpiryCandidates(
  index: ReaderLike,
  { range, nowMs, options }: ExpiryQuery,
): Promise<KeySet> {
  const bucketMs = expiryBucketMs(nowMs);
  const mayBeExpired = (key: Uint8Array): boolean =>
    compareBytes(key, expiredRangeEnd(key[0] ?? 0, bucketMs)) < 0;
  const end = Uint8Array.of(SHARDS);
  const candidateSet = new KeySet();
  for (let start: Uint8Array = Uint8Array.of(0); compareBytes(start, end) < 0;) {
    const page = await index.scanKeys({ start, end }, { ...options, limit: PAGE_KEYS }).toArray();
    for (const key of page) {
      if (mayBeExpired(key) && contains(range, entryKeyOf(key))) candidateSet.add(entryKeyOf(key));
    }
    const lastKey = page[PAGE_KEYS - 1];
    if (lastKey === undefined) break;
    start = mayBeExpired(lastKey) ? keyAfter(lastKey) : Uint8Array.of((lastKey[0] ?? 0) + 1);
  }
  return candidateSet;
}

/** Up to this many keys, reading their values is cheaper than scanning the index. */
const INDEX_SCAN_THRESHOLD = 8;
const PAGE_KEYS = 256;

const BYTES = { key: bytes, value: bytes };
const NAMES = createReadNames("expiry");
// Unlike other scans, scans of expiring entries accept a limit of 0.
const EXPIRING_SCAN = new Schema<ScanOptions<unknown>, CheckedScan>({
  ...SCAN_OPTIONS_SCHEMA.fields,
  limit: limitField(0),
});
const NON_YIELDING_CLOCK: Clock = {
  now: systemClock.now,
  wallNow: systemClock.wallNow,
  timer: systemClock.timer,
};
