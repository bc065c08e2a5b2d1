// SPDX-License-Identifier: Apache-2.0
// What is stored for a key. `mod.ts` promises the bytes.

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

/** How the bytes of a value are to be read. The numbers are those of the KV Connect protocol. */
export const ENCODING = { v8: 1, u64: 2, bytes: 3 } as const;

export type { KvData, KvRow };

/** The rows of a database. */
export type KvEntries = Expiring<PrefixKeyCodec<Uint8Array>, Codec<KvRow>>;

/** The stored form of a row. */
export const ROW: Codec<KvRow> = {
  encode: ({ encoding, data, stamp }) => concatBytes(Uint8Array.of(encoding), stampBytes(stamp), data),
  decode: (bytes) => {
    const encoding = bytes[0] ?? 0;
    if (bytes.length < 1 + STAMP_BYTES || encoding < ENCODING.v8 || encoding > ENCODING.bytes) {
      throw new TikvError("codec", "Stored value is not a KV entry: other data may share the prefix");
    }
    const stamp = new DataView(bytes.buffer, bytes.byteOffset + 1, STAMP_BYTES).getBigUint64(0);
    return { encoding, stamp, data: bytes.subarray(1 + STAMP_BYTES) };
  },
};

/** Packs a value as it is stored and as it travels. */
export function packValue(value: unknown, blobReads?: Promise<void>[]): KvData {
  const u64 = KvU64.valueOf(value);
  if (u64 !== undefined) return packU64(u64);
  const bytes = asBytes(value);
  if (bytes !== undefined) return { encoding: ENCODING.bytes, data: new Uint8Array(bytes) };
  return { encoding: ENCODING.v8, data: encodeV8(value, blobReads) };
}

/** Packs an unsigned integer of 64 bits. */
export function packU64(value: bigint): KvData {
  const view = new DataView(new ArrayBuffer(8));
  view.setBigUint64(0, value, true);
  return { encoding: ENCODING.u64, data: new Uint8Array(view.buffer) };
}

/** Reads what {@linkcode packValue} has made. */
export function unpackValue({ encoding, data }: KvData): unknown {
  if (encoding === ENCODING.u64) return new KvU64(unpackU64(data));
  // A copy: the caller may write into it, or keep it for long.
  return encoding === ENCODING.bytes ? new Uint8Array(data) : decodeV8(data);
}

/** Reads an unsigned integer of 64 bits. */
export function unpackU64(data: Uint8Array): bigint {
  if (data.length !== 8) {
    throw new RangeError(`A KvU64 must have 8 bytes: received ${data.length}`);
  }
  return new DataView(data.buffer, data.byteOffset, 8).getBigUint64(0, true);
}

/** A versionstamp as text: 20 digits, whose order is that of the stamps. */
export function stampText(stamp: bigint): string {
  return hex(stampBytes(stamp)) + "0000";
}

/** A versionstamp in 10 bytes. */
export function versionstampOf(stamp: bigint): Uint8Array {
  return parseHex(stampText(stamp));
}

function stampBytes(stamp: bigint): Uint8Array {
  const view = new DataView(new ArrayBuffer(STAMP_BYTES));
  view.setBigUint64(0, stamp);
  return new Uint8Array(view.buffer);
}

const STAMP_BYTES = 8;
