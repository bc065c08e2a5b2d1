// SPDX-License-Identifier: Apache-2.0
// Hand-written codecs for the hot-path raw RPCs, tested against the generated code.

import type { Error as RegionError } from "../../../gen/errorpb_pb.ts";
import { Chunks, MIN_CHUNK_BYTES } from "../../bytes/chunks.ts";
import { EMPTY } from "../../bytes/concat.ts";
import type { ProtoReader } from "../../bytes/reader.ts";
import type { ProtoWriter } from "../../bytes/writer.ts";
import type * as bodies from "./bodies.ts";
import type { MessageCodec } from "./descriptor.ts";
import {
  handWrittenCodec,
  LENGTH_DELIMITED,
  readKvs,
  readPairs,
  readRegionError,
  VARINT,
  writeBool,
  writeBytes,
  writePacked,
  writePairs,
  writeRepeatedBytes,
  writeString,
  writeUint32,
  writeUint64,
} from "./wire_fields.ts";

export const rawGet: MessageCodec<bodies.RawGetBody, bodies.RawGetResponse> = handWrittenCodec(
  (writer, body) => {
    writeBytes(writer, 2 << 3 | LENGTH_DELIMITED, body.key);
    writeString(writer, 3 << 3 | LENGTH_DELIMITED, body.cf);
  },
  readRawGet,
);

export const rawPut: MessageCodec<bodies.RawPutBody, bodies.RawResponse> = handWrittenCodec(
  writePut,
  readRawResponse,
);

function writePut(writer: ProtoWriter, body: bodies.RawPutBody): void {
  writeBytes(writer, 2 << 3 | LENGTH_DELIMITED, body.key);
  writeBytes(writer, 3 << 3 | LENGTH_DELIMITED, body.value);
  writeString(writer, 4 << 3 | LENGTH_DELIMITED, body.cf);
  writeUint64(writer, 5 << 3 | VARINT, body.ttl);
  writeBool(writer, 6 << 3 | VARINT, body.forCas);
}

/** Encodes a large RawPut with the value last, as a separate chunk. Protobuf allows any field order. */
export function encodeLargePut(body: bodies.RawPutBody): Chunks | undefined {
  const { value = EMPTY } = body;
  if (value.length < MIN_CHUNK_BYTES) return undefined;
  return new Chunks([putPrefixCodec.encode(body), value]);
}

const putPrefixCodec: MessageCodec<bodies.RawPutBody, bodies.RawResponse> = handWrittenCodec(
  (writer, body) => {
    writePut(writer, { ...body, value: EMPTY });
    writer.varint(3 << 3 | LENGTH_DELIMITED).varint(body.value?.length ?? 0);
  },
  readRawResponse,
);

export const rawDelete: MessageCodec<bodies.RawDeleteBody, bodies.RawResponse> = handWrittenCodec(
  (writer, body) => {
    writeBytes(writer, 2 << 3 | LENGTH_DELIMITED, body.key);
    writeString(writer, 3 << 3 | LENGTH_DELIMITED, body.cf);
    writeBool(writer, 4 << 3 | VARINT, body.forCas);
  },
  readRawResponse,
);

export const rawBatchGet: MessageCodec<bodies.RawBatchGetBody, bodies.RawBatchGetResponse> = handWrittenCodec(
  (writer, body) => {
    writeRepeatedBytes(writer, 2 << 3 | LENGTH_DELIMITED, body.keys);
    writeString(writer, 3 << 3 | LENGTH_DELIMITED, body.cf);
  },
  (reader) => {
    const { regionError, pairs } = readPairs(reader, "pair");
    return { regionError, pairs };
  },
);

export const rawBatchPut: MessageCodec<bodies.RawBatchPutBody, bodies.RawResponse> = handWrittenCodec(
  (writer, body) => {
    writePairs(writer, 2 << 3 | LENGTH_DELIMITED, body.pairs);
    writeString(writer, 3 << 3 | LENGTH_DELIMITED, body.cf);
    writeUint64(writer, 4 << 3 | VARINT, body.ttl);
    writeBool(writer, 5 << 3 | VARINT, body.forCas);
    writePacked(writer, 6 << 3 | LENGTH_DELIMITED, body.ttls);
  },
  readRawResponse,
);

export const rawBatchDelete: MessageCodec<bodies.RawBatchDeleteBody, bodies.RawResponse> = handWrittenCodec(
  (writer, body) => {
    writeRepeatedBytes(writer, 2 << 3 | LENGTH_DELIMITED, body.keys);
    writeString(writer, 3 << 3 | LENGTH_DELIMITED, body.cf);
    writeBool(writer, 4 << 3 | VARINT, body.forCas);
  },
  readRawResponse,
);

export const rawScan: MessageCodec<bodies.RawScanBody, bodies.RawScanResponse> = handWrittenCodec(
  (writer, body) => {
    writeBytes(writer, 2 << 3 | LENGTH_DELIMITED, body.startKey);
    writeUint32(writer, 3 << 3 | VARINT, body.limit);
    writeBool(writer, 4 << 3 | VARINT, body.keyOnly);
    writeString(writer, 5 << 3 | LENGTH_DELIMITED, body.cf);
    writeBool(writer, 6 << 3 | VARINT, body.reverse);
    writeBytes(writer, 7 << 3 | LENGTH_DELIMITED, body.endKey);
  },
  (reader) => readKvs(reader, "pair"),
);

/** Fields: region_error = 1, error = 2, value = 3, not_found = 4. */
function readRawGet(reader: ProtoReader): bodies.RawGetResponse {
  let regionError: RegionError | undefined;
  let error = "";
  let value = EMPTY;
  let notFound = false;
  while (reader.pos < reader.end) {
    const tag = reader.tag();
    if (tag === (3 << 3 | LENGTH_DELIMITED)) value = reader.copyBytes();
    else if (tag === (4 << 3 | VARINT)) notFound = reader.bool();
    else if (tag === (1 << 3 | LENGTH_DELIMITED)) regionError = readRegionError(reader);
    else if (tag === (2 << 3 | LENGTH_DELIMITED)) error = reader.string();
    else reader.skip(tag);
  }
  return { regionError, error, value, notFound };
}

/** Reads a raw put or delete response, single or batch: region_error = 1, error = 2. */
function readRawResponse(reader: ProtoReader): bodies.RawResponse {
  let regionError: RegionError | undefined;
  let error = "";
  while (reader.pos < reader.end) {
    const tag = reader.tag();
    if (tag === (1 << 3 | LENGTH_DELIMITED)) regionError = readRegionError(reader);
    else if (tag === (2 << 3 | LENGTH_DELIMITED)) error = reader.string();
    else reader.skip(tag);
  }
  return { regionError, error };
}
