// SPDX-License-Identifier: Apache-2.0
// Every request that a store takes, as data: where it goes, how it is encoded, what it may do.

import type { DescMessage, MessageInitShape } from "@bufbuild/protobuf";
import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import * as coprocessor from "../../../gen/coprocessor_pb.ts";
import * as kvrpc from "../../../gen/kvrpcpb_pb.ts";
import * as tikv from "../../../gen/tikvpb_pb.ts";
import { copyBytes } from "../../bytes/concat.ts";
import type { HandCodec } from "./wire_fields.ts";
import * as raw from "./wire_raw.ts";
import * as txn from "./wire_txn.ts";
import type { BodyOf, Command, CommandName, Commands, ReplyOf } from "./types.ts";

export type { BodyOf, Command, CommandName, Commands, CommandTypes, ReplyOf } from "./types.ts";

/** What the command may do, and where it stands in a batch. */
interface Traits {
  /** Whose keys it carries. */
  readonly keys: "raw" | "txn" | "any";
  /** Number of its field in `BatchCommandsRequest.Request`; absent: it is always sent alone. */
  readonly tag?: number;
  /** False where field 1 of the request is no context. Not read from the schema: that takes long at import. */
  readonly hasContext?: boolean;
  readonly isWrite?: boolean;
  /** Sent twice it does not end as sent once. */
  readonly isRepeatable?: boolean;
  /** It walks a whole region. */
  readonly isLong?: boolean;
  /** Any replica may answer it from its own data. */
  readonly mayReadReplica?: boolean;
  /** Why stores of TiKV refuse it. */
  readonly gone?: string;
  /** The first TiKV that knows it. */
  readonly since?: string;
}

/**
 * A command whose messages are read and written by the generated code. The body is encoded without
 * its context: that is field 1, so its bytes can be put in front.
 */
function generated<C extends CommandName>(
  name: C,
  [request, reply]: readonly [DescMessage, DescMessage],
  traits: Traits,
): Command<BodyOf<C>, ReplyOf<C>> {
  return {
    ...facts(name, traits),
    encode: (body) => toBinary(request, create(request, body as MessageInitShape<DescMessage>)),
    // The generated code keeps views of what it reads.
    decode: (bytes) => fromBinary(reply, copyBytes(bytes)) as ReplyOf<C>,
  };
}

/** A command whose messages are read and written by hand. */
function byHand<C extends CommandName>(
  name: C,
  codec: HandCodec<BodyOf<C>, ReplyOf<C>>,
  traits: Traits,
): Command<BodyOf<C>, ReplyOf<C>> {
  return { ...facts(name, traits), ...codec };
}

function facts<C extends CommandName>(
  name: C,
  {
    tag,
    keys,
    hasContext = true,
    isWrite = false,
    isRepeatable = true,
    isLong = false,
    mayReadReplica = false,
    gone,
    since,
  }: Traits,
): Omit<Command<unknown, unknown>, "encode" | "decode" | "decodeFrom" | "meetsItself"> {
  const path = name === "Empty" ? "" : `/tikvpb.Tikv/${name}`;
  return {
    name,
    path,
    batchTag: tag,
    keys,
    hasContext,
    isWrite,
    isIdempotent: isRepeatable,
    isLong,
    mayReadReplica,
    gone,
    since,
  };
}

const OLD = "only old TiKV versions support this request; GC no longer uses it";

/** The requests by name. What can be batched has a tag. */
export const COMMANDS: Commands = {
  KvGet: byHand("KvGet", txn.get, { tag: 1, keys: "txn", mayReadReplica: true }),
  KvScan: byHand("KvScan", txn.scan, { tag: 2, keys: "txn", mayReadReplica: true }),
  KvPrewrite: byHand("KvPrewrite", txn.prewrite, { tag: 3, keys: "txn", isWrite: true }),
  KvCommit: byHand("KvCommit", txn.commit, { tag: 4, keys: "txn", isWrite: true }),
  KvCleanup: generated("KvCleanup", [kvrpc.CleanupRequestSchema, kvrpc.CleanupResponseSchema], {
    tag: 6,
    keys: "txn",
    isWrite: true,
  }),
  KvBatchGet: byHand("KvBatchGet", txn.batchGet, { tag: 7, keys: "txn", mayReadReplica: true }),
  KvBatchRollback: generated(
    "KvBatchRollback",
    [kvrpc.BatchRollbackRequestSchema, kvrpc.BatchRollbackResponseSchema],
    { tag: 8, keys: "txn", isWrite: true },
  ),
  KvScanLock: generated("KvScanLock", [kvrpc.ScanLockRequestSchema, kvrpc.ScanLockResponseSchema], {
    tag: 9,
    keys: "txn",
    isLong: true,
  }),
  KvResolveLock: generated(
    "KvResolveLock",
    [kvrpc.ResolveLockRequestSchema, kvrpc.ResolveLockResponseSchema],
    { tag: 10, keys: "txn", isWrite: true },
  ),
  KvGC: generated("KvGC", [kvrpc.GCRequestSchema, kvrpc.GCResponseSchema], {
    tag: 11,
    keys: "txn",
    gone: OLD,
    isLong: true,
    isWrite: true,
  }),
  KvDeleteRange: generated(
    "KvDeleteRange",
    [kvrpc.DeleteRangeRequestSchema, kvrpc.DeleteRangeResponseSchema],
    { tag: 12, keys: "txn", isLong: true, isWrite: true },
  ),
  KvPessimisticLock: byHand("KvPessimisticLock", txn.pessimisticLock, {
    tag: 23,
    keys: "txn",
    isWrite: true,
  }),
  KVPessimisticRollback: generated(
    "KVPessimisticRollback",
    [kvrpc.PessimisticRollbackRequestSchema, kvrpc.PessimisticRollbackResponseSchema],
    { tag: 24, keys: "txn", isWrite: true },
  ),
  // Both of the checks can roll back what they look at.
  KvCheckTxnStatus: generated(
    "KvCheckTxnStatus",
    [kvrpc.CheckTxnStatusRequestSchema, kvrpc.CheckTxnStatusResponseSchema],
    { tag: 25, keys: "txn", isWrite: true },
  ),
  KvCheckSecondaryLocks: generated(
    "KvCheckSecondaryLocks",
    [kvrpc.CheckSecondaryLocksRequestSchema, kvrpc.CheckSecondaryLocksResponseSchema],
    { tag: 33, keys: "txn", isWrite: true },
  ),
  KvTxnHeartBeat: generated(
    "KvTxnHeartBeat",
    [kvrpc.TxnHeartBeatRequestSchema, kvrpc.TxnHeartBeatResponseSchema],
    { tag: 26, keys: "txn", isWrite: true },
  ),
  KvFlashbackToVersion: generated(
    "KvFlashbackToVersion",
    [kvrpc.FlashbackToVersionRequestSchema, kvrpc.FlashbackToVersionResponseSchema],
    { tag: 35, keys: "txn", isLong: true, isWrite: true },
  ),
  KvPrepareFlashbackToVersion: generated(
    "KvPrepareFlashbackToVersion",
    [kvrpc.PrepareFlashbackToVersionRequestSchema, kvrpc.PrepareFlashbackToVersionResponseSchema],
    { tag: 36, keys: "txn", isLong: true, isWrite: true },
  ),
  KvFlush: generated("KvFlush", [kvrpc.FlushRequestSchema, kvrpc.FlushResponseSchema], {
    tag: 37,
    keys: "txn",
    isWrite: true,
    since: "8.0",
  }),
  KvBufferBatchGet: generated(
    "KvBufferBatchGet",
    [kvrpc.BufferBatchGetRequestSchema, kvrpc.BufferBatchGetResponseSchema],
    { tag: 38, keys: "txn", since: "8.0" },
  ),
  RawGet: byHand("RawGet", raw.rawGet, { tag: 13, keys: "raw" }),
  RawBatchGet: byHand("RawBatchGet", raw.rawBatchGet, { tag: 14, keys: "raw" }),
  RawPut: byHand("RawPut", raw.rawPut, { tag: 15, keys: "raw", isWrite: true }),
  RawBatchPut: byHand("RawBatchPut", raw.rawBatchPut, { tag: 16, keys: "raw", isWrite: true }),
  RawDelete: byHand("RawDelete", raw.rawDelete, { tag: 17, keys: "raw", isWrite: true }),
  RawBatchDelete: byHand("RawBatchDelete", raw.rawBatchDelete, { tag: 18, keys: "raw", isWrite: true }),
  RawScan: byHand("RawScan", raw.rawScan, { tag: 19, keys: "raw" }),
  RawBatchScan: generated(
    "RawBatchScan",
    [kvrpc.RawBatchScanRequestSchema, kvrpc.RawBatchScanResponseSchema],
    { tag: 21, keys: "raw" },
  ),
  RawCoprocessor: generated(
    "RawCoprocessor",
    [kvrpc.RawCoprocessorRequestSchema, kvrpc.RawCoprocessorResponseSchema],
    // What a plugin of the store does is its own business.
    { tag: 34, keys: "raw", isLong: true, isWrite: true, isRepeatable: false },
  ),
  RawDeleteRange: generated(
    "RawDeleteRange",
    [kvrpc.RawDeleteRangeRequestSchema, kvrpc.RawDeleteRangeResponseSchema],
    { tag: 20, keys: "raw", isLong: true, isWrite: true },
  ),
  RawGetKeyTTL: generated(
    "RawGetKeyTTL",
    [kvrpc.RawGetKeyTTLRequestSchema, kvrpc.RawGetKeyTTLResponseSchema],
    { keys: "raw" },
  ),
  RawCompareAndSwap: {
    ...generated("RawCompareAndSwap", [kvrpc.RawCASRequestSchema, kvrpc.RawCASResponseSchema], {
      keys: "raw",
      isWrite: true,
      // The second one finds the first one's value and answers "not equal".
      isRepeatable: false,
    }),
    meetsItself: ({ succeed }) => !succeed,
  },
  RawChecksum: generated(
    "RawChecksum",
    [kvrpc.RawChecksumRequestSchema, kvrpc.RawChecksumResponseSchema],
    { keys: "raw", isLong: true },
  ),
  Coprocessor: generated("Coprocessor", [coprocessor.RequestSchema, coprocessor.ResponseSchema], {
    tag: 22,
    keys: "txn",
    isLong: true,
    mayReadReplica: true,
  }),
  UnsafeDestroyRange: generated(
    "UnsafeDestroyRange",
    [kvrpc.UnsafeDestroyRangeRequestSchema, kvrpc.UnsafeDestroyRangeResponseSchema],
    { keys: "any", isLong: true, isWrite: true },
  ),
  RegisterLockObserver: generated(
    "RegisterLockObserver",
    [kvrpc.RegisterLockObserverRequestSchema, kvrpc.RegisterLockObserverResponseSchema],
    { keys: "any", gone: OLD, isWrite: true },
  ),
  CheckLockObserver: generated(
    "CheckLockObserver",
    [kvrpc.CheckLockObserverRequestSchema, kvrpc.CheckLockObserverResponseSchema],
    { keys: "any", gone: OLD },
  ),
  RemoveLockObserver: generated(
    "RemoveLockObserver",
    [kvrpc.RemoveLockObserverRequestSchema, kvrpc.RemoveLockObserverResponseSchema],
    { keys: "any", gone: OLD, isWrite: true },
  ),
  PhysicalScanLock: generated(
    "PhysicalScanLock",
    [kvrpc.PhysicalScanLockRequestSchema, kvrpc.PhysicalScanLockResponseSchema],
    { keys: "any", gone: OLD },
  ),
  GetStoreSafeTS: generated(
    "GetStoreSafeTS",
    [kvrpc.StoreSafeTSRequestSchema, kvrpc.StoreSafeTSResponseSchema],
    { keys: "any", hasContext: false },
  ),
  GetLockWaitInfo: generated(
    "GetLockWaitInfo",
    [kvrpc.GetLockWaitInfoRequestSchema, kvrpc.GetLockWaitInfoResponseSchema],
    { keys: "any" },
  ),
  MvccGetByKey: generated(
    "MvccGetByKey",
    [kvrpc.MvccGetByKeyRequestSchema, kvrpc.MvccGetByKeyResponseSchema],
    { keys: "txn" },
  ),
  MvccGetByStartTs: generated(
    "MvccGetByStartTs",
    [kvrpc.MvccGetByStartTsRequestSchema, kvrpc.MvccGetByStartTsResponseSchema],
    { keys: "txn" },
  ),
  SplitRegion: generated("SplitRegion", [kvrpc.SplitRegionRequestSchema, kvrpc.SplitRegionResponseSchema], {
    keys: "any",
    isLong: true,
    isWrite: true,
  }),
  Compact: generated("Compact", [kvrpc.CompactRequestSchema, kvrpc.CompactResponseSchema], {
    keys: "any",
    gone: "only TiFlash supports this request",
    hasContext: false,
    isLong: true,
    isWrite: true,
  }),
  GetHealthFeedback: generated(
    "GetHealthFeedback",
    [kvrpc.GetHealthFeedbackRequestSchema, kvrpc.GetHealthFeedbackResponseSchema],
    { tag: 39, keys: "any" },
  ),
  BroadcastTxnStatus: generated(
    "BroadcastTxnStatus",
    [kvrpc.BroadcastTxnStatusRequestSchema, kvrpc.BroadcastTxnStatusResponseSchema],
    { tag: 40, keys: "any", isWrite: true, since: "8.4" },
  ),
  Empty: generated("Empty", [tikv.BatchCommandsEmptyRequestSchema, tikv.BatchCommandsEmptyResponseSchema], {
    tag: 255,
    keys: "any",
    hasContext: false,
  }),
};
