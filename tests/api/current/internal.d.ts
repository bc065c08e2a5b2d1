// SPDX-License-Identifier: Apache-2.0
// Written by `deno task api`. Do not edit.

import type { RequestSchema, ResponseSchema } from "../../../gen/coprocessor_pb.ts";
import type { Error } from "../../../gen/errorpb_pb.ts";
import type {
  Assertion,
  AssertionLevel,
  BatchRollbackRequestSchema,
  BatchRollbackResponseSchema,
  BroadcastTxnStatusRequestSchema,
  BroadcastTxnStatusResponseSchema,
  BufferBatchGetRequestSchema,
  BufferBatchGetResponseSchema,
  CheckLockObserverRequestSchema,
  CheckLockObserverResponseSchema,
  CheckSecondaryLocksRequestSchema,
  CheckSecondaryLocksResponseSchema,
  CheckTxnStatusRequestSchema,
  CheckTxnStatusResponseSchema,
  CleanupRequestSchema,
  CleanupResponseSchema,
  CommitRole,
  CompactRequestSchema,
  CompactResponseSchema,
  DeleteRangeRequestSchema,
  DeleteRangeResponseSchema,
  FlashbackToVersionRequestSchema,
  FlashbackToVersionResponseSchema,
  FlushRequestSchema,
  FlushResponseSchema,
  GCRequestSchema,
  GCResponseSchema,
  GetHealthFeedbackRequestSchema,
  GetHealthFeedbackResponseSchema,
  GetLockWaitInfoRequestSchema,
  GetLockWaitInfoResponseSchema,
  KeyError,
  MvccGetByKeyRequestSchema,
  MvccGetByKeyResponseSchema,
  MvccGetByStartTsRequestSchema,
  MvccGetByStartTsResponseSchema,
  Op,
  PessimisticLockKeyResultType,
  PessimisticLockWakeUpMode,
  PessimisticRollbackRequestSchema,
  PessimisticRollbackResponseSchema,
  PhysicalScanLockRequestSchema,
  PhysicalScanLockResponseSchema,
  PrepareFlashbackToVersionRequestSchema,
  PrepareFlashbackToVersionResponseSchema,
  PrewriteRequest_PessimisticAction,
  RawBatchScanRequestSchema,
  RawBatchScanResponseSchema,
  RawCASRequestSchema,
  RawCASResponseSchema,
  RawChecksumRequestSchema,
  RawChecksumResponseSchema,
  RawCoprocessorRequestSchema,
  RawCoprocessorResponseSchema,
  RawDeleteRangeRequestSchema,
  RawDeleteRangeResponseSchema,
  RawGetKeyTTLRequestSchema,
  RawGetKeyTTLResponseSchema,
  RegisterLockObserverRequestSchema,
  RegisterLockObserverResponseSchema,
  RemoveLockObserverRequestSchema,
  RemoveLockObserverResponseSchema,
  ResolveLockRequestSchema,
  ResolveLockResponseSchema,
  ScanLockRequestSchema,
  ScanLockResponseSchema,
  SplitRegionRequestSchema,
  SplitRegionResponseSchema,
  StoreSafeTSRequestSchema,
  StoreSafeTSResponseSchema,
  TxnHeartBeatRequestSchema,
  TxnHeartBeatResponseSchema,
  UnsafeDestroyRangeRequestSchema,
  UnsafeDestroyRangeResponseSchema,
} from "../../../gen/kvrpcpb_pb.ts";
import type {
  BatchCommandsEmptyRequestSchema,
  BatchCommandsEmptyResponseSchema,
} from "../../../gen/tikvpb_pb.ts";
import type {
  AssertionFailedError,
  CommandName,
  DeadlockError,
  DeletedRange,
  DeleteRangeOptions,
  DestroyedRange,
  DestroyRangeOptions,
  DialTarget,
  FlashbackOptions,
  FlashbackResult,
  KeyExistsError,
  LockWaitTimeoutError,
  RangeChecksum,
  RangeChecksumOptions,
  RangeInput,
  RangeProgress,
  RangeRunOptions,
  RangeTask,
  ReopenedRange,
  ReopenRangeOptions,
  ScatteredRange,
  ScatterRangeOptions,
  SnapshotTooOldError,
  SplitRange,
  SplitRangeOptions,
  SplitTarget,
  TimeoutError,
  Timestamp,
  Transport,
  TxnAbortedError,
  UndeterminedError,
  WriteConflictError,
} from "./client.d.ts";
import type { Http2TransportOptions } from "./connect-node.d.ts";
import type { DescMessage, MessageInitShape, MessageShape } from "@bufbuild/protobuf";

export interface DataErrors {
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
export interface Ranges {
  run(
    range: RangeInput,
    work: (task: RangeTask) => Promise<unknown> | unknown,
    options?: RangeRunOptions,
  ): Promise<RangeProgress>;
  destroy(range: RangeInput, options?: DestroyRangeOptions): Promise<DestroyedRange>;
  delete(range: RangeInput, options?: DeleteRangeOptions): Promise<DeletedRange>;
  split(range: RangeInput, into: SplitTarget, options?: SplitRangeOptions): Promise<SplitRange>;
  scatter(range: RangeInput, options?: ScatterRangeOptions): Promise<ScatteredRange>;
  checksum(range: RangeInput, options?: RangeChecksumOptions): Promise<RangeChecksum>;
  flashback(range: RangeInput, options: FlashbackOptions): Promise<FlashbackResult>;
  reopen(range: RangeInput, options?: ReopenRangeOptions): Promise<ReopenedRange>;
}
export declare class Reader {}
export interface CommandTypes {
  KvGet: Pair<GetBody, GetReply>;
  KvScan: Pair<ScanBody, ScanReply>;
  KvPrewrite: Pair<PrewriteBody, PrewriteReply>;
  KvCommit: Pair<CommitBody, CommitReply>;
  KvCleanup: Generated<typeof CleanupRequestSchema, typeof CleanupResponseSchema>;
  KvBatchGet: Pair<BatchGetBody, BatchGetReply>;
  KvBatchRollback: Generated<typeof BatchRollbackRequestSchema, typeof BatchRollbackResponseSchema>;
  KvScanLock: Generated<typeof ScanLockRequestSchema, typeof ScanLockResponseSchema>;
  KvResolveLock: Generated<typeof ResolveLockRequestSchema, typeof ResolveLockResponseSchema>;
  KvGC: Generated<typeof GCRequestSchema, typeof GCResponseSchema>;
  KvDeleteRange: Generated<typeof DeleteRangeRequestSchema, typeof DeleteRangeResponseSchema>;
  KvPessimisticLock: Pair<PessimisticLockBody, PessimisticLockReply>;
  KVPessimisticRollback: Generated<
    typeof PessimisticRollbackRequestSchema,
    typeof PessimisticRollbackResponseSchema
  >;
  KvCheckTxnStatus: Generated<typeof CheckTxnStatusRequestSchema, typeof CheckTxnStatusResponseSchema>;
  KvCheckSecondaryLocks: Generated<
    typeof CheckSecondaryLocksRequestSchema,
    typeof CheckSecondaryLocksResponseSchema
  >;
  KvTxnHeartBeat: Generated<typeof TxnHeartBeatRequestSchema, typeof TxnHeartBeatResponseSchema>;
  KvFlashbackToVersion: Generated<
    typeof FlashbackToVersionRequestSchema,
    typeof FlashbackToVersionResponseSchema
  >;
  KvPrepareFlashbackToVersion: Generated<
    typeof PrepareFlashbackToVersionRequestSchema,
    typeof PrepareFlashbackToVersionResponseSchema
  >;
  KvFlush: Generated<typeof FlushRequestSchema, typeof FlushResponseSchema>;
  KvBufferBatchGet: Generated<typeof BufferBatchGetRequestSchema, typeof BufferBatchGetResponseSchema>;
  RawGet: Pair<RawGetBody, RawGetReply>;
  RawBatchGet: Pair<RawBatchGetBody, RawBatchGetReply>;
  RawPut: Pair<RawPutBody, RawReply>;
  RawBatchPut: Pair<RawBatchPutBody, RawReply>;
  RawDelete: Pair<RawDeleteBody, RawReply>;
  RawBatchDelete: Pair<RawBatchDeleteBody, RawReply>;
  RawScan: Pair<RawScanBody, RawScanReply>;
  RawBatchScan: Generated<typeof RawBatchScanRequestSchema, typeof RawBatchScanResponseSchema>;
  RawCoprocessor: Generated<typeof RawCoprocessorRequestSchema, typeof RawCoprocessorResponseSchema>;
  RawDeleteRange: Generated<typeof RawDeleteRangeRequestSchema, typeof RawDeleteRangeResponseSchema>;
  RawGetKeyTTL: Generated<typeof RawGetKeyTTLRequestSchema, typeof RawGetKeyTTLResponseSchema>;
  RawCompareAndSwap: Generated<typeof RawCASRequestSchema, typeof RawCASResponseSchema>;
  RawChecksum: Generated<typeof RawChecksumRequestSchema, typeof RawChecksumResponseSchema>;
  Coprocessor: Generated<typeof RequestSchema, typeof ResponseSchema>;
  UnsafeDestroyRange: Generated<
    typeof UnsafeDestroyRangeRequestSchema,
    typeof UnsafeDestroyRangeResponseSchema
  >;
  RegisterLockObserver: Generated<
    typeof RegisterLockObserverRequestSchema,
    typeof RegisterLockObserverResponseSchema
  >;
  CheckLockObserver: Generated<typeof CheckLockObserverRequestSchema, typeof CheckLockObserverResponseSchema>;
  RemoveLockObserver: Generated<
    typeof RemoveLockObserverRequestSchema,
    typeof RemoveLockObserverResponseSchema
  >;
  PhysicalScanLock: Generated<typeof PhysicalScanLockRequestSchema, typeof PhysicalScanLockResponseSchema>;
  GetStoreSafeTS: Generated<typeof StoreSafeTSRequestSchema, typeof StoreSafeTSResponseSchema>;
  GetLockWaitInfo: Generated<typeof GetLockWaitInfoRequestSchema, typeof GetLockWaitInfoResponseSchema>;
  MvccGetByKey: Generated<typeof MvccGetByKeyRequestSchema, typeof MvccGetByKeyResponseSchema>;
  MvccGetByStartTs: Generated<typeof MvccGetByStartTsRequestSchema, typeof MvccGetByStartTsResponseSchema>;
  SplitRegion: Generated<typeof SplitRegionRequestSchema, typeof SplitRegionResponseSchema>;
  Compact: Generated<typeof CompactRequestSchema, typeof CompactResponseSchema>;
  GetHealthFeedback: Generated<typeof GetHealthFeedbackRequestSchema, typeof GetHealthFeedbackResponseSchema>;
  BroadcastTxnStatus: Generated<
    typeof BroadcastTxnStatusRequestSchema,
    typeof BroadcastTxnStatusResponseSchema
  >;
  Empty: Generated<typeof BatchCommandsEmptyRequestSchema, typeof BatchCommandsEmptyResponseSchema>;
}
export type TransportMaker = (options: Http2TransportOptions) => Transport | Promise<Transport>;
export interface PdHooks {
  readonly checkMode?: KeyModeCheck | undefined;
  readonly splitOnStores?: StoreSplit | undefined;
}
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
export declare class ResourceBudgets {}
export interface GcSteps {
  readonly calls: GcCalls;
  readonly scope: GcScope;
}
export interface DetailedReply extends RegionReply {
  execDetailsV2Bytes: Uint8Array | undefined;
}
export interface ReadAnswer {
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
  readonly answerByte: number;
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
export interface Endpoint {
  readonly address: string;
  readonly kind: "pd" | "store";
  readonly lane?: number | undefined;
}
export interface WireOptions {
  readonly deadline: Deadline;
  readonly metadata?: Metadata | undefined;
  readonly maxMessageBytes?: number | undefined;
}
export interface UnaryReply {
  readonly headers: Metadata;
  readonly trailers: Metadata;
  readonly message: Uint8Array;
}
export interface StreamHandlers {
  onHeaders?(headers: Metadata): void;
  onMessage(message: Uint8Array): void;
  onLargeMessage?(size: number): (chunk: Uint8Array) => void;
  onDrain?(): void;
  onOutdated?(): void;
  onClose(status: WireStatus): void;
}
export interface WireStream {
  send(message: Uint8Array): boolean;
  end(): void;
  cancel(cause: unknown): void;
}
export interface HttpRequest {
  readonly method: string;
  readonly target: string;
  readonly body?: Uint8Array | undefined;
}
export interface HttpReply {
  readonly status: number;
  readonly body: Uint8Array;
}
export declare class Deadline {}
export type BodyOf<C extends CommandName> = CommandTypes[C]["body"];
export type ReplyOf<C extends CommandName> = CommandTypes[C]["reply"];
export interface ListenTlsOptions extends Pick<TlsMaterial, "ca" | "cert" | "key"> {
  readonly requireClientCertificate?: boolean | undefined;
}
export type Callback<T> = (error: unknown, result?: T) => void;
export type Service = (call: ServerCall) => ServerHandlers | undefined;
export interface Listener {
  readonly address: string;
  close(): Promise<void>;
  disconnectAll(): void;
}
export interface Lag {
  readonly ms: number;
  readonly sinceMs: number;
  readonly sinceTs: bigint;
}
export interface TlsOptions extends TlsMaterial {
  readonly reload?: (() => TlsMaterial | Promise<TlsMaterial>) | undefined;
}
export type ResolveEndpoint = (address: string, about: {
  readonly kind: Endpoint["kind"];
}) => DialTarget | Promise<DialTarget>;
export type DialWatcher = (address: string) => (failure: Error | undefined) => void;
export interface Pair<I, O> {
  readonly body: I;
  readonly reply: O;
}
export interface GetBody {
  readonly key: Uint8Array;
  readonly version: bigint;
  readonly needCommitTs?: boolean | undefined;
}
export interface GetReply extends DetailedReply {
  error: KeyError | undefined;
  value: Uint8Array;
  notFound: boolean;
  commitTs: bigint;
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
export interface ScanReply extends RegionReply {
  pairs: KvPairReply[];
  error: KeyError | undefined;
}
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
export interface PrewriteReply extends DetailedReply {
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
export interface CommitReply extends DetailedReply {
  error: KeyError | undefined;
  commitVersion: bigint;
}
export type Generated<I extends DescMessage, O extends DescMessage> = Pair<Init<I>, MessageShape<O>>;
export interface BatchGetBody {
  readonly keys: readonly Uint8Array[];
  readonly version: bigint;
  readonly needCommitTs?: boolean | undefined;
}
export interface BatchGetReply extends DetailedReply {
  pairs: KvPairReply[];
  error: KeyError | undefined;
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
export interface PessimisticLockReply extends DetailedReply {
  errors: KeyError[];
  commitTs: bigint;
  value: Uint8Array;
  values: Uint8Array[];
  notFounds: boolean[];
  results: PessimisticLockKeyResultReply[];
}
export interface RawGetBody {
  readonly key: Uint8Array;
  readonly cf?: string | undefined;
}
export interface RawGetReply extends RawReply {
  value: Uint8Array;
  notFound: boolean;
}
export interface RawBatchGetBody {
  readonly keys: readonly Uint8Array[];
  readonly cf?: string | undefined;
}
export interface RawBatchGetReply extends RegionReply {
  pairs: KvPairReply[];
}
export interface RawPutBody {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
  readonly cf?: string | undefined;
  readonly ttl?: bigint | undefined;
  readonly forCas?: boolean | undefined;
}
export interface RawReply extends RegionReply {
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
export interface RawScanReply extends RegionReply {
  kvs: KvPairReply[];
}
export type KeyModeCheck = (call: PdOperationCall) => Promise<void>;
export type StoreSplit = (keys: readonly Uint8Array[], operation: Operation) => Promise<readonly bigint[]>;
export declare class GcCalls {}
export interface GcScope {
  readonly keyspaceId: number;
  readonly isGlobal?: boolean | undefined;
}
export interface RegionReply {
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
export type Metadata = Readonly<Record<string, string>>;
export interface WireStatus {
  readonly code: number;
  readonly message: string;
  readonly trailers: Metadata;
  readonly origin: "peer" | "transport" | "caller";
  readonly isMaybeExecuted: boolean;
  readonly isTlsFailure?: boolean | undefined;
  readonly isAbsent?: boolean | undefined;
  readonly cause?: unknown;
  readonly connection?: ConnectionId | undefined;
}
export interface TlsMaterial {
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
export interface KvPairReply {
  error: KeyError | undefined;
  key: Uint8Array;
  value: Uint8Array;
  commitTs: bigint;
}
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
export type Init<D extends DescMessage> = Omit<MessageInitShape<D>, "$typeName" | "$unknown" | "context">;
export interface PessimisticLockKeyResultReply {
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
export interface PdOperationCall extends PdCall {
  readonly operation: Operation;
}
export interface ConnectionId {
  readonly address: string;
  readonly version: number;
}
export interface ServerStatus {
  readonly code: number;
  readonly message: string;
  readonly trailers?: Metadata | undefined;
}
export interface PdCall {
  readonly deadline: Deadline;
  readonly operation?: Operation | undefined;
  readonly isWrite?: boolean | undefined;
  readonly leaderOnly?: boolean | undefined;
  readonly attemptTimeoutMs?: number | undefined;
  readonly breaker?: CircuitBreaker | undefined;
  readonly isOnce?: boolean | undefined;
}
export declare class CircuitBreaker {}
