// SPDX-License-Identifier: Apache-2.0
// Sends PessimisticLock requests, with retries, lock waits and lock resolution.

import {
  Assertion,
  type KeyError,
  type LockInfo,
  Op,
  PessimisticLockKeyResultType,
  PessimisticLockWakeUpMode,
} from "../../../gen/kvrpcpb_pb.ts";
import { clampBackoffMs } from "../../async/operation/backoff.ts";
import { noopObserver } from "../../observe/events.ts";
import type { Operation } from "../../async/operation/operation.ts";
import { isPromise } from "../../async/runtime.ts";
import { equalBytes } from "../../bytes/compare.ts";
import { NO_PRETENURE, nonPretenuredArray } from "../../bytes/pretenure.ts";
import { redactKey } from "../../bytes/redact.ts";
import { TikvError, withContext } from "../../errors.ts";
import {
  batchByBytes,
  groupByCachedRegion,
  groupByRegion,
  type ItemsShard,
  runShards,
  splitInHalf,
} from "../../plan/shard.ts";
import type { Region } from "../../region/cache/region.ts";
import { type LateResponseHandler, setTimedFields } from "../../region/request.ts";
import { STALE } from "../../region/stale.ts";
import type { PessimisticLockBody, PessimisticLockResponse } from "../../rpc/commands/bodies.ts";
import * as COMMANDS from "../../rpc/commands/descriptors.ts";
import type { TxnContext } from "../context.ts";
import { lockSizer } from "../commit/limits.ts";
import { lockWaitError, toWriteError } from "../locks/write_error.ts";
import { expandSharedLock, formatOwner, type LockWaitHandle } from "../locks/lock.ts";
import { MANAGED_LOCK_TTL_MS, managedLockTtl } from "../heartbeat.ts";

export interface LockCallOptions {
  /** A newer version is a write conflict. If absent, each attempt uses a new timestamp. */
  readonly forUpdateTs?: bigint | undefined;
  /** The lock wait timeout: 0 for no-wait, `Infinity` to wait until the call's deadline. */
  readonly waitMs: number;
  readonly returnsValues: boolean;
  readonly checksExistence: boolean;
  readonly locksOnlyIfExists: boolean;
  readonly isShared: boolean;
  /** Use fair locking: a single key is locked as soon as it is released, even if it has a newer version. */
  readonly isFair: boolean;
  /** The locks become pre-locks, and `waitMs` applies to each key. */
  readonly isPreLock?: boolean | undefined;
  /** The commit has begun, so other transactions may be waiting for its prewrite locks. */
  readonly isInCommit?: boolean | undefined;
  /** If set, a batch that encounters a lock or a newer version is skipped, and the key is reported here. */
  readonly onBlocked?: ((key: Uint8Array) => void) | undefined;
  /**
   * The forUpdateTs to try first if `forUpdateTs` is unset. It was fetched just before, for an earlier request
   * or as the startTs, so reusing it saves a TSO request.
   */
  readonly recentTs?: bigint | undefined;
  /** Shared by all requests of a `lockInOrder()` call. */
  readonly owners?: LockOwners | undefined;
}

/** An exclusive lock that reports whether the key exists. It is not fair, so a newer write is a conflict. */
export const PLAIN_LOCK: LockCallOptions = {
  waitMs: Infinity,
  returnsValues: false,
  checksExistence: true,
  locksOnlyIfExists: false,
  isShared: false,
  isFair: false,
};

/** The transactions whose locks a call has encountered. */
export interface LockOwners {
  readonly startTs: Set<bigint>;
  /** Whether one of them had finished or crashed, so that its locks had to be resolved. */
  hasResolved: boolean;
}

export interface LockTarget {
  readonly key: Uint8Array;
  /** Assert that the key does not exist, for an insert. */
  readonly shouldNotExist: boolean;
}

export interface LockedKey {
  readonly target: LockTarget;
  /** Undefined if existence was not requested. */
  readonly exists: boolean | undefined;
  /** The latest value, if it was requested and exists. */
  readonly value: Uint8Array | undefined;
  /** `locked_with_conflict_ts`: the commitTs of a version newer than the request's forUpdateTs, or 0. */
  readonly conflictTs: bigint;
  /** The lock's for_update_ts: the request's, or `conflictTs` if that is set. */
  readonly forUpdateTs: bigint;
}

/** A lock request whose caller stopped waiting for the response. */
export interface AbandonedRequest {
  readonly keys: readonly Uint8Array[];
  readonly forUpdateTs: bigint;
  /** How long the store may wait for the lock. It is negative for a request that does not wait. */
  readonly storeWaitMs: number;
}

/** Follows a lock call while its requests are in flight. */
export interface LockListener {
  onLocked(call: LockCall, locked: LockedKey): void;
  /** Called with the pending response of an abandoned request, which may still acquire its locks. */
  onAbandon(request: AbandonedRequest, response: Promise<PessimisticLockResponse>): void;
}

/** The state that all requests of one lock call share. */
export class LockCall {
  readonly options: LockCallOptions;
  readonly txn: TxnContext;
  readonly primary: Uint8Array;
  readonly forUpdateTs: bigint;
  /** The end of the lock wait on the local clock; undefined for no-wait. */
  readonly waitUntil: number | undefined;
  /** The transaction has no lock yet, so it cannot be part of a deadlock. */
  readonly isFirstLock: boolean;
  /** Use WakeUpModeForceLock, which locks the key despite a newer version and reports the conflict. */
  readonly allowsConflict: boolean;
  readonly listener: LockListener;
  /** The acquired locks, in the order of their responses. */
  readonly locked: LockedKey[] = nonPretenuredArray();
  /** The targets that no earlier request can have locked. */
  readonly untried: readonly LockTarget[];
  /** The targets of each batch that has ended after it sent a request. */
  readonly sent: (readonly LockTarget[])[] = nonPretenuredArray();
  /** The targets that are locked only if a response says so. Cleared when a request is abandoned. */
  conclusive: readonly LockTarget[] | undefined;
  /** Whether a batch was skipped; see `LockCallOptions.onBlocked`. */
  isBlocked = false;

  constructor(
    listener: LockListener,
    init: Omit<LockCall, "listener" | "locked" | "sent" | "conclusive" | "isBlocked">,
  ) {
    this.options = init.options;
    this.txn = init.txn;
    this.primary = init.primary;
    this.forUpdateTs = init.forUpdateTs;
    this.waitUntil = init.waitUntil;
    this.isFirstLock = init.isFirstLock;
    this.allowsConflict = init.allowsConflict;
    this.untried = init.untried;
    this.listener = listener;
  }
}

/** The keys of one request. */
class LockBatch implements LateResponseHandler {
  readonly call: LockCall;
  readonly region: Region;
  readonly targets: readonly LockTarget[];
  isRetry: boolean;
  /** After the lock TTL, other transactions can resolve any lock that a late response has acquired. */
  readonly timeoutMs = MANAGED_LOCK_TTL_MS;
  storeWaitMs = 0;

  constructor(
    call: LockCall,
    { region, items }: ItemsShard<LockTarget>,
    { isRetry }: { readonly isRetry: boolean },
  ) {
    this.call = call;
    this.region = region;
    this.targets = items;
    this.isRetry = isRetry;
  }

  onResponse(response: Promise<unknown>): void {
    const { listener, forUpdateTs } = this.call;
    this.call.conclusive = undefined;
    listener.onAbandon(
      { keys: this.targets.map(keyOf), forUpdateTs, storeWaitMs: this.storeWaitMs },
      response as Promise<PessimisticLockResponse>,
    );
  }
}

/** Sends the batches of a lock call, the primary's first. */
export function sendLocks(
  call: LockCall,
  targets: readonly LockTarget[],
  operation: Operation,
): Promise<void> {
  const batches = buildBatches(call, targets, { operation, isRetry: false });
  return isPromise(batches)
    ? batches.then((loaded) => sendBatches(call, loaded, operation))
    : sendBatches(call, batches, operation);
}

function sendBatches(call: LockCall, batches: LockBatch[], operation: Operation): Promise<void> {
  const run = { ...NO_PRETENURE, operation, concurrency: call.txn.session.routing.concurrency };
  const primaryIndex = batches.length === 1
    ? -1
    : batches.findIndex((batch) => batch.targets.some(({ key }) => equalBytes(key, call.primary)));
  if (primaryIndex < 0) return runShards(batches, lockBatch, run);
  // A resolver would roll back a secondary lock whose primary is missing.
  return runShards(batches.splice(primaryIndex, 1), lockBatch, run)
    .then(() => call.isBlocked ? undefined : runShards(batches, lockBatch, run));
}

/** Groups keys by region and size. Returns a promise only if it must load a region. */
function buildBatches(
  call: LockCall,
  targets: readonly LockTarget[],
  { operation, isRetry }: { readonly operation: Operation; readonly isRetry: boolean },
): LockBatch[] | Promise<LockBatch[]> {
  const grouping = { regions: call.txn.session.routing.regions, keyOf, operation };
  const cached = groupByCachedRegion(targets, grouping);
  if (cached !== undefined) return splitGroups(call, cached, { isRetry });
  return groupByRegion(targets, grouping).then((groups) => splitGroups(call, groups, { isRetry }));
}

function splitGroups(
  call: LockCall,
  groups: readonly ItemsShard<LockTarget>[],
  options: { readonly isRetry: boolean },
): LockBatch[] {
  const { settings } = call.txn.session;
  const batchBytes = settings.commitBatchBytes;
  const sizeOf = lockSizer(call.primary, { batchBytes, settings });
  const batches: LockBatch[] = [];
  for (const { region, items: group } of groups) {
    for (const items of batchByBytes(group, sizeOf, batchBytes)) {
      batches.push(new LockBatch(call, { region, items }, options));
    }
  }
  return batches;
}

function keyOf({ key }: LockTarget): Uint8Array {
  return key;
}

/** The locks that have blocked a batch. */
interface Blockers {
  /** The start timestamps of the lock owners. */
  readonly startTs: Set<bigint>;
  /** The most recent blocking lock. */
  blocker: LockInfo | undefined;
  /** The remaining TTL of that lock. TiKV does not wake a waiter when a lock expires. */
  ttlMs?: number | undefined;
  readonly watch: LockWaitHandle;
}

/** Locks the keys of a batch. Returns replacement batches if it must be regrouped. */
async function lockBatch(
  batch: LockBatch,
  operation: Operation,
): Promise<LockBatch[] | undefined> {
  const { call } = batch;
  const { attempts: earlierAttempts } = operation;
  let blockers: Blockers | undefined;
  try {
    for (;;) {
      operation.deadline.throwIfExpired("lock keys");
      const attempts = operation.attempts;
      const sentAt = operation.environment.clock.now();
      const pending = sendLock(
        batch,
        waitMsOf(call, { ttlMs: blockers?.ttlMs, now: sentAt }, operation),
        operation,
      );
      let response: PessimisticLockResponse | typeof STALE;
      try {
        response = await pending;
      } catch (error) {
        return await regroupAfterError(batch, error, operation);
      }
      if (response === STALE) return await buildBatches(call, batch.targets, { operation, isRetry: true });
      if (operation.attempts > attempts + 1) batch.isRetry = true;
      if (response.errors.length === 0 && !hasFailed(response)) {
        handleLocked(call, batch, response);
        return undefined;
      }
      blockers ??= {
        startTs: call.options.owners?.startTs ?? new Set(),
        blocker: undefined,
        watch: call.txn.locks.lockWaits.watch(call.txn.startTs),
      };
      const blocker = response.errors[0]?.locked ?? response.errors[0]?.conflict;
      if (call.options.onBlocked !== undefined && blocker !== undefined) {
        if ("lockVersion" in blocker) blockers.startTs.add(blocker.lockVersion);
        call.isBlocked = true;
        return void call.options.onBlocked(blocker.key);
      }
      await handleKeyErrors(call, { batch, blockers, errors: response.errors, sentAt }, operation);
    }
  } catch (error) {
    throw explainTimeout(call, { error, blocker: blockers?.blocker }, operation);
  } finally {
    blockers?.watch.done();
    if (operation.attempts > earlierAttempts) call.sent.push(batch.targets);
  }
}

function sendLock(
  batch: LockBatch,
  waitMs: bigint,
  operation: Operation,
): Promise<PessimisticLockResponse | typeof STALE> {
  const { session: { routing: { sender } }, context } = batch.call.txn;
  batch.storeWaitMs = Number(waitMs);
  const options = { ...NO_PRETENURE, context, isRetry: batch.isRetry, lateHandler: batch };
  const request = sender.request(COMMANDS.KvPessimisticLock, lockBody(batch.call, batch, waitMs), options);
  setTimedFields(request, () => ({ lockTtl: managedLockTtl(batch.call.txn) }));
  return sender.send(batch.region, request, operation);
}

/** Returns the batches to send after a lost or oversized response. Rethrows any other error. */
async function regroupAfterError(
  { call, region, targets }: LockBatch,
  error: unknown,
  operation: Operation,
): Promise<LockBatch[]> {
  // PessimisticLock is idempotent: a retry finds the transaction's own lock.
  if (TikvError.is(error) && error.kind === "undetermined") {
    operation.clearUndetermined();
    await operation.backoffs.wait("regionMiss", error, { regionId: region.id });
    return await buildBatches(call, targets, { operation, isRetry: true });
  }
  const halves = splitInHalf({ region, items: targets }, error);
  // The response was too large. The locks are acquired, and smaller requests return their values.
  operation.clearUndetermined();
  return halves.map((half) => new LockBatch(call, half, { isRetry: true }));
}

/** After a timeout, reports the blocking lock, which explains it better than the last error. */
function explainTimeout(
  { txn }: LockCall,
  { error, blocker }: { readonly error: unknown; readonly blocker: LockInfo | undefined },
  operation: Operation,
): unknown {
  const { deadline } = operation;
  if (blocker === undefined || !deadline.isExpired() || deadline.isAborted) return error;
  const keyText = redactKey(blocker.key, txn.session.settings.revealKeys);
  const action = `lock key ${keyText}, held by ${formatOwner(blocker.lockVersion)}`;
  return withContext(deadline.timeoutError(action, error), { waits: operation.backoffs.waits() });
}

/** Returns the for_update_ts of the locks that a request acquired; undefined if it failed. */
export function lockedAt(response: PessimisticLockResponse, forUpdateTs: bigint): bigint | undefined {
  if (response.errors.length > 0 || hasFailed(response)) return undefined;
  const conflictTs = response.results[0]?.lockedWithConflictTs ?? 0n;
  return conflictTs > forUpdateTs ? conflictTs : forUpdateTs;
}

function hasFailed({ results }: PessimisticLockResponse): boolean {
  return results.some(({ type }) => type === PessimisticLockKeyResultType.LockResultFailed);
}

function handleLocked(call: LockCall, { targets }: LockBatch, response: PessimisticLockResponse): void {
  const { options: { returnsValues, checksExistence }, forUpdateTs } = call;
  // A store without fair locking ignores the wake-up mode and returns no `results`.
  const isFair = call.allowsConflict && response.results.length > 0;
  const { observe } = call.txn.session.settings;
  if (isFair && observe !== noopObserver) {
    const conflict = PessimisticLockKeyResultType.LockResultLockedWithConflict;
    const conflicts = response.results.filter(({ type }) => type === conflict).length;
    observe({ type: "fair-lock", keys: targets.length, conflicts });
  }
  targets.forEach((target, index) => {
    if (isFair) {
      const result = response.results[index];
      if (result === undefined) throw resultCountError(targets.length, response.results.length);
      const { type, existence, value, lockedWithConflictTs } = result;
      const isConflict = type === PessimisticLockKeyResultType.LockResultLockedWithConflict;
      // LockedWithConflict always returns the value and existence.
      const hasExistence = isConflict || returnsValues || checksExistence;
      addLocked(call, {
        target,
        exists: hasExistence ? existence : undefined,
        value: existence && (isConflict || returnsValues) ? value : undefined,
        conflictTs: isConflict ? lockedWithConflictTs : 0n,
        forUpdateTs: isConflict ? lockedWithConflictTs : forUpdateTs,
      });
      return;
    }
    const hasExistence = returnsValues || checksExistence;
    const isMissing = hasExistence ? response.notFounds[index] : undefined;
    if (hasExistence && isMissing === undefined) {
      throw resultCountError(targets.length, response.notFounds.length);
    }
    const value = returnsValues && isMissing === false ? response.values[index] : undefined;
    const exists = isMissing === undefined ? undefined : !isMissing;
    addLocked(call, { target, exists, value, conflictTs: 0n, forUpdateTs });
  });
}

function addLocked(call: LockCall, locked: LockedKey): void {
  call.locked.push(locked);
  call.listener.onLocked(call, locked);
}

function resultCountError(requested: number, returned: number): TikvError<"protocol"> {
  return new TikvError(
    "protocol",
    `Invalid lock response: ${requested} keys requested, ${returned} results returned`,
  );
}

/**
 * Resolves or waits for the blocking locks so that the request can be retried. Throws for other key errors
 * and on lock wait timeout.
 */
async function handleKeyErrors(
  call: LockCall,
  { batch, blockers, errors, sentAt }: {
    readonly batch: LockBatch;
    readonly blockers: Blockers;
    readonly errors: readonly KeyError[];
    readonly sentAt: number;
  },
  operation: Operation,
): Promise<void> {
  const { txn, waitUntil, options } = call;
  const { clock } = txn.session.settings.environment;
  const locks: LockInfo[] = [];
  for (const error of errors) {
    if (error.locked === undefined) throw toWriteError(error, { txn, method: "KvPessimisticLock" });
    locks.push(...expandSharedLock(error.locked));
  }
  const staleLocks = locks.filter(mayBeStale);
  // TiKV reports one lock per request, after waiting 1 s. A second lock of the same owner suggests many
  // orphans, so resolve the whole region.
  const resolvesRegion = staleLocks.some(({ lockVersion }) => blockers.startTs.has(lockVersion));
  for (const { lockVersion } of staleLocks) blockers.startTs.add(lockVersion);
  blockers.blocker = locks[0];
  blockers.watch.update(locks);
  const remainingTtlMs = staleLocks.length === 0 ? undefined : await txn.locks.resolveForWrite(
    staleLocks,
    { startTs: 0n, context: txn.context, releasesRegion: true, resolvesRegion },
    operation,
  );
  if (remainingTtlMs === 0 && options.owners !== undefined) options.owners.hasResolved = true;
  blockers.ttlMs = remainingTtlMs || undefined;
  if (remainingTtlMs === 0) return;
  const [blocker] = locks;
  if (blocker === undefined) {
    throw new TikvError("protocol", "Cannot lock keys: the store returned no reason");
  }
  if (waitUntil === undefined) throw lockWaitError(txn, blocker, "lock waiting is disabled");
  if (clock.now() >= waitUntil) throw lockWaitError(txn, blocker, "lock wait timed out");
  if (options.isPreLock !== true) txn.onLockWait?.();
  // Back off only if TiKV did not wait. Otherwise rejoin its queue immediately, to keep the position.
  if (remainingTtlMs === undefined && clock.now() - sentAt < ACTIVE_LOCK_BACKOFF_MS) {
    await operation.backoffs.wait("txnLockFast", lockWaitError(txn, blocker, "the holder is still active"), {
      regionId: batch.region.id,
      maxMs: ACTIVE_LOCK_BACKOFF_MS,
    });
  }
}

/** A recently updated lock has a live owner, so it needs no CheckTxnStatus. */
export function mayBeStale({ durationToLastUpdateMs: ms }: LockInfo): boolean {
  return ms === 0n || ms >= SKIP_RESOLVE_THRESHOLD_MS;
}

/** Returns the request's `wait_timeout`; negative for no-wait. */
function waitMsOf(
  { txn, waitUntil }: LockCall,
  { ttlMs: blockerTtlMs, now }: Pick<Blockers, "ttlMs"> & { readonly now: number },
  { deadline }: Operation,
): bigint {
  if (waitUntil === undefined) return -1n;
  const maxWaitMs = Math.min(
    waitUntil - now,
    MAX_STORE_WAIT_MS,
    Math.max(blockerTtlMs ?? Infinity, ACTIVE_LOCK_BACKOFF_MS),
  );
  const availableMs = Math.min(Math.max(0, deadline.at - now), txn.session.settings.attemptTimeoutMs);
  // Leave time before the deadline to receive the lock's owner and retry once.
  const waitMs = Math.ceil(clampBackoffMs(maxWaitMs, availableMs) ?? availableMs);
  // 0 would select TiKV's default timeout.
  return waitMs <= 0 ? -1n : BigInt(waitMs);
}

/** Builds a PessimisticLockRequest. A negative `waitMs` means no-wait. */
function lockBody(call: LockCall, { targets }: LockBatch, waitMs: bigint): PessimisticLockBody {
  const { txn, forUpdateTs, options } = call;
  const body = {
    mutations: targets.map(({ key, shouldNotExist }) => ({
      ...NO_PRETENURE,
      op: options.isShared ? Op.SharedPessimisticLock : Op.PessimisticLock,
      key,
      assertion: shouldNotExist ? Assertion.NotExist : Assertion.None,
    })),
    primaryLock: call.primary,
    startVersion: txn.startTs,
    lockTtl: managedLockTtl(txn),
    forUpdateTs,
    isFirstLock: call.isFirstLock,
    waitTimeout: waitMs,
    returnValues: options.returnsValues,
    checkExistence: options.checksExistence,
    lockOnlyIfExists: options.locksOnlyIfExists,
    // The prewrite inherits min_commit_ts, and readers can push any nonzero value. A serializable commit must
    // not be pushed, so it uses 0.
    minCommitTs: txn.isSerializable === true
      ? 0n
      : (forUpdateTs > txn.startTs ? forUpdateTs : txn.startTs) + 1n,
    wakeUpMode: call.allowsConflict
      ? PessimisticLockWakeUpMode.WakeUpModeForceLock
      : PessimisticLockWakeUpMode.WakeUpModeNormal,
  };
  // A copy, which V8 does not pretenure.
  return { ...body };
}

/** client-go's `skipResolveThresholdMs`. */
const SKIP_RESOLVE_THRESHOLD_MS = 300n;
const ACTIVE_LOCK_BACKOFF_MS = 50;

/** TiKV caps each wait at `wait-for-lock-timeout`, 1 s by default; the request is then retried. */
export const MAX_STORE_WAIT_MS = 1_000;
