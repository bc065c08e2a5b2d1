// SPDX-License-Identifier: Apache-2.0
// The region checks, key checks and error handling shared by the transactional commands.

import type {
  DescMessage,
  DescMethodUnary,
  Message,
  MessageInitShape,
  MessageShape,
} from "@bufbuild/protobuf";
import {
  type Context,
  type ExecDetailsV2Schema,
  IsolationLevel,
  RequestOrigin,
} from "../../../gen/kvrpcpb_pb.ts";
import { isPromise } from "../../async/runtime.ts";
import { encodeBytes } from "../../bytes/memcomparable.ts";
import { Panic, RaftStoreError } from "../errors.ts";
import type { Isolation, ReadView } from "../mvcc/lock_check.ts";
import type { MaxTsUpdate } from "../mvcc/max_timestamp.ts";
import { extractKeyError, type KeyErrorInit, MvccError } from "../mvcc/mvcc_error.ts";
import type { MvccTxn } from "../mvcc/mvcc_txn.ts";
import { MAX_TS } from "../mvcc/records.ts";
import { buildResponse } from "../service/error_response.ts";
import { StorageError } from "../state/api_version.ts";
import { checkEntrySize, checkReadInRegion, checkRegion } from "../state/region_check.ts";
import { peerOn, type Region } from "../state/regions.ts";
import { safeTsOf, waitForReadIndex } from "../state/replicas.ts";
import { contextOf, type StoreCommand, storeCommand, type StoreScope } from "./command.ts";

/** The store and region of a command that has passed the region checks. */
export interface RegionScope extends StoreScope {
  readonly region: Region;
  readonly context: Context | undefined;
}

/** Like {@linkcode storeCommand}, but converts a thrown error to the response's `KeyError`. */
export function txnCommand<I extends DescMessage, O extends DescMessage>(
  method: DescMethodUnary<I, O>,
  batchCase: string | undefined,
  run: (scope: StoreScope, request: MessageShape<I>) => MessageShape<O> | Promise<MessageShape<O>>,
): StoreCommand {
  const toResponse = (error: unknown): MessageShape<O> =>
    keyErrorResponse(method.output, error) as MessageShape<O>;
  return storeCommand(method, batchCase, (scope, request) => {
    try {
      const response = run(scope, request);
      return isPromise(response) ? response.catch(toResponse) : response;
    } catch (error) {
      return toResponse(error);
    }
  });
}

/** Like {@linkcode txnCommand}, for a read that a follower may serve after waiting for its read index. */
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
    const readIndexWait = waitForReadIndex(cluster, { region, storeId, context, ts: tsOf(request) });
    return readIndexWait === undefined ? run(scope, request) : readIndexWait.then(() => run(scope, request));
  });
  return { ...command, usesReadPool: true };
}

export function encodeKeys(keys: readonly Uint8Array[]): Uint8Array[] {
  return keys.map((key) => encodeBytes(key));
}

export interface ReadAccessOptions extends MaxTsUpdate {
  /** The read is allowed during a flashback. */
  readonly isAllowedInFlashback?: boolean | undefined;
}

/** Checks the region for a read, and updates max_ts to make the snapshot repeatable (`prepare_snap_ctx`). */
export function prepareRead(
  scope: StoreScope,
  context: Context | undefined,
  read: ReadAccessOptions,
): RegionScope {
  const { cluster, storeId } = scope;
  const { ts } = read;
  // TiKV updates max_ts before the region check, so a future timestamp also crashes a store that is not the
  // leader.
  if (context?.staleRead !== true) cluster.mvcc.updateMaxTs(storeId, read);
  const region = checkRegion(cluster, storeId, context, { isWrite: false });
  if (read.isAllowedInFlashback !== true) checkFlashback(scope, region, ts);
  if (context?.staleRead === true) {
    checkSafeTs(scope, region, ts);
  } else {
    // A follower read sends ReadIndex to the leader, which updates the leader's max_ts.
    const leaderId = region.leader?.storeId ?? storeId;
    if (leaderId !== storeId) cluster.mvcc.updateMaxTs(leaderId, read);
    cluster.mvcc.syncMaxTs(leaderId, region);
  }
  return { ...scope, region, context };
}

/** Checks the region for a write command, and rejects keys outside it. */
export function prepareWrite(
  scope: StoreScope,
  context: Context | undefined,
  keys: readonly Uint8Array[],
): RegionScope {
  // The disk-full check is deferred until there is something to write.
  const region = checkRegion(scope.cluster, scope.storeId, context, { isWrite: false });
  checkFlashback(scope, region, 0n);
  for (const key of keys) checkTxnReadInRegion(region, key);
  // TiKV syncs max_ts in the background on becoming leader; the emulator does so on the first request.
  scope.cluster.mvcc.syncMaxTs(scope.storeId, region);
  return { ...scope, region, context };
}

/**
 * Rejects a key outside the region. TiKV detects this when it reads the lock CF, which is the first step for
 * each key.
 */
export function checkTxnReadInRegion(region: Region, key: Uint8Array): void {
  checkReadInRegion(region, key, (debug) => `Txn(Error(Mvcc(Error(${debug}))))`);
}

export interface ApplyOptions {
  /** The writes span several Raft entries, so the entry size limit does not apply. */
  readonly isSplit?: boolean | undefined;
  /** The writes are in-memory pessimistic locks, which bypass the disk-full check. */
  readonly isInMemory?: boolean | undefined;
  readonly isOnePc?: boolean | undefined;
  /**
   * CDC sees a flashback's writes as 1PC commits. The last two writes are the exception: they commit the key
   * that the prepare phase locked.
   */
  readonly isFlashback?: boolean | undefined;
}

/** The size of a Raft entry without its changes. */
const ENTRY_OVERHEAD_BYTES = 32;

/** Applies the buffered writes of a command and notifies the observers. */
export function applyWrites(scope: RegionScope, txn: MvccTxn, options: ApplyOptions = {}): void {
  const { cluster, storeId, region, context } = scope;
  if (txn.changes.length === 0) return;
  // The size limit also applies to pessimistic locks, because TiKV proposes them through Raft if they exceed
  // the in-memory quota.
  if (options.isSplit !== true) checkEntrySize(cluster, region, txn.sizeBytes() + ENTRY_OVERHEAD_BYTES);
  // A full disk rejects the write regardless of `disk_full_opt` (`check_normal_proposal_with_disk_full_opt`).
  if (options.isInMemory !== true) checkRegion(cluster, storeId, context, { isWrite: true });
  cluster.mvcc.apply(storeId, txn);
  for (const observer of cluster.observers) {
    if (options.isFlashback === true) {
      observer.onWrite({ region, changes: txn.changes.slice(0, -2), isOnePc: true });
      observer.onWrite({ region, changes: txn.changes.slice(-2), isOnePc: false });
    } else observer.onWrite({ region, changes: txn.changes, isOnePc: options.isOnePc === true });
  }
}

/** The execution details of a write: its Raft entry size, for RU v2 accounting. */
export function writeExecDetails(txn: MvccTxn): MessageInitShape<typeof ExecDetailsV2Schema> {
  return { ruV2: { raftstoreStoreWriteTriggerWbBytes: BigInt(txn.sizeBytes()) } };
}

export function createReadView(context: Context | undefined, ts: bigint): ReadView {
  return {
    ts,
    isolation: ISOLATIONS[context?.isolationLevel ?? IsolationLevel.SI] ?? "snapshot",
    bypassLocks: new Set(context?.resolvedLocks),
    accessLocks: new Set(context?.committedLocks),
  };
}

const ISOLATIONS: Readonly<Record<number, Isolation>> = {
  [IsolationLevel.SI]: "snapshot",
  [IsolationLevel.RC]: "read-committed",
  [IsolationLevel.RCCheckTS]: "read-committed-check-ts",
};

/** Rejects keys whose mode does not match the API version. */
export function checkTxnKeys(
  { cluster }: StoreScope,
  command: string,
  context: Context | undefined,
  keys: readonly Uint8Array[],
): void {
  cluster.rules.checkKeys(command, "txn", context?.apiVersion ?? 0, keys);
}

/** TiKV's scheduler latches a write command by its keys, and panics if it has none. */
export function assertKeys(command: string, { length }: { readonly length: number }): void {
  if (length === 0) throw new Panic(`write lock is expected for command kv::command::${command}`);
}

/**
 * Whether a lock resolution request's timestamps are validated without the `max-drift` allowance. TiKV grants
 * that allowance only to requests from TiDB.
 */
export function needsExactTs(context: Context | undefined): boolean {
  return context?.requestOrigin !== RequestOrigin.RequestOriginTiDB;
}

/** Rejects a request during a flashback, unless it is a read below the flashback's start timestamp. */
export function checkFlashback({ cluster }: StoreScope, region: Region, readTs: bigint): void {
  const startTs = cluster.mvcc.flashbacks.get(region.id);
  if (startTs === undefined || (readTs !== 0n && readTs < startTs)) return;
  throw new RaftStoreError({
    message: `region ${region.id} is in the flashback progress with start_ts ${startTs}`,
    FlashbackInProgress: { regionId: region.id, flashbackStartTs: startTs },
  });
}

/** A follower rejects a stale read above its safe timestamp. The leader serves it as a normal read. */
function checkSafeTs({ cluster, storeId }: StoreScope, region: Region, ts: bigint): void {
  if (region.leader?.storeId === storeId) return;
  const safeTs = safeTsOf(cluster, region, storeId);
  if (ts <= safeTs && ts !== MAX_TS) return;
  throw new RaftStoreError({
    message: `region ${region.id} is not ready, safe_ts ${safeTs}, requested ts ${ts}`,
    dataIsNotReady: { regionId: region.id, peerId: peerOn(region, storeId)?.id ?? 0n, safeTs },
  });
}

/** Builds a response with the error in whichever field the message type has for it. */
function keyErrorResponse(output: DescMessage, error: unknown): Message {
  if (!(error instanceof MvccError) && !(error instanceof StorageError)) throw error;
  const keyError: KeyErrorInit = error instanceof MvccError
    ? extractKeyError(error.inner)
    : { abort: error.debug };
  const fields = new Map(output.fields.map((field) => [field.name, field]));
  if (fields.has("errors")) return buildResponse(output, { errors: [keyError] });
  if (fields.get("error")?.fieldKind !== "message") return buildResponse(output, { error: error.message });
  // Old clients read the error from the first pair.
  const hasLegacyPairError = output.name === "ScanResponse" || output.name === "BatchGetResponse";
  return buildResponse(output, {
    error: keyError,
    ...(hasLegacyPairError ? { pairs: [{ error: keyError }] } : {}),
  });
}
