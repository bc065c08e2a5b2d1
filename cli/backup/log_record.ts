// SPDX-License-Identifier: Apache-2.0

/**
 * Encodes the value of a log entry: the commit timestamp (8 bytes), then 1 and the value for a put, or 0 for
 * a delete.
 */
export function logRecord(commitTs: bigint, value: Uint8Array | undefined): Uint8Array {
  const record = new Uint8Array(RECORD_HEADER_BYTES + (value?.length ?? 0));
  for (let at = 7, rest = commitTs; at >= 0; at--, rest >>= 8n) record[at] = Number(rest & 0xffn);
  if (value === undefined) return record;
  record[8] = 1;
  record.set(value, RECORD_HEADER_BYTES);
  return record;
}

export function commitTsOf(record: Uint8Array): bigint {
  return new DataView(record.buffer, record.byteOffset, RECORD_HEADER_BYTES).getBigUint64(0);
}

/** The value of a log record; undefined for a delete. */
export function logValueOf(record: Uint8Array): Uint8Array | undefined {
  return record[8] === 0 ? undefined : record.subarray(RECORD_HEADER_BYTES);
}

const RECORD_HEADER_BYTES = 9;
