// SPDX-License-Identifier: Apache-2.0

import { compareBytes, startsWith } from "../bytes/compare.ts";
import { concatBytes, EMPTY } from "../bytes/concat.ts";
import { redactKey } from "../bytes/redact.ts";
import type { KeyRange } from "../bytes/key_range.ts";
import { decodeBytes, encodeBytes } from "../bytes/memcomparable.ts";
import { TikvError } from "../errors.ts";

/**
 * The cluster's API version: plain keys (`v1`), plain keys with a TTL per value (`v1ttl`), or keyspaces
 * (`v2`).
 */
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
  /** Encodes a range for a request. An empty end key becomes the end of the keyspace. */
  encodeRange(range: KeyRange): KeyRange;
  /** Decodes a range, clamped to the keyspace; `undefined` if they do not overlap. */
  decodeRange(encoded: KeyRange): KeyRange | undefined;
  /** Encodes a key for PD and region boundaries. */
  encodeRegionKey(key: Uint8Array): Uint8Array;
  /**
   * Decodes a PD key or region boundary. A malformed key, or one from another keyspace, is a `codec` error.
   */
  decodeRegionKey(encoded: Uint8Array): Uint8Array;
  /** Encodes a range for PD. */
  encodeRegionRange(range: KeyRange): KeyRange;
  /**
   * Decodes a region's range, clamped to the keyspace; `undefined` if they do not overlap. Malformed
   * boundaries are a `codec` error.
   */
  decodeRegionRange(encoded: KeyRange): KeyRange | undefined;
  /** Decodes the boundaries of a region's buckets, clamped to the keyspace. */
  decodeBucketKeys(encoded: readonly Uint8Array[]): Uint8Array[];
}

/** The keyspace ID that means "no keyspace" in the request context. */
export const NULL_KEYSPACE_ID = 0xffff_ffff;

/** The ID of the default keyspace, which every API V2 cluster has. */
export const DEFAULT_KEYSPACE_ID = 0;

/** The largest ID that fits the 3 bytes of the key prefix. */
export const MAX_KEYSPACE_ID = 0xff_ffff;

/** The API V1 codec, which leaves keys unchanged. */
export function v1Codec(mode: KeyMode): ApiKeyCodec {
  return unprefixedCodec("v1", mode);
}

/** The API V1TTL codec. Keys are those of V1, and only raw mode is supported. */
export function v1TtlCodec(): ApiKeyCodec {
  return unprefixedCodec("v1ttl", "raw");
}

/**
 * The API V2 codec: each key is prefixed with a mode byte and a 3-byte keyspace ID. An ID above
 * {@linkcode MAX_KEYSPACE_ID} is a `RangeError`.
 */
export function v2Codec(mode: KeyMode, keyspaceId: number): ApiKeyCodec {
  if (!Number.isInteger(keyspaceId) || keyspaceId < 0 || keyspaceId > MAX_KEYSPACE_ID) {
    throw new RangeError(
      `Cannot use keyspace id ${keyspaceId}: expected an integer from 0 to ${MAX_KEYSPACE_ID}`,
    );
  }
  const prefixValue = MODE_BYTE[mode] * 2 ** 24 + keyspaceId;
  const prefix = encodePrefix(prefixValue);
  // The last keyspace would end at the next mode byte, and TiKV rejects such a range (`parse_range_mode` in
  // `components/api_version/src/api_v2.rs`), so its largest key is used as the end.
  const end = keyspaceId === MAX_KEYSPACE_ID ? largestKey(prefix) : encodePrefix(prefixValue + 1);

  function encodeKey(key: Uint8Array): Uint8Array {
    return concatBytes(prefix, key);
  }

  function decodeKey(encoded: Uint8Array): Uint8Array {
    if (encoded.length === 0) return EMPTY;
    if (!startsWith(encoded, prefix)) {
      const redacted = redactKey(encoded, false);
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

  // Strips the prefix from a boundary inside the keyspace. A boundary outside it becomes unbounded.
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
        const userKey = key.subarray(PREFIX_BYTES);
        // Skips the keyspace's start key if an earlier boundary was already clamped to it.
        if (userKey.length > 0 || keys[0]?.length !== 0) keys.push(userKey);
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

// In API V1, region boundaries are plain keys for raw data and memcomparable keys for transactional data.
function unprefixedCodec(apiVersion: "v1" | "v1ttl", mode: KeyMode): ApiKeyCodec {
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

// An empty boundary means unbounded and is not memcomparable-encoded.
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

function encodePrefix(value: number): Uint8Array {
  const bytes = new Uint8Array(PREFIX_BYTES);
  new DataView(bytes.buffer).setUint32(0, value);
  return bytes;
}

const MODE_BYTE = { raw: 0x72, txn: 0x78 } as const satisfies Record<KeyMode, number>;
const PREFIX_BYTES = 4;
/** The default of TiKV's `storage.max-key-size`, which also limits the range bounds of some requests. */
const MAX_KEY_BYTES = 8 * 1024;
