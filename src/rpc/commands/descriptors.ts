// SPDX-License-Identifier: Apache-2.0
// One descriptor per store RPC, exported under the RPC's name. This module must export nothing else: it is the
// command table. Source references are to TiKV at 8e964719.

import * as compact from "../../../gen/compact.ts";
import type * as coprocessor from "../../../gen/coprocessor_pb.ts";
import type * as pb from "../../../gen/kvrpcpb_pb.ts";
import type * as tikv from "../../../gen/tikvpb_pb.ts";
import { EMPTY } from "../../bytes/concat.ts";
import * as capability from "../capabilities.ts";
import type * as bodies from "./bodies.ts";
import * as descriptor from "./descriptor.ts";
import type { Descriptor, GeneratedDescriptor } from "./descriptor.ts";
import * as check from "./guards.ts";
import * as keyFields from "./keyspace_fields.ts";
import * as raw from "./wire_raw.ts";
import * as txn from "./wire_txn.ts";

// Local wrappers, because esbuild honors the annotation below only within a module. It lets bundlers drop
// unused descriptors.
/* @__NO_SIDE_EFFECTS__ */
const define: typeof descriptor.define = (name, definition) => descriptor.define(name, definition);
/* @__NO_SIDE_EFFECTS__ */
const schemas: typeof descriptor.schemas = (request, response) => descriptor.schemas(request, response);

const NO_WRITE = { writesData: false, endsLocks: false } as const;
const WRITES_DATA = { writesData: true, endsLocks: false } as const;
const ENDS_LOCKS = { writesData: false, endsLocks: true } as const;

const OBSOLETE_REASON = "only old TiKV versions support this request; GC no longer uses it";

export const KvGet: Descriptor<bodies.GetBody, bodies.GetResponse> = define("KvGet", {
  codec: txn.get,
  call: { batchTag: 1, effect: "replica-read", isLong: false, needs: capability.TIKV_BASELINE },
  keys: { mode: "txn", encode: keyFields.encodeKey, decode: keyFields.decodeError },
  timestamp: check.readTs,
  guard: undefined,
  cost: NO_WRITE,
  origin: undefined,
  quirks: {
    fieldNeeds: check.commitTsCapability,
    keysRead: ({ notFound, error }) => notFound || error !== undefined ? 0 : 1,
  },
});

export const KvBatchGet: Descriptor<bodies.BatchGetBody, bodies.BatchGetResponse> = define("KvBatchGet", {
  codec: txn.batchGet,
  call: { batchTag: 7, effect: "replica-read", isLong: false, needs: capability.TIKV_BASELINE },
  keys: { mode: "txn", encode: keyFields.encodeKeyList, decode: keyFields.decodePairsAndError },
  timestamp: check.readTs,
  guard: undefined,
  cost: NO_WRITE,
  origin: undefined,
  quirks: { fieldNeeds: check.commitTsCapability, keysRead: ({ pairs }) => pairs.length },
});

export const KvScan: Descriptor<bodies.ScanBody, bodies.ScanResponse> = define("KvScan", {
  codec: txn.scan,
  call: { batchTag: 2, effect: "replica-read", isLong: false, needs: capability.TIKV_BASELINE },
  keys: { mode: "txn", encode: keyFields.encodeScanBounds, decode: keyFields.decodePairsAndError },
  timestamp: check.readTs,
  guard: ({ limit }) => check.boundedLimit(limit),
  cost: NO_WRITE,
  origin: undefined,
});

export const KvBufferBatchGet: GeneratedDescriptor<pb.BufferBatchGetRequest, pb.BufferBatchGetResponse> =
  define(
    "KvBufferBatchGet",
    {
      codec: schemas(compact.kvrpcpb_BufferBatchGetRequest, compact.kvrpcpb_BufferBatchGetResponse),
      call: { batchTag: 38, effect: "read", isLong: false, needs: capability.PIPELINED_TRANSACTIONS },
      keys: { mode: "txn", encode: keyFields.encodeKeyList, decode: keyFields.decodePairsAndError },
      timestamp: check.readTs,
      guard: undefined,
      cost: NO_WRITE,
      origin: undefined,
    },
  );

export const KvPrewrite: Descriptor<bodies.PrewriteBody, bodies.PrewriteResponse> = define("KvPrewrite", {
  codec: txn.prewrite,
  call: { batchTag: 3, effect: "write", isLong: false, needs: capability.TIKV_BASELINE },
  keys: { mode: "txn", encode: keyFields.encodeLockKeys, decode: keyFields.decodeErrors },
  timestamp: (body) => check.maxTsToValidate([body.startVersion], [body.forUpdateTs, body.minCommitTs]),
  guard: check.validPrewrite,
  cost: WRITES_DATA,
  origin: undefined,
  quirks: {
    fieldNeeds: check.sharedLockCapability,
    // TiKV returns ServerIsBusy, also for an exceeded deadline, only before it proposes a write.
    hasLeftNoLock: ({ onePcCommitTs, regionError }) =>
      onePcCommitTs !== 0n || regionError?.serverIsBusy !== undefined,
  },
});

export const KvCommit: Descriptor<bodies.CommitBody, bodies.CommitResponse> = define("KvCommit", {
  codec: txn.commit,
  call: { batchTag: 4, effect: "write", isLong: false, needs: capability.TIKV_BASELINE },
  keys: {
    mode: "txn",
    encode: (body, keys) => keyFields.encodePrimaryKey(keyFields.encodeKeyList(body, keys), keys),
    decode: keyFields.decodeError,
  },
  timestamp: ({ startVersion, commitVersion }) => check.maxTsToValidate([startVersion], [commitVersion]),
  guard: ({ keys }) => check.notEmpty(keys),
  cost: { writesData: true, endsLocks: true },
  origin: undefined,
});

export const KvFlush: GeneratedDescriptor<pb.FlushRequest, pb.FlushResponse> = define("KvFlush", {
  codec: schemas(compact.kvrpcpb_FlushRequest, compact.kvrpcpb_FlushResponse),
  call: { batchTag: 37, effect: "write", isLong: false, needs: capability.PIPELINED_TRANSACTIONS },
  keys: {
    mode: "txn",
    encode: (body, keys) =>
      keyFields.encodePrimaryKey(
        { ...body, mutations: keyFields.encodeEach(body.mutations ?? [], keys) },
        keys,
      ),
    decode: keyFields.decodeErrors,
  },
  timestamp: ({ startTs }) => check.maxTsToValidate([startTs]),
  guard: ({ mutations, startTs }) => check.validStartTs(startTs) ?? check.validWrites(mutations),
  cost: WRITES_DATA,
  origin: undefined,
  quirks: { fieldNeeds: check.sharedLockCapability },
});

export const KvCleanup: GeneratedDescriptor<pb.CleanupRequest, pb.CleanupResponse> = define("KvCleanup", {
  codec: schemas(compact.kvrpcpb_CleanupRequest, compact.kvrpcpb_CleanupResponse),
  call: { batchTag: 6, effect: "write", isLong: false, needs: capability.TIKV_BASELINE },
  keys: { mode: "txn", encode: keyFields.encodeKey, decode: keyFields.decodeError },
  timestamp: ({ startVersion, currentTs }) => check.maxTsToValidate([startVersion, currentTs]),
  guard: ({ startVersion }) => check.validStartTs(startVersion),
  cost: ENDS_LOCKS,
  origin: "tidb",
});

export const KvBatchRollback: GeneratedDescriptor<pb.BatchRollbackRequest, pb.BatchRollbackResponse> = define(
  "KvBatchRollback",
  {
    codec: schemas(compact.kvrpcpb_BatchRollbackRequest, compact.kvrpcpb_BatchRollbackResponse),
    call: { batchTag: 8, effect: "write", isLong: false, needs: capability.TIKV_BASELINE },
    keys: { mode: "txn", encode: keyFields.encodeKeyList, decode: keyFields.decodeError },
    timestamp: ({ startVersion }) => check.maxTsToValidate([startVersion]),
    guard: ({ keys, startVersion }) => check.validStartTs(startVersion) ?? check.notEmpty(keys),
    cost: ENDS_LOCKS,
    origin: undefined,
  },
);

export const KvPessimisticLock: Descriptor<bodies.PessimisticLockBody, bodies.PessimisticLockResponse> =
  define(
    "KvPessimisticLock",
    {
      codec: txn.pessimisticLock,
      call: { batchTag: 23, effect: "write", isLong: false, needs: capability.TIKV_BASELINE },
      keys: { mode: "txn", encode: keyFields.encodeLockKeys, decode: keyFields.decodeErrors },
      timestamp: ({ startVersion, forUpdateTs }) => check.maxTsToValidate([startVersion, forUpdateTs]),
      guard: check.validPessimisticLock,
      cost: NO_WRITE,
      origin: undefined,
      quirks: {
        fieldNeeds: check.sharedLockCapability,
        hasWaitedForLock: ({ errors, results }) =>
          errors.length > 0 || results.some(({ type }) => type !== 0),
      },
    },
  );

export const KVPessimisticRollback: GeneratedDescriptor<
  pb.PessimisticRollbackRequest,
  pb.PessimisticRollbackResponse
> = define("KVPessimisticRollback", {
  codec: schemas(compact.kvrpcpb_PessimisticRollbackRequest, compact.kvrpcpb_PessimisticRollbackResponse),
  call: { batchTag: 24, effect: "write", isLong: false, needs: capability.TIKV_BASELINE },
  keys: { mode: "txn", encode: keyFields.encodeKeyList, decode: keyFields.decodeErrors },
  timestamp: undefined,
  guard: undefined,
  cost: ENDS_LOCKS,
  origin: undefined,
  quirks: { fieldNeeds: ({ keys = [] }) => keys.length === 0 ? capability.REGION_ROLLBACK : undefined },
});

export const KvTxnHeartBeat: GeneratedDescriptor<pb.TxnHeartBeatRequest, pb.TxnHeartBeatResponse> = define(
  "KvTxnHeartBeat",
  {
    codec: schemas(compact.kvrpcpb_TxnHeartBeatRequest, compact.kvrpcpb_TxnHeartBeatResponse),
    call: { batchTag: 26, effect: "write", isLong: false, needs: capability.TIKV_BASELINE },
    keys: {
      mode: "txn",
      encode: (body, keys) => ({ ...body, primaryLock: keys.encodeKey(body.primaryLock ?? EMPTY) }),
      decode: keyFields.decodeError,
    },
    timestamp: ({ minCommitTs }) => check.maxTsToValidate([], [minCommitTs]),
    guard: undefined,
    cost: ENDS_LOCKS,
    origin: undefined,
  },
);

export const KvCheckTxnStatus: GeneratedDescriptor<pb.CheckTxnStatusRequest, pb.CheckTxnStatusResponse> =
  define(
    "KvCheckTxnStatus",
    {
      codec: schemas(compact.kvrpcpb_CheckTxnStatusRequest, compact.kvrpcpb_CheckTxnStatusResponse),
      // A write, because it can roll back the transaction that it checks.
      call: { batchTag: 25, effect: "write", isLong: false, needs: capability.TIKV_BASELINE },
      keys: {
        mode: "txn",
        encode: (body, keys) => ({ ...body, primaryKey: keys.encodeKey(body.primaryKey ?? EMPTY) }),
        decode: (response, keys) =>
          keyFields.mapOptionalField(
            keyFields.decodeError(response, keys),
            "lockInfo",
            (lock) => keyFields.decodeLock(lock, keys),
          ),
      },
      timestamp: ({ lockTs, currentTs, callerStartTs }) =>
        check.maxTsToValidate([lockTs, currentTs, callerStartTs]),
      guard: ({ lockTs }) => check.validStartTs(lockTs),
      cost: ENDS_LOCKS,
      origin: "tidb",
    },
  );

export const KvCheckSecondaryLocks: GeneratedDescriptor<
  pb.CheckSecondaryLocksRequest,
  pb.CheckSecondaryLocksResponse
> = define("KvCheckSecondaryLocks", {
  codec: schemas(compact.kvrpcpb_CheckSecondaryLocksRequest, compact.kvrpcpb_CheckSecondaryLocksResponse),
  // A write, because it can roll back the transaction that it checks.
  call: { batchTag: 33, effect: "write", isLong: false, needs: capability.TIKV_BASELINE },
  keys: { mode: "txn", encode: keyFields.encodeKeyList, decode: keyFields.decodeLocksAndError },
  timestamp: ({ startVersion }) => check.maxTsToValidate([startVersion]),
  guard: ({ keys, startVersion }) => check.validStartTs(startVersion) ?? check.notEmpty(keys),
  cost: ENDS_LOCKS,
  origin: "tidb",
});

export const KvScanLock: GeneratedDescriptor<pb.ScanLockRequest, pb.ScanLockResponse> = define("KvScanLock", {
  codec: schemas(compact.kvrpcpb_ScanLockRequest, compact.kvrpcpb_ScanLockResponse),
  call: { batchTag: 9, effect: "read", isLong: true, needs: capability.TIKV_BASELINE },
  keys: { mode: "txn", encode: keyFields.encodeBounds, decode: keyFields.decodeLocksAndError },
  timestamp: ({ maxVersion }) => check.maxTsToValidate([maxVersion]),
  guard: ({ limit }) => check.boundedLimit(limit),
  cost: NO_WRITE,
  origin: "tidb",
});

export const KvResolveLock: GeneratedDescriptor<pb.ResolveLockRequest, pb.ResolveLockResponse> = define(
  "KvResolveLock",
  {
    codec: schemas(compact.kvrpcpb_ResolveLockRequest, compact.kvrpcpb_ResolveLockResponse),
    call: { batchTag: 10, effect: "write", isLong: false, needs: capability.TIKV_BASELINE },
    keys: { mode: "txn", encode: keyFields.encodeKeyList, decode: keyFields.decodeError },
    timestamp: ({ commitVersion, txnInfos = [] }) =>
      check.maxTsToValidate([], [commitVersion, ...txnInfos.map(({ status }) => status)]),
    // TiKV panics on this; see `From<ResolveLockRequest>` in `src/storage/txn/commands/mod.rs`.
    guard: ({ keys = [], startVersion = 0n }) =>
      keys.length > 0 && startVersion === 0n ? "with keys it must have a start timestamp" : undefined,
    cost: ENDS_LOCKS,
    origin: undefined,
    quirks: {
      // Collapse only requests that resolve a whole region. Unlike in client-go, the commit timestamp must
      // match.
      collapseKey: (
        { keys = [], txnInfos = [], startVersion = 0n, commitVersion = 0n, isAsync, isTxnFile },
      ) =>
        keys.length + txnInfos.length > 0
          ? undefined
          : [startVersion, commitVersion, isAsync === true, isTxnFile === true].join(" "),
    },
  },
);

export const KvGC: GeneratedDescriptor<pb.GCRequest, pb.GCResponse> = define("KvGC", {
  codec: schemas(compact.kvrpcpb_GCRequest, compact.kvrpcpb_GCResponse),
  call: { batchTag: 11, effect: "write", isLong: true, needs: capability.TIKV_BASELINE },
  keys: { mode: "txn", encode: keyFields.identity, decode: keyFields.decodeError },
  timestamp: undefined,
  guard: undefined,
  cost: NO_WRITE,
  origin: undefined,
  // A batched KvGC never gets a response (`future_gc` in `src/server/service/kv.rs`).
  quirks: { unsupportedReason: OBSOLETE_REASON, isUnary: true },
});

export const KvDeleteRange: GeneratedDescriptor<pb.DeleteRangeRequest, pb.DeleteRangeResponse> = define(
  "KvDeleteRange",
  {
    codec: schemas(compact.kvrpcpb_DeleteRangeRequest, compact.kvrpcpb_DeleteRangeResponse),
    call: { batchTag: 12, effect: "write", isLong: true, needs: capability.TIKV_BASELINE },
    keys: { mode: "txn", encode: keyFields.encodeBounds, decode: keyFields.identity },
    timestamp: undefined,
    guard: undefined,
    cost: NO_WRITE,
    origin: undefined,
  },
);

export const KvPrepareFlashbackToVersion: GeneratedDescriptor<
  pb.PrepareFlashbackToVersionRequest,
  pb.PrepareFlashbackToVersionResponse
> = define("KvPrepareFlashbackToVersion", {
  codec: schemas(
    compact.kvrpcpb_PrepareFlashbackToVersionRequest,
    compact.kvrpcpb_PrepareFlashbackToVersionResponse,
  ),
  call: { batchTag: 36, effect: "write", isLong: true, needs: capability.TIKV_BASELINE },
  keys: { mode: "txn", encode: keyFields.encodeBounds, decode: keyFields.identity },
  timestamp: ({ startTs, version }) => check.maxTsToValidate([startTs, version]),
  guard: undefined,
  cost: NO_WRITE,
  origin: undefined,
});

export const KvFlashbackToVersion: GeneratedDescriptor<
  pb.FlashbackToVersionRequest,
  pb.FlashbackToVersionResponse
> = define("KvFlashbackToVersion", {
  codec: schemas(compact.kvrpcpb_FlashbackToVersionRequest, compact.kvrpcpb_FlashbackToVersionResponse),
  call: { batchTag: 35, effect: "write", isLong: true, needs: capability.TIKV_BASELINE },
  keys: { mode: "txn", encode: keyFields.encodeBounds, decode: keyFields.identity },
  timestamp: ({ startTs, commitTs, version }) => check.maxTsToValidate([startTs, commitTs, version]),
  guard: undefined,
  cost: NO_WRITE,
  origin: undefined,
});

export const RawGet: Descriptor<bodies.RawGetBody, bodies.RawGetResponse> = define("RawGet", {
  codec: raw.rawGet,
  call: { batchTag: 13, effect: "read", isLong: false, needs: capability.TIKV_BASELINE },
  keys: { mode: "raw", encode: keyFields.encodeKey, decode: keyFields.identity },
  timestamp: undefined,
  guard: undefined,
  cost: NO_WRITE,
  origin: undefined,
});

export const RawBatchGet: Descriptor<bodies.RawBatchGetBody, bodies.RawBatchGetResponse> = define(
  "RawBatchGet",
  {
    codec: raw.rawBatchGet,
    call: { batchTag: 14, effect: "read", isLong: false, needs: capability.TIKV_BASELINE },
    keys: { mode: "raw", encode: keyFields.encodeKeyList, decode: keyFields.pairs },
    timestamp: undefined,
    guard: undefined,
    cost: NO_WRITE,
    origin: undefined,
  },
);

export const RawPut: Descriptor<bodies.RawPutBody, bodies.RawResponse> = define("RawPut", {
  codec: raw.rawPut,
  call: { batchTag: 15, effect: "write", isLong: false, needs: capability.TIKV_BASELINE },
  keys: { mode: "raw", encode: keyFields.encodeKey, decode: keyFields.identity },
  timestamp: undefined,
  guard: undefined,
  cost: WRITES_DATA,
  origin: undefined,
  quirks: {
    encodeInChunks: raw.encodeLargePut,
    entrySizes: ({ key, value }) => ({ keyBytes: key?.length ?? 0, valueBytes: value?.length ?? 0 }),
  },
});

export const RawBatchPut: Descriptor<bodies.RawBatchPutBody, bodies.RawResponse> = define("RawBatchPut", {
  codec: raw.rawBatchPut,
  call: { batchTag: 16, effect: "write", isLong: false, needs: capability.TIKV_BASELINE },
  keys: {
    mode: "raw",
    encode: (body, keys) => ({ ...body, pairs: keyFields.encodeEach(body.pairs, keys) }),
    decode: keyFields.identity,
  },
  timestamp: undefined,
  guard: ({ pairs, forCas }) => forCas === true ? check.notEmpty(pairs) : undefined,
  cost: WRITES_DATA,
  origin: undefined,
});

export const RawDelete: Descriptor<bodies.RawDeleteBody, bodies.RawResponse> = define("RawDelete", {
  codec: raw.rawDelete,
  call: { batchTag: 17, effect: "write", isLong: false, needs: capability.TIKV_BASELINE },
  keys: { mode: "raw", encode: keyFields.encodeKey, decode: keyFields.identity },
  timestamp: undefined,
  guard: undefined,
  cost: WRITES_DATA,
  origin: undefined,
});

export const RawBatchDelete: Descriptor<bodies.RawBatchDeleteBody, bodies.RawResponse> = define(
  "RawBatchDelete",
  {
    codec: raw.rawBatchDelete,
    call: { batchTag: 18, effect: "write", isLong: false, needs: capability.TIKV_BASELINE },
    keys: { mode: "raw", encode: keyFields.encodeKeyList, decode: keyFields.identity },
    timestamp: undefined,
    guard: ({ keys, forCas }) => forCas === true ? check.notEmpty(keys) : undefined,
    cost: WRITES_DATA,
    origin: undefined,
  },
);

export const RawScan: Descriptor<bodies.RawScanBody, bodies.RawScanResponse> = define("RawScan", {
  codec: raw.rawScan,
  call: { batchTag: 19, effect: "read", isLong: false, needs: capability.TIKV_BASELINE },
  keys: { mode: "raw", encode: keyFields.encodeScanBounds, decode: keyFields.kvs },
  timestamp: undefined,
  guard: undefined,
  cost: NO_WRITE,
  origin: undefined,
});

export const RawBatchScan: GeneratedDescriptor<pb.RawBatchScanRequest, pb.RawBatchScanResponse> = define(
  "RawBatchScan",
  {
    codec: schemas(compact.kvrpcpb_RawBatchScanRequest, compact.kvrpcpb_RawBatchScanResponse),
    call: { batchTag: 21, effect: "read", isLong: false, needs: capability.TIKV_BASELINE },
    keys: { mode: "raw", encode: keyFields.encodeRanges, decode: keyFields.kvs },
    timestamp: undefined,
    guard: undefined,
    cost: NO_WRITE,
    origin: undefined,
  },
);

export const RawDeleteRange: GeneratedDescriptor<pb.RawDeleteRangeRequest, pb.RawDeleteRangeResponse> =
  define(
    "RawDeleteRange",
    {
      codec: schemas(compact.kvrpcpb_RawDeleteRangeRequest, compact.kvrpcpb_RawDeleteRangeResponse),
      call: { batchTag: 20, effect: "write", isLong: true, needs: capability.TIKV_BASELINE },
      keys: { mode: "raw", encode: keyFields.encodeBounds, decode: keyFields.identity },
      timestamp: undefined,
      guard: undefined,
      cost: NO_WRITE,
      origin: undefined,
    },
  );

export const RawGetKeyTTL: GeneratedDescriptor<pb.RawGetKeyTTLRequest, pb.RawGetKeyTTLResponse> = define(
  "RawGetKeyTTL",
  {
    codec: schemas(compact.kvrpcpb_RawGetKeyTTLRequest, compact.kvrpcpb_RawGetKeyTTLResponse),
    call: { batchTag: undefined, effect: "read", isLong: false, needs: capability.TIKV_BASELINE },
    keys: { mode: "raw", encode: keyFields.encodeKey, decode: keyFields.identity },
    timestamp: undefined,
    guard: (_, apiVersion) => check.ttlSupported(apiVersion),
    cost: NO_WRITE,
    origin: undefined,
    quirks: { needsTtl: true },
  },
);

export const RawCompareAndSwap: GeneratedDescriptor<pb.RawCASRequest, pb.RawCASResponse> = define(
  "RawCompareAndSwap",
  {
    codec: schemas(compact.kvrpcpb_RawCASRequest, compact.kvrpcpb_RawCASResponse),
    // Not idempotent: a retry would see the value that the first attempt wrote, and report a mismatch.
    call: { batchTag: undefined, effect: "write-once", isLong: false, needs: capability.TIKV_BASELINE },
    keys: { mode: "raw", encode: keyFields.encodeKey, decode: keyFields.identity },
    timestamp: undefined,
    guard: undefined,
    cost: WRITES_DATA,
    origin: undefined,
    quirks: {
      fieldNeeds: (body) => body.delete === true ? capability.COMPARE_AND_DELETE : undefined,
      maySeeOwnWrite: ({ succeed }) => !succeed,
    },
  },
);

export const RawChecksum: GeneratedDescriptor<pb.RawChecksumRequest, pb.RawChecksumResponse> = define(
  "RawChecksum",
  {
    codec: schemas(compact.kvrpcpb_RawChecksumRequest, compact.kvrpcpb_RawChecksumResponse),
    call: { batchTag: undefined, effect: "read", isLong: true, needs: capability.TIKV_BASELINE },
    keys: { mode: "raw", encode: keyFields.encodeRanges, decode: keyFields.identity },
    timestamp: undefined,
    guard: undefined,
    cost: NO_WRITE,
    origin: undefined,
  },
);

export const RawCoprocessor: GeneratedDescriptor<pb.RawCoprocessorRequest, pb.RawCoprocessorResponse> =
  define(
    "RawCoprocessor",
    {
      codec: schemas(compact.kvrpcpb_RawCoprocessorRequest, compact.kvrpcpb_RawCoprocessorResponse),
      // A plugin may write and may run for a long time, so assume both.
      call: { batchTag: 34, effect: "write-once", isLong: true, needs: capability.TIKV_BASELINE },
      keys: { mode: "raw", encode: keyFields.encodeRanges, decode: keyFields.identity },
      timestamp: undefined,
      guard: undefined,
      cost: NO_WRITE,
      origin: undefined,
      quirks: { isUnary: true, hasOpaqueErrors: true },
    },
  );

export const Coprocessor: GeneratedDescriptor<coprocessor.Request, coprocessor.Response> = define(
  "Coprocessor",
  {
    codec: schemas(compact.coprocessor_Request, compact.coprocessor_Response),
    call: { batchTag: 22, effect: "replica-read", isLong: true, needs: capability.TIKV_BASELINE },
    keys: {
      mode: "txn",
      encode: keyFields.encodeCoprocessorRequest,
      decode: keyFields.decodeCoprocessorResponse,
    },
    // If `startTs` is unset, TiKV uses the timestamp inside `data`, which is opaque to this client.
    timestamp: ({ startTs }) => check.maxTsToValidate([startTs]),
    guard: undefined,
    cost: NO_WRITE,
    origin: undefined,
    quirks: { returnsBucketsVersion: true },
  },
);

export const SplitRegion: GeneratedDescriptor<pb.SplitRegionRequest, pb.SplitRegionResponse> = define(
  "SplitRegion",
  {
    codec: schemas(compact.kvrpcpb_SplitRegionRequest, compact.kvrpcpb_SplitRegionResponse),
    call: { batchTag: undefined, effect: "write", isLong: true, needs: capability.TIKV_BASELINE },
    keys: { mode: "any", encode: keyFields.encodeSplitRequest, decode: keyFields.decodeSplitResponse },
    timestamp: undefined,
    guard: undefined,
    cost: NO_WRITE,
    origin: undefined,
    quirks: { returnsRegions: true },
  },
);

export const MvccGetByKey: GeneratedDescriptor<pb.MvccGetByKeyRequest, pb.MvccGetByKeyResponse> = define(
  "MvccGetByKey",
  {
    codec: schemas(compact.kvrpcpb_MvccGetByKeyRequest, compact.kvrpcpb_MvccGetByKeyResponse),
    call: { batchTag: undefined, effect: "read", isLong: false, needs: capability.TIKV_BASELINE },
    keys: { mode: "txn", encode: keyFields.encodeKey, decode: keyFields.decodeMvccResponse },
    timestamp: undefined,
    guard: undefined,
    cost: NO_WRITE,
    origin: undefined,
  },
);

export const MvccGetByStartTs: GeneratedDescriptor<pb.MvccGetByStartTsRequest, pb.MvccGetByStartTsResponse> =
  define(
    "MvccGetByStartTs",
    {
      codec: schemas(compact.kvrpcpb_MvccGetByStartTsRequest, compact.kvrpcpb_MvccGetByStartTsResponse),
      call: { batchTag: undefined, effect: "read", isLong: false, needs: capability.TIKV_BASELINE },
      keys: {
        mode: "txn",
        encode: keyFields.identity,
        decode: (response, keys) =>
          keyFields.withDecodedKey(keyFields.decodeMvccResponse(response, keys), keys),
      },
      timestamp: undefined,
      guard: undefined,
      cost: NO_WRITE,
      origin: undefined,
    },
  );

export const UnsafeDestroyRange: GeneratedDescriptor<
  pb.UnsafeDestroyRangeRequest,
  pb.UnsafeDestroyRangeResponse
> = define("UnsafeDestroyRange", {
  codec: schemas(compact.kvrpcpb_UnsafeDestroyRangeRequest, compact.kvrpcpb_UnsafeDestroyRangeResponse),
  call: { batchTag: undefined, effect: "write", isLong: true, needs: capability.TIKV_BASELINE },
  keys: { mode: "any", encode: keyFields.encodeBounds, decode: keyFields.identity },
  timestamp: undefined,
  // `unsafe_destroy_range` in `src/server/service/kv.rs` asserts that both bounds are set.
  guard: ({ startKey = EMPTY, endKey = EMPTY }) =>
    startKey.length === 0 || endKey.length === 0 ? "its range must have a start and an end" : undefined,
  cost: NO_WRITE,
  origin: undefined,
  quirks: { destroysRange: true },
});

export const GetStoreSafeTS: GeneratedDescriptor<pb.StoreSafeTSRequest, pb.StoreSafeTSResponse> = define(
  "GetStoreSafeTS",
  {
    codec: schemas(compact.kvrpcpb_StoreSafeTSRequest, compact.kvrpcpb_StoreSafeTSResponse),
    call: { batchTag: undefined, effect: "read", isLong: false, needs: capability.TIKV_BASELINE },
    keys: {
      mode: "any",
      encode: (body, keys) =>
        keyFields.mapOptionalField(body, "keyRange", (range) => keyFields.encodeBounds(range, keys)),
      decode: keyFields.identity,
    },
    timestamp: undefined,
    guard: undefined,
    cost: NO_WRITE,
    origin: undefined,
    quirks: { hasContext: false },
  },
);

export const GetLockWaitInfo: GeneratedDescriptor<pb.GetLockWaitInfoRequest, pb.GetLockWaitInfoResponse> =
  define(
    "GetLockWaitInfo",
    {
      codec: schemas(compact.kvrpcpb_GetLockWaitInfoRequest, compact.kvrpcpb_GetLockWaitInfoResponse),
      call: { batchTag: undefined, effect: "read", isLong: false, needs: capability.TIKV_BASELINE },
      keys: { mode: "any", encode: keyFields.identity, decode: keyFields.decodeKeyspaceWaits },
      timestamp: undefined,
      guard: undefined,
      cost: NO_WRITE,
      origin: undefined,
    },
  );

export const GetHealthFeedback: GeneratedDescriptor<
  pb.GetHealthFeedbackRequest,
  pb.GetHealthFeedbackResponse
> = define(
  "GetHealthFeedback",
  {
    codec: schemas(compact.kvrpcpb_GetHealthFeedbackRequest, compact.kvrpcpb_GetHealthFeedbackResponse),
    call: { batchTag: 39, effect: "read", isLong: false, needs: capability.HEALTH_FEEDBACK },
    keys: { mode: "any", encode: keyFields.identity, decode: keyFields.identity },
    timestamp: undefined,
    guard: undefined,
    cost: NO_WRITE,
    origin: undefined,
  },
);

export const BroadcastTxnStatus: GeneratedDescriptor<
  pb.BroadcastTxnStatusRequest,
  pb.BroadcastTxnStatusResponse
> = define("BroadcastTxnStatus", {
  codec: schemas(compact.kvrpcpb_BroadcastTxnStatusRequest, compact.kvrpcpb_BroadcastTxnStatusResponse),
  call: { batchTag: 40, effect: "write", isLong: false, needs: capability.STATUS_BROADCAST },
  keys: { mode: "any", encode: keyFields.identity, decode: keyFields.identity },
  timestamp: undefined,
  // TiKV asserts this; see `update_txn_status_cache` in `src/storage/mod.rs`.
  guard: ({ txnStatus = [] }) =>
    txnStatus.some(({ isCompleted, rolledBack, commitTs = 0n }) =>
        isCompleted && !rolledBack && commitTs === 0n
      )
      ? "a transaction that is completed must be committed or rolled back"
      : undefined,
  cost: NO_WRITE,
  origin: undefined,
});

export const RegisterLockObserver: GeneratedDescriptor<
  pb.RegisterLockObserverRequest,
  pb.RegisterLockObserverResponse
> = define("RegisterLockObserver", {
  codec: schemas(compact.kvrpcpb_RegisterLockObserverRequest, compact.kvrpcpb_RegisterLockObserverResponse),
  call: { batchTag: undefined, effect: "write", isLong: false, needs: capability.TIKV_BASELINE },
  keys: { mode: "any", encode: keyFields.identity, decode: keyFields.identity },
  timestamp: undefined,
  guard: undefined,
  cost: NO_WRITE,
  origin: undefined,
  quirks: { unsupportedReason: OBSOLETE_REASON },
});

export const CheckLockObserver: GeneratedDescriptor<
  pb.CheckLockObserverRequest,
  pb.CheckLockObserverResponse
> = define(
  "CheckLockObserver",
  {
    codec: schemas(compact.kvrpcpb_CheckLockObserverRequest, compact.kvrpcpb_CheckLockObserverResponse),
    call: { batchTag: undefined, effect: "read", isLong: false, needs: capability.TIKV_BASELINE },
    keys: { mode: "any", encode: keyFields.identity, decode: keyFields.decodeKeyspaceLocks },
    timestamp: undefined,
    guard: undefined,
    cost: NO_WRITE,
    origin: undefined,
    quirks: { unsupportedReason: OBSOLETE_REASON },
  },
);

export const RemoveLockObserver: GeneratedDescriptor<
  pb.RemoveLockObserverRequest,
  pb.RemoveLockObserverResponse
> = define("RemoveLockObserver", {
  codec: schemas(compact.kvrpcpb_RemoveLockObserverRequest, compact.kvrpcpb_RemoveLockObserverResponse),
  call: { batchTag: undefined, effect: "write", isLong: false, needs: capability.TIKV_BASELINE },
  keys: { mode: "any", encode: keyFields.identity, decode: keyFields.identity },
  timestamp: undefined,
  guard: undefined,
  cost: NO_WRITE,
  origin: undefined,
  quirks: { unsupportedReason: OBSOLETE_REASON },
});

export const PhysicalScanLock: GeneratedDescriptor<pb.PhysicalScanLockRequest, pb.PhysicalScanLockResponse> =
  define(
    "PhysicalScanLock",
    {
      codec: schemas(compact.kvrpcpb_PhysicalScanLockRequest, compact.kvrpcpb_PhysicalScanLockResponse),
      call: { batchTag: undefined, effect: "read", isLong: false, needs: capability.TIKV_BASELINE },
      keys: {
        mode: "any",
        encode: (body, keys) => ({ ...body, startKey: keys.encodeKey(body.startKey ?? EMPTY) }),
        decode: keyFields.decodeKeyspaceLocks,
      },
      timestamp: undefined,
      guard: undefined,
      cost: NO_WRITE,
      origin: undefined,
      quirks: { unsupportedReason: OBSOLETE_REASON },
    },
  );

export const Compact: GeneratedDescriptor<pb.CompactRequest, pb.CompactResponse> = define("Compact", {
  codec: schemas(compact.kvrpcpb_CompactRequest, compact.kvrpcpb_CompactResponse),
  call: { batchTag: undefined, effect: "write", isLong: true, needs: capability.TIKV_BASELINE },
  // The start key comes from an earlier response, so it is not encoded again.
  keys: { mode: "any", encode: keyFields.identity, decode: keyFields.identity },
  timestamp: undefined,
  guard: undefined,
  cost: NO_WRITE,
  origin: undefined,
  quirks: { unsupportedReason: "only TiFlash supports this request", hasContext: false },
});

export const Empty: GeneratedDescriptor<tikv.BatchCommandsEmptyRequest, tikv.BatchCommandsEmptyResponse> =
  define(
    "Empty",
    {
      codec: schemas(compact.tikvpb_BatchCommandsEmptyRequest, compact.tikvpb_BatchCommandsEmptyResponse),
      call: { batchTag: 255, effect: "read", isLong: false, needs: capability.TIKV_BASELINE },
      keys: { mode: "any", encode: keyFields.identity, decode: keyFields.identity },
      timestamp: undefined,
      guard: undefined,
      cost: NO_WRITE,
      origin: undefined,
      quirks: { path: "", hasContext: false },
    },
  );
