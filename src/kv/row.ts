// SPDX-License-Identifier: Apache-2.0
// The storage format of KV values, specified in `mod.ts`.

import { concatBytes } from "../bytes/concat.ts";
import { hex, parseHex } from "../bytes/hex.ts";
import { asBytes } from "../bytes/utf8.ts";
import type { Codec, PrefixKeyCodec } from "../codec/codec.ts";
import { TikvError } from "../errors.ts";
import type { Expiring } from "../expiry/types.ts";
import type { KvData, KvRow } from "./request.ts";
import { KvU64 } from "./u64.ts";
import { decodeV8 } from "./v8_read.ts";
import { encodeV8 } from "./v8_write.ts";

/** Value encodings, numbered as in the KV Connect protocol. */
export const ENCODING = { v8: 1, u64: 2, bytes: 3 } as const;

export type { KvData, KvRow };

export type KvEntries = Expiring<PrefixKeyCodec<Uint8Array>, Codec<KvRow>>;

export const ROW_CODEC: Codec<KvRow> = {
  encode: ({ encoding, data, versionstamp }) =>
    concatBytes(Uint8Array.of(encoding), timestampBytes(versionstamp), data),
  decode: (bytes) => {
    const encoding = bytes[0] ?? 0;
    if (bytes.length < 1 + TIMESTAMP_BYTES || encoding < ENCODING.v8 || encoding > ENCODING.bytes) {
      throw new TikvError("codec", "Stored value is not a KV entry: other data may share the prefix");
    }
    const versionstamp = new DataView(bytes.buffer, bytes.byteOffset + 1, TIMESTAMP_BYTES).getBigUint64(0);
    return { encoding, versionstamp, data: bytes.subarray(1 + TIMESTAMP_BYTES) };
  },
};

/** Encodes a value for storage and for KV Connect. */
export function packValue(value: unknown, blobReads?: Promise<void>[]): KvData {
  const u64 = KvU64.valueOf(value);
  if (u64 !== undefined) return packU64(u64);
  const bytes = asBytes(value);
  if (bytes !== undefined) return { encoding: ENCODING.bytes, data: new Uint8Array(bytes) };
  return { encoding: ENCODING.v8, data: encodeV8(value, blobReads) };
}

export function packU64(value: bigint): KvData {
  const view = new DataView(new ArrayBuffer(8));
  view.setBigUint64(0, value, true);
  return { encoding: ENCODING.u64, data: new Uint8Array(view.buffer) };
}

export function unpackValue({ encoding, data }: KvData): unknown {
  if (encoding === ENCODING.u64) return new KvU64(unpackU64(data));
  // Bytes are copied, because the caller may modify or retain them.
  return encoding === ENCODING.bytes ? new Uint8Array(data) : decodeV8(data);
}

export function unpackU64(data: Uint8Array): bigint {
  if (data.length !== 8) {
    throw new RangeError(`A KvU64 must have 8 bytes: received ${data.length}`);
  }
  return new DataView(data.buffer, data.byteOffset, 8).getBigUint64(0, true);
}

/** Formats a versionstamp as 20 hex digits, which sort in timestamp order. */
export function formatVersionstamp(versionstamp: bigint): string {
  return hex(timestampBytes(versionstamp)) + "0000";
}

/** Returns the 10-byte form of a versionstamp. */
export function versionstampBytes(versionstamp: bigint): Uint8Array {
  return parseHex(formatVersionstamp(versionstamp));
}

function timestampBytes(versionstamp: bigint): Uint8Array {
  const view = new DataView(new ArrayBuffer(TIMESTAMP_BYTES));
  view.setBigUint64(0, versionstamp);
  return new Uint8Array(view.buffer);
}

const TIMESTAMP_BYTES = 8;
