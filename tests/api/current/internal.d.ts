// SPDX-License-Identifier: Apache-2.0
// Written by `deno task api`. Do not edit.

import type { Request, Response } from "../../../gen/coprocessor_pb.ts";
import type { Error } from "../../../gen/errorpb_pb.ts";
import type {
  Assertion,
  AssertionLevel,
  BatchRollbackRequest,
  BatchRollbackResponse,
  BroadcastTxnStatusRequest,
  BroadcastTxnStatusResponse,
  BufferBatchGetRequest,
  BufferBatchGetResponse,
  CheckLockObserverRequest,
  CheckLockObserverResponse,
  CheckSecondaryLocksRequest,
  CheckSecondaryLocksResponse,
  CheckTxnStatusRequest,
  CheckTxnStatusResponse,
  CleanupRequest,
  CleanupResponse,
  CommitRole,
  CompactRequest,
  CompactResponse,
  DeleteRangeRequest,
  DeleteRangeResponse,
  ExecDetailsV2,
  FlashbackToVersionRequest,
  FlashbackToVersionResponse,
  FlushRequest,
  FlushResponse,
  GCRequest,
  GCResponse,
  GetHealthFeedbackRequest,
  GetHealthFeedbackResponse,
  GetLockWaitInfoRequest,
  GetLockWaitInfoResponse,
  KeyError,
  MvccGetByKeyRequest,
  MvccGetByKeyResponse,
  MvccGetByStartTsRequest,
  MvccGetByStartTsResponse,
  Op,
  PessimisticLockKeyResultType,
  PessimisticLockWakeUpMode,
  PessimisticRollbackRequest,
  PessimisticRollbackResponse,
  PhysicalScanLockRequest,
  PhysicalScanLockResponse,
  PrepareFlashbackToVersionRequest,
  PrepareFlashbackToVersionResponse,
  PrewriteRequest_PessimisticAction,
  RawBatchScanRequest,
  RawBatchScanResponse,
  RawCASRequest,
  RawCASResponse,
  RawChecksumRequest,
  RawChecksumResponse,
  RawCoprocessorRequest,
  RawCoprocessorResponse,
  RawDeleteRangeRequest,
  RawDeleteRangeResponse,
  RawGetKeyTTLRequest,
  RawGetKeyTTLResponse,
  RegisterLockObserverRequest,
  RegisterLockObserverResponse,
  RemoveLockObserverRequest,
  RemoveLockObserverResponse,
  ResolveLockRequest,
  ResolveLockResponse,
  ScanLockRequest,
  ScanLockResponse,
  SplitRegionRequest,
  SplitRegionResponse,
  StoreSafeTSRequest,
  StoreSafeTSResponse,
  TxnHeartBeatRequest,
  TxnHeartBeatResponse,
  UnsafeDestroyRangeRequest,
  UnsafeDestroyRangeResponse,
} from "../../../gen/kvrpcpb_pb.ts";
import type { BatchCommandsEmptyRequest, BatchCommandsEmptyResponse } from "../../../gen/tikvpb_pb.ts";
import type {
  AssertionFailedError,
  CommandName,
  DeadlockError,
  DialTarget,
  KeyExistsError,
  LockWaitTimeoutError,
  SnapshotTooOldError,
  TimeoutError,
  Timestamp,
  TxnAbortedError,
  UndeterminedError,
  WriteConflictError,
} from "./client.d.ts";
import type { Deadline, Endpoint, Metadata } from "./edge.d.ts";
import type { ApiKeyCodec, ApiVersionName } from "./pd.d.ts";
import type { DescMessage, Message, MessageInitShape } from "@bufbuild/protobuf";
import type { GenMessage } from "@bufbuild/protobuf/codegenv2";

export interface ErrorClassByKind {
  "timeout": TimeoutError;
  "undetermined": UndeterminedError;
  "write-conflict": WriteConflictError;
  "deadlock": DeadlockError;
  "lock-wait-timeout": LockWaitTimeoutError;
  "txn-aborted": TxnAbortedError;
  "snapshot-too-old": SnapshotTooOldError;
  "key-exists": KeyExistsError;
  "assertion-failed": AssertionFailedError;
}
export interface CommandInfo<I, O> extends MessageCodec<I, O> {
  readonly path: string;
  readonly batchTag: number | undefined;
  readonly hasContext: boolean;
  readonly keys?: "raw" | "txn" | "any" | undefined;
  readonly isWrite: boolean;
  readonly isIdempotent: boolean;
  readonly isLong?: boolean | undefined;
  readonly mayReadReplica?: boolean | undefined;
  readonly unsupportedReason?: string | undefined;
  readonly since?: string | undefined;
  maySeeOwnWrite?(response: O): boolean;
  readonly gone?: string | undefined;
  meetsItself?(response: O): boolean;
}
export type Descriptors = {
  readonly KvGet: typeof KvGet;
  readonly KvBatchGet: typeof KvBatchGet;
  readonly KvScan: typeof KvScan;
  readonly KvBufferBatchGet: typeof KvBufferBatchGet;
  readonly KvPrewrite: typeof KvPrewrite;
  readonly KvCommit: typeof KvCommit;
  readonly KvFlush: typeof KvFlush;
  readonly KvCleanup: typeof KvCleanup;
  readonly KvBatchRollback: typeof KvBatchRollback;
  readonly KvPessimisticLock: typeof KvPessimisticLock;
  readonly KVPessimisticRollback: typeof KVPessimisticRollback;
  readonly KvTxnHeartBeat: typeof KvTxnHeartBeat;
  readonly KvCheckTxnStatus: typeof KvCheckTxnStatus;
  readonly KvCheckSecondaryLocks: typeof KvCheckSecondaryLocks;
  readonly KvScanLock: typeof KvScanLock;
  readonly KvResolveLock: typeof KvResolveLock;
  readonly KvGC: typeof KvGC;
  readonly KvDeleteRange: typeof KvDeleteRange;
  readonly KvPrepareFlashbackToVersion: typeof KvPrepareFlashbackToVersion;
  readonly KvFlashbackToVersion: typeof KvFlashbackToVersion;
  readonly RawGet: typeof RawGet;
  readonly RawBatchGet: typeof RawBatchGet;
  readonly RawPut: typeof RawPut;
  readonly RawBatchPut: typeof RawBatchPut;
  readonly RawDelete: typeof RawDelete;
  readonly RawBatchDelete: typeof RawBatchDelete;
  readonly RawScan: typeof RawScan;
  readonly RawBatchScan: typeof RawBatchScan;
  readonly RawDeleteRange: typeof RawDeleteRange;
  readonly RawGetKeyTTL: typeof RawGetKeyTTL;
  readonly RawCompareAndSwap: typeof RawCompareAndSwap;
  readonly RawChecksum: typeof RawChecksum;
  readonly RawCoprocessor: typeof RawCoprocessor;
  readonly Coprocessor: typeof Coprocessor;
  readonly SplitRegion: typeof SplitRegion;
  readonly MvccGetByKey: typeof MvccGetByKey;
  readonly MvccGetByStartTs: typeof MvccGetByStartTs;
  readonly UnsafeDestroyRange: typeof UnsafeDestroyRange;
  readonly GetStoreSafeTS: typeof GetStoreSafeTS;
  readonly GetLockWaitInfo: typeof GetLockWaitInfo;
  readonly GetHealthFeedback: typeof GetHealthFeedback;
  readonly BroadcastTxnStatus: typeof BroadcastTxnStatus;
  readonly RegisterLockObserver: typeof RegisterLockObserver;
  readonly CheckLockObserver: typeof CheckLockObserver;
  readonly RemoveLockObserver: typeof RemoveLockObserver;
  readonly PhysicalScanLock: typeof PhysicalScanLock;
  readonly Compact: typeof Compact;
  readonly Empty: typeof Empty;
};
export declare class PdMeta {}
export declare class Operation {}
export interface ClusterTime {
  readonly last: bigint;
  timestamp(deadline: Deadline): Promise<bigint>;
}
export interface SnapshotBound {
  readonly ts: Timestamp;
  readonly isCollecting: boolean;
}
export declare class ResourceGroupsController {}
export interface ScopedGcClient {
  readonly calls: GcClient;
  readonly scope: GcScope;
}
export interface DetailedResponse extends RegionResponse {
  execDetailsV2Bytes: Uint8Array | undefined;
}
export interface MeasuredResponse {
  readonly execDetailsV2Bytes?: Uint8Array | undefined;
  readonly execDetailsV2?: ExecDetailsV2 | undefined;
}
export interface ServedRead {
  readonly isLeader: boolean;
  readonly isStale: boolean;
  readonly isFirst: boolean;
}
export interface Version2Weights {
  readonly scale: number;
  readonly write: number;
  readonly writeByte: number;
  readonly key: number;
  readonly batchKey: number;
  readonly cacheMiss: number;
  readonly round: number;
  readonly row: number;
  readonly responseByte: number;
  readonly answerByte?: number;
}
export interface BufferCheckpoint {
  readonly position: number;
}
export type TransactionState =
  | ActiveState
  | CommittingState
  | CommittedState
  | UndeterminedState
  | RollingBackState
  | RolledBackState;
export type BodyOf<C extends CommandName> = Parameters<Descriptors[C]["encode"]>[0];
export type ResponseOf<C extends CommandName> = ReturnType<Descriptors[C]["decode"]>;
export interface ListenTlsOptions extends Pick<TransportTlsMaterial, "ca" | "cert" | "key"> {
  readonly requireClientCertificate?: boolean | undefined;
}
export type NodeCallback<T> = (error: unknown, result?: T) => void;
export type Service = (call: ServerCall) => ServerHandlers | undefined;
export interface Listener {
  readonly address: string;
  close(): Promise<void>;
  disconnectAll(): void;
}
export interface ReplicationLag {
  readonly ms: number;
  readonly sinceMs: number;
  readonly sinceTs: bigint;
}
export interface TransportTlsOptions extends TransportTlsMaterial {
  readonly reload?: (() => TransportTlsMaterial | Promise<TransportTlsMaterial>) | undefined;
}
export type ResolveEndpoint = (address: string, context: {
  readonly kind: Endpoint["kind"];
}) => DialTarget | Promise<DialTarget>;
export type DialWatcher = (address: string) => (failure: Error | undefined) => void;
export interface MessageCodec<I, O> {
  encode(body: I): Uint8Array;
  decode(bytes: Uint8Array): O;
  readonly decodeFrom?: ((reader: ProtoReader) => O) | undefined;
}
export declare const KvGet: Descriptor<GetBody, GetResponse>;
export declare const KvBatchGet: Descriptor<BatchGetBody, BatchGetResponse>;
export declare const KvScan: Descriptor<ScanBody, ScanResponse>;
export declare const KvBufferBatchGet: GeneratedDescriptor<BufferBatchGetRequest, BufferBatchGetResponse>;
export declare const KvPrewrite: Descriptor<PrewriteBody, PrewriteResponse>;
export declare const KvCommit: Descriptor<CommitBody, CommitResponse>;
export declare const KvFlush: GeneratedDescriptor<FlushRequest, FlushResponse>;
export declare const KvCleanup: GeneratedDescriptor<CleanupRequest, CleanupResponse>;
export declare const KvBatchRollback: GeneratedDescriptor<BatchRollbackRequest, BatchRollbackResponse>;
export declare const KvPessimisticLock: Descriptor<PessimisticLockBody, PessimisticLockResponse>;
export declare const KVPessimisticRollback: GeneratedDescriptor<
  PessimisticRollbackRequest,
  PessimisticRollbackResponse
>;
export declare const KvTxnHeartBeat: GeneratedDescriptor<TxnHeartBeatRequest, TxnHeartBeatResponse>;
export declare const KvCheckTxnStatus: GeneratedDescriptor<CheckTxnStatusRequest, CheckTxnStatusResponse>;
export declare const KvCheckSecondaryLocks: GeneratedDescriptor<
  CheckSecondaryLocksRequest,
  CheckSecondaryLocksResponse
>;
export declare const KvScanLock: GeneratedDescriptor<ScanLockRequest, ScanLockResponse>;
export declare const KvResolveLock: GeneratedDescriptor<ResolveLockRequest, ResolveLockResponse>;
export declare const KvGC: GeneratedDescriptor<GCRequest, GCResponse>;
export declare const KvDeleteRange: GeneratedDescriptor<DeleteRangeRequest, DeleteRangeResponse>;
export declare const KvPrepareFlashbackToVersion: GeneratedDescriptor<
  PrepareFlashbackToVersionRequest,
  PrepareFlashbackToVersionResponse
>;
export declare const KvFlashbackToVersion: GeneratedDescriptor<
  FlashbackToVersionRequest,
  FlashbackToVersionResponse
>;
export declare const RawGet: Descriptor<RawGetBody, RawGetResponse>;
export declare const RawBatchGet: Descriptor<RawBatchGetBody, RawBatchGetResponse>;
export declare const RawPut: Descriptor<RawPutBody, RawResponse>;
export declare const RawBatchPut: Descriptor<RawBatchPutBody, RawResponse>;
export declare const RawDelete: Descriptor<RawDeleteBody, RawResponse>;
export declare const RawBatchDelete: Descriptor<RawBatchDeleteBody, RawResponse>;
export declare const RawScan: Descriptor<RawScanBody, RawScanResponse>;
export declare const RawBatchScan: GeneratedDescriptor<RawBatchScanRequest, RawBatchScanResponse>;
export declare const RawDeleteRange: GeneratedDescriptor<RawDeleteRangeRequest, RawDeleteRangeResponse>;
export declare const RawGetKeyTTL: GeneratedDescriptor<RawGetKeyTTLRequest, RawGetKeyTTLResponse>;
export declare const RawCompareAndSwap: GeneratedDescriptor<RawCASRequest, RawCASResponse>;
export declare const RawChecksum: GeneratedDescriptor<RawChecksumRequest, RawChecksumResponse>;
export declare const RawCoprocessor: GeneratedDescriptor<RawCoprocessorRequest, RawCoprocessorResponse>;
export declare const Coprocessor: GeneratedDescriptor<Request, Response>;
export declare const SplitRegion: GeneratedDescriptor<SplitRegionRequest, SplitRegionResponse>;
export declare const MvccGetByKey: GeneratedDescriptor<MvccGetByKeyRequest, MvccGetByKeyResponse>;
export declare const MvccGetByStartTs: GeneratedDescriptor<MvccGetByStartTsRequest, MvccGetByStartTsResponse>;
export declare const UnsafeDestroyRange: GeneratedDescriptor<
  UnsafeDestroyRangeRequest,
  UnsafeDestroyRangeResponse
>;
export declare const GetStoreSafeTS: GeneratedDescriptor<StoreSafeTSRequest, StoreSafeTSResponse>;
export declare const GetLockWaitInfo: GeneratedDescriptor<GetLockWaitInfoRequest, GetLockWaitInfoResponse>;
export declare const GetHealthFeedback: GeneratedDescriptor<
  GetHealthFeedbackRequest,
  GetHealthFeedbackResponse
>;
export declare const BroadcastTxnStatus: GeneratedDescriptor<
  BroadcastTxnStatusRequest,
  BroadcastTxnStatusResponse
>;
export declare const RegisterLockObserver: GeneratedDescriptor<
  RegisterLockObserverRequest,
  RegisterLockObserverResponse
>;
export declare const CheckLockObserver: GeneratedDescriptor<
  CheckLockObserverRequest,
  CheckLockObserverResponse
>;
export declare const RemoveLockObserver: GeneratedDescriptor<
  RemoveLockObserverRequest,
  RemoveLockObserverResponse
>;
export declare const PhysicalScanLock: GeneratedDescriptor<PhysicalScanLockRequest, PhysicalScanLockResponse>;
export declare const Compact: GeneratedDescriptor<CompactRequest, CompactResponse>;
export declare const Empty: GeneratedDescriptor<BatchCommandsEmptyRequest, BatchCommandsEmptyResponse>;
export declare class GcClient {}
export interface GcScope {
  readonly keyspaceId: number;
  readonly isGlobal?: boolean | undefined;
}
export interface RegionResponse {
  regionError: Error | undefined;
}
export interface ActiveState {
  readonly name: "active";
}
export interface CommittingState {
  readonly name: "committing";
}
export interface CommittedState {
  readonly name: "committed";
  readonly commitTs: Timestamp | undefined;
}
export interface UndeterminedState {
  readonly name: "undetermined";
  readonly cause: unknown;
}
export interface RollingBackState {
  readonly name: "rolling-back";
  readonly cause: unknown;
}
export interface RolledBackState {
  readonly name: "rolled-back";
  readonly cause: unknown;
}
export interface TransportTlsMaterial {
  readonly ca?: string | Uint8Array | undefined;
  readonly cert?: string | Uint8Array | undefined;
  readonly key?: string | Uint8Array | undefined;
  readonly serverName?: string | undefined;
  readonly dangerouslyDisableVerification?: boolean | undefined;
}
export interface ServerCall {
  readonly path: string;
  readonly metadata: Metadata;
  readonly localAddress: string;
  readonly signal: AbortSignal;
  readonly timeoutMs?: number | undefined;
  send(message: Uint8Array): boolean;
  end(status?: ServerStatus): void;
}
export interface ServerHandlers {
  onMessage(message: Uint8Array): void;
  onEnd?(): void;
  onDrain?(): void;
}
export declare class ProtoReader {}
export interface Descriptor<I, O> extends CommandInfo<I, O>, CommandPolicies<I> {
  readonly name: string;
  encodeKeys(body: I, keys: ApiKeyCodec): I;
  decodeKeys(response: O, keys: ApiKeyCodec): O;
  readonly quirks: CommandTraits<I, O>;
  readonly needs: Callback<[body: I], Capability | undefined> | undefined;
}
export interface GetBody {
  readonly key: Uint8Array;
  readonly version: bigint;
  readonly needCommitTs?: boolean | undefined;
}
export interface GetResponse extends DetailedResponse {
  error: KeyError | undefined;
  value: Uint8Array;
  notFound: boolean;
  commitTs: bigint;
}
export interface BatchGetBody {
  readonly keys: readonly Uint8Array[];
  readonly version: bigint;
  readonly needCommitTs?: boolean | undefined;
}
export interface BatchGetResponse extends DetailedResponse {
  pairs: DecodedKvPair[];
  error: KeyError | undefined;
}
export interface ScanBody {
  readonly startKey: Uint8Array;
  readonly limit: number;
  readonly version: bigint;
  readonly keyOnly?: boolean | undefined;
  readonly reverse?: boolean | undefined;
  readonly endKey?: Uint8Array | undefined;
  readonly sampleStep?: number | undefined;
}
export interface ScanResponse<P = DecodedKvPair> extends RegionResponse {
  pairs: P[];
  error: KeyError | undefined;
}
export type GeneratedDescriptor<I extends Message, O extends Message> = Descriptor<Init<GenMessage<I>>, O>;
export interface PrewriteBody {
  readonly mutations: readonly MutationBody[];
  readonly primaryLock: Uint8Array;
  readonly startVersion: bigint;
  readonly lockTtl?: bigint | undefined;
  readonly skipConstraintCheck?: boolean | undefined;
  readonly pessimisticActions?: readonly PrewriteRequest_PessimisticAction[] | undefined;
  readonly txnSize?: bigint | undefined;
  readonly forUpdateTs?: bigint | undefined;
  readonly minCommitTs?: bigint | undefined;
  readonly useAsyncCommit?: boolean | undefined;
  readonly secondaries?: readonly Uint8Array[] | undefined;
  readonly tryOnePc?: boolean | undefined;
  readonly maxCommitTs?: bigint | undefined;
  readonly assertionLevel?: AssertionLevel | undefined;
  readonly forUpdateTsConstraints?: readonly ForUpdateTsConstraintBody[] | undefined;
  readonly txnFileChunks?: readonly bigint[] | undefined;
}
export interface PrewriteResponse extends DetailedResponse {
  errors: KeyError[];
  minCommitTs: bigint;
  onePcCommitTs: bigint;
}
export interface CommitBody {
  readonly startVersion: bigint;
  readonly keys: readonly Uint8Array[];
  readonly commitVersion: bigint;
  readonly commitRole?: CommitRole | undefined;
  readonly primaryKey?: Uint8Array | undefined;
  readonly useAsyncCommit?: boolean | undefined;
  readonly isTxnFile?: boolean | undefined;
}
export interface CommitResponse extends DetailedResponse {
  error: KeyError | undefined;
  commitVersion: bigint;
}
export interface PessimisticLockBody {
  readonly mutations: readonly MutationBody[];
  readonly primaryLock: Uint8Array;
  readonly startVersion: bigint;
  readonly lockTtl?: bigint | undefined;
  readonly forUpdateTs?: bigint | undefined;
  readonly isFirstLock?: boolean | undefined;
  readonly waitTimeout?: bigint | undefined;
  readonly force?: boolean | undefined;
  readonly returnValues?: boolean | undefined;
  readonly minCommitTs?: bigint | undefined;
  readonly checkExistence?: boolean | undefined;
  readonly lockOnlyIfExists?: boolean | undefined;
  readonly wakeUpMode?: PessimisticLockWakeUpMode | undefined;
}
export interface PessimisticLockResponse extends DetailedResponse {
  errors: KeyError[];
  commitTs: bigint;
  value: Uint8Array;
  values: Uint8Array[];
  notFounds: boolean[];
  results: LockKeyResult[];
}
export interface RawGetBody {
  readonly key: Uint8Array;
  readonly cf?: string | undefined;
}
export interface RawGetResponse extends RawResponse {
  value: Uint8Array;
  notFound: boolean;
}
export interface RawBatchGetBody {
  readonly keys: readonly Uint8Array[];
  readonly cf?: string | undefined;
}
export interface RawBatchGetResponse extends RegionResponse {
  pairs: DecodedKvPair[];
}
export interface RawPutBody {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  readonly cf?: string | undefined;
  readonly ttl?: bigint | undefined;
  readonly forCas?: boolean | undefined;
}
export interface RawResponse extends RegionResponse {
  error: string;
}
export interface RawBatchPutBody {
  readonly pairs: readonly KvPairBody[];
  readonly cf?: string | undefined;
  readonly ttl?: bigint | undefined;
  readonly forCas?: boolean | undefined;
  readonly ttls?: readonly bigint[] | undefined;
}
export interface RawDeleteBody {
  readonly key: Uint8Array;
  readonly cf?: string | undefined;
  readonly forCas?: boolean | undefined;
}
export interface RawBatchDeleteBody {
  readonly keys: readonly Uint8Array[];
  readonly cf?: string | undefined;
  readonly forCas?: boolean | undefined;
}
export interface RawScanBody {
  readonly startKey: Uint8Array;
  readonly limit: number;
  readonly keyOnly?: boolean | undefined;
  readonly cf?: string | undefined;
  readonly reverse?: boolean | undefined;
  readonly endKey?: Uint8Array | undefined;
}
export interface RawScanResponse<P = DecodedKvPair> extends RegionResponse {
  kvs: P[];
}
export interface ServerStatus {
  readonly code: number;
  readonly message: string;
  readonly trailers?: Metadata | undefined;
}
export interface CommandPolicies<I> {
  readonly timestamp: Callback<[body: I], bigint | undefined> | undefined;
  readonly guard: Callback<[body: I, apiVersion: ApiVersionName | undefined], string | undefined> | undefined;
  readonly cost: {
    readonly writesData: boolean;
    readonly endsLocks: boolean;
  };
  readonly origin: "tidb" | undefined;
}
export interface CommandTraits<I, O> {
  readonly isUnary?: boolean;
  readonly needsTtl?: boolean;
  readonly destroysRange?: boolean;
  readonly returnsRegions?: boolean;
  readonly returnsBucketsVersion?: boolean;
  readonly hasOpaqueErrors?: boolean;
  fieldNeeds?(body: I): Capability | undefined;
  encodeInChunks?(body: I): Chunks | undefined;
  collapseKey?(body: I): string | undefined;
  hasWaitedForLock?(response: O): boolean;
  hasLeftNoLock?(response: O): boolean;
  entrySizes?(body: I): {
    readonly keyBytes: number;
    readonly valueBytes: number;
  };
  keysRead?(response: O): number;
}
export type Callback<A extends unknown[], R> = {
  call(...parameters: A): R;
}["call"];
export interface Capability {
  readonly server: "TiKV" | "PD";
  readonly name: string;
  readonly since: readonly [string, ...string[]];
  readonly scope?: "replicas" | "verified" | undefined;
}
export interface DecodedKvPair {
  error: KeyError | undefined;
  key: Uint8Array;
  value: Uint8Array;
  commitTs: bigint;
}
export type Init<D extends DescMessage> = Omit<MessageInitShape<D>, "$typeName" | "$unknown" | "context">;
export interface MutationBody {
  readonly op: Op;
  readonly key: Uint8Array;
  readonly value?: Uint8Array | undefined;
  readonly assertion?: Assertion | undefined;
}
export interface ForUpdateTsConstraintBody {
  readonly index: number;
  readonly expectedForUpdateTs: bigint;
}
export interface LockKeyResult {
  type: PessimisticLockKeyResultType;
  value: Uint8Array;
  existence: boolean;
  lockedWithConflictTs: bigint;
  skipResolvingLock: boolean;
}
export interface KvPairBody {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
}
export declare class Chunks {}
