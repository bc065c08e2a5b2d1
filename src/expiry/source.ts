// SPDX-License-Identifier: Apache-2.0

import { type Clock, systemClock } from "../async/time/clock.ts";
import { copyBytes } from "../bytes/concat.ts";
import { KeyMap } from "../bytes/key_map.ts";
import type { KeyRange } from "../bytes/key_range.ts";
import { bytes } from "../codec/scalars.ts";
import { Schema } from "../config/schema.ts";
import { type CheckedScan, limitFrom, SCAN_OPTIONS, type ScanOptions } from "../plan/scan_options.ts";
import type { ScanRequest } from "../plan/scan_request.ts";
import {
  type ByteSource,
  type Pages,
  prefixOfView,
  type ReadNames,
  readNamesOf,
  type ScanPass,
} from "../plan/typed_reader.ts";
import type { ReaderLike } from "../txn/snapshot/reader.ts";
import { MAX_TS } from "../txn/timestamps.ts";
import { type CallOptions, type Entry, physicalMsOf, type Timestamp } from "../types.ts";
import { decodeExpiring, type ExpiringValue } from "./layout.ts";
import { countLive } from "./live_keys.ts";
import type { AnyLayout } from "./sweep.ts";

/** Byte-level reads of the entries that are unexpired at a timestamp. */
export class ExpiringSource implements ByteSource {
  readonly names: ReadNames = NAMES;
  // Without `turn`, results are decoded in one slice: a reader does not expose its client's clock.
  readonly clock: Clock = UNPACED;
  readonly scanOptions = EXPIRING_SCAN;
  readonly #entries: ReaderLike;
  readonly #index: () => ReaderLike;
  readonly #ts: Timestamp;
  readonly #coding: AnyLayout["coding"];

  constructor(root: ReaderLike, ts: Timestamp, { prefix, indexPrefix, coding }: AnyLayout) {
    this.#entries = root.sub(prefix, BYTES);
    this.#index = () => root.sub(indexPrefix, BYTES);
    this.#ts = ts;
    this.#coding = coding;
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
    // Some stores return an empty value for a missing key, and no entry is empty.
    if (stored === undefined || stored.length === 0) return undefined;
    const found = this.#decode(key, stored);
    return found.expiresAtMs > this.nowMs ? found : undefined;
  }

  async batchGet<T>(
    keys: Iterable<T>,
    encode: (key: T) => Uint8Array,
    options: CallOptions | undefined,
  ): Promise<KeyMap<ExpiringValue>> {
    const live = new KeyMap<ExpiringValue>();
    const { nowMs } = this;
    for (const [key, stored] of await this.#entries.batchGet(Array.from(keys, encode), options)) {
      const found = this.#decode(key, stored);
      if (found.expiresAtMs > nowMs) live.set(key, found);
    }
    return live;
  }

  scan(scan: ScanRequest): ScanPass {
    return (limit) => this.#livePages({ ...scan, limit });
  }

  count(range: KeyRange, options: CallOptions | undefined): Promise<number | undefined> {
    return countLive(this.#entries, this.#index(), { range, nowMs: this.nowMs, options });
  }

  #decode(key: Uint8Array, value: Uint8Array): ExpiringValue {
    try {
      return decodeExpiring(value);
    } catch (error) {
      throw this.#coding.under(prefixOfView(this.#entries)).decodeError(error, { key, value });
    }
  }

  async *#livePages(scan: ScanRequest): Pages {
    const { nowMs } = this;
    let left = scan.limit;
    if (left === 0) return;
    for await (const page of this.#storedPages(scan)) {
      const live: Entry[] = [];
      for (const { key, value: stored } of page) {
        const { value, expiresAtMs } = this.#decode(key, stored);
        if (expiresAtMs <= nowMs) continue;
        live.push({ key, value });
        if (--left === 0) break;
      }
      if (live.length > 0) yield live;
      if (left === 0) return;
    }
  }

  /** Expired entries do not count toward the limit, so the scan continues past it on demand. */
  async *#storedPages({ name: _name, isKeysOnly: _isKeysOnly, range, ...scan }: ScanRequest): Pages {
    const options = { ...scan, after: undefined, cursor: undefined };
    let last: Uint8Array | undefined;
    let count = 0;
    for await (const page of this.#entries.scan(range, options).pages()) {
      count += page.length;
      last = copyBytes((page.at(-1) as Entry).key);
      yield page;
    }
    if (count === scan.limit) {
      yield* this.#entries.scan(range, { ...options, limit: Infinity, after: last }).pages();
    }
  }
}

const BYTES = { key: bytes, value: bytes };
const NAMES = readNamesOf("expiry");
// Unlike other scans, these accept a limit of 0.
const EXPIRING_SCAN = new Schema<ScanOptions<unknown>, CheckedScan>({
  ...SCAN_OPTIONS.fields,
  limit: limitFrom(0),
});
const UNPACED: Clock = { now: systemClock.now, wallNow: systemClock.wallNow, timer: systemClock.timer };
