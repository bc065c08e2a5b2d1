// SPDX-License-Identifier: Apache-2.0

/**
 * The types of `client.transaction()`, `client.begin()` and `client.snapshot()`. Create a client with
 * `connect` from the main entry point.
 *
 * @example Functions that take a `Reader` or a `Transaction`
 * ```ts
 * import assert from "node:assert/strict";
 * import type { Reader, Transaction } from "@tikv/client/txn";
 * import { connect } from "@tikv/client";
 *
 * const client = await connect("http://127.0.0.1:2379");
 * async function nameOf(kv: Reader, id: string): Promise<string | undefined> {
 *   const value = await kv.get(`user/${id}`);
 *   return value === undefined ? undefined : new TextDecoder().decode(value);
 * }
 *
 * async function rename(txn: Transaction, id: string, name: string): Promise<void> {
 *   if (await nameOf(txn, id) !== name) txn.put(`user/${id}`, name);
 * }
 *
 * await client.transaction((txn) => rename(txn, "1", "Ada"));
 * assert.equal(await nameOf(await client.snapshot(), "1"), "Ada");
 * await client.close();
 * ```
 *
 * @module
 */

import type {
  PoolStats,
  ReplicaStats,
  RequestStats,
  ScanStats,
  TimeStats,
  UnitStats,
} from "./snapshot/read_details.ts";
import type { TrafficStats } from "../region/traffic.ts";
import type { ReadIsolation } from "./snapshot/snapshot_options.ts";
import type { StepStats, WriteStats } from "./transaction/details.ts";
import type { ScanForUpdateOptions } from "./transaction/api.ts";
import type { GcRetention } from "../admin/gc/collect.ts";
import type { GcBarrierHandle, GcBarrierOptions } from "../admin/gc/barrier_handle.ts";

export type { TransactionOptions } from "./transactions.ts";
export type { BeginOptions, CommitInfo, CommitWaitOptions, PlannedWrite } from "./transaction/options.ts";
export type { PipelinedOptions } from "./pipelined/options.ts";
export type { BackgroundTask } from "./context.ts";
export type { ContextOptions } from "./context_options.ts";
export type { CommitLag, CommitPath } from "./commit/commit_state.ts";
export type { Locks, ResolvedLocks, ResolveLocksOptions, ScanLocksOptions } from "./locks/client_locks.ts";
export type { Change, ChangeEvent, Changes } from "../changes/changes.ts";
export type { ChangesOptions } from "../changes/changes_options.ts";
export type { WatchedState, WatchOptions } from "../changes/watch.ts";
export type { GcOptions, GcProgress, GcResult, GcRetention } from "../admin/gc/collect.ts";
export type { KeyHistory, KeyLock, KeyVersion } from "../admin/key_history.ts";
export type { GcBarrierHandle, GcBarrierOptions } from "../admin/gc/barrier_handle.ts";
export type {
  DeletedRange,
  DeleteRangeOptions,
  DestroyedRange,
  DestroyRangeOptions,
} from "../admin/range_removal.ts";
export type { ResolvingLock } from "./locks/lock.ts";
export { ReadDetails } from "./snapshot/read_details.ts";
export type {
  PoolStats,
  ReplicaStats,
  RequestStats,
  ScanStats,
  TimeStats,
  UnitStats,
} from "./snapshot/read_details.ts";
export type { TrafficStats } from "../region/traffic.ts";
export type { ReplicaRead, ReplicaReadOptions } from "./snapshot/read_route.ts";
export type { Reader, ReaderLike, ReadScanOptions } from "./snapshot/reader.ts";
export type { Snapshot, VersionedValue } from "./snapshot/snapshot.ts";
export type { ReadIsolation, SnapshotOptions, SnapshotScanOptions } from "./snapshot/snapshot_options.ts";
export { TransactionDetails } from "./transaction/details.ts";
export type {
  SlowestRequest,
  StepStats,
  TransactionStep,
  WriteStats,
  WriteTime,
} from "./transaction/details.ts";
export type { TransactionStateName } from "./transaction/state.ts";
export type {
  InsertOptions,
  LockOptions,
  ReadLockOptions,
  Savepoint,
  ScanForUpdateOptions,
  StatementOptions,
  Transaction,
  UpdateOptions,
} from "./transaction/api.ts";
export type { CommitResult } from "./transaction/data.ts";
export type {
  ByteKeys,
  ByteValues,
  KeyIn,
  KeyOut,
  RawRange,
  ValueIn,
  ValueOut,
  ViewCodecs,
  ViewRange,
} from "../codec/coding.ts";
export type { Changed, CountOf } from "../codec/counter.ts";
export type { ResourceTagger, TaggedRequest } from "../rpc/commands/context.ts";
export type { ScanPage, ScanResult } from "../plan/scan_result.ts";
export type { TransactionIsolation } from "../types.ts";

/**
 * Kept for compatibility.
 * @deprecated Use {@linkcode PoolStats}.
 */
export type PoolTally = PoolStats;

/**
 * Kept for compatibility.
 * @deprecated Use {@linkcode ReplicaStats}.
 */
export type ReplicaTally = ReplicaStats;

/**
 * Kept for compatibility.
 * @deprecated Use {@linkcode RequestStats}.
 */
export type RequestTally = RequestStats;

/**
 * Kept for compatibility.
 * @deprecated Use {@linkcode ScanStats}.
 */
export type ScanTally = ScanStats;

/**
 * Kept for compatibility.
 * @deprecated Use {@linkcode TimeStats}.
 */
export type TimeTally = TimeStats;

/**
 * Kept for compatibility.
 * @deprecated Use {@linkcode UnitStats}.
 */
export type UnitTally = UnitStats;

/**
 * Kept for compatibility.
 * @deprecated Use {@linkcode TrafficStats}.
 */
export type TrafficTally = TrafficStats;

/**
 * Kept for compatibility.
 * @deprecated Use {@linkcode ReadIsolation}.
 */
export type IsolationLevel = ReadIsolation;

/**
 * Kept for compatibility.
 * @deprecated Use {@linkcode StepStats}.
 */
export type StepTally = StepStats;

/**
 * Kept for compatibility.
 * @deprecated Use {@linkcode WriteStats}.
 */
export type WriteTally = WriteStats;

/**
 * Kept for compatibility.
 * @deprecated Use {@linkcode ScanForUpdateOptions}.
 */
export type LockScanOptions<K = never> = ScanForUpdateOptions<K>;

/**
 * Kept for compatibility.
 * @deprecated Use {@linkcode GcRetention}.
 */
export type GcKeep = GcRetention;

/**
 * Kept for compatibility.
 * @deprecated Use {@linkcode GcBarrierHandle}.
 */
export type HeldHistory = GcBarrierHandle;

/**
 * Kept for compatibility.
 * @deprecated Use {@linkcode GcBarrierOptions}.
 */
export type HoldHistoryOptions = GcBarrierOptions;
