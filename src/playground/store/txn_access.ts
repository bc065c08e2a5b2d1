// SPDX-License-Identifier: Apache-2.0
// What all transactional commands of a store have in common: checks, keys, errors.

import type {
  DescMessage,
  DescMethodUnary,
  Message,
  MessageInitShape,
  MessageShape,
} from "@bufbuild/protobuf";
import { isPromise } from "../../async/is_promise.ts";
import type { Context, ExecDetailsV2Schema } from "../../../gen/kvrpcpb_pb.ts";
import { IsolationLevel, RequestOrigin } from "../../../gen/kvrpcpb_pb.ts";
import { encodeBytes } from "../../bytes/memcomparable.ts";
import { StorageError } from "../state/api_version.ts";
import type { Isolation, ReadView } from "../mvcc/lock_check.ts";
import type { KeyErrorInit } from "../mvcc/mvcc_error.ts";
import { keyErrorOf, MvccError } from "../mvcc/mvcc_error.ts";
import type { MaxTsUpdate } from "../mvcc/max_timestamp.ts";
import type { MvccTxn } from "../mvcc/mvcc_txn.ts";
import { MAX_TS } from "../mvcc/records.ts";
import { Panic } from "../panic.ts";
import { checkEntrySize, checkReadInRegion, checkRegion } from "../state/region_check.ts";
import { RegionRefusal } from "../state/region_refusal.ts";
import type { Region } from "../state/regions.ts";
import { peerOn } from "../state/regions.ts";
import { admitReplicaRead, safeTsOf } from "../state/replicas.ts";
import type { StoreCommand, StoreScope } from "./command.ts";
import { contextOf, storeCommand } from "./command.ts";
import { build } from "../service/refusal.ts";

/** A command that found its region. */
export interface RegionScope extends StoreScope {
  readonly region: Region;
  readonly context: Context | undefined;
}

/** Ties a method to the function that runs it; what that throws becomes a key error of the answer. */
export function txnCommand<I extends DescMessage, O extends DescMessage>(
  method: DescMethodUnary<I, O>,
  batchCase: string | undefined,
  run: (scope: StoreScope, request: MessageShape<I>) => MessageShape<O> | Promise<MessageShape<O>>,
): StoreCommand {
  const refuse = (error: unknown): MessageShape<O> => refusal(method.output, error) as MessageShape<O>;
  return storeCommand(method, batchCase, (scope, request) => {
    try {
      const reply = run(scope, request);
      return isPromise(reply) ? reply.catch(refuse) : reply;
    } catch (error) {
      return refuse(error);
    }
  });
}

/** As {@linkcode txnCommand}, for what a replica may answer: it may have to catch up before. */
export function readCommand<
  I extends DescMessage,
  O extends DescMessage,
>(
  method: DescMethodUnary<I, O>,
  batchCase: string | undefined,
  { tsOf, run }: {
    readonly tsOf: (request: MessageShape<I>) => bigint;
    readonly run: (scope: StoreScope, request: MessageShape<I>) => MessageShape<O>;
  },
): StoreCommand {
  const command = txnCommand(method, batchCase, (scope, request) => {
    const { cluster, storeId } = scope;
    const context = contextOf(request);
    if (context?.replicaRead !== true) return run(scope, request);
    const region = checkRegion(cluster, storeId, context, { isWrite: false });
    const waiting = admitReplicaRead(cluster, { region, storeId, context, ts: tsOf(request) });
    return waiting === undefined ? run(scope, request) : waiting.then(() => run(scope, request));
  });
  return { ...command, usesReadPool: true };
}

/** Keys as the engine has them. */
export function encodeKeys(keys: readonly Uint8Array[]): Uint8Array[] {
  return keys.map((key) => encodeBytes(key));
}

/** What a command that reads begins with. */
export interface ReadStart extends MaxTsUpdate {
  /** It works while its region is flashed back, too. */
  readonly isAllowedInFlashback?: boolean | undefined;
}

/** Finds the region of a command that reads, and makes sure that what it sees stays as it is. */
export function openForRead(
  scope: StoreScope,
  context: Context | undefined,
  read: ReadStart,
): RegionScope {
  const { cluster, storeId } = scope;
  const { ts } = read;
  // Before the region is looked at: what comes with a timestamp of the future ends the wrong store as well.
  if (context?.staleRead !== true) cluster.mvcc.updateMaxTs(storeId, read);
  const region = checkRegion(cluster, storeId, context, { isWrite: false });
  if (read.isAllowedInFlashback !== true) checkFlashback(scope, region, ts);
  if (context?.staleRead === true) {
    checkResolved(scope, region, ts);
  } else {
    // A replica asks the leader whether it may read, and so the leader gets to know of the read.
    const leaderId = region.leader?.storeId ?? storeId;
    if (leaderId !== storeId) cluster.mvcc.updateMaxTs(leaderId, read);
    cluster.mvcc.syncMaxTs(leaderId, region);
  }
  return { ...scope, region, context };
}

/** Finds the region of a command that writes, and refuses keys that are not in it. */
export function openForWrite(
  scope: StoreScope,
  context: Context | undefined,
  keys: readonly Uint8Array[],
): RegionScope {
  // Whether the disk is full matters only once there is something to write.
  const region = checkRegion(scope.cluster, scope.storeId, context, { isWrite: false });
  checkFlashback(scope, region, 0n);
  for (const key of keys) checkTxnReadInRegion(region, key);
  // A real store does that in the background as soon as it leads; here with the first request.
  scope.cluster.mvcc.syncMaxTs(scope.storeId, region);
  return { ...scope, region, context };
}

/** Refuses a key outside the region: every command on keys looks at their locks first. */
export function checkTxnReadInRegion(region: Region, key: Uint8Array): void {
  checkReadInRegion(region, key, (debug) => `Txn(Error(Mvcc(Error(${debug}))))`);
}

/** How the changes of a command are written. */
export interface FinishOptions {
  /** Written in as many entries of the raft log as it takes. */
  readonly isSplit?: boolean | undefined;
  /** Kept in the memory of the leader. */
  readonly isInMemory?: boolean | undefined;
  /** It commits in one phase. */
  readonly isOnePc?: boolean | undefined;
  /** A flashback: its writes count as 1PC, except the last two, which commit the key that it locked. */
  readonly isFlashback?: boolean | undefined;
}

/** What a Raft entry has besides its changes. */
const ENTRY_OVERHEAD_BYTES = 32;

/** Writes the changes of a command. */
export function finish(scope: RegionScope, txn: MvccTxn, options: FinishOptions = {}): void {
  const { cluster, storeId, region, context } = scope;
  if (txn.changes.length === 0) return;
  // Pessimistic locks that exceed the leader's memory quota are proposed like any other write.
  if (options.isSplit !== true) checkEntrySize(cluster, region, txn.sizeBytes() + ENTRY_OVERHEAD_BYTES);
  // No `disk_full_opt` admits a write to a disk that is already full (`check_normal_proposal_with_disk_full_opt`).
  if (options.isInMemory !== true) checkRegion(cluster, storeId, context, { isWrite: true });
  cluster.mvcc.apply(storeId, txn);
  for (const observer of cluster.observers) {
    if (options.isFlashback === true) {
      observer.onWrite({ region, changes: txn.changes.slice(0, -2), isOnePc: true });
      observer.onWrite({ region, changes: txn.changes.slice(-2), isOnePc: false });
    } else observer.onWrite({ region, changes: txn.changes, isOnePc: options.isOnePc === true });
  }
}

/** What a write tells of its cost: what it has given to the log, as version 2 of request units has it. */
export function writeDetailsOf(txn: MvccTxn): MessageInitShape<typeof ExecDetailsV2Schema> {
  return { ruV2: { raftstoreStoreWriteTriggerWbBytes: BigInt(txn.sizeBytes()) } };
}

/** What a reader sees. */
export function viewOf(context: Context | undefined, ts: bigint): ReadView {
  return {
    ts,
    isolation: ISOLATIONS[context?.isolationLevel ?? IsolationLevel.SI] ?? "snapshot",
    bypass: new Set(context?.resolvedLocks),
    access: new Set(context?.committedLocks),
  };
}

const ISOLATIONS: Readonly<Record<number, Isolation>> = {
  [IsolationLevel.SI]: "snapshot",
  [IsolationLevel.RC]: "read-committed",
  [IsolationLevel.RCCheckTS]: "read-committed-check-ts",
};

/** Refuses keys that a command of this version must not touch, and keys that are too long. */
export function checkTxnKeys(
  { cluster }: StoreScope,
  command: string,
  context: Context | undefined,
  keys: readonly Uint8Array[],
): void {
  cluster.rules.checkKeys(command, "txn", context?.apiVersion ?? 0, keys);
}

/** The scheduler of TiKV knows commands that write by the keys that they lock, and does not survive one without. */
export function assertKeys(command: string, { length }: { readonly length: number }): void {
  if (length === 0) throw new Panic(`write lock is expected for command kv::command::${command}`);
}

/** Whether the timestamps of a question about locks must not be ahead of PD: only TiDB's may, a little. */
export function needsExactTs(context: Context | undefined): boolean {
  return context?.requestOrigin !== RequestOrigin.RequestOriginTiDB;
}

/** While a region is flashed back, only what is older than that may be read. */
export function checkFlashback({ cluster }: StoreScope, region: Region, readTs: bigint): void {
  const startTs = cluster.mvcc.flashbacks.get(region.id);
  if (startTs === undefined || (readTs !== 0n && readTs < startTs)) return;
  throw new RegionRefusal({
    message: `region ${region.id} is in the flashback progress with start_ts ${startTs}`,
    FlashbackInProgress: { regionId: region.id, flashbackStartTs: startTs },
  });
}

/** A replica refuses a stale read of what it need not have. Its leader answers as for any other read. */
function checkResolved({ cluster, storeId }: StoreScope, region: Region, ts: bigint): void {
  if (region.leader?.storeId === storeId) return;
  const safeTs = safeTsOf(cluster, region, storeId);
  if (ts <= safeTs && ts !== MAX_TS) return;
  throw new RegionRefusal({
    message: `region ${region.id} is not ready, safe_ts ${safeTs}, requested ts ${ts}`,
    dataIsNotReady: { regionId: region.id, peerId: peerOn(region, storeId)?.id ?? 0n, safeTs },
  });
}

/** The answer that carries an error in whatever place the message has for one. */
function refusal(output: DescMessage, error: unknown): Message {
  if (!(error instanceof MvccError) && !(error instanceof StorageError)) throw error;
  const keyError: KeyErrorInit = error instanceof MvccError
    ? keyErrorOf(error.fault)
    : { abort: error.debug };
  const fields = new Map(output.fields.map((field) => [field.name, field]));
  if (fields.has("errors")) return build(output, { errors: [keyError] });
  if (fields.get("error")?.fieldKind !== "message") return build(output, { error: error.message });
  // Old clients look for the error in the first pair.
  const isOldForm = output.name === "ScanResponse" || output.name === "BatchGetResponse";
  return build(output, { error: keyError, ...(isOldForm ? { pairs: [{ error: keyError }] } : {}) });
}
