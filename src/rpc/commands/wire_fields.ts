// SPDX-License-Identifier: Apache-2.0
// Field readers and writers shared by the hand-written codecs. Like the generated code, they omit default
// values. Numbers in comments are field numbers of kvrpcpb.proto.

import { fromBinary } from "@bufbuild/protobuf";
import type { Error as RegionError } from "../../../gen/errorpb_pb.ts";
import * as compact from "../../../gen/compact.ts";
import { type KeyError, type WriteConflict, WriteConflict_Reason } from "../../../gen/kvrpcpb_pb.ts";
import { EMPTY } from "../../bytes/concat.ts";
import { decodeBytes } from "../../bytes/memcomparable.ts";
import { ProtoReader } from "../../bytes/reader.ts";
import { ProtoWriter, varintSize } from "../../bytes/writer.ts";
import type {
  DecodedKvPair,
  KvPairBody,
  MutationBody,
  RawScanResponse,
  ScannedEntry,
  ScanResponse,
} from "./bodies.ts";
import type { MessageCodec } from "./descriptor.ts";

export const VARINT = 0;
export const LENGTH_DELIMITED = 2;

interface PairTypes {
  pair: DecodedKvPair;
  entry: ScannedEntry;
}

// Scratch buffer, reset on every call, so it is safe to share between clients.
const SCRATCH = new ProtoWriter(64 * 1024);

/* @__NO_SIDE_EFFECTS__ */
export function handWrittenCodec<I, O>(
  write: (writer: ProtoWriter, body: I) => void,
  read: (reader: ProtoReader) => O,
): MessageCodec<I, O> {
  return {
    encode(body: I): Uint8Array {
      // Also discards the partial output of a body that failed to encode.
      SCRATCH.reset();
      write(SCRATCH, body);
      return SCRATCH.finish();
    },
    decode: (bytes) => read(new ProtoReader(bytes)),
    decodeFrom: read,
  };
}

export function writeBytes(writer: ProtoWriter, tag: number, bytes: Uint8Array | undefined): void {
  if (bytes !== undefined && bytes.length > 0) writer.varint(tag).bytes(bytes);
}

export function writeString(writer: ProtoWriter, tag: number, text: string | undefined): void {
  if (text !== undefined && text !== "") writer.varint(tag).string(text);
}

export function writeBool(writer: ProtoWriter, tag: number, flag: boolean | undefined): void {
  if (flag === true) writer.varint(tag).varint(1);
}

export function writeUint64(writer: ProtoWriter, tag: number, value: bigint | undefined): void {
  if (value !== undefined && value !== 0n) writer.varint(tag).varint64(value);
}

export function writeUint32(writer: ProtoWriter, tag: number, value: number | undefined): void {
  if (value === undefined || value === 0) return;
  if (value >>> 0 !== value) {
    throw new RangeError(`Cannot write ${value} as a uint32: expected an integer from 0 to 2^32 - 1`);
  }
  writer.varint(tag).varint(value);
}

export function writeEnum(writer: ProtoWriter, tag: number, value: number | undefined): void {
  if (value !== undefined && value !== 0) writer.varint(tag).int32(value);
}

/** Writes a repeated `bytes` field, including empty elements. */
export function writeRepeatedBytes(
  writer: ProtoWriter,
  tag: number,
  list: readonly Uint8Array[] | undefined,
): void {
  if (list === undefined) return;
  for (const bytes of list) writer.varint(tag).bytes(bytes);
}

/** A repeated `uint64` field, packed. */
export function writePacked(writer: ProtoWriter, tag: number, list: readonly bigint[] | undefined): void {
  if (list === undefined || list.length === 0) return;
  const mark = writer.varint(tag).fork(list.length);
  for (const value of list) writer.varint64(value);
  writer.join(mark);
}

function bytesSize(bytes: Uint8Array): number {
  return bytes.length === 0 ? 0 : 1 + varintSize(bytes.length) + bytes.length;
}

function enumSize(value: number = 0): number {
  return value === 0 ? 0 : 1 + (value < 0 ? 10 : varintSize(value));
}

/** Writes a repeated `KvPair`: key = 2, value = 3. */
export function writePairs(writer: ProtoWriter, tag: number, pairs: readonly KvPairBody[]): void {
  for (const { key, value } of pairs) {
    writer.varint(tag).varint(bytesSize(key) + bytesSize(value));
    writeBytes(writer, 2 << 3 | LENGTH_DELIMITED, key);
    writeBytes(writer, 3 << 3 | LENGTH_DELIMITED, value);
  }
}

/** Writes a repeated `Mutation`: op = 1, key = 2, value = 3, assertion = 4. */
export function writeMutations(writer: ProtoWriter, tag: number, mutations: readonly MutationBody[]): void {
  for (const { op, key, value = EMPTY, assertion } of mutations) {
    writer.varint(tag).varint(enumSize(op) + bytesSize(key) + bytesSize(value) + enumSize(assertion));
    writeEnum(writer, 1 << 3 | VARINT, op);
    writeBytes(writer, 2 << 3 | LENGTH_DELIMITED, key);
    writeBytes(writer, 3 << 3 | LENGTH_DELIMITED, value);
    writeEnum(writer, 4 << 3 | VARINT, assertion);
  }
}

/**
 * Reads a `KvPair`: error = 1, key = 2, value = 3, commit_ts = 4. Call `reader.startSharing()` first, because
 * the pairs of one response share memory blocks. The `"entry"` shape has only the fields that a scan returns
 * to its caller.
 */
export function readPair<S extends keyof PairTypes>(reader: ProtoReader, pairType: S): PairTypes[S] {
  const outerEnd = reader.enter();
  let error: KeyError | undefined;
  let key = EMPTY;
  let value = EMPTY;
  let commitTs = 0n;
  while (reader.pos < reader.end) {
    const tag = reader.tag();
    if (tag === (2 << 3 | LENGTH_DELIMITED)) key = reader.sharedBytes();
    else if (tag === (3 << 3 | LENGTH_DELIMITED)) value = reader.sharedBytes();
    else if (tag === (4 << 3 | VARINT)) commitTs = reader.varint64();
    else if (tag === (1 << 3 | LENGTH_DELIMITED)) error = readKeyError(reader);
    else reader.skip(tag);
  }
  reader.leave(outerEnd);
  if (pairType === "pair") return { error, key, value, commitTs };
  return (error === undefined ? { key, value } : { key, value, error }) as PairTypes[S];
}

/** Reads a scan or raw batch get response: region_error = 1, pairs = 2, error = 3 (`ScanResponse` only). */
export function readPairs<S extends keyof PairTypes>(
  reader: ProtoReader,
  pairType: S,
): ScanResponse<PairTypes[S]> {
  let regionError: RegionError | undefined;
  let error: KeyError | undefined;
  const pairs: PairTypes[S][] = [];
  reader.startSharing();
  while (reader.pos < reader.end) {
    const tag = reader.tag();
    if (tag === (2 << 3 | LENGTH_DELIMITED)) pairs.push(readPair(reader, pairType));
    else if (tag === (1 << 3 | LENGTH_DELIMITED)) regionError = readRegionError(reader);
    else if (tag === (3 << 3 | LENGTH_DELIMITED)) error = readKeyError(reader);
    else reader.skip(tag);
  }
  return { regionError, pairs, error };
}

/** Like {@linkcode readPairs}, with the field name of `RawScanResponse`. */
export function readKvs<S extends keyof PairTypes>(
  reader: ProtoReader,
  pairType: S,
): RawScanResponse<PairTypes[S]> {
  const { regionError, pairs } = readPairs(reader, pairType);
  return { regionError, kvs: pairs };
}

// Errors are rare, so the generated code decodes them.

export function readRegionError(reader: ProtoReader): RegionError {
  return fromBinary(compact.errorpb_Error, reader.copyBytes());
}

export function readKeyError(reader: ProtoReader): KeyError {
  const error = fromBinary(compact.kvrpcpb_KeyError, reader.copyBytes());
  const { conflict } = error;
  if (conflict?.reason === WriteConflict_Reason.RcCheckTs) conflict.key = userKeyOf(conflict);
  return error;
}

/**
 * Returns the user key of an RcCheckTs conflict. If the conflict is with a newer version, TiKV reports the
 * memcomparable key followed by the inverted commit timestamp (`point_getter.rs`, `scanner/`). If it is with
 * a lock, TiKV reports the user key.
 */
function userKeyOf({ key, conflictCommitTs }: WriteConflict): Uint8Array {
  const end = key.length - 8;
  if (conflictCommitTs === 0n || end <= 0) return key;
  const suffix = new DataView(key.buffer, key.byteOffset + end).getBigInt64(0);
  return ~suffix === conflictCommitTs ? decodeBytes(key.subarray(0, end)) : key;
}
