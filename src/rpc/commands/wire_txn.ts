// SPDX-License-Identifier: Apache-2.0
// Hand-written codecs for the hot-path transactional RPCs, tested against the generated code. Execution
// details stay encoded; see `exec_details.ts`.

import type { Error as RegionError } from "../../../gen/errorpb_pb.ts";
import type { KeyError, PessimisticLockKeyResultType } from "../../../gen/kvrpcpb_pb.ts";
import { EMPTY } from "../../bytes/concat.ts";
import type { ProtoReader } from "../../bytes/reader.ts";
import type { ProtoWriter } from "../../bytes/writer.ts";
import { NO_PRETENURE } from "../../bytes/pretenure.ts";
import type * as bodies from "./bodies.ts";
import type { MessageCodec } from "./descriptor.ts";
import {
  handWrittenCodec,
  LENGTH_DELIMITED,
  readKeyError,
  readPair,
  readPairs,
  readRegionError,
  VARINT,
  writeBool,
  writeBytes,
  writeEnum,
  writeMutations,
  writePacked,
  writeRepeatedBytes,
  writeUint32,
  writeUint64,
} from "./wire_fields.ts";
import type { LockKeyResult, PessimisticLockResponse } from "./bodies.ts";

export const get: MessageCodec<bodies.GetBody, bodies.GetResponse> = handWrittenCodec((writer, body) => {
  writeBytes(writer, 2 << 3 | LENGTH_DELIMITED, body.key);
  writeUint64(writer, 3 << 3 | VARINT, body.version);
  writeBool(writer, 4 << 3 | VARINT, body.needCommitTs);
}, readGet);

export const batchGet: MessageCodec<bodies.BatchGetBody, bodies.BatchGetResponse> = handWrittenCodec(
  (writer, body) => {
    writeRepeatedBytes(writer, 2 << 3 | LENGTH_DELIMITED, body.keys);
    writeUint64(writer, 3 << 3 | VARINT, body.version);
    writeBool(writer, 4 << 3 | VARINT, body.needCommitTs);
  },
  readBatchGet,
);

export const scan: MessageCodec<bodies.ScanBody, bodies.ScanResponse> = handWrittenCodec((writer, body) => {
  writeBytes(writer, 2 << 3 | LENGTH_DELIMITED, body.startKey);
  writeUint32(writer, 3 << 3 | VARINT, body.limit);
  writeUint64(writer, 4 << 3 | VARINT, body.version);
  writeBool(writer, 5 << 3 | VARINT, body.keyOnly);
  writeBool(writer, 6 << 3 | VARINT, body.reverse);
  writeBytes(writer, 7 << 3 | LENGTH_DELIMITED, body.endKey);
  writeUint32(writer, 8 << 3 | VARINT, body.sampleStep);
}, (reader) => readPairs(reader, "pair"));

export const prewrite: MessageCodec<bodies.PrewriteBody, bodies.PrewriteResponse> = handWrittenCodec(
  writePrewrite,
  readPrewrite,
);

export const commit: MessageCodec<bodies.CommitBody, bodies.CommitResponse> = handWrittenCodec(
  (writer, body) => {
    writeUint64(writer, 2 << 3 | VARINT, body.startVersion);
    writeRepeatedBytes(writer, 3 << 3 | LENGTH_DELIMITED, body.keys);
    writeUint64(writer, 4 << 3 | VARINT, body.commitVersion);
    writeEnum(writer, 6 << 3 | VARINT, body.commitRole);
    writeBytes(writer, 7 << 3 | LENGTH_DELIMITED, body.primaryKey);
    writeBool(writer, 8 << 3 | VARINT, body.useAsyncCommit);
    writeBool(writer, 100 << 3 | VARINT, body.isTxnFile);
  },
  readCommit,
);

export const pessimisticLock: MessageCodec<bodies.PessimisticLockBody, bodies.PessimisticLockResponse> =
  handWrittenCodec(
    writePessimisticLock,
    readPessimisticLock,
  );

function writePrewrite(writer: ProtoWriter, body: bodies.PrewriteBody): void {
  writeMutations(writer, 2 << 3 | LENGTH_DELIMITED, body.mutations);
  writeBytes(writer, 3 << 3 | LENGTH_DELIMITED, body.primaryLock);
  writeUint64(writer, 4 << 3 | VARINT, body.startVersion);
  writeUint64(writer, 5 << 3 | VARINT, body.lockTtl);
  writeBool(writer, 6 << 3 | VARINT, body.skipConstraintCheck);
  const { pessimisticActions = [], forUpdateTsConstraints = [] } = body;
  if (pessimisticActions.length > 0) {
    const mark = writer.varint(7 << 3 | LENGTH_DELIMITED).fork(pessimisticActions.length);
    for (const action of pessimisticActions) writer.int32(action);
    writer.join(mark);
  }
  writeUint64(writer, 8 << 3 | VARINT, body.txnSize);
  writeUint64(writer, 9 << 3 | VARINT, body.forUpdateTs);
  writeUint64(writer, 10 << 3 | VARINT, body.minCommitTs);
  writeBool(writer, 11 << 3 | VARINT, body.useAsyncCommit);
  writeRepeatedBytes(writer, 12 << 3 | LENGTH_DELIMITED, body.secondaries);
  writeBool(writer, 13 << 3 | VARINT, body.tryOnePc);
  writeUint64(writer, 14 << 3 | VARINT, body.maxCommitTs);
  writeEnum(writer, 15 << 3 | VARINT, body.assertionLevel);
  for (const { index, expectedForUpdateTs } of forUpdateTsConstraints) {
    const mark = writer.varint(16 << 3 | LENGTH_DELIMITED).fork();
    writeUint32(writer, 1 << 3 | VARINT, index);
    writeUint64(writer, 2 << 3 | VARINT, expectedForUpdateTs);
    writer.join(mark);
  }
  writePacked(writer, 100 << 3 | LENGTH_DELIMITED, body.txnFileChunks);
}

function writePessimisticLock(writer: ProtoWriter, body: bodies.PessimisticLockBody): void {
  writeMutations(writer, 2 << 3 | LENGTH_DELIMITED, body.mutations);
  writeBytes(writer, 3 << 3 | LENGTH_DELIMITED, body.primaryLock);
  writeUint64(writer, 4 << 3 | VARINT, body.startVersion);
  writeUint64(writer, 5 << 3 | VARINT, body.lockTtl);
  writeUint64(writer, 6 << 3 | VARINT, body.forUpdateTs);
  writeBool(writer, 7 << 3 | VARINT, body.isFirstLock);
  if (body.waitTimeout !== undefined && body.waitTimeout !== 0n) {
    writer.varint(8 << 3 | VARINT).int64(body.waitTimeout);
  }
  writeBool(writer, 9 << 3 | VARINT, body.force);
  writeBool(writer, 10 << 3 | VARINT, body.returnValues);
  writeUint64(writer, 11 << 3 | VARINT, body.minCommitTs);
  writeBool(writer, 12 << 3 | VARINT, body.checkExistence);
  writeBool(writer, 13 << 3 | VARINT, body.lockOnlyIfExists);
  writeEnum(writer, 14 << 3 | VARINT, body.wakeUpMode);
}

/** Fields: region_error = 1, error = 2, value = 3, not_found = 4, exec_details_v2 = 6, commit_ts = 7. */
function readGet(reader: ProtoReader): bodies.GetResponse {
  let regionError: RegionError | undefined;
  let error: KeyError | undefined;
  let value = EMPTY;
  let notFound = false;
  let execDetailsV2Bytes: Uint8Array | undefined;
  let commitTs = 0n;
  while (reader.pos < reader.end) {
    const tag = reader.tag();
    if (tag === (3 << 3 | LENGTH_DELIMITED)) value = reader.copyBytes();
    else if (tag === (4 << 3 | VARINT)) notFound = reader.bool();
    else if (tag === (6 << 3 | LENGTH_DELIMITED)) execDetailsV2Bytes = reader.pooledBytes();
    else if (tag === (7 << 3 | VARINT)) commitTs = reader.varint64();
    else if (tag === (1 << 3 | LENGTH_DELIMITED)) regionError = readRegionError(reader);
    else if (tag === (2 << 3 | LENGTH_DELIMITED)) error = readKeyError(reader);
    else reader.skip(tag);
  }
  return { regionError, error, value, notFound, execDetailsV2Bytes, commitTs };
}

/** Fields: region_error = 1, pairs = 2, exec_details_v2 = 4, error = 5. */
function readBatchGet(reader: ProtoReader): bodies.BatchGetResponse {
  let regionError: RegionError | undefined;
  let error: KeyError | undefined;
  let execDetailsV2Bytes: Uint8Array | undefined;
  const pairs: bodies.DecodedKvPair[] = [];
  reader.startSharing();
  while (reader.pos < reader.end) {
    const tag = reader.tag();
    if (tag === (2 << 3 | LENGTH_DELIMITED)) pairs.push(readPair(reader, "pair"));
    else if (tag === (4 << 3 | LENGTH_DELIMITED)) execDetailsV2Bytes = reader.pooledBytes();
    else if (tag === (1 << 3 | LENGTH_DELIMITED)) regionError = readRegionError(reader);
    else if (tag === (5 << 3 | LENGTH_DELIMITED)) error = readKeyError(reader);
    else reader.skip(tag);
  }
  return { regionError, pairs, execDetailsV2Bytes, error };
}

/** Fields: region_error = 1, errors = 2, min_commit_ts = 3, one_pc_commit_ts = 4, exec_details_v2 = 5. */
function readPrewrite(reader: ProtoReader): bodies.PrewriteResponse {
  let regionError: RegionError | undefined;
  const errors: KeyError[] = [];
  let minCommitTs = 0n;
  let onePcCommitTs = 0n;
  let execDetailsV2Bytes: Uint8Array | undefined;
  while (reader.pos < reader.end) {
    const tag = reader.tag();
    if (tag === (3 << 3 | VARINT)) minCommitTs = reader.varint64();
    else if (tag === (4 << 3 | VARINT)) onePcCommitTs = reader.varint64();
    else if (tag === (5 << 3 | LENGTH_DELIMITED)) execDetailsV2Bytes = reader.pooledBytes();
    else if (tag === (1 << 3 | LENGTH_DELIMITED)) regionError = readRegionError(reader);
    else if (tag === (2 << 3 | LENGTH_DELIMITED)) errors.push(readKeyError(reader));
    else reader.skip(tag);
  }
  return { ...NO_PRETENURE, regionError, errors, minCommitTs, onePcCommitTs, execDetailsV2Bytes };
}

/** Fields: region_error = 1, error = 2, commit_version = 3, exec_details_v2 = 4. */
function readCommit(reader: ProtoReader): bodies.CommitResponse {
  let regionError: RegionError | undefined;
  let error: KeyError | undefined;
  let commitVersion = 0n;
  let execDetailsV2Bytes: Uint8Array | undefined;
  while (reader.pos < reader.end) {
    const tag = reader.tag();
    if (tag === (3 << 3 | VARINT)) commitVersion = reader.varint64();
    else if (tag === (4 << 3 | LENGTH_DELIMITED)) execDetailsV2Bytes = reader.pooledBytes();
    else if (tag === (1 << 3 | LENGTH_DELIMITED)) regionError = readRegionError(reader);
    else if (tag === (2 << 3 | LENGTH_DELIMITED)) error = readKeyError(reader);
    else reader.skip(tag);
  }
  return { regionError, error, commitVersion, execDetailsV2Bytes };
}

/**
 * Fields: region_error = 1, errors = 2, commit_ts = 3, value = 4, values = 5, not_founds = 6, exec_details_v2
 * = 7, results = 8.
 */
function readPessimisticLock(reader: ProtoReader): PessimisticLockResponse {
  const response: PessimisticLockResponse = {
    regionError: undefined as RegionError | undefined,
    errors: [] as KeyError[],
    commitTs: 0n,
    value: EMPTY,
    values: [],
    notFounds: [],
    execDetailsV2Bytes: undefined,
    results: [],
  };
  while (reader.pos < reader.end) {
    const tag = reader.tag();
    if (tag === (8 << 3 | LENGTH_DELIMITED)) response.results.push(readKeyResult(reader));
    else if (tag === (5 << 3 | LENGTH_DELIMITED)) response.values.push(reader.copyBytes());
    else if (tag === (6 << 3 | LENGTH_DELIMITED)) readPackedBools(reader, response.notFounds);
    else if (tag === (6 << 3 | VARINT)) response.notFounds.push(reader.bool());
    else if (tag === (7 << 3 | LENGTH_DELIMITED)) response.execDetailsV2Bytes = reader.pooledBytes();
    else if (tag === (1 << 3 | LENGTH_DELIMITED)) response.regionError = readRegionError(reader);
    else if (tag === (2 << 3 | LENGTH_DELIMITED)) response.errors.push(readKeyError(reader));
    else if (tag === (3 << 3 | VARINT)) response.commitTs = reader.varint64();
    else if (tag === (4 << 3 | LENGTH_DELIMITED)) response.value = reader.copyBytes();
    else reader.skip(tag);
  }
  return response;
}

function readPackedBools(reader: ProtoReader, flags: boolean[]): void {
  const outerEnd = reader.enter();
  while (reader.pos < reader.end) flags.push(reader.bool());
  reader.leave(outerEnd);
}

/** Fields: type = 1, value = 2, existence = 3, locked_with_conflict_ts = 4, skip_resolving_lock = 11. */
function readKeyResult(reader: ProtoReader): LockKeyResult {
  const outerEnd = reader.enter();
  let type: PessimisticLockKeyResultType = 0;
  let value = EMPTY;
  let existence = false;
  let lockedWithConflictTs = 0n;
  let skipResolvingLock = false;
  while (reader.pos < reader.end) {
    const tag = reader.tag();
    if (tag === (1 << 3 | VARINT)) type = (reader.varint32() | 0) as PessimisticLockKeyResultType;
    else if (tag === (2 << 3 | LENGTH_DELIMITED)) value = reader.copyBytes();
    else if (tag === (3 << 3 | VARINT)) existence = reader.bool();
    else if (tag === (4 << 3 | VARINT)) lockedWithConflictTs = reader.varint64();
    else if (tag === (11 << 3 | VARINT)) skipResolvingLock = reader.bool();
    else reader.skip(tag);
  }
  reader.leave(outerEnd);
  return { type, value, existence, lockedWithConflictTs, skipResolvingLock };
}
