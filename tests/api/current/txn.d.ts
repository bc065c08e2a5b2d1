// SPDX-License-Identifier: Apache-2.0
// Written by `deno task api`. Do not edit.

import type { LockInfo } from "../../../gen/kvrpcpb_pb.ts";
import type {
  CallOptions,
  KeyInput,
  RangeInput,
  ResolvedLocks,
  ResolveLocksOptions,
  ResolvingLock,
  ScanLocksOptions,
  Timestamp,
  WriteFate,
} from "./client.d.ts";
export {
  BackgroundTask,
  BeginOptions,
  ByteKeys,
  ByteValues,
  Change,
  Changed,
  ChangeEvent,
  Changes,
  ChangesOptions,
  CommitInfo,
  CommitLag,
  CommitPath,
  CommitResult,
  CommitWaitOptions,
  ContextOptions,
  CountOf,
  DeletedRange,
  DeleteRangeOptions,
  DestroyedRange,
  DestroyRangeOptions,
  GcKeep,
  GcOptions,
  GcProgress,
  GcResult,
  HeldHistory,
  HoldHistoryOptions,
  InsertOptions,
  IsolationLevel,
  KeyHistory,
  KeyIn,
  KeyLock,
  KeyOut,
  KeyVersion,
  LockOptions,
  LockScanOptions,
  PlannedWrite,
  PoolTally,
  RawRange,
  ReadDetails,
  Reader,
  ReaderLike,
  ReadLockOptions,
  ReadScanOptions,
  ReplicaRead,
  ReplicaReadOptions,
  ReplicaTally,
  RequestTally,
  ResolvedLocks,
  ResolveLocksOptions,
  ResolvingLock,
  ResourceTagger,
  Savepoint,
  ScanLocksOptions,
  ScanPage,
  ScanResult,
  ScanTally,
  SlowestRequest,
  Snapshot,
  SnapshotOptions,
  SnapshotScanOptions,
  StatementOptions,
  StepTally,
  TaggedRequest,
  TimeTally,
  TrafficTally,
  Transaction,
  TransactionDetails,
  TransactionIsolation,
  TransactionOptions,
  TransactionStateName,
  TransactionStep,
  UnitTally,
  UpdateOptions,
  ValueIn,
  ValueOut,
  VersionedValue,
  ViewCodecs,
  WatchedState,
  WatchOptions,
  WriteTally,
  WriteTime,
} from "./client.d.ts";

export interface Locks {
  waiting(): readonly ResolvingLock[];
  endOf(txn: {
    readonly startTs: Timestamp;
    readonly primary: KeyInput;
  }, options?: CallOptions): Promise<WriteFate>;
  resolve(locks: Iterable<LockInfo>, options?: ResolveLocksOptions): Promise<ResolvedLocks>;
  scan(range: RangeInput, options?: ScanLocksOptions): AsyncGenerator<LockInfo, void, undefined>;
}
export interface PipelinedOptions {
  readonly flushBytes?: number | undefined;
  readonly flushConcurrency?: number | undefined;
  readonly resolveConcurrency?: number | undefined;
  readonly writeThrottleRatio?: number | undefined;
}
