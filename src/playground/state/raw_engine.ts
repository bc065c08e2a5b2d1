// SPDX-License-Identifier: Apache-2.0
// RawKV storage with TTLs. Keys are in their stored encoding (see `api_version.ts`), and requests are already
// validated.

import type { Clock } from "../../async/time/clock.ts";
import { equalBytes } from "../../bytes/compare.ts";
import { concatBytes, EMPTY } from "../../bytes/concat.ts";
import { crc64 } from "../../bytes/crc64.ts";
import type { KeyRange } from "../../bytes/key_range.ts";
import { SortedMap } from "../sorted_map.ts";
import { unixSeconds } from "./oracle.ts";

/** The column families that raw commands can access. */
export type ColumnFamily = "default" | "lock" | "write";

export interface RawPair {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
}

export interface RawScan {
  readonly range: KeyRange;
  readonly limit: number;
  readonly isReverse: boolean;
  readonly keysOnly: boolean;
}

/** Checksums of disjoint ranges are combined by XOR. */
export interface EngineChecksum {
  readonly checksum: bigint;
  readonly pairs: bigint;
  readonly bytes: bigint;
}

export interface EngineSwapResult {
  readonly previous: Uint8Array | undefined;
  readonly hasSwapped: boolean;
}

export interface StoredRawValue {
  readonly value: Uint8Array;
  /** The expiry time in Unix seconds; undefined without a TTL. */
  readonly expiresAt: bigint | undefined;
}

const MAX_U64 = 0xffff_ffff_ffff_ffffn;

/** The raw data of the cluster. All stores share it, so replicas never differ. */
export class RawEngine {
  readonly #clock: Clock;
  readonly cfs: Readonly<Record<ColumnFamily, SortedMap<StoredRawValue>>> = {
    default: new SortedMap(),
    lock: new SortedMap(),
    write: new SortedMap(),
  };

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  get(columnFamily: ColumnFamily, key: Uint8Array): Uint8Array | undefined {
    return this.#getUnexpired(columnFamily, key)?.value;
  }

  /** The remaining TTL in seconds; 0 without a TTL, and undefined if the key does not exist. */
  ttl(columnFamily: ColumnFamily, key: Uint8Array): bigint | undefined {
    const stored = this.#getUnexpired(columnFamily, key);
    if (stored === undefined) return undefined;
    return stored.expiresAt === undefined ? 0n : stored.expiresAt - unixSeconds(this.#clock);
  }

  /** A `ttlSeconds` of 0 means no TTL. */
  put(columnFamily: ColumnFamily, pair: RawPair, ttlSeconds: bigint): void {
    // Copy: requests are decoded as views of network buffers, which may be reused.
    this.cfs[columnFamily].set(pair.key.slice(), {
      value: pair.value.slice(),
      expiresAt: this.ttlToExpiry(ttlSeconds),
    });
  }

  delete(columnFamily: ColumnFamily, key: Uint8Array): void {
    this.cfs[columnFamily].delete(key);
  }

  deleteRange(columnFamily: ColumnFamily, range: KeyRange): void {
    this.cfs[columnFamily].deleteRange(range);
  }

  scan(columnFamily: ColumnFamily, scan: RawScan): RawPair[] {
    const pairs: RawPair[] = [];
    if (scan.limit <= 0) return pairs;
    const now = unixSeconds(this.#clock);
    const map = this.cfs[columnFamily];
    for (const { key, value } of scan.isReverse ? map.descending(scan.range) : map.ascending(scan.range)) {
      if (isExpired(value, now)) continue;
      pairs.push({ key, value: scan.keysOnly ? EMPTY : value.value });
      if (pairs.length >= scan.limit) break;
    }
    return pairs;
  }

  /** Writes if the current value equals `expected`. An undefined `expected` requires the key to be absent. */
  compareAndSwap(
    columnFamily: ColumnFamily,
    pair: RawPair,
    options: {
      readonly expected: Uint8Array | undefined;
      readonly ttlSeconds: bigint;
      readonly isDelete: boolean;
    },
  ): EngineSwapResult {
    const previous = this.get(columnFamily, pair.key);
    const isMatch = previous === undefined || options.expected === undefined
      ? previous === options.expected
      : equalBytes(previous, options.expected);
    if (!isMatch) return { previous, hasSwapped: false };
    if (options.isDelete) this.delete(columnFamily, pair.key);
    else this.put(columnFamily, pair, options.ttlSeconds);
    return { previous, hasSwapped: true };
  }

  /** The XOR of the CRC-64 of each key and value. TiKV checksums user keys, which `decodeKey` returns. */
  checksum(range: KeyRange, decodeKey: (key: Uint8Array) => Uint8Array): EngineChecksum {
    let checksum = 0n;
    let pairs = 0n;
    let bytes = 0;
    const now = unixSeconds(this.#clock);
    for (const { key, value } of this.cfs.default.ascending(range)) {
      if (isExpired(value, now)) continue;
      const keyAndValue = concatBytes(decodeKey(key), value.value);
      checksum ^= crc64(keyAndValue);
      pairs += 1n;
      bytes += keyAndValue.length;
    }
    return { checksum, pairs, bytes: BigInt(bytes) };
  }

  /** The unexpired keys of the default CF, in order. */
  *keysIn(range: KeyRange): Generator<Uint8Array, void> {
    const now = unixSeconds(this.#clock);
    for (const { key, value } of this.cfs.default.ascending(range)) {
      if (!isExpired(value, now)) yield key;
    }
  }

  #getUnexpired(columnFamily: ColumnFamily, key: Uint8Array): StoredRawValue | undefined {
    const stored = this.cfs[columnFamily].get(key);
    return stored === undefined || isExpired(stored, unixSeconds(this.#clock)) ? undefined : stored;
  }

  /**
   * Converts a TTL to an expiry time. The addition saturates, as in TiKV's `ttl_to_expire_ts`, so a huge TTL
   * never expires.
   */
  ttlToExpiry(ttlSeconds: bigint): bigint | undefined {
    if (ttlSeconds === 0n) return undefined;
    const expiresAt = unixSeconds(this.#clock) + ttlSeconds;
    return expiresAt > MAX_U64 ? MAX_U64 : expiresAt;
  }
}

function isExpired(stored: StoredRawValue, nowSeconds: bigint): boolean {
  return stored.expiresAt !== undefined && stored.expiresAt <= nowSeconds;
}
