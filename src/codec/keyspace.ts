// SPDX-License-Identifier: Apache-2.0

import { compareBytes, startsWith } from "../bytes/compare.ts";
import { concatBytes, EMPTY } from "../bytes/concat.ts";
import { shortKey } from "../bytes/redact.ts";
import type { KeyRange } from "../bytes/key_range.ts";
import { decodeBytes, encodeBytes } from "../bytes/memcomparable.ts";
import { TikvError } from "../errors.ts";

/** How a cluster stores keys: as they are (`v1`), with a TTL per value, or in keyspaces (`v2`). */
export type ApiVersionName = "v1" | "v1ttl" | "v2";

/** The data mode: raw or transactional. */
export type KeyMode = "raw" | "txn";

/**
 * Converts between user keys and the keys in requests and region boundaries, for one API version, mode and
 * keyspace.
 */
export interface ApiKeyCodec {
  readonly apiVersion: ApiVersionName;
  readonly mode: KeyMode;
  /** {@linkcode NULL_KEYSPACE_ID} unless the API version is `v2`. */
  readonly keyspaceId: number;

  /** Encodes a key for a request. */
  encodeKey(key: Uint8Array): Uint8Array;
  /**
   * Decodes a key from a response, without copying where possible. An empty (unset) key stays empty. A key
   * from another keyspace is a `codec` error.
   */
  decodeKey(encoded: Uint8Array): Uint8Array;
  /** Encodes a range for a request; unbounded becomes the end of the keyspace. */
  encodeRange(range: KeyRange): KeyRange;
  /** The part of a range that is in the keyspace; `undefined` if all of it is outside. */
  decodeRange(encoded: KeyRange): KeyRange | undefined;
  /** Encodes a key for PD and region boundaries. */
  encodeRegionKey(key: Uint8Array): Uint8Array;
  /** Decodes a PD key or region boundary; malformed or foreign bytes are a `codec` error. */
  decodeRegionKey(encoded: Uint8Array): Uint8Array;
  /** Encodes a range for PD. */
  encodeRegionRange(range: KeyRange): KeyRange;
  /**
   * The part of a region that is in the keyspace; `undefined` if all of it is outside. Malformed boundaries
   * are a `codec` error.
   */
  decodeRegionRange(encoded: KeyRange): KeyRange | undefined;
  /** The boundaries of a region's buckets, clamped to the keyspace. */
  decodeBucketKeys(encoded: readonly Uint8Array[]): Uint8Array[];
}

/** The keyspace id that stands for "no keyspace" in the request context. */
export const NULL_KEYSPACE_ID = 0xffff_ffff;

/** The keyspace that exists in every cluster of API version 2. */
export const DEFAULT_KEYSPACE_ID = 0;

/** The largest id that fits the key prefix. */
export const MAX_KEYSPACE_ID = 0xff_ffff;

/** The codec of API version 1: keys are stored as they are. */
export function v1Codec(mode: KeyMode): ApiKeyCodec {
  return plainCodec("v1", mode);
}

/** The codec of API version 1 with TTL: the keys of version 1. Only raw data can have a TTL. */
export function v1TtlCodec(): ApiKeyCodec {
  return plainCodec("v1ttl", "raw");
}

/**
 * The codec of API version 2: each key begins with a byte for the mode and three for the
 * keyspace. An id above {@linkcode MAX_KEYSPACE_ID} is a `RangeError`.
 */
export function v2Codec(mode: KeyMode, keyspaceId: number): ApiKeyCodec {
  if (!Number.isInteger(keyspaceId) || keyspaceId < 0 || keyspaceId > MAX_KEYSPACE_ID) {
    throw new RangeError(
      `Cannot use keyspace id ${keyspaceId}: expected an integer from 0 to ${MAX_KEYSPACE_ID}`,
    );
  }
  const prefixValue = MODE_BYTE[mode] * 2 ** 24 + keyspaceId;
  const prefix = fourBytes(prefixValue);
  // Behind the last keyspace the next mode begins, and a store refuses ranges that reach there
  // (`parse_range_mode` in `components/api_version/src/api_v2.rs` of TiKV): the largest key stands for it.
  const end = keyspaceId === MAX_KEYSPACE_ID ? largestKey(prefix) : fourBytes(prefixValue + 1);

  function encodeKey(key: Uint8Array): Uint8Array {
    return concatBytes(prefix, key);
  }

  function decodeKey(encoded: Uint8Array): Uint8Array {
    if (encoded.length === 0) return EMPTY;
    if (!startsWith(encoded, prefix)) {
      const redacted = shortKey(encoded, false);
      throw new TikvError("codec", `Cannot decode key ${redacted}: it is outside of keyspace ${keyspaceId}`);
    }
    return encoded.subarray(PREFIX_BYTES);
  }

  function encodeRange(range: KeyRange): KeyRange {
    return {
      start: encodeKey(range.start),
      end: range.end.length === 0 ? end.slice() : encodeKey(range.end),
    };
  }

  function decodeRange(encoded: KeyRange): KeyRange | undefined {
    const startsAfter = compareBytes(encoded.start, end) >= 0;
    const endsBefore = encoded.end.length > 0 && compareBytes(encoded.end, prefix) <= 0;
    if (startsAfter || endsBefore) return undefined;
    return { start: stripOrClamp(encoded.start), end: stripOrClamp(encoded.end) };
  }

  // A border inside the keyspace loses the prefix; one outside is a border of the keyspace itself.
  function stripOrClamp(boundary: Uint8Array): Uint8Array {
    const isInside = startsWith(boundary, prefix) && compareBytes(boundary, end) < 0;
    return isInside ? boundary.subarray(PREFIX_BYTES) : EMPTY;
  }

  function decodeBucketKeys(encoded: readonly Uint8Array[]): Uint8Array[] {
    const keys: Uint8Array[] = [];
    encoded.forEach((boundary, i) => {
      const key = decodeBoundary(boundary);
      const isLast = i === encoded.length - 1;
      if (i === 0 && compareBytes(key, prefix) < 0) {
        keys.push(EMPTY);
      } else if (isLast && (key.length === 0 || compareBytes(key, end) >= 0)) {
        keys.push(EMPTY);
      } else if (startsWith(key, prefix)) {
        const inner = key.subarray(PREFIX_BYTES);
        // The first key of the keyspace is there already, as the border that was clamped to it.
        if (inner.length > 0 || keys[0]?.length !== 0) keys.push(inner);
      }
    });
    return keys;
  }

  return Object.freeze({
    apiVersion: "v2",
    mode,
    keyspaceId,
    encodeKey,
    decodeKey,
    encodeRange,
    decodeRange,
    encodeRegionKey: (key: Uint8Array) => encodeBytes(encodeKey(key)),
    decodeRegionKey: (encoded: Uint8Array) => decodeKey(decodeBoundary(encoded)),
    encodeRegionRange: (range: KeyRange) => {
      const { start, end } = encodeRange(range);
      return { start: encodeBytes(start), end: encodeBytes(end) };
    },
    decodeRegionRange: (encoded: KeyRange) =>
      decodeRange({ start: decodeBoundary(encoded.start), end: decodeBoundary(encoded.end) }),
    decodeBucketKeys,
  });
}

// Raw data of version 1 is cut into regions at plain keys, transactional data at memcomparable ones.
function plainCodec(apiVersion: "v1" | "v1ttl", mode: KeyMode): ApiKeyCodec {
  const encodeRegionKey = mode === "raw" ? identity : encodeBytes;
  const decodeRegionKey = mode === "raw" ? identity : decodeBoundary;
  return Object.freeze({
    apiVersion,
    mode,
    keyspaceId: NULL_KEYSPACE_ID,
    encodeKey: identity,
    decodeKey: identity,
    encodeRange: identity,
    decodeRange: identity,
    encodeRegionKey,
    decodeRegionKey,
    encodeRegionRange: (range: KeyRange) => ({
      start: encodeRegionKey(range.start),
      end: range.end.length === 0 ? EMPTY : encodeRegionKey(range.end),
    }),
    decodeRegionRange: (encoded: KeyRange) => ({
      start: decodeRegionKey(encoded.start),
      end: decodeRegionKey(encoded.end),
    }),
    decodeBucketKeys: (encoded: readonly Uint8Array[]) => encoded.map(decodeRegionKey),
  });
}

// An empty border is unbounded and never encoded.
function decodeBoundary(encoded: Uint8Array): Uint8Array {
  return encoded.length === 0 ? EMPTY : decodeBytes(encoded);
}

function identity<T>(value: T): T {
  return value;
}

function largestKey(prefix: Uint8Array): Uint8Array {
  const key = new Uint8Array(MAX_KEY_BYTES).fill(0xff);
  key.set(prefix);
  return key;
}

function fourBytes(value: number): Uint8Array {
  const bytes = new Uint8Array(PREFIX_BYTES);
  new DataView(bytes.buffer).setUint32(0, value);
  return bytes;
}

const MODE_BYTE = { raw: 0x72, txn: 0x78 } as const satisfies Record<KeyMode, number>;
const PREFIX_BYTES = 4;
/** What `storage.max-key-size` of TiKV is by default; some ranges must not have longer bounds. */
const MAX_KEY_BYTES = 8 * 1024;
