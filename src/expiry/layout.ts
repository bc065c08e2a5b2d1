// SPDX-License-Identifier: Apache-2.0
// The storage format of expiring entries and their index, specified in `mod.ts`.

import { concatBytes } from "../bytes/concat.ts";
import { hex } from "../bytes/hex.ts";
import type { Codec, KeyCodec } from "../codec/codec.ts";
import type { EntryCodec } from "../codec/coding.ts";
import { TikvError } from "../errors.ts";

export interface ExpiringLayout<K extends KeyCodec<unknown>, V extends Codec<unknown>> {
  readonly prefix: Uint8Array;
  readonly indexPrefix: Uint8Array;
  /** Encodes keys without the prefix. */
  readonly codec: EntryCodec<K, V>;
  /**
   * The last time, per shard, at which this process wrote an index key that had already expired. Local
   * sweepers then rescan that shard from its start.
   */
  readonly backdatedAtMs: Map<number, number>;
}

export interface ExpiringValue<T = Uint8Array> {
  readonly value: T;
  /** In Unix milliseconds; `Infinity` without a TTL. */
  readonly expiresAtMs: number;
}

/** Prepends the expiry header to a value. */
export function encodeExpiring({ value, expiresAtMs }: ExpiringValue): Uint8Array {
  if (expiresAtMs === Infinity) return concatBytes(Uint8Array.of(NO_EXPIRY), value);
  return concatBytes(Uint8Array.of(HAS_EXPIRY), timeBytes(expiresAtMs), value);
}

/** Parses the expiry header, without copying the value. */
export function decodeExpiring(stored: Uint8Array): ExpiringValue {
  if (stored[0] === NO_EXPIRY) return { value: stored.subarray(1), expiresAtMs: Infinity };
  if (stored[0] === HAS_EXPIRY && stored.length > TIME_BYTES) {
    const view = new DataView(stored.buffer, stored.byteOffset + 1, TIME_BYTES);
    return { value: stored.subarray(1 + TIME_BYTES), expiresAtMs: Number(view.getBigUint64(0)) };
  }
  const headerHex = hex(stored.subarray(0, 1 + TIME_BYTES));
  throw new TikvError(
    "codec",
    `Invalid expiry header 0x${headerHex}: the value was not written as an expiring entry`,
  );
}

/** Returns an entry's index key, without the index prefix. */
export function indexKeyOf(entryKey: Uint8Array, expiresAtMs: number): Uint8Array {
  return concatBytes(Uint8Array.of(shardOf(entryKey)), timeBytes(expiryBucketMs(expiresAtMs)), entryKey);
}

export function shardOf(entryKey: Uint8Array): number {
  let sum = 0;
  for (const byte of entryKey) sum += byte;
  return sum % SHARDS;
}

/** Rounds an expiry time up to the index granularity. */
export function expiryBucketMs(expiresAtMs: number): number {
  return Math.ceil(expiresAtMs / GRANULARITY_MS) * GRANULARITY_MS;
}

/** Returns the exclusive end of a shard's index keys that have expired at `nowMs`. */
export function expiredRangeEnd(shard: number, nowMs: number): Uint8Array {
  return concatBytes(Uint8Array.of(shard), timeBytes(nowMs + 1));
}

export function entryKeyOf(indexKey: Uint8Array): Uint8Array {
  return indexKey.subarray(1 + TIME_BYTES);
}

function timeBytes(ms: number): Uint8Array {
  const view = new DataView(new ArrayBuffer(TIME_BYTES));
  view.setBigUint64(0, BigInt(ms));
  return new Uint8Array(view.buffer);
}

/** Sharding avoids a write hotspot among entries that expire at about the same time. */
export const SHARDS = 16;
export const INDEX_VALUE: Uint8Array = Uint8Array.of(1);

// An entry whose TTL is extended repeatedly gets at most one index key per interval.
const GRANULARITY_MS = 30_000;
const TIME_BYTES = 8;
const NO_EXPIRY = 0;
const HAS_EXPIRY = 1;
