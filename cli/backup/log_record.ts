// SPDX-License-Identifier: Apache-2.0
// A log is in the binary form of an export. Each entry's value is a record: the commit timestamp, 1 for a put or
// 0 for a delete, and the value that was put.

/** Encodes a put, or a delete if the value is undefined. */
export function logRecord(commitTs: bigint, value: Uint8Array | undefined): Uint8Array {
  const record = new Uint8Array(HEAD_BYTES + (value?.length ?? 0));
  for (let at = 7, rest = commitTs; at >= 0; at--, rest >>= 8n) record[at] = Number(rest & 0xffn);
  if (value === undefined) return record;
  record[8] = 1;
  record.set(value, HEAD_BYTES);
  return record;
}

/** The commit timestamp of a record. */
export function commitTsOf(record: Uint8Array): bigint {
  return new DataView(record.buffer, record.byteOffset, HEAD_BYTES).getBigUint64(0);
}

/** The value of a record; undefined for a delete. */
export function valueOf(record: Uint8Array): Uint8Array | undefined {
  return record[8] === 0 ? undefined : record.subarray(HEAD_BYTES);
}

const HEAD_BYTES = 9;
