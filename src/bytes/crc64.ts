// SPDX-License-Identifier: Apache-2.0

/**
 * The CRC-64/XZ checksum (polynomial ECMA-182, reflected), which TiKV's `RawChecksum` uses.
 *
 * `seed` is a previous checksum to extend: `crc64(b, crc64(a))` equals the checksum of `a` followed by `b`. A
 * range's checksum is the XOR of crc64(key + value) over its entries.
 *
 * @see the `tikv_util` crate of TiKV, `checksum.rs`, and the `crc64fast` crate
 */
export function crc64(bytes: Uint8Array, seed: bigint = 0n): bigint {
  // Two halves of 32 bits: 64-bit bigint arithmetic per byte would be fifty times slower.
  let low = ~Number(seed & 0xffffffffn);
  let high = ~Number((seed >> 32n) & 0xffffffffn);
  for (let i = 0; i < bytes.length; i++) {
    const slot = (low ^ (bytes[i] as number)) & 0xff;
    low = ((low >>> 8) | (high << 24)) ^ (TABLE_LOW[slot] as number);
    high = (high >>> 8) ^ (TABLE_HIGH[slot] as number);
  }
  return (BigInt(~high >>> 0) << 32n) | BigInt(~low >>> 0);
}

const POLYNOMIAL_LOW = 0xd7870f42;
const POLYNOMIAL_HIGH = 0xc96c5795;

const TABLE_LOW = new Int32Array(256);
const TABLE_HIGH = new Int32Array(256);

for (let slot = 0; slot < 256; slot++) {
  let low = slot;
  let high = 0;
  for (let bit = 0; bit < 8; bit++) {
    const isOdd = (low & 1) === 1;
    low = (low >>> 1) | (high << 31);
    high >>>= 1;
    if (isOdd) {
      low ^= POLYNOMIAL_LOW;
      high ^= POLYNOMIAL_HIGH;
    }
  }
  TABLE_LOW[slot] = low;
  TABLE_HIGH[slot] = high;
}
