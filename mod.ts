// SPDX-License-Identifier: Apache-2.0

/**
 * A TiKV client in TypeScript, for Deno, Bun and Node.
 *
 * {@linkcode connect} creates a {@linkcode Client} from PD addresses or an in-process cluster.
 * `client.transaction()` runs a callback in a transaction and retries it on conflict; `client.snapshot()`
 * reads at one timestamp; `client.raw` reads and writes without transactions. Keys and values are bytes or
 * strings, or typed through views with codecs. Failed operations reject with a {@linkcode TikvError}, whose
 * `kind` identifies the failure and whose `retry` says what can be retried.
 *
 * @example Connect, write and read
 * ```ts
 * import assert from "node:assert/strict";
 * import { codec, connect } from "@tikv/client";
 *
 * const client = await connect("http://127.0.0.1:2379");
 * const codecs = { key: codec.utf8, value: codec.json<{ age: number }>() };
 * await client.transaction(async (txn) => {
 *   const users = txn.sub("user/", codecs);
 *   if (!await users.has("ada")) users.put("ada", { age: 36 });
 * });
 * const users = (await client.snapshot()).sub("user/", codecs);
 * assert.deepEqual(await users.get("ada"), { age: 36 });
 * for await (const { key, value } of users.scan({ prefix: "a" })) console.log(key, value.age);
 * await client.close();
 * ```
 *
 * @module
 */

import * as codec from "./src/codec/mod.ts";

// The application API. `codec` contains all codecs of the `./codec` entry point.
import type { WriteOutcome } from "./src/errors.ts";
import type { CancelFlashbackOptions, CancelFlashbackResult } from "./src/admin/range_flashback.ts";
import type { TransportFactory } from "./src/rpc/http2/transport.ts";

export { codec };
export { connect } from "./src/client/connect.ts";
export type { ConnectOptions, EmbeddedCluster } from "./src/client/connect.ts";
export type { Client, CloseOptions } from "./src/client/client.ts";
export type { Health, StoreHealth, WarmUp, WarmUpOptions } from "./src/client/health.ts";
export type { Ranges } from "./src/admin/ranges.ts";
export type { RangeChecksum, RangeChecksumOptions } from "./src/admin/range_checksum.ts";
export type {
  CancelFlashbackOptions,
  CancelFlashbackResult,
  FlashbackOptions,
  FlashbackProgress,
  FlashbackResult,
} from "./src/admin/range_flashback.ts";
export type {
  ScatteredRange,
  ScatterRangeOptions,
  SplitRange,
  SplitRangeOptions,
  SplitTarget,
} from "./src/admin/range_split.ts";
export type {
  ApiVersion,
  ClientOptions,
  DialTarget,
  GcScheduleOptions,
  PdCircuitBreakerOptions,
  ResolveAddress,
  ResourceControlOptions,
  TlsMaterial,
  TlsOptions,
} from "./src/config/client_options.ts";
export type { CustomBatchPolicy } from "./src/config/batch_policy.ts";
export {
  AssertionFailedError,
  DeadlockError,
  KeyExistsError,
  LockWaitTimeoutError,
  SnapshotTooOldError,
  TikvError,
  TimeoutError,
  TxnAbortedError,
  UndeterminedError,
  UnfinishedFlashbackError,
  WriteConflictError,
} from "./src/errors.ts";
export type {
  AnyTikvError,
  AssertionFailedErrorOptions,
  DeadlockErrorOptions,
  DeadlockWait,
  ErrorContext,
  ErrorKind,
  KeyExistsErrorOptions,
  LockWaitTimeoutErrorOptions,
  RetryAdvice,
  RetryCause,
  SnapshotTooOldErrorOptions,
  TikvErrorOptions,
  TxnAbortedErrorOptions,
  UndeterminedErrorOptions,
  UnfinishedFlashbackErrorOptions,
  WriteConflictErrorOptions,
  WriteConflictReason,
  WriteOutcome,
} from "./src/errors.ts";
export type { CallStep, StepTimes, StoreTimes } from "./src/async/operation/latency_breakdown.ts";
export type {
  AtomicRaw,
  BatchScanOptions,
  ByteKeys,
  ByteValues,
  Changed,
  CoprocessorRange,
  CoprocessorReply,
  CoprocessorRequest,
  CoprocessorResponse,
  CountOf,
  KeyIn,
  KeyOut,
  LoadOptions,
  LoadProgress,
  PrefixIn,
  PutEntry,
  PutOptions,
  Raw,
  RawChecksum,
  RawRange,
  RawRangeChecksum,
  RawView,
  ScanOptions,
  ScanPage,
  ScanResult,
  Swap,
  SwapResult,
  ValueIn,
  ValueOut,
  ViewCodecs,
  ViewOptions,
  ViewRange,
} from "./src/raw/mod.ts";
export { ReadDetails, TransactionDetails } from "./src/txn/mod.ts";
export type {
  BackgroundTask,
  BeginOptions,
  Change,
  ChangeEvent,
  Changes,
  ChangesOptions,
  CommitInfo,
  CommitLag,
  CommitPath,
  CommitResult,
  CommitWaitOptions,
  ContextOptions,
  DeletedRange,
  DeleteRangeOptions,
  DestroyedRange,
  DestroyRangeOptions,
  GcBarrierHandle,
  GcBarrierOptions,
  GcKeep,
  GcOptions,
  GcProgress,
  GcResult,
  GcRetention,
  HeldHistory,
  HoldHistoryOptions,
  InsertOptions,
  IsolationLevel,
  KeyHistory,
  KeyLock,
  KeyVersion,
  LockOptions,
  Locks,
  LockScanOptions,
  PipelinedOptions,
  PlannedWrite,
  PoolStats,
  PoolTally,
  Reader,
  ReaderLike,
  ReadIsolation,
  ReadLockOptions,
  ReadScanOptions,
  ReplicaRead,
  ReplicaReadOptions,
  ReplicaStats,
  ReplicaTally,
  RequestStats,
  RequestTally,
  ResolvedLocks,
  ResolveLocksOptions,
  ResolvingLock,
  ResourceTagger,
  Savepoint,
  ScanForUpdateOptions,
  ScanLocksOptions,
  ScanStats,
  ScanTally,
  SlowestRequest,
  Snapshot,
  SnapshotOptions,
  SnapshotScanOptions,
  StatementOptions,
  StepStats,
  StepTally,
  TaggedRequest,
  TimeStats,
  TimeTally,
  TrafficStats,
  TrafficTally,
  Transaction,
  TransactionOptions,
  TransactionStateName,
  TransactionStep,
  UnitStats,
  UnitTally,
  UpdateOptions,
  VersionedValue,
  WatchedState,
  WatchOptions,
  WriteStats,
  WriteTally,
  WriteTime,
} from "./src/txn/mod.ts";
export type {
  ApiVersionInput,
  CallOptions,
  Entry,
  RegionId,
  StoreId,
  Timestamp,
  TransactionIsolation,
} from "./src/types.ts";
export { logicalOf, physicalMsOf, timestampOf } from "./src/types.ts";
export { VERSION } from "./src/version.ts";

// Building blocks for libraries.
export { compareBytes } from "./src/bytes/compare.ts";
export { keyAfter, prefixEnd } from "./src/bytes/key_range.ts";
export type { BoundsInput, KeyRange, PrefixInput, RangeInput } from "./src/bytes/key_range.ts";
export { KeyMap, KeySet } from "./src/bytes/key_map.ts";
export type { KeyArgument, ReadonlyKeyMap } from "./src/bytes/key_map.ts";
export type { KeyInput } from "./src/bytes/utf8.ts";
export type { BoundOf, Codec, KeyCodec, PrefixKeyCodec, PrefixOf, ValueOf } from "./src/codec/mod.ts";
export type { ClientEvent, Observer } from "./src/observe/events.ts";
export type { InterceptedCall, Interceptor } from "./src/observe/interceptor.ts";
export type { LoggerLike } from "./src/observe/logger.ts";
export type { InstrumentOptions, MeterLike } from "./src/observe/meter.ts";
export type { RequestLog, RequestTrace } from "./src/observe/request_trace.ts";
export type { SpanLike, SpanStart, SpanValue, TracerLike } from "./src/observe/tracer.ts";
export type { Pd } from "./src/pd/mod.ts";
export type {
  Command,
  CommandName,
  Plan,
  PlanStart,
  RangeProgress,
  RangeRunOptions,
  RangeStats,
  RangeTally,
  RangeTask,
} from "./src/plan/mod.ts";
export { Kv, Rpc } from "./src/plan/mod.ts";
export type { Clock, Environment, Random, Timer } from "./src/async/time/clock.ts";
export type { Liveness } from "./src/rpc/store/probe.ts";
export type { Transport } from "./src/rpc/transport.ts";
export type { TransportFactory } from "./src/rpc/http2/transport.ts";

/**
 * Kept for compatibility.
 * @deprecated Use {@linkcode WriteOutcome}.
 */
export type WriteFate = WriteOutcome;

/**
 * Kept for compatibility.
 * @deprecated Use {@linkcode CancelFlashbackOptions}.
 */
export type ReopenRangeOptions = CancelFlashbackOptions;

/**
 * Kept for compatibility.
 * @deprecated Use {@linkcode CancelFlashbackResult}.
 */
export type ReopenedRange = CancelFlashbackResult;

/**
 * Kept for compatibility.
 * @deprecated Use {@linkcode TransportFactory}.
 */
export type TransportMaker = TransportFactory;
