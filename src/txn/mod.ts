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

export type { TransactionOptions } from "./transactions.ts";
export type { BeginOptions, CommitInfo, CommitWaitOptions, PlannedWrite } from "./transaction/options.ts";
export type { PipelinedOptions } from "./pipelined/options.ts";
export type { BackgroundTask } from "./identity.ts";
export type { ContextOptions } from "./context_options.ts";
export type { CommitLag, CommitPath } from "./commit/run.ts";
export type { Locks, ResolvedLocks, ResolveLocksOptions, ScanLocksOptions } from "./client_locks.ts";
export type { Change, ChangeEvent, Changes } from "../changes/changes.ts";
export type { ChangesOptions } from "../changes/changes_options.ts";
export type { WatchedState, WatchOptions } from "../changes/watch.ts";
export type { GcKeep, GcOptions, GcProgress, GcResult } from "../admin/gc/collect.ts";
export type { KeyHistory, KeyLock, KeyVersion } from "./key_history.ts";
export type { HeldHistory, HoldHistoryOptions } from "../admin/gc/history.ts";
export type {
  DeletedRange,
  DeleteRangeOptions,
  DestroyedRange,
  DestroyRangeOptions,
} from "../admin/range_removal.ts";
export type { ResolvingLock } from "./locks/lock_registry.ts";
export { ReadDetails } from "./snapshot/read_details.ts";
export type {
  PoolStats as PoolTally,
  ReplicaStats as ReplicaTally,
  RequestStats as RequestTally,
  ScanStats as ScanTally,
  TimeStats as TimeTally,
  UnitStats as UnitTally,
} from "./snapshot/read_details.ts";
export type { TrafficStats as TrafficTally } from "../region/traffic.ts";
export type { ReplicaRead, ReplicaReadOptions } from "./snapshot/read_route.ts";
export type { Reader, ReaderLike, ReadScanOptions } from "./snapshot/reader.ts";
export type { Snapshot, VersionedValue } from "./snapshot/snapshot.ts";
export type {
  ReadIsolation as IsolationLevel,
  SnapshotOptions,
  SnapshotScanOptions,
} from "./snapshot/snapshot_options.ts";
export { TransactionDetails } from "./transaction/details.ts";
export type {
  SlowestRequest,
  StepStats as StepTally,
  TransactionStep,
  WriteStats as WriteTally,
  WriteTime,
} from "./transaction/details.ts";
export type { TransactionStateName } from "./transaction/state.ts";
export type {
  InsertOptions,
  LockOptions,
  ReadLockOptions,
  Savepoint,
  ScanForUpdateOptions as LockScanOptions,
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
  ValueIn,
  ValueOut,
  ViewCodecs,
  ViewRange as RawRange,
} from "../codec/coding.ts";
export type { Changed, CountOf } from "../codec/counter.ts";
export type { ResourceTagger, TaggedRequest } from "../rpc/commands/context.ts";
export type { ScanPage, ScanResult } from "../plan/scan_result.ts";
export type { TransactionIsolation } from "../types.ts";
