// SPDX-License-Identifier: Apache-2.0
// The bytes of entries that expire, and of their index. `mod.ts` promises them.

import { concatBytes } from "../bytes/concat.ts";
import { hex } from "../bytes/hex.ts";
import type { Codec, KeyCodec } from "../codec/codec.ts";
import type { Coding } from "../codec/coding.ts";
import { TikvError } from "../errors.ts";

/** Where the entries of a definition are, and how they are coded. */
export interface ExpiringLayout<K extends KeyCodec<unknown>, V extends Codec<unknown>> {
  readonly prefix: Uint8Array;
  readonly indexPrefix: Uint8Array;
  /** Of keys without the prefix. */
  readonly coding: Coding<K, V>;
  /** Per shard, when this process last wrote an index key that was already due. Its sweepers then rescan the shard. */
  readonly backdatedAtMs: Map<number, number>;
}

/** A value with its end. */
export interface LastingValue<T = Uint8Array> {
  readonly value: T;
  /** Milliseconds since 1970; `Infinity` for one that stays. */
  readonly expiresAtMs: number;
}

/** Puts the end of a value in front of it. */
export function encodeLasting({ value, expiresAtMs }: LastingValue): Uint8Array {
  if (expiresAtMs === Infinity) return concatBytes(Uint8Array.of(STAYS), value);
  return concatBytes(Uint8Array.of(EXPIRES), timeBytes(expiresAtMs), value);
}

/** Reads what {@linkcode encodeLasting} wrote, without copying the value. */
export function decodeLasting(stored: Uint8Array): LastingValue {
  if (stored[0] === STAYS) return { value: stored.subarray(1), expiresAtMs: Infinity };
  if (stored[0] === EXPIRES && stored.length > TIME_BYTES) {
    const view = new DataView(stored.buffer, stored.byteOffset + 1, TIME_BYTES);
    return { value: stored.subarray(1 + TIME_BYTES), expiresAtMs: Number(view.getBigUint64(0)) };
  }
  const begin = hex(stored.subarray(0, 1 + TIME_BYTES));
  throw new TikvError(
    "codec",
    `Invalid expiry header 0x${begin}: the value was not written as an expiring entry`,
  );
}

/** The key of the index for an entry, without the prefix of the index. */
export function indexKeyOf(own: Uint8Array, expiresAtMs: number): Uint8Array {
  return concatBytes(Uint8Array.of(shardOf(own)), timeBytes(dueMsOf(expiresAtMs)), own);
}

/** The index shard of an entry. */
export function shardOf(own: Uint8Array): number {
  let sum = 0;
  for (const byte of own) sum += byte;
  return sum % SHARDS;
}

/** The time under which the index lists an expiry time. */
export function dueMsOf(expiresAtMs: number): number {
  return Math.ceil(expiresAtMs / GRAIN_MS) * GRAIN_MS;
}

/** Where in a part of the index the entries end that are over at a time. */
export function endOfDue(shard: number, nowMs: number): Uint8Array {
  return concatBytes(Uint8Array.of(shard), timeBytes(nowMs + 1));
}

/** The own key of the entry that a key of the index is for. */
export function ownKeyOf(indexKey: Uint8Array): Uint8Array {
  return indexKey.subarray(1 + TIME_BYTES);
}

function timeBytes(ms: number): Uint8Array {
  const view = new DataView(new ArrayBuffer(TIME_BYTES));
  view.setBigUint64(0, BigInt(ms));
  return new Uint8Array(view.buffer);
}

/** Parts of the index: entries that expire at about the same time are written in as many places. */
export const SHARDS = 16;
/** The value of each key of the index. */
export const MARK: Uint8Array = Uint8Array.of(1);

// An entry that gets time again and again has one key in the index for each of these.
const GRAIN_MS = 30_000;
const TIME_BYTES = 8;
const STAYS = 0;
const EXPIRES = 1;
