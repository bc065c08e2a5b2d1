// SPDX-License-Identifier: Apache-2.0
// Written by `deno task api`. Do not edit.

import type { LockInfo } from "../../../gen/kvrpcpb_pb.ts";
import type { StandardSchema } from "./codec.d.ts";
import type { Http2TransportOptions } from "./connect-node.d.ts";
import type {
  Deadline,
  Endpoint,
  HttpRequest,
  HttpResponse,
  StreamHandlers,
  UnaryResponse,
  WireOptions,
  WireStream,
} from "./edge.d.ts";
import type {
  BufferCheckpoint,
  ClusterTime,
  CommandInfo,
  Descriptors,
  DetailedResponse,
  ErrorClassByKind,
  MeasuredResponse,
  Operation,
  PdMeta,
  ResourceGroupsController,
  ScopedGcClient,
  ServedRead,
  SnapshotBound,
  TransactionState,
  Version2Weights,
} from "./internal.d.ts";
import type {
  ApiKeyCodec,
  PdClusterInfo,
  PdConfig,
  PdDynamicOptions,
  PdGc,
  PdHotRegion,
  PdHttpOptions,
  PdKeyspaces,
  PdLabels,
  PdMember,
  PdOperator,
  PdOptions,
  PdPlacement,
  PdRegion,
  PdRegionOptions,
  PdRegionsOptions,
  PdResourceGroups,
  PdScatter,
  PdScatterOptions,
  PdSplit,
  PdSplitOptions,
  PdStorage,
  PdStore,
  PdStoresOptions,
} from "./pd.d.ts";
import type { RpcCommands } from "./plan.d.ts";
import type { Transport as Transport2 } from "@connectrpc/connect";
export * as codec from "./codec.d.ts";

export type AnyTikvError = {
  [K in ErrorKind]: K extends keyof ErrorClassByKind ? ErrorClassByKind[K] : TikvError<K>;
}[ErrorKind];
export type ApiVersion = 1 | "v1ttl" | 2;
export type ApiVersionInput = 1 | 2 | "v1" | "v1ttl" | "v2";
export declare class AssertionFailedError extends TikvError<"assertion-failed"> {
  readonly key: Uint8Array;
  readonly startTs: Timestamp;
  readonly assertion: "exists" | "not-exists" | "none";
  readonly existingStartTs: Timestamp;
  readonly existingCommitTs: Timestamp;
  constructor(message: string, options: AssertionFailedErrorOptions);
}
export interface AssertionFailedErrorOptions extends TikvErrorOptions {
  readonly key: Uint8Array;
  readonly startTs: Timestamp;
  readonly assertion: "exists" | "not-exists" | "none";
  readonly existingStartTs: Timestamp;
  readonly existingCommitTs: Timestamp;
}
export interface AtomicRaw<K extends KeyCodec<unknown> = ByteKeys, V extends Codec<unknown> = ByteValues>
  extends RawView<K, V> {
  compareAndSwap(key: KeyIn<K>, swap: Swap<V>, options?: CallOptions): Promise<SwapResult<V>>;
  putIfAbsent(key: KeyIn<K>, value: ValueIn<V>, options?: PutOptions): Promise<SwapResult<V>>;
  update(
    key: KeyIn<K>,
    change: (value: ValueOut<V> | undefined) => Changed<V> | Promise<Changed<V>>,
    options?: PutOptions,
  ): Promise<ValueOut<V> | undefined>;
  increment(key: KeyIn<K>, by?: CountOf<V>, options?: PutOptions): Promise<CountOf<V>>;
  touch(key: KeyIn<K>, ttlSeconds?: number, options?: CallOptions): Promise<boolean>;
  sub<K2 extends KeyCodec<unknown> = K, V2 extends Codec<unknown> = V>(
    prefix: KeyInput,
    codecs?: ViewCodecs<K2, V2>,
  ): AtomicRaw<K2, V2>;
  with(options: ViewOptions): AtomicRaw<K, V>;
  columnFamily(name: string): AtomicRaw<K, V>;
}
export interface BackgroundTask {
  readonly kind: "commit" | "clean-up" | "release";
  readonly done: Promise<void>;
}
export interface BatchScanOptions extends CallOptions {
  readonly eachLimit: number;
  readonly reverse?: boolean | undefined;
}
export interface BeginOptions extends CallOptions, ReplicaReadOptions, ContextOptions {
  readonly mode?: "optimistic" | "pessimistic" | undefined;
  readonly isolation?: TransactionIsolation | undefined;
  readonly maxReadSetBytes?: number | undefined;
  readonly pipelined?: boolean | PipelinedOptions | undefined;
  readonly fairLocking?: boolean | undefined;
  readonly startTs?: Timestamp | undefined;
  readonly commit?: "auto" | "1pc" | "async" | "2pc" | undefined;
  readonly causalConsistency?: boolean | undefined;
  readonly commitWait?: CommitWaitOptions | undefined;
  readonly acceptsCommitTs?: ((commitTs: Timestamp) => boolean) | undefined;
  readonly checkSchema?: ((ts: Timestamp) => void | PromiseLike<void>) | undefined;
  readonly filter?: ((write: PlannedWrite) => boolean) | undefined;
  readonly onLock?: "resolve" | "conflict" | undefined;
  readonly assertions?: "off" | "fast" | "strict" | undefined;
  readonly onFullDisk?: "reject" | "refuse" | "write-almost-full" | "write-full" | undefined;
  readonly syncLog?: boolean | undefined;
  readonly txnSource?: number | bigint | undefined;
  readonly maxEntryBytes?: number | undefined;
  readonly maxTotalBytes?: number | undefined;
  readonly maxKeys?: number | undefined;
  readonly details?: TransactionDetails | undefined;
  readonly onMemoryChange?: ((memoryBytes: number) => void) | undefined;
  readonly onCommit?: ((info: CommitInfo) => void) | undefined;
  readonly onBackground?: ((task: BackgroundTask) => void) | undefined;
}
export type BoundOf<C> = C extends {
  rangeOfPrefix(prefix: infer P): KeyRange;
} ? P
  : ValueOf<C>;
export interface BoundsInput<B = KeyInput> {
  readonly start?: B | undefined;
  readonly end?: B | undefined;
  readonly prefix?: never;
}
export type ByteKeys = PrefixKeyCodec<Uint8Array>;
export type ByteValues = Codec<Uint8Array>;
export interface CallOptions {
  readonly signal?: AbortSignal | undefined;
  readonly timeoutMs?: number | undefined;
}
export type CallStep = "turn" | "timestamp" | "region" | "units";
export interface CancelFlashbackOptions extends CallOptions {
  readonly timeoutMs?: number | undefined;
  readonly concurrency?: number | undefined;
}
export interface CancelFlashbackResult {
  readonly regions: number;
}
export interface Change<K = Uint8Array, V = Uint8Array> {
  readonly key: K;
  readonly value: V | undefined;
  readonly oldValue: V | undefined;
}
export interface ChangeEvent<K = Uint8Array, V = Uint8Array> {
  readonly kind: "transaction" | "resolved";
  readonly ts: Timestamp;
  readonly startTs: Timestamp | undefined;
  readonly changes: readonly Change<K, V>[];
  readonly cursor: string;
}
export type Changed<V> = ValueIn<V> | undefined;
export interface Changes<K extends KeyCodec<unknown> = ByteKeys, V extends Codec<unknown> = ByteValues>
  extends AsyncIterable<ChangeEvent<KeyOut<K>, ValueOut<V>>> {
  sub<K2 extends KeyCodec<unknown> = K, V2 extends Codec<unknown> = V>(
    prefix: KeyInput,
    codecs?: ViewCodecs<K2, V2>,
  ): Changes<K2, V2>;
}
export interface ChangesOptions {
  readonly since?: Timestamp | string | undefined;
  readonly cursor?: string | undefined;
  readonly dataMode?: "raw" | "txn" | undefined;
  readonly mode?: "raw" | "txn" | undefined;
  readonly signal?: AbortSignal | undefined;
  readonly exceptSource?: number | bigint | undefined;
  readonly historyTtlMs?: number | undefined;
  readonly maxBufferedBytes?: number | undefined;
  readonly spillDirectory?: string | undefined;
}
export interface Client extends AsyncDisposable {
  readonly raw: Raw;
  readonly pd: Pd;
  readonly locks: Locks;
  readonly ranges: Ranges;
  readonly clusterId: bigint;
  readonly isClosed: boolean;
  transaction<T>(body: (txn: Transaction) => Promise<T> | T, options?: TransactionOptions): Promise<T>;
  begin(options?: BeginOptions): Promise<Transaction>;
  snapshot(options?: SnapshotOptions): Promise<Snapshot>;
  changes(range?: RangeInput, options?: ChangesOptions): Changes;
  watch<V extends Codec<unknown> = ByteValues>(
    target: Iterable<KeyInput> | PrefixInput,
    options?: WatchOptions<V>,
  ): AsyncIterable<WatchedState<ValueOut<V>>>;
  acquireGcBarrier(options?: GcBarrierOptions): Promise<GcBarrierHandle>;
  holdHistory(options?: GcBarrierOptions): Promise<GcBarrierHandle>;
  keyHistory(key: KeyInput, options?: CallOptions): Promise<KeyHistory>;
  gc(target: Timestamp | GcRetention, options?: GcOptions): Promise<GcResult>;
  plan<I, O>(command: Command<I, O>, body: Partial<I>): PlanStart<I, O>;
  with(options: CallOptions): Client;
  health(options?: CallOptions): Promise<Health>;
  isHealthy(options?: CallOptions): Promise<boolean>;
  warmUp(options?: WarmUpOptions): Promise<WarmUp>;
  close(options?: CloseOptions): Promise<void>;
}
export type ClientEvent = {
  readonly type: "call";
  readonly operation: string;
  readonly durationMs: number;
  readonly error?: ErrorKind | "other" | undefined;
} | {
  readonly type: "retry";
  readonly operation: string;
  readonly reason: string;
  readonly attempt: number;
  readonly waitMs: number;
  readonly regionId?: bigint | undefined;
  readonly storeId?: bigint | undefined;
} | {
  readonly type: "rpc";
  readonly method: string;
  readonly address: string;
  readonly peer?: "store" | "pd" | undefined;
  readonly durationMs: number;
  readonly isError: boolean;
  readonly error?: ErrorKind | "other" | undefined;
  readonly operation?: string | undefined;
  readonly storeId?: bigint | undefined;
  readonly regionId?: bigint | undefined;
  readonly queueMs?: number | undefined;
  readonly storeMs?: number | undefined;
  readonly sentBytes?: number | undefined;
  readonly receivedBytes?: number | undefined;
  readonly answerBytes?: number | undefined;
  readonly forwardedTo?: string | undefined;
  readonly source?: string | undefined;
  readonly reader?: "leader" | "follower" | undefined;
  readonly isStaleRead?: boolean | undefined;
  readonly isBatched?: boolean | undefined;
  readonly isSameZone?: boolean | undefined;
  readonly keyBytes?: number | undefined;
  readonly valueBytes?: number | undefined;
  readonly readKeys?: number | undefined;
  readonly readBytes?: number | undefined;
  readonly readMs?: number | undefined;
} | {
  readonly type: "destroy-failure";
  readonly storeId?: bigint | undefined;
} | {
  readonly type: "batch";
  readonly address: string;
  readonly commands: number;
  readonly waiting: number;
} | {
  readonly type: "batch-blocked";
  readonly address: string;
  readonly waiting: number;
} | {
  readonly type: "admission";
  readonly address: string;
  readonly lane: "reads" | "writes";
  readonly window: number | undefined;
  readonly waiting: number;
  readonly queueMs: number;
  readonly rejected: number;
} | {
  readonly type: "call-rejected";
} | {
  readonly type: "idle-close";
  readonly stores: number;
  readonly durationMs: number;
} | {
  readonly type: "late-answer";
  readonly address: string;
} | {
  readonly type: "region-answer";
  readonly method: string;
  readonly regionId: bigint;
  readonly address: string;
  readonly isLeader: boolean;
  readonly prefersLeader: boolean;
  readonly attempts: number;
  readonly isStaleRead: boolean;
} | {
  readonly type: "no-replica";
  readonly regionId: bigint;
  readonly reason: "exhausted" | "invalid";
} | {
  readonly type: "probe";
  readonly storeId: bigint;
  readonly address: string;
  readonly durationMs: number;
  readonly isReachable: boolean;
} | {
  readonly type: "store-slowness";
  readonly storeId: bigint;
  readonly address: string;
  readonly reported: number;
  readonly measured: number;
} | {
  readonly type: "commit";
  readonly startTs: bigint;
  readonly path: "1pc" | "async" | "2pc";
  readonly hasOnePcFallback: boolean;
  readonly error?: ErrorKind | "other" | undefined;
  readonly keys: number;
  readonly sizeBytes: number;
  readonly regions: number;
  readonly asserted: readonly [exist: number, notExist: number];
  readonly waits: readonly RetryCause[];
  readonly lagMs?: number | undefined;
  readonly lagRetries?: number | undefined;
} | {
  readonly type: "validation";
  readonly startTs: bigint;
  readonly keys: number;
  readonly ranges: number;
  readonly sizeBytes: number;
  readonly durationMs: number;
  readonly error?: ErrorKind | "other" | undefined;
} | {
  readonly type: "fair-lock";
  readonly keys: number;
  readonly conflicts: number;
  readonly reused?: number | undefined;
} | {
  readonly type: "lock-resolution";
  readonly state: "started" | "finished";
} | {
  readonly type: "heartbeat-end";
  readonly durationMs: number;
  readonly isTooOld: boolean;
} | {
  readonly type: "background";
  readonly kind: "commit" | "clean-up" | "release";
  readonly durationMs: number;
  readonly isError: boolean;
} | {
  readonly type: "flush";
  readonly startTs: bigint;
  readonly keys: number;
  readonly sizeBytes: number;
  readonly durationMs: number;
  readonly pausedMs: number;
} | {
  readonly type: "units";
  readonly group: string;
  readonly source?: string | undefined;
  readonly read: number;
  readonly write: number;
  readonly version2?: number | undefined;
  readonly waitMs: number;
  readonly isRefused?: boolean | undefined;
} | {
  readonly type: "latch";
  readonly waitMs: number;
} | {
  readonly type: "safe-ts";
  readonly storeId: bigint;
  readonly address: string;
  readonly result: "newer" | "same" | "none" | "failed";
  readonly lagMs?: number | undefined;
} | {
  readonly type: "slow-call";
  readonly operation: string;
  readonly durationMs: number;
  readonly error?: ErrorKind | "other" | undefined;
  readonly requests: readonly StoreTimes[];
  readonly waits: readonly RetryCause[];
  readonly steps: StepTimes;
} | {
  readonly type: "hung-request";
  readonly method: string;
  readonly address: string;
  readonly requests: number;
  readonly waitedMs: number;
  readonly operation?: string | undefined;
  readonly storeId?: bigint | undefined;
  readonly regionId?: bigint | undefined;
} | {
  readonly type: "timestamps";
  readonly address: string;
  readonly durationMs: number;
  readonly waitsMs: readonly number[];
} | {
  readonly type: "timestamp-check";
  readonly operation?: string | undefined;
} | {
  readonly type: "slow-timestamp";
  readonly address: string;
  readonly durationMs: number;
  readonly requests: number;
} | {
  readonly type: "region-error";
  readonly reason: string;
  readonly regionId: bigint;
  readonly storeId: bigint;
  readonly address: string;
} | {
  readonly type: "connection";
  readonly address: string;
  readonly state: "connecting" | "ready" | "draining" | "closed";
  readonly reason?: string | undefined;
  readonly connection?: number | undefined;
  readonly durationMs?: number | undefined;
  readonly outageMs?: number | undefined;
  readonly isError?: boolean | undefined;
} | {
  readonly type: "region-load";
  readonly reason: string;
  readonly regions: number;
  readonly durationMs: number;
  readonly isError?: boolean | undefined;
  readonly why?: string | undefined;
} | {
  readonly type: "region-outdated";
  readonly regionId: bigint;
  readonly isBuckets?: boolean | undefined;
} | {
  readonly type: "region-invalidated";
  readonly regionId: bigint;
  readonly reason: string;
} | {
  readonly type: "region-leader";
  readonly regionId: bigint;
  readonly storeId: bigint;
} | {
  readonly type: "store";
  readonly storeId: bigint;
  readonly state: "reachable" | "unreachable" | "moved" | "removed";
  readonly address: string;
  readonly previousAddress?: string | undefined;
} | {
  readonly type: "pd-leader";
  readonly address: string;
} | {
  readonly type: "lock";
  readonly operation: string;
  readonly lockTs: bigint;
  readonly locks: number;
  readonly state: "alive" | "committed" | "rolled-back" | "released" | "mismatch" | "missing";
  readonly action: "wait" | "resolve" | "release";
  readonly waitMs: number;
} | {
  readonly type: "large-commit";
  readonly startTs: bigint;
  readonly keys: number;
  readonly sizeBytes: number;
} | {
  readonly type: "warning";
  readonly message: string;
  readonly cause?: unknown;
};
export interface ClientOptions {
  readonly apiVersion?: ApiVersionInput | undefined;
  readonly keyspace?: string | undefined;
  readonly dataMode?: "raw" | "txn" | "mixed" | undefined;
  readonly mode?: "raw" | "txn" | "mixed" | undefined;
  readonly timeoutMs?: number | undefined;
  readonly attemptTimeoutMs?: number | undefined;
  readonly longAttemptTimeoutMs?: number | undefined;
  readonly connectTimeoutMs?: number | undefined;
  readonly closeTimeoutMs?: number | undefined;
  readonly waitForPd?: boolean | undefined;
  readonly allowForwarding?: boolean | undefined;
  readonly tsoConcurrency?: number | undefined;
  readonly parallelTimestampRequests?: number | undefined;
  readonly tsoBatchWaitMs?: number | undefined;
  readonly tsoFollowerProxy?: boolean | undefined;
  readonly timestampsThroughFollowers?: boolean | undefined;
  readonly pdTimeoutMs?: number | undefined;
  readonly pdCircuitBreaker?: PdCircuitBreakerOptions | undefined;
  readonly tls?: TlsOptions | undefined;
  readonly addressMap?: Readonly<Record<string, string>> | ReadonlyMap<string, string> | undefined;
  readonly resolveAddress?: ResolveAddress | undefined;
  readonly connectionsPerStore?: number | undefined;
  readonly maxBatchSize?: number | undefined;
  readonly batchPolicy?: "none" | "overload" | "adaptive" | "always" | CustomBatchPolicy | undefined;
  readonly maxBatchWaitMs?: number | undefined;
  readonly batchWaitSize?: number | undefined;
  readonly overloadThreshold?: number | undefined;
  readonly compression?: "none" | "gzip" | undefined;
  readonly maxInFlightRequests?: number | undefined;
  readonly admissionControl?: boolean | undefined;
  readonly maxPendingCalls?: number | undefined;
  readonly regionConcurrency?: number | undefined;
  readonly maxConcurrentParts?: number | undefined;
  readonly regionCacheBytes?: number | undefined;
  readonly regionCacheTtlMs?: number | undefined;
  readonly storeLivenessTimeoutMs?: number | undefined;
  readonly regionsRefreshMs?: number | undefined;
  readonly storesRefreshMs?: number | undefined;
  readonly keepAliveMs?: number | undefined;
  readonly keepAliveTimeoutMs?: number | undefined;
  readonly idleCloseMs?: number | undefined;
  readonly windowBytes?: number | undefined;
  readonly maxResponseBytes?: number | undefined;
  readonly maxKeyBytes?: number | undefined;
  readonly maxEntryBytes?: number | undefined;
  readonly commitBatchBytes?: number | undefined;
  readonly asyncCommitMaxKeys?: number | undefined;
  readonly asyncCommitMaxKeyBytes?: number | undefined;
  readonly asyncCommitWindowMs?: number | undefined;
  readonly maxTransactionTtlMs?: number | undefined;
  readonly lockBackoffMs?: number | undefined;
  readonly resolveLockLiteThreshold?: number | undefined;
  readonly scanPageBytes?: number | undefined;
  readonly zone?: string | undefined;
  readonly labels?: Readonly<Record<string, string>> | undefined;
  readonly isolation?: TransactionIsolation | undefined;
  readonly localLatches?: number | undefined;
  readonly resourceGroup?: string | undefined;
  readonly resourceControl?: boolean | ResourceControlOptions | undefined;
  readonly gcSchedule?: GcScheduleOptions | undefined;
  readonly gc?: GcScheduleOptions | undefined;
  readonly interceptors?: readonly Interceptor[] | undefined;
  readonly tracer?: TracerLike | undefined;
  readonly requestTrace?: RequestTrace | (() => RequestTrace | undefined) | undefined;
  readonly meter?: MeterLike | undefined;
  readonly slowCallMs?: number | undefined;
  readonly hungRequestMs?: number | undefined;
  readonly observe?: Observer | undefined;
  readonly logger?: LoggerLike | undefined;
  readonly revealKeys?: boolean | undefined;
  readonly expectClusterId?: bigint | undefined;
  readonly controlTransport?: Transport2 | ((address: string) => Transport2) | undefined;
  readonly environment?: Environment | undefined;
}
export interface Clock {
  now(): number;
  wallNow(): number;
  timer(ms: number, callback: () => void, options?: {
    readonly background?: boolean;
  }): Timer;
  turn?(callback: () => void): void;
  onCollected?(object: object, callback: () => void): Timer;
  afterLife?(object: object, callback: () => void): Timer;
  pauseFor?<T>(work: Promise<T>): Promise<T>;
}
export interface CloseOptions {
  readonly timeoutMs?: number | undefined;
}
export interface Codec<T> {
  encode(value: T): Uint8Array;
  decode(bytes: Uint8Array): T;
}
export interface Command<I, O> extends CommandInfo<I, O> {
  readonly name: CommandName;
}
export type CommandName = keyof Descriptors;
export interface CommitInfo {
  readonly startTs: Timestamp;
  readonly commitTs: Timestamp | undefined;
  readonly path: CommitPath;
  readonly hasAsyncFallback: boolean;
  readonly hasOnePcFallback: boolean;
  readonly lag: CommitLag | undefined;
  readonly error: unknown;
}
export interface CommitLag {
  readonly firstTs: Timestamp;
  readonly retries: number;
  readonly waitedMs: number;
}
export type CommitPath = "none" | "1pc" | "async" | "2pc";
export interface CommitResult {
  readonly commitTs: Timestamp | undefined;
  readonly path: CommitPath;
}
export interface CommitWaitOptions {
  readonly untilTs: Timestamp;
  readonly timeoutMs?: number | undefined;
}
export interface ConnectOptions extends ClientOptions {
  readonly signal?: AbortSignal | undefined;
  readonly transport?: Transport | TransportFactory | undefined;
}
export interface ContextOptions {
  readonly priority?: "low" | "normal" | "high" | undefined;
  readonly resourceGroup?: string | undefined;
  readonly resourceGroupTag?: Uint8Array | ResourceTagger | undefined;
  readonly requestSource?: string | undefined;
}
export interface CoprocessorRange {
  readonly start: Uint8Array;
  readonly end: Uint8Array;
}
export type CoprocessorReply = CoprocessorResponse;
export interface CoprocessorRequest<K extends KeyCodec<unknown> = ByteKeys> {
  readonly version: string;
  readonly ranges: Iterable<ViewRange<K>>;
  readonly data: Uint8Array | ((ranges: readonly CoprocessorRange[]) => Uint8Array);
}
export interface CoprocessorResponse {
  readonly ranges: readonly CoprocessorRange[];
  readonly data: Uint8Array;
}
export type CountOf<V> = Extract<ValueOf<V>, bigint | number>;
export interface CustomBatchPolicy {
  readonly strategy: "interval" | "probability";
  readonly threshold?: number | undefined;
  readonly weight?: number | undefined;
  readonly maxInterval?: number | undefined;
  readonly roundSizeUpAt?: number | undefined;
}
export declare class DeadlockError extends TikvError<"deadlock"> {
  readonly key: Uint8Array;
  readonly lockTs: Timestamp;
  readonly deadlockKey: Uint8Array;
  readonly deadlockKeyHash: bigint;
  readonly waitChain: readonly DeadlockWait[];
  constructor(message: string, options: DeadlockErrorOptions);
}
export interface DeadlockErrorOptions extends TikvErrorOptions {
  readonly key: Uint8Array;
  readonly lockTs: Timestamp;
  readonly deadlockKey: Uint8Array;
  readonly deadlockKeyHash: bigint;
  readonly waitChain: readonly DeadlockWait[];
}
export interface DeadlockWait {
  readonly startTs: Timestamp;
  readonly waitsForTs: Timestamp;
  readonly key: Uint8Array;
  readonly resourceGroupTag: Uint8Array;
}
export interface DeleteRangeOptions extends DestroyRangeOptions {
  readonly notifyOnly?: boolean | undefined;
}
export interface DeletedRange {
  readonly regions: number;
}
export interface DestroyRangeOptions extends CallOptions {
  readonly timeoutMs?: number | undefined;
  readonly concurrency?: number | undefined;
  readonly ignoreBackups?: boolean | undefined;
}
export interface DestroyedRange extends DeletedRange {
  readonly stores: number;
}
export interface DialTarget {
  readonly host: string;
  readonly port: number;
  readonly serverName?: string | undefined;
}
export interface EmbeddedCluster {
  connectOptions(): {
    readonly pd: readonly string[];
    readonly transport: Transport;
    readonly environment: Environment;
    readonly apiVersion: ApiVersionInput;
    readonly mode?: "raw" | "txn" | undefined;
  };
}
export interface Entry<K = Uint8Array, V = Uint8Array> {
  readonly key: K;
  readonly value: V;
}
export interface Environment {
  readonly clock: Clock;
  readonly random: Random;
}
export interface ErrorContext {
  readonly operation?: string | undefined;
  readonly method?: string | undefined;
  readonly attempts?: number | undefined;
  readonly transactionAttempts?: number | undefined;
  readonly elapsedMs?: number | undefined;
  readonly regionId?: bigint | undefined;
  readonly storeId?: bigint | undefined;
  readonly address?: string | undefined;
  readonly waits?: readonly RetryCause[] | undefined;
  readonly causes?: readonly RetryCause[] | undefined;
  readonly requests?: readonly StoreTimes[] | undefined;
  readonly steps?: StepTimes | undefined;
}
export type ErrorKind =
  | "closed"
  | "misuse"
  | "unsupported"
  | "codec"
  | "too-large"
  | "keyspace-not-found"
  | "cluster-mismatch"
  | "mixed-mode"
  | "tls"
  | "timeout"
  | "connection"
  | "region-unavailable"
  | "server-busy"
  | "overloaded"
  | "write-conflict"
  | "deadlock"
  | "lock-wait-timeout"
  | "txn-aborted"
  | "snapshot-too-old"
  | "key-exists"
  | "assertion-failed"
  | "undetermined"
  | "protocol"
  | "server";
export interface FlashbackOptions extends CancelFlashbackOptions {
  readonly to: Timestamp;
  readonly cursor?: string | undefined;
  readonly onProgress?: ((progress: FlashbackProgress) => void) | undefined;
}
export interface FlashbackProgress {
  readonly step: "close" | "restore";
  readonly regions: number;
  readonly cursor: string | undefined;
}
export interface FlashbackResult {
  readonly regions: number;
  readonly beforeTs: Timestamp;
}
export interface GcBarrierHandle extends AsyncDisposable {
  readonly ts: Timestamp;
  readonly name: string;
  readonly signal: AbortSignal;
  advance(ts: Timestamp): void;
  detach(options?: CallOptions): Promise<void>;
  release(options?: CallOptions): Promise<void>;
}
export interface GcBarrierOptions extends CallOptions {
  readonly ts?: Timestamp | undefined;
  readonly name?: string | undefined;
  readonly ttlMs?: number | undefined;
}
export type GcKeep = GcRetention;
export interface GcOptions extends CallOptions {
  readonly timeoutMs?: number | undefined;
  readonly waitMs?: number | undefined;
  readonly concurrency?: number | undefined;
  readonly onProgress?: ((progress: GcProgress) => void) | undefined;
}
export interface GcProgress {
  readonly step: "wait" | "locks" | "done";
  readonly safePoint: Timestamp;
  readonly locks: number;
  readonly regions: number;
}
export interface GcResult {
  readonly safePoint: Timestamp;
  readonly blocker: string | undefined;
  readonly isBlockedByClock?: true;
  readonly locks: number;
  readonly regions: number;
}
export interface GcRetention {
  readonly keepMs: number;
}
export interface GcScheduleOptions {
  readonly keepMs: number;
  readonly everyMs?: number | undefined;
  readonly waitMs?: number | undefined;
}
export interface Health {
  readonly pd: {
    readonly isReachable: boolean;
    readonly leader: string | undefined;
    readonly members: number;
    readonly error: unknown;
  };
  readonly stores: readonly StoreHealth[];
  readonly cachedRegions: number;
  readonly cachedRegionBytes: number;
}
export type HeldHistory = GcBarrierHandle;
export type HoldHistoryOptions = GcBarrierOptions;
export interface InsertOptions {
  readonly lazy?: boolean | undefined;
}
export interface InstrumentOptions {
  description?: string;
  unit?: string;
  advice?: {
    explicitBucketBoundaries?: number[];
  };
}
export interface InterceptedCall {
  readonly method: string;
  readonly attempt: number;
  readonly operation: string;
  readonly store?: {
    readonly id?: bigint | undefined;
    readonly address: string;
  } | undefined;
  readonly regionId?: bigint | undefined;
  readonly request: unknown;
  readonly signal?: AbortSignal | undefined;
}
export type Interceptor = (
  call: InterceptedCall,
  next: (call: InterceptedCall) => Promise<unknown>,
) => Promise<unknown>;
export type IsolationLevel = ReadIsolation;
export type KeyArgument<K> = K | (K extends Uint8Array ? KeyInput : never);
export interface KeyCodec<T> extends Codec<T> {
  readonly ordered: boolean;
}
export declare class KeyExistsError extends TikvError<"key-exists"> {
  readonly key: Uint8Array;
  readonly value: Uint8Array | undefined;
  constructor(message: string, options: KeyExistsErrorOptions);
}
export interface KeyExistsErrorOptions extends TikvErrorOptions {
  readonly key: Uint8Array;
  readonly value?: Uint8Array | undefined;
}
export interface KeyHistory {
  readonly versions: readonly KeyVersion[];
  readonly lock: KeyLock | undefined;
}
export type KeyIn<K> = KeyArgument<ValueOf<K>>;
export type KeyInput = Uint8Array | string;
export interface KeyLock {
  readonly kind: "put" | "delete" | "lock" | "pessimistic" | "shared";
  readonly startTs: Timestamp;
  readonly primary: Uint8Array;
  readonly value: Uint8Array | undefined;
}
export declare class KeyMap<V> implements ReadonlyKeyMap<V> {
  constructor(entries?: Iterable<readonly [KeyInput, V]>);
  get size(): number;
  get(key: KeyInput): V | undefined;
  has(key: KeyInput): boolean;
  set(key: KeyInput, value: V): this;
  add(key: KeyInput, value: V): boolean;
  replace(key: KeyInput, value: V): boolean;
  reserve(count: number): this;
  delete(key: KeyInput): boolean;
  clear(): void;
  mapValues<T>(mapValue: (value: V) => T): KeyMap<T>;
  mapDefined<T>(mapValue: (value: V) => T | undefined): KeyMap<T>;
  keys(): IterableIterator<Uint8Array>;
  values(): IterableIterator<V>;
  entries(): IterableIterator<[Uint8Array, V]>;
  forEach(callback: (value: V, key: Uint8Array, map: ReadonlyKeyMap<V>) => void): void;
  [Symbol.iterator](): IterableIterator<[Uint8Array, V]>;
  toJSON(): unknown[];
  get [Symbol.toStringTag](): string;
}
export type KeyOut<K> = ValueOf<K>;
export interface KeyRange {
  readonly start: Uint8Array;
  readonly end: Uint8Array;
}
export declare class KeySet implements Iterable<Uint8Array> {
  constructor(keys?: Iterable<KeyInput>);
  get size(): number;
  has(key: KeyInput): boolean;
  add(key: KeyInput): this;
  tryAdd(key: KeyInput): boolean;
  reserve(count: number): this;
  delete(key: KeyInput): boolean;
  clear(): void;
  values(): IterableIterator<Uint8Array>;
  [Symbol.iterator](): IterableIterator<Uint8Array>;
  toJSON(): unknown[];
  get [Symbol.toStringTag](): string;
}
export interface KeyVersion {
  readonly kind: "put" | "delete" | "lock" | "rollback";
  readonly startTs: Timestamp;
  readonly commitTs: Timestamp | undefined;
  readonly value: Uint8Array | undefined;
}
export declare const Kv: RpcCommands;
export type Liveness = "reachable" | "unreachable" | "unknown";
export interface LoadOptions extends PutOptions {
  readonly onProgress?: ((progress: LoadProgress) => void) | undefined;
}
export interface LoadProgress {
  readonly entries: number;
  readonly bytes: number;
}
export interface LockOptions extends CallOptions {
  readonly waitMs?: number | undefined;
  readonly shared?: boolean | undefined;
}
export type LockScanOptions<K = never> = ScanForUpdateOptions<K>;
export declare class LockWaitTimeoutError extends TikvError<"lock-wait-timeout"> {
  readonly key: Uint8Array;
  readonly lockTs: Timestamp;
  constructor(message: string, options: LockWaitTimeoutErrorOptions);
}
export interface LockWaitTimeoutErrorOptions extends TikvErrorOptions {
  readonly key: Uint8Array;
  readonly lockTs: Timestamp;
}
export interface Locks {
  waiting(): readonly ResolvingLock[];
  outcome(txn: {
    readonly startTs: Timestamp;
    readonly primary: KeyInput;
  }, options?: CallOptions): Promise<WriteOutcome>;
  endOf(txn: {
    readonly startTs: Timestamp;
    readonly primary: KeyInput;
  }, options?: CallOptions): Promise<WriteOutcome>;
  resolve(locks: Iterable<LockInfo>, options?: ResolveLocksOptions): Promise<ResolvedLocks>;
  scan(range: RangeInput, options?: ScanLocksOptions): AsyncGenerator<LockInfo, void, undefined>;
}
export interface LoggerLike {
  debug(message: string, ...details: unknown[]): unknown;
  info(message: string, ...details: unknown[]): unknown;
  warn(message: string, ...details: unknown[]): unknown;
  error(message: string, ...details: unknown[]): unknown;
}
export interface MeterLike {
  createHistogram(name: string, options?: InstrumentOptions): {
    record(value: number, attributes?: Record<string, SpanValue>): void;
  };
  createCounter(name: string, options?: InstrumentOptions): {
    add(value: number, attributes?: Record<string, SpanValue>): void;
  };
  createGauge?(name: string, options?: InstrumentOptions): {
    record(value: number, attributes?: Record<string, SpanValue>): void;
  };
}
export type Observer = (event: ClientEvent) => void;
export declare class Pd {
  readonly keyspaces: PdKeyspaces;
  readonly config: PdConfig;
  readonly safePoints: PdGc;
  readonly gc: PdGc;
  readonly placement: PdPlacement;
  readonly labels: PdLabels;
  readonly resourceGroups: PdResourceGroups;
  readonly storage: PdStorage;
  private constructor();
  static connect(endpoints: string | readonly string[], options?: PdOptions): Promise<Pd>;
  get clusterId(): bigint;
  get isClosed(): boolean;
  with(view: {
    readonly keys: ApiKeyCodec;
  }): Pd;
  updateOptions(options: PdDynamicOptions): void;
  hasTransactionalKeys(region: PdRegion): Promise<boolean | undefined>;
  timestamp(options?: CallOptions): Promise<Timestamp>;
  minTimestamp(options?: CallOptions): Promise<Timestamp>;
  externalTimestamp(options?: CallOptions): Promise<Timestamp>;
  setExternalTimestamp(timestamp: Timestamp, options?: CallOptions): Promise<void>;
  members(options?: CallOptions): Promise<readonly PdMember[]>;
  clusterInfo(options?: CallOptions): Promise<PdClusterInfo>;
  region(key: KeyInput, options?: PdRegionOptions): Promise<PdRegion | undefined>;
  previousRegion(key: KeyInput, options?: CallOptions): Promise<PdRegion | undefined>;
  regionById(id: RegionId, options?: CallOptions): Promise<PdRegion | undefined>;
  regions(range: RangeInput | readonly RangeInput[], options?: PdRegionsOptions): AsyncIterable<PdRegion>;
  store(id: StoreId, options?: CallOptions): Promise<PdStore | undefined>;
  stores(options?: PdStoresOptions): Promise<PdStore[]>;
  splitRegions(keys: readonly KeyInput[], options?: PdSplitOptions): Promise<PdSplit>;
  split(keys: readonly KeyInput[], options?: PdSplitOptions): Promise<PdSplit>;
  scatterRegions(ids: readonly RegionId[], options?: PdScatterOptions): Promise<PdScatter>;
  scatter(ids: readonly RegionId[], options?: PdScatterOptions): Promise<PdScatter>;
  operator(regionId: RegionId, options?: CallOptions): Promise<PdOperator | undefined>;
  hotRegions(kind: "read" | "write", options?: CallOptions): Promise<PdHotRegion[]>;
  mergeRegions(source: RegionId, target: RegionId, options?: CallOptions): Promise<void>;
  transferLeader(regionId: RegionId, storeId: StoreId, options?: CallOptions): Promise<void>;
  moveLeader(regionId: RegionId, storeId: StoreId, options?: CallOptions): Promise<void>;
  http(method: string, path: string, options?: PdHttpOptions): Promise<unknown>;
  close(): Promise<void>;
  [Symbol.asyncDispose](): Promise<void>;
  meta(keyCodec?: ApiKeyCodec): PdMeta;
  timestampWithin(operation: Operation): Promise<Timestamp>;
  get time(): ClusterTime;
  txnSafePointWithin(operation: Operation): Promise<SnapshotBound>;
  createBudgets(): ResourceGroupsController;
  get gcSteps(): ScopedGcClient;
}
export interface PdCircuitBreakerOptions {
  readonly errorPercent: number;
  readonly windowMs?: number | undefined;
  readonly minCallsPerSecond?: number | undefined;
  readonly coolDownMs?: number | undefined;
  readonly probes?: number | undefined;
}
export interface PipelinedOptions {
  readonly flushBytes?: number | undefined;
  readonly flushConcurrency?: number | undefined;
  readonly resolveConcurrency?: number | undefined;
  readonly writeThrottleRatio?: number | undefined;
}
export interface Plan<O, A> {
  retryRegionErrors(): Plan<O, A>;
  concurrency(parts: number): Plan<O, A>;
  merge<B>(initial: B, step: (result: B, response: O) => B): Plan<O, B>;
  run(options?: CallOptions): Promise<A>;
}
export interface PlanStart<I, O> {
  toRegionsOf(range: RangeInput, bodyOf: (range: KeyRange) => Partial<I>): Plan<O, O[]>;
  toKeys(keys: Iterable<KeyInput>, bodyOf: (keys: readonly Uint8Array[]) => Partial<I>): Plan<O, O[]>;
  toStores(): Plan<O, O[]>;
}
export interface PlannedWrite {
  readonly key: Uint8Array;
  readonly value: Uint8Array | undefined;
  readonly isInsert: boolean;
  readonly isLocked: boolean;
}
export interface PoolStats {
  readonly polls: number;
  readonly wallMs: number;
  readonly queueMs: number;
  readonly maxQueueMs: number;
  readonly cpuMs: number;
}
export type PoolTally = PoolStats;
export type PrefixIn<K> = Extract<ViewRange<K>, {
  readonly prefix: unknown;
}>["prefix"];
export interface PrefixInput<P = KeyInput> {
  readonly prefix: P;
  readonly start?: never;
  readonly end?: never;
}
export interface PrefixKeyCodec<T, P = T> extends KeyCodec<T> {
  rangeOfPrefix(prefix: P): KeyRange;
}
export type PrefixOf<C> = C extends {
  rangeOfPrefix(prefix: infer P): KeyRange;
} ? P
  : never;
export type PutEntry<K, V> = readonly [key: KeyIn<K>, value: ValueIn<V>] | {
  readonly key: KeyIn<K>;
  readonly value: ValueIn<V>;
  readonly ttlSeconds?: number | undefined;
};
export interface PutOptions extends CallOptions {
  readonly ttlSeconds?: number | undefined;
}
export interface Random {
  next(): number;
}
export interface RangeChecksum {
  readonly checksum: bigint;
  readonly keys: number;
  readonly bytes: number;
  readonly ts: Timestamp;
}
export interface RangeChecksumOptions extends CallOptions {
  readonly timeoutMs?: number | undefined;
  readonly ts?: Timestamp | undefined;
}
export type RangeInput = PrefixInput | BoundsInput;
export interface RangeProgress {
  readonly regions: number;
  readonly tasks: number;
  readonly keys: number;
  readonly bytes: number;
  readonly elapsedMs: number;
  readonly cursor: string | undefined;
  readonly totalRegions: number | undefined;
  readonly remainingMs: number | undefined;
}
export interface RangeRunOptions extends CallOptions {
  readonly timeoutMs?: number | undefined;
  readonly concurrency?: number | undefined;
  readonly regionsPerTask?: number | undefined;
  readonly byBuckets?: boolean | undefined;
  readonly cursor?: string | undefined;
  readonly countsRegions?: boolean | undefined;
  readonly onProgress?: ((progress: RangeProgress) => void) | undefined;
}
export interface RangeStats {
  readonly keys?: number | undefined;
  readonly bytes?: number | undefined;
}
export type RangeTally = RangeStats;
export interface RangeTask {
  readonly range: KeyRange;
  readonly regions: number;
  readonly signal: AbortSignal;
  count(done: RangeStats): void;
}
export interface Ranges {
  run(
    range: RangeInput,
    work: (task: RangeTask) => Promise<unknown> | unknown,
    options?: RangeRunOptions,
  ): Promise<RangeProgress>;
  unsafeDestroy(range: RangeInput, options?: DestroyRangeOptions): Promise<DestroyedRange>;
  destroy(range: RangeInput, options?: DestroyRangeOptions): Promise<DestroyedRange>;
  delete(range: RangeInput, options?: DeleteRangeOptions): Promise<DeletedRange>;
  split(range: RangeInput, into: SplitTarget, options?: SplitRangeOptions): Promise<SplitRange>;
  scatter(range: RangeInput, options?: ScatterRangeOptions): Promise<ScatteredRange>;
  checksum(range: RangeInput, options?: RangeChecksumOptions): Promise<RangeChecksum>;
  flashback(range: RangeInput, options: FlashbackOptions): Promise<FlashbackResult>;
  cancelFlashback(range: RangeInput, options?: CancelFlashbackOptions): Promise<CancelFlashbackResult>;
  reopen(range: RangeInput, options?: CancelFlashbackOptions): Promise<CancelFlashbackResult>;
}
export interface Raw<K extends KeyCodec<unknown> = ByteKeys, V extends Codec<unknown> = ByteValues>
  extends RawView<K, V> {
  atomic(): AtomicRaw<K, V>;
  sub<K2 extends KeyCodec<unknown> = K, V2 extends Codec<unknown> = V>(
    prefix: KeyInput,
    codecs?: ViewCodecs<K2, V2>,
  ): Raw<K2, V2>;
  with(options: ViewOptions): Raw<K, V>;
  columnFamily(name: string): Raw<K, V>;
  coprocessor(
    plugin: string,
    request: CoprocessorRequest<K>,
    options?: CallOptions,
  ): Promise<CoprocessorResponse[]>;
}
export type RawChecksum = RawRangeChecksum;
export type RawRange<K> = ViewRange<K>;
export interface RawRangeChecksum {
  readonly checksum: bigint;
  readonly keys: number;
  readonly bytes: number;
  readonly totalKeys: bigint;
  readonly totalBytes: bigint;
}
export interface RawView<K extends KeyCodec<unknown> = ByteKeys, V extends Codec<unknown> = ByteValues> {
  get(key: KeyIn<K>, options?: CallOptions): Promise<ValueOut<V> | undefined>;
  has(key: KeyIn<K>, options?: CallOptions): Promise<boolean>;
  put(key: KeyIn<K>, value: ValueIn<V>, options?: PutOptions): Promise<void>;
  delete(key: KeyIn<K>, options?: CallOptions): Promise<void>;
  batchGet(keys: Iterable<KeyIn<K>>, options?: CallOptions): Promise<ReadonlyKeyMap<ValueOut<V>, KeyOut<K>>>;
  batchPut(entries: Iterable<PutEntry<K, V>>, options?: PutOptions): Promise<void>;
  load(
    entries: AsyncIterable<PutEntry<K, V>> | Iterable<PutEntry<K, V>>,
    options?: LoadOptions,
  ): Promise<LoadProgress>;
  batchDelete(keys: Iterable<KeyIn<K>>, options?: CallOptions): Promise<void>;
  deleteRange(range: ViewRange<K>, options?: CallOptions): Promise<void>;
  deletePrefix(prefix: PrefixIn<K>, options?: CallOptions): Promise<void>;
  scan(range: ViewRange<K>, options?: ScanOptions<KeyIn<K>>): ScanResult<Entry<KeyOut<K>, ValueOut<V>>>;
  scanKeys(range: ViewRange<K>, options?: ScanOptions<KeyIn<K>>): ScanResult<KeyOut<K>>;
  count(range: ViewRange<K>, options?: CallOptions): Promise<number>;
  batchScan(
    ranges: Iterable<ViewRange<K>>,
    options: BatchScanOptions,
  ): Promise<Entry<KeyOut<K>, ValueOut<V>>[][]>;
  batchScanKeys(ranges: Iterable<ViewRange<K>>, options: BatchScanOptions): Promise<KeyOut<K>[][]>;
  checksum(range: ViewRange<K>, options?: CallOptions): Promise<RawRangeChecksum>;
  ttl(key: KeyIn<K>, options?: CallOptions): Promise<number | undefined>;
}
export declare class ReadDetails {
  get requests(): ReadonlyMap<string, RequestStats>;
  get waits(): ReadonlyMap<string, RetryCause>;
  get cacheHits(): number;
  get locks(): number;
  get lockMs(): number;
  get scan(): ScanStats;
  get time(): TimeStats;
  get pool(): PoolStats;
  get replicas(): ReplicaStats;
  get units(): UnitStats;
  get traffic(): TrafficStats;
  merge(other: ReadDetails): void;
  toJSON(): Record<string, unknown>;
  toString(): string;
  addReply(name: string, { attempts, durationMs, reply: response }: {
    readonly attempts: number;
    readonly durationMs: number;
    readonly reply: (Partial<DetailedResponse> & MeasuredResponse) | undefined;
  }): void;
  addWaits(operation: Operation): void;
  readonly addAnswer: (response: ServedRead) => void;
  addUnits(units: UnitStats): void;
  addTraffic(traffic: TrafficStats): void;
  addLocks(count: number, durationMs: number): void;
  addCacheHits(count: number): void;
}
export type ReadIsolation = "snapshot" | "read-committed" | "read-committed-check-ts";
export interface ReadLockOptions extends CallOptions {
  readonly waitMs?: number | undefined;
  readonly onlyIfExists?: boolean | undefined;
  readonly skipLocked?: boolean | undefined;
}
export type ReadScanOptions<K = never> = ScanOptions<K>;
export interface Reader<K extends KeyCodec<unknown> = ByteKeys, V extends Codec<unknown> = ByteValues> {
  get(key: KeyIn<K>, options?: CallOptions): Promise<ValueOut<V> | undefined>;
  has(key: KeyIn<K>, options?: CallOptions): Promise<boolean>;
  batchGet(keys: Iterable<KeyIn<K>>, options?: CallOptions): Promise<ReadonlyKeyMap<ValueOut<V>, KeyOut<K>>>;
  scan(range: ViewRange<K>, options?: ReadScanOptions<KeyIn<K>>): ScanResult<Entry<KeyOut<K>, ValueOut<V>>>;
  scanKeys(range: ViewRange<K>, options?: ReadScanOptions<KeyIn<K>>): ScanResult<KeyOut<K>>;
  count(range: ViewRange<K>, options?: CallOptions): Promise<number>;
  sub<K2 extends KeyCodec<unknown> = K, V2 extends Codec<unknown> = V>(
    prefix: KeyInput,
    codecs?: ViewCodecs<K2, V2>,
  ): Reader<K2, V2>;
}
export interface ReaderLike<K extends KeyCodec<unknown> = ByteKeys, V extends Codec<unknown> = ByteValues>
  extends Pick<Reader<K, V>, "get" | "has" | "batchGet" | "scan" | "scanKeys"> {
  count?(range: ViewRange<K>, options?: CallOptions): Promise<number>;
  sub<K2 extends KeyCodec<unknown> = K, V2 extends Codec<unknown> = V>(
    prefix: KeyInput,
    codecs?: ViewCodecs<K2, V2>,
  ): ReaderLike<K2, V2>;
}
export interface ReadonlyKeyMap<V, K = Uint8Array, A = KeyArgument<K>> extends Iterable<[K, V]> {
  readonly size: number;
  get(key: A): V | undefined;
  has(key: A): boolean;
  keys(): IterableIterator<K>;
  values(): IterableIterator<V>;
  entries(): IterableIterator<[K, V]>;
  forEach(callback: (value: V, key: K, map: ReadonlyKeyMap<V, K, A>) => void): void;
  [Symbol.iterator](): IterableIterator<[K, V]>;
}
export type RegionId = bigint;
export type ReopenRangeOptions = CancelFlashbackOptions;
export type ReopenedRange = CancelFlashbackResult;
export type ReplicaRead = "leader" | "follower" | "any" | "mixed" | "prefer-leader" | "learner" | "closest";
export interface ReplicaReadOptions {
  readonly replicaRead?: ReplicaRead | ((keys: number) => ReplicaRead) | undefined;
  readonly matchLabels?: Readonly<Record<string, string>> | undefined;
  readonly matchStores?: readonly bigint[] | undefined;
  readonly busyThresholdMs?: number | undefined;
}
export interface ReplicaStats {
  readonly leaders: number;
  readonly followers: number;
  readonly staleHits: number;
  readonly staleMisses: number;
}
export type ReplicaTally = ReplicaStats;
export type RequestLog = "requests" | "reads" | "writes" | "immediately";
export interface RequestStats {
  readonly count: number;
  readonly totalMs: number;
}
export type RequestTally = RequestStats;
export interface RequestTrace {
  readonly id?: string | Uint8Array | undefined;
  readonly log?: readonly RequestLog[] | undefined;
}
export type ResolveAddress = (address: string, about: {
  readonly kind: "pd" | "store";
}) => string | DialTarget | undefined | Promise<string | DialTarget | undefined>;
export interface ResolveLocksOptions extends CallOptions {
  readonly readTs?: Timestamp | undefined;
  readonly lite?: boolean | undefined;
  readonly onlyThese?: boolean | undefined;
  readonly requestSource?: string | undefined;
}
export interface ResolvedLocks {
  readonly waitMs: number;
  readonly ignored: readonly Timestamp[];
  readonly readThrough: readonly Timestamp[];
}
export interface ResolvingLock {
  readonly callerTs: Timestamp;
  readonly lockTs: Timestamp;
  readonly key: Uint8Array;
  readonly primary: Uint8Array;
}
export interface ResourceControlOptions {
  readonly version2?: Partial<Version2Weights> | undefined;
}
export type ResourceTagger = (request: TaggedRequest) => Uint8Array | undefined;
export type RetryAdvice = "never" | "call" | "transaction";
export interface RetryCause {
  readonly reason: string;
  readonly count: number;
  readonly waitedMs: number;
}
export declare const Rpc: RpcCommands;
export type Savepoint = BufferCheckpoint;
export interface ScanForUpdateOptions<K = never> extends CallOptions {
  readonly limit: number;
  readonly reverse?: boolean | undefined;
  readonly after?: K | undefined;
  readonly waitMs?: number | undefined;
  readonly skipLocked?: boolean | undefined;
}
export interface ScanLocksOptions extends CallOptions {
  readonly maxTs?: Timestamp | undefined;
}
export interface ScanOptions<K = never> extends CallOptions {
  readonly limit?: number | undefined;
  readonly reverse?: boolean | undefined;
  readonly after?: K | undefined;
  readonly cursor?: string | null | undefined;
  readonly batchSize?: number | undefined;
}
export interface ScanPage<T> {
  readonly items: T[];
  readonly cursor: string | undefined;
}
export declare class ScanResult<T> implements AsyncIterable<T> {
  constructor(
    start: (timing: "ahead" | "on-demand") => AsyncGenerator<readonly T[], void, undefined>,
    parts?: {
      readonly readPage?: (() => Promise<ScanPage<T>>) | undefined;
      readonly readAll?: (() => Promise<T[]>) | undefined;
      readonly run?: (<R>(work: () => Promise<R>) => Promise<R>) | undefined;
    },
  );
  [Symbol.asyncIterator](): AsyncIterableIterator<T>;
  pages(): AsyncGenerator<readonly T[], void, undefined>;
  toArray(): Promise<T[]>;
  toPage(): Promise<ScanPage<T>>;
  mapPages<U>(change: (page: readonly T[]) => readonly U[] | Promise<readonly U[]>): ScanResult<U>;
}
export interface ScanStats {
  readonly processedVersions: bigint;
  readonly processedBytes: bigint;
  readonly totalVersions: bigint;
  readonly blockReads: bigint;
  readonly blockReadBytes: bigint;
  readonly blockCacheHits: bigint;
  readonly skippedKeys: bigint;
  readonly skippedDeletes: bigint;
}
export type ScanTally = ScanStats;
export interface ScatterRangeOptions extends CallOptions {
  readonly timeoutMs?: number | undefined;
}
export interface ScatteredRange {
  readonly regions: number;
  readonly failedRegionIds: readonly RegionId[];
}
export interface SlowestRequest {
  readonly ms: number;
  readonly regionId: bigint;
  readonly storeId: bigint;
}
export interface Snapshot<K extends KeyCodec<unknown> = ByteKeys, V extends Codec<unknown> = ByteValues>
  extends Reader<K, V> {
  readonly ts: Timestamp;
  getVersioned(key: KeyIn<K>, options?: CallOptions): Promise<VersionedValue<ValueOut<V>> | undefined>;
  batchGetVersioned(
    keys: Iterable<KeyIn<K>>,
    options?: CallOptions,
  ): Promise<ReadonlyKeyMap<VersionedValue<ValueOut<V>>, KeyOut<K>>>;
  scan(
    range: ViewRange<K>,
    options?: SnapshotScanOptions<KeyIn<K>>,
  ): ScanResult<Entry<KeyOut<K>, ValueOut<V>>>;
  scanKeys(range: ViewRange<K>, options?: SnapshotScanOptions<KeyIn<K>>): ScanResult<KeyOut<K>>;
  sub<K2 extends KeyCodec<unknown> = K, V2 extends Codec<unknown> = V>(
    prefix: KeyInput,
    codecs?: ViewCodecs<K2, V2>,
  ): Snapshot<K2, V2>;
  with(options: CallOptions): Snapshot<K, V>;
  at(ts: Timestamp): Snapshot<K, V>;
}
export interface SnapshotOptions extends CallOptions, ReplicaReadOptions, ContextOptions {
  readonly ts?: Timestamp | "latest" | undefined;
  readonly staleMs?: number | undefined;
  readonly maxStaleMs?: number | undefined;
  readonly staleRead?: boolean | undefined;
  readonly isolation?: ReadIsolation | undefined;
  readonly fillCache?: boolean | undefined;
  readonly taskId?: bigint | undefined;
  readonly firstAttemptTimeoutMs?: number | undefined;
  readonly cacheBytes?: number | undefined;
  readonly details?: ReadDetails | undefined;
}
export interface SnapshotScanOptions<K = never> extends ReadScanOptions<K> {
  readonly sampleStep?: number | undefined;
}
export declare class SnapshotTooOldError extends TikvError<"snapshot-too-old"> {
  readonly ts: Timestamp;
  readonly safePoint: Timestamp;
  constructor(message: string, options: SnapshotTooOldErrorOptions);
}
export interface SnapshotTooOldErrorOptions extends TikvErrorOptions {
  readonly ts: Timestamp;
  readonly safePoint: Timestamp;
}
export interface SpanLike {
  setAttribute(name: string, value: SpanValue): unknown;
  addEvent?(name: string, attributes?: Record<string, SpanValue>, time?: number): unknown;
  recordException?(error: Error): unknown;
  setStatus?(status: {
    code: number;
    message?: string;
  }): unknown;
  end(time?: number): void;
  isRecording?(): boolean;
  spanContext?(): {
    readonly traceId: string;
  };
}
export interface SpanStart {
  kind?: number;
  attributes?: Record<string, SpanValue>;
  startTime?: number;
}
export type SpanValue = string | number | boolean;
export interface SplitRange extends ScatteredRange {
  readonly boundaries: readonly Uint8Array[];
  readonly borders: readonly Uint8Array[];
}
export interface SplitRangeOptions extends ScatterRangeOptions {
  readonly scatter?: boolean | undefined;
}
export type SplitTarget = {
  readonly regions: number;
  readonly regionBytes?: undefined;
} | {
  readonly regionBytes: number;
  readonly regions?: undefined;
};
export interface StatementOptions {
  readonly current?: boolean | undefined;
  readonly maxRuns?: number | undefined;
  readonly waitMs?: number | undefined;
}
export interface StepStats {
  readonly count: number;
  readonly totalMs: number;
}
export type StepTally = StepStats;
export type StepTimes = {
  readonly [S in CallStep]?: number;
};
export interface StoreHealth {
  readonly id: StoreId;
  readonly address: string;
  readonly state: string;
  readonly liveness: Liveness;
}
export type StoreId = bigint;
export interface StoreTimes {
  readonly method: string;
  readonly storeId?: bigint | undefined;
  readonly address: string;
  readonly regionId?: bigint | undefined;
  readonly count: number;
  readonly errors: number;
  readonly totalMs: number;
  readonly queueMs: number;
  readonly connectMs: number;
  readonly storeMs: number;
}
export interface Swap<V> {
  readonly expect: ValueIn<V> | null;
  readonly value: ValueIn<V>;
  readonly ttlSeconds?: number | undefined;
}
export interface SwapResult<V> {
  readonly swapped: boolean;
  readonly previous: ValueOut<V> | undefined;
}
export interface TaggedRequest {
  readonly method: string;
  readonly request: unknown;
}
export declare class TikvError<K extends ErrorKind = ErrorKind> extends Error {
  readonly kind: K;
  readonly retry: RetryAdvice;
  readonly context: ErrorContext;
  constructor(kind: K, message: string, options?: TikvErrorOptions);
  toJSON(): Record<string, unknown>;
  static is(value: unknown): value is AnyTikvError;
}
export interface TikvErrorOptions {
  readonly cause?: unknown;
  readonly context?: ErrorContext | undefined;
}
export interface TimeStats {
  readonly waitMs: number;
  readonly processMs: number;
  readonly kvReadMs: number;
  readonly suspendMs: number;
  readonly snapshotMs: number;
  readonly blockReadMs: number;
  readonly rpcMs: number;
}
export type TimeTally = TimeStats;
export declare class TimeoutError extends TikvError<"timeout"> {
  constructor(message: string, options?: TikvErrorOptions);
}
export interface Timer {
  cancel(): void;
  readonly keepAlive?: ((shouldRef: boolean) => void) | undefined;
}
export type Timestamp = bigint & {
  readonly __brand: "Timestamp";
};
export interface TlsMaterial {
  readonly ca?: string | Uint8Array | undefined;
  readonly cert?: string | Uint8Array | undefined;
  readonly key?: string | Uint8Array | undefined;
}
export interface TlsOptions extends TlsMaterial {
  readonly serverName?: string | undefined;
  readonly reload?: (() => TlsMaterial | Promise<TlsMaterial>) | undefined;
}
export interface TracerLike {
  startSpan(name: string, options?: SpanStart): SpanLike;
  startActiveSpan?<T>(name: string, options: SpanStart, work: (span: SpanLike) => T): T;
}
export interface TrafficStats {
  readonly sentBytes: number;
  readonly receivedBytes: number;
  readonly otherZoneSentBytes: number;
  readonly otherZoneReceivedBytes: number;
}
export type TrafficTally = TrafficStats;
export interface Transaction<K extends KeyCodec<unknown> = ByteKeys, V extends Codec<unknown> = ByteValues>
  extends Reader<K, V>, AsyncDisposable {
  readonly startTs: Timestamp;
  readonly readTs: Timestamp;
  readonly commitTs: Timestamp | undefined;
  readonly mode: "optimistic" | "pessimistic";
  readonly isolation: TransactionIsolation;
  readonly state: TransactionStateName;
  readonly isReadOnly: boolean;
  readonly memoryBytes: number;
  readonly sizeBytes: number;
  readonly keyCount: number;
  put(key: KeyIn<K>, value: ValueIn<V>): void;
  insert(key: KeyIn<K>, value: ValueIn<V>, options?: InsertOptions): void;
  delete(key: KeyIn<K>): void;
  assertExists(key: KeyIn<K>): void;
  assertNotExists(key: KeyIn<K>): void;
  lock(keys: Iterable<KeyIn<K>>, options?: LockOptions): Promise<void>;
  getForUpdate(key: KeyIn<K>, options?: ReadLockOptions): Promise<ValueOut<V> | undefined>;
  hasForUpdate(key: KeyIn<K>, options?: ReadLockOptions): Promise<boolean>;
  batchGetForUpdate(
    keys: Iterable<KeyIn<K>>,
    options?: ReadLockOptions,
  ): Promise<ReadonlyKeyMap<ValueOut<V>, KeyOut<K>>>;
  scanForUpdate(
    range: ViewRange<K>,
    options: ScanForUpdateOptions<KeyIn<K>>,
  ): Promise<Entry<KeyOut<K>, ValueOut<V>>[]>;
  update(
    key: KeyIn<K>,
    change: (value: ValueOut<V> | undefined) => Changed<V> | Promise<Changed<V>>,
    options?: UpdateOptions,
  ): Promise<ValueOut<V> | undefined>;
  increment(key: KeyIn<K>, by?: CountOf<V>, options?: UpdateOptions): Promise<CountOf<V>>;
  savepoint(): Savepoint;
  rollbackTo(savepoint: Savepoint): void;
  statement<T>(body: (before: Reader<K, V>) => Promise<T> | T, options?: StatementOptions): Promise<T>;
  sub<K2 extends KeyCodec<unknown> = K, V2 extends Codec<unknown> = V>(
    prefix: KeyInput,
    codecs?: ViewCodecs<K2, V2>,
  ): Transaction<K2, V2>;
  unvalidated(): Transaction<K, V>;
  ready(options?: CallOptions): Promise<void>;
  commitAfter(ts: Timestamp, options?: {
    readonly timeoutMs?: number | undefined;
  }): void;
  commit(options?: CallOptions): Promise<CommitResult>;
  rollback(options?: CallOptions): Promise<void>;
}
export declare class TransactionDetails {
  readonly reads: ReadDetails;
  get requests(): ReadonlyMap<string, WriteStats>;
  get steps(): ReadonlyMap<TransactionStep, StepStats>;
  get waits(): ReadonlyMap<string, RetryCause>;
  get locks(): number;
  get resolveMs(): number;
  get time(): TimeStats;
  get units(): UnitStats;
  get traffic(): TrafficStats;
  get writeTime(): WriteTime;
  get attempts(): number;
  get writtenKeys(): number;
  get writtenBytes(): number;
  merge(other: TransactionDetails): void;
  toJSON(): Record<string, unknown>;
  toString(): string;
  addAttempt(): void;
  addMutations(keys: number, bytes: number): void;
  addStep(step: TransactionStep, durationMs: number): void;
  addWaits(operation: Operation): void;
  addUnits(units: UnitStats): void;
  addTraffic(traffic: TrafficStats): void;
  addLocks(count: number, durationMs: number): void;
  beginRequest(name: string, { regionId, storeId, now }: {
    readonly regionId: bigint;
    readonly storeId: bigint;
    readonly now: () => number;
  }): (response: (Partial<DetailedResponse> & MeasuredResponse) | undefined) => void;
}
export type TransactionIsolation = "snapshot" | "serializable";
export interface TransactionOptions extends Omit<BeginOptions, "startTs"> {
  readonly maxAttempts?: number | undefined;
  readonly pessimisticAfter?: number | undefined;
}
export type TransactionStateName = TransactionState["name"];
export type TransactionStep = "begin" | "lock" | "latch" | "commit" | "validate" | "timestamp";
export interface Transport {
  unary(endpoint: Endpoint, path: string, message: Uint8Array, options: WireOptions): Promise<UnaryResponse>;
  stream(endpoint: Endpoint, path: string, handlers: StreamHandlers, options: WireOptions): WireStream;
  http?(endpoint: Endpoint, request: HttpRequest, options: WireOptions): Promise<HttpResponse>;
  connect(endpoint: Endpoint, deadline: Deadline): Promise<void>;
  closeAddress(address: string, version?: number): void;
  mayStall?(address: string): boolean;
  drain?(): void;
  keepsProcessAlive?(): boolean;
  close(): Promise<void>;
  readonly waitsForEnds?: boolean | undefined;
}
export type TransportFactory = (options: Http2TransportOptions) => Transport | Promise<Transport>;
export type TransportMaker = TransportFactory;
export declare class TxnAbortedError extends TikvError<"txn-aborted"> {
  readonly startTs: Timestamp | undefined;
  constructor(message: string, options?: TxnAbortedErrorOptions);
}
export interface TxnAbortedErrorOptions extends TikvErrorOptions {
  readonly startTs?: Timestamp | undefined;
}
export declare class UndeterminedError extends TikvError<"undetermined"> {
  readonly startTs: Timestamp | undefined;
  readonly primary: Uint8Array | undefined;
  constructor(message: string, options?: UndeterminedErrorOptions);
  resolve(options?: CallOptions): Promise<WriteOutcome>;
}
export interface UndeterminedErrorOptions extends TikvErrorOptions {
  readonly startTs?: Timestamp | undefined;
  readonly primary?: Uint8Array | undefined;
  readonly resolve?: ((options?: CallOptions) => Promise<WriteOutcome>) | undefined;
}
export declare class UnfinishedFlashbackError extends UndeterminedError {
  readonly cursor: string;
  constructor(message: string, { startTs, cursor, ...options }: UnfinishedFlashbackErrorOptions);
}
export interface UnfinishedFlashbackErrorOptions extends TikvErrorOptions {
  readonly startTs: Timestamp;
  readonly cursor: string;
}
export interface UnitStats {
  readonly read: number;
  readonly write: number;
  readonly version2: number;
  readonly waitMs: number;
}
export type UnitTally = UnitStats;
export interface UpdateOptions extends CallOptions {
  readonly waitMs?: number | undefined;
}
export declare const VERSION: string;
export type ValueIn<V> =
  | KeyArgument<ValueOf<V>>
  | (V extends {
    readonly schema: StandardSchema<infer I, unknown>;
  } ? I
    : never);
export type ValueOf<C> = C extends Codec<infer T> ? T : never;
export type ValueOut<V> = ValueOf<V>;
export interface VersionedValue<V = Uint8Array> {
  readonly value: V;
  readonly commitTs: Timestamp;
}
export interface ViewCodecs<K, V> {
  readonly key?: K | undefined;
  readonly value?: V | undefined;
}
export interface ViewOptions extends CallOptions {
  readonly columnFamily?: string | undefined;
  readonly ttlSeconds?: number | undefined;
  readonly resourceGroup?: string | undefined;
}
export type ViewRange<K> = PrefixInput<KeyArgument<PrefixOf<K>>> | BoundsInput<KeyArgument<BoundOf<K>>>;
export interface WarmUp {
  readonly regions: number;
  readonly stores: number;
}
export interface WarmUpOptions extends CallOptions {
  readonly ranges?: Iterable<RangeInput> | undefined;
}
export interface WatchOptions<V extends Codec<unknown> = ByteValues> {
  readonly value?: V | undefined;
  readonly signal?: AbortSignal | undefined;
}
export interface WatchedState<V = Uint8Array> {
  readonly ts: Timestamp;
  readonly entries: ReadonlyKeyMap<V>;
  readonly changed: readonly Uint8Array[];
}
export declare class WriteConflictError extends TikvError<"write-conflict"> {
  readonly key: Uint8Array;
  readonly range: {
    readonly start: Uint8Array;
    readonly end: Uint8Array;
  } | undefined;
  readonly startTs: Timestamp;
  readonly conflictTs: Timestamp;
  readonly conflictCommitTs: Timestamp;
  readonly reason: WriteConflictReason;
  constructor(message: string, options: WriteConflictErrorOptions);
}
export interface WriteConflictErrorOptions extends TikvErrorOptions {
  readonly key: Uint8Array;
  readonly range?: {
    readonly start: Uint8Array;
    readonly end: Uint8Array;
  } | undefined;
  readonly startTs: Timestamp;
  readonly conflictTs: Timestamp;
  readonly conflictCommitTs: Timestamp;
  readonly reason: WriteConflictReason;
}
export type WriteConflictReason =
  | "unknown"
  | "optimistic"
  | "pessimistic-retry"
  | "self-rolled-back"
  | "read-committed-check-ts"
  | "lazy-uniqueness-check"
  | "not-locked-key-conflict"
  | "local-latch"
  | "read-validation";
export type WriteFate = WriteOutcome;
export type WriteOutcome = {
  readonly state: "committed";
  readonly commitTs: Timestamp;
} | {
  readonly state: "rolled-back";
} | {
  readonly state: "unknown";
};
export interface WriteStats {
  readonly count: number;
  readonly totalMs: number;
  readonly busyMs: number;
  readonly regions: number;
  readonly slowest: SlowestRequest;
}
export type WriteTally = WriteStats;
export interface WriteTime {
  readonly latchMs: number;
  readonly lockWaitMs: number;
  readonly processMs: number;
  readonly throttleMs: number;
  readonly logMs: number;
  readonly applyMs: number;
  readonly logWaitMs: number;
  readonly logSyncMs: number;
  readonly applyWaitMs: number;
  readonly applyWriteMs: number;
}
export declare function compareBytes(a: Uint8Array, b: Uint8Array): number;
export declare function connect(
  pd: string | readonly string[] | EmbeddedCluster,
  options?: ConnectOptions,
): Promise<Client>;
export declare function keyAfter(key: Uint8Array): Uint8Array;
export declare function logicalOf(timestamp: Timestamp): number;
export declare function physicalMsOf(timestamp: Timestamp): number;
export declare function prefixEnd(prefix: Uint8Array): Uint8Array;
export declare function timestampOf(physicalMs: number | bigint, logical?: number | bigint): Timestamp;
