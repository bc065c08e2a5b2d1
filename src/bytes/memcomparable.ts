// SPDX-License-Identifier: Apache-2.0

import { TikvError } from "../errors.ts";

/**
 * Encodes bytes in TiKV's memcomparable format, which preserves key order even when a suffix is appended.
 *
 * Each group of 8 bytes is zero-padded and followed by 0xff minus the padding length. The last group always
 * has padding, which marks the end: "" becomes 8 zeros and 0xf7, and 8 bytes become two groups.
 *
 * @see the `codec` crate of TiKV, `MemComparableByteCodec`
 */
export function encodeBytes(key: Uint8Array): Uint8Array {
  const fullGroups = key.length >>> 3;
  const encoded = new Uint8Array((fullGroups + 1) * ENCODED_GROUP_BYTES);
  let readPos = 0;
  let writePos = 0;
  for (let group = 0; group < fullGroups; group++) {
    for (let i = 0; i < GROUP_DATA_BYTES; i++) encoded[writePos++] = key[readPos++] as number;
    encoded[writePos++] = MARKER;
  }
  while (readPos < key.length) encoded[writePos++] = key[readPos++] as number;
  encoded[encoded.length - 1] = MARKER - GROUP_DATA_BYTES + (key.length & 7);
  return encoded;
}

/**
 * The inverse of {@linkcode encodeBytes}. Throws a `codec` error for a missing group, nonzero padding, a
 * marker below 0xf7 or trailing bytes.
 */
export function decodeBytes(encoded: Uint8Array): Uint8Array {
  const groups = encoded.length / ENCODED_GROUP_BYTES;
  if (groups === 0 || !Number.isInteger(groups)) {
    throw malformedError(
      encoded,
      `${encoded.length} bytes, expected a positive multiple of ${ENCODED_GROUP_BYTES}`,
    );
  }
  const marker = encoded[encoded.length - 1] as number;
  if (marker < MARKER - GROUP_DATA_BYTES || marker === MARKER) {
    throw malformedError(encoded, `last marker 0x${marker.toString(16)}, expected 0xf7 to 0xfe`);
  }
  const length = groups * GROUP_DATA_BYTES - (MARKER - marker);
  const key = new Uint8Array(length);
  let readPos = 0;
  for (let writePos = 0; writePos < groups * GROUP_DATA_BYTES; readPos++) {
    const byte = encoded[readPos] as number;
    if (readPos % ENCODED_GROUP_BYTES === GROUP_DATA_BYTES) {
      if (byte !== MARKER) {
        throw malformedError(encoded, `marker 0x${byte.toString(16)} before the last group`);
      }
    } else if (writePos < length) {
      key[writePos++] = byte;
    } else {
      if (byte !== 0) throw malformedError(encoded, `padding byte 0x${byte.toString(16)}, expected 0x00`);
      writePos++;
    }
  }
  return key;
}

function malformedError(encoded: Uint8Array, detail: string): TikvError {
  return new TikvError("codec", `Cannot decode a memcomparable key of ${encoded.length} bytes: ${detail}`);
}

const GROUP_DATA_BYTES = 8;
const ENCODED_GROUP_BYTES = GROUP_DATA_BYTES + 1;
const MARKER = 0xff;
