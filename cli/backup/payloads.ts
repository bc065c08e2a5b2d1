// SPDX-License-Identifier: Apache-2.0
// Encodes and decodes the payloads of segment frames.

import { deflateRawSync, inflateRawSync } from "node:zlib";
import type { Entry, Timestamp } from "../../mod.ts";
import { concatBytes, EMPTY } from "../../src/bytes/concat.ts";
import { hex, parseHex } from "../../src/bytes/hex.ts";
import { utf8Decode, utf8Encode } from "../../src/bytes/utf8.ts";
import { encodeBinary } from "../formats/export_format.ts";
import { InputError } from "../formats/input.ts";
import { latestGaps } from "./gaps.ts";
import type { BackupFile, BackupSource, CoverageRecords, Manifest } from "./manifest.ts";
import type { SegmentReader } from "./segment.ts";

/** The type of a segment, with its type-specific header fields. */
export type SegmentContent =
  | { readonly type: "log"; readonly fromTs: Timestamp }
  | { readonly type: "part"; readonly ts: Timestamp; readonly index: number }
  | {
    readonly type: "snapshot";
    readonly ts: Timestamp;
    readonly isConfirmed: boolean;
    readonly parts: readonly BackupFile[];
    readonly createdMs?: number;
  };

/** The first frame of a segment. */
export type SegmentHeader = BackupSource & CoverageRecords & SegmentContent & {
  /** The ID of the preceding log or, in a part, of the preceding part. Absent in format 2. */
  readonly previous?: string;
};

export function encodeHeader(
  manifest: Manifest,
  content: SegmentContent & { readonly previous: string },
): Uint8Array {
  const { clusterId, keyspace, range, prefix, barrier } = manifest;
  const source = { clusterId, keyspace, range, prefix, barrier };
  return encodeJson({
    tikvBackup: FORMAT_VERSION,
    ...content,
    ...source,
    ...recentCoverageRecords(manifest),
  });
}

export async function readHeader(reader: SegmentReader): Promise<SegmentHeader> {
  const frame = await reader.next();
  if (frame?.kind !== "header") throw reader.corruptionError("it has no header");
  const header = decodeJson<SegmentHeader & { readonly tikvBackup: number }>(frame.payload);
  if (header.tikvBackup > FORMAT_VERSION) throw unsupportedVersionError(reader.path, header.tikvBackup);
  return header;
}

export function unsupportedVersionError(path: string, version: number): InputError {
  return new InputError(
    `"${path}" has format version ${version}, and this release reads up to version ${FORMAT_VERSION}: upgrade it`,
  );
}

/**
 * Returns the omissions, and the gaps that are among the latest or in the last two snapshot intervals. Every
 * file stores a copy, so that any later file in a copy of the directory reveals a gap.
 */
export function recentCoverageRecords({ gaps, omitted, snapshots }: Manifest): CoverageRecords {
  return { gaps: latestGaps(gaps, snapshots.at(-2)?.ts ?? 0n), omitted };
}

/** Encodes the payload of a header, notes or end frame. */
export function encodeJson(value: object): Uint8Array {
  return utf8Encode(toStoredJson(value));
}

export function decodeJson<T>(payload: Uint8Array): T {
  return parseStoredJson<T>(utf8Decode(payload));
}

export function encodeCheckpoint(ts: Timestamp): Uint8Array {
  const payload = new Uint8Array(8);
  viewOf(payload).setBigUint64(0, ts);
  return payload;
}

export function decodeCheckpoint(payload: Uint8Array): Timestamp {
  return viewOf(payload).getBigUint64(0) as Timestamp;
}

export function encodeEntries(entries: readonly Entry[]): Uint8Array {
  const block = encodeBinary(entries);
  const header = new Uint8Array(8);
  viewOf(header).setUint32(0, entries.length);
  viewOf(header).setUint32(4, block.length);
  return concatBytes(header, deflateRawSync(block, { level: COMPRESSION_LEVEL }));
}

/** Returns the entry count without decompressing the payload. */
export function entryCountOf(payload: Uint8Array): number {
  return viewOf(payload).getUint32(0);
}

/** Decodes entries that have passed their checksum. Keys and values are views of shared buffers. */
export function decodeEntries(payload: Uint8Array): Entry[] {
  const size = viewOf(payload).getUint32(4);
  const inflated = inflateRawSync(payload.subarray(8), { chunkSize: size + 64, maxOutputLength: size + 64 });
  // `subarray()` is much slower on a `Buffer` than on a plain `Uint8Array`.
  const block = new Uint8Array(inflated.buffer, inflated.byteOffset, inflated.length);
  const entries: Entry[] = [];
  let [pos, slabOffset] = [0, 0];
  let [key, keySlab] = [EMPTY, EMPTY];
  const readVarint = (): number => {
    for (let number = 0, scale = 1;; scale *= 0x80) {
      const byte = block[pos++] ?? 0;
      number += (byte & 0x7f) * scale;
      if (byte < 0x80) return number;
    }
  };
  while (pos < block.length) {
    const sharedPrefixLength = readVarint();
    const length = sharedPrefixLength + readVarint();
    if (slabOffset + length > keySlab.length) {
      [keySlab, slabOffset] = [new Uint8Array(Math.max(length, KEY_SLAB_BYTES)), 0];
    }
    for (let index = 0; index < length; index++) {
      keySlab[slabOffset + index] = (index < sharedPrefixLength ? key[index] : block[pos++]) ?? 0;
    }
    key = keySlab.subarray(slabOffset, slabOffset += length);
    const valueBytes = readVarint();
    entries.push({ key, value: block.subarray(pos, pos += valueBytes) });
  }
  return entries;
}

function viewOf(bytes: Uint8Array): DataView {
  return new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
}

/** The uncompressed size at which a frame of entries is written. */
export const BLOCK_BYTES: number = 1 << 18;

/** Encodes a log value: the 8-byte commit timestamp, then 1 and the value for a put, or 0 for a delete. */
export function encodeLogRecord(commitTs: bigint, value: Uint8Array | undefined): Uint8Array {
  const record = new Uint8Array(RECORD_HEADER_BYTES + (value?.length ?? 0));
  for (let pos = 7, remainingBits = commitTs; pos >= 0; pos--, remainingBits >>= 8n) {
    record[pos] = Number(remainingBits & 0xffn);
  }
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

/** The format version that is written. */
export const FORMAT_VERSION = 4;

/**
 * Serializes to the JSON of formats 2 to 4: timestamps and the cluster ID are decimal strings, and keys are hex.
 */
export function toStoredJson(value: object): string {
  return JSON.stringify(value, function (this: Record<string, unknown>, name, converted: unknown): unknown {
    // Read the original field, because `Buffer.toJSON()` has already run.
    const field = this[name];
    return field instanceof Uint8Array ? hex(field) : typeof field === "bigint" ? String(field) : converted;
  });
}

/** The inverse of {@linkcode toStoredJson}. The caller must have verified the checksum. */
export function parseStoredJson<T>(text: string): T {
  return JSON.parse(text, (name, value) => {
    if (/^(?:ts|.*Ts|clusterId)$/.test(name)) return BigInt(value);
    // The name of `isConfirmed` in format 2.
    if (value?.isChecked !== undefined) {
      const { isChecked: isConfirmed, ...fields } = value;
      return { ...fields, isConfirmed };
    }
    return name === "start" || name === "end" || name === "prefix" ? parseHex(value) : value;
  });
}

const RECORD_HEADER_BYTES = 9;

const COMPRESSION_LEVEL = 4;
const KEY_SLAB_BYTES = 1 << 15;
