// SPDX-License-Identifier: Apache-2.0
// Requests for pessimistic locks: sent until they are answered, waiting where they may.

import type { KeyError, LockInfo } from "../../../gen/kvrpcpb_pb.ts";
import {
  Assertion,
  Op,
  PessimisticLockKeyResultType,
  PessimisticLockWakeUpMode,
} from "../../../gen/kvrpcpb_pb.ts";
import { fittingWaitMs } from "../../async/backoff.ts";
import { noObserver } from "../../observe/events.ts";
import type { Operation } from "../../async/operation.ts";
import { equalBytes } from "../../bytes/compare.ts";
import { shortKey } from "../../bytes/redact.ts";
import { TikvError, withContext, WriteConflictError } from "../../errors.ts";
import { runParts } from "../../plan/run.ts";
import { cutByBytes, halvesOf, shardItems } from "../../plan/shard.ts";
import type { Region } from "../../region/cache/region.ts";
import type { LateAnswers } from "../../region/request.ts";
import { STALE } from "../../region/stale.ts";
import type { PessimisticLockBody, PessimisticLockReply } from "../../rpc/commands/bodies.ts";
import * as COMMANDS from "../../rpc/commands/descriptors.ts";
import { elapsedMsOf, type TxnIdentity } from "../identity.ts";
import { lockWeigher } from "../limits.ts";
import { lockWaitError, writeErrorOf } from "../locks/write_error.ts";
import { ownerText, singleLocksOf } from "../locks/lock.ts";
import { repeating } from "../locks/lock_calls.ts";
import type { LockWatch } from "../locks/lock_registry.ts";
import { MANAGED_LOCK_TTL_MS } from "../heartbeat.ts";

/** What a lock call wants. */
export interface LockWishes {
  /** Versions after it are a write conflict; absent: now, and again if somebody was faster. */
  readonly forUpdateTs?: bigint | undefined;
  /** How long locks of others are waited for; 0: not at all, `Infinity`: as long as the call lasts. */
  readonly waitMs: number;
  readonly returnsValues: boolean;
  readonly checksExistence: boolean;
  readonly locksOnlyIfExists: boolean;
  readonly isShared: boolean;
  /** A single key is locked even if it was written meanwhile, as soon as its holder lets go of it. */
  readonly isFair: boolean;
  /** The transaction is being committed: others may wait for what that has written. */
  readonly isInCommit?: boolean | undefined;
  /** If set, a batch that meets a lock or a newer version is skipped, and the key is reported here. */
  readonly onBlocked?: ((key: Uint8Array) => void) | undefined;
  /** Without `forUpdateTs`, the timestamp to try first: one that an earlier step of the call has used. */
  readonly recentTs?: bigint | undefined;
  /** Shared by the steps of an ordered call. */
  readonly owners?: MetOwners | undefined;
}

/** The transactions whose locks a call has met. */
export interface MetOwners {
  readonly startTs: Set<bigint>;
  /** Whether one of them had finished or crashed, so that its locks had to be resolved. */
  hasResolved: boolean;
}

/** The same at a moment. */
export interface TimedWishes extends LockWishes {
  readonly forUpdateTs: bigint;
  /** Point on the clock; `undefined`: never wait. */
  readonly waitUntil: number | undefined;
}

/** A key to lock. */
export interface LockTarget {
  readonly key: Uint8Array;
  /** It must not exist: an insert. */
  readonly shouldNotExist: boolean;
}

/** What was found out about a key when it was locked. */
export interface LockedKey {
  readonly target: LockTarget;
  /** Undefined when it was not asked for. */
  readonly exists: boolean | undefined;
  /** The newest value, when it was asked for and there is one. */
  readonly value: Uint8Array | undefined;
  /** A version that is newer than the request, in spite of which it was locked; 0 if none. */
  readonly conflictTs: bigint;
  /** The for-update timestamp that the lock has: that of the request, or that of the newer version. */
  readonly forUpdateTs: bigint;
}

/** What all requests of one lock call have in common. */
export interface LockCall extends Pick<LockWishes, "onBlocked" | "owners"> {
  readonly txn: TxnIdentity;
  readonly primary: Uint8Array;
  readonly forUpdateTs: bigint;
  /** Point on the clock after which a lock of somebody else is not waited for; `undefined`: never wait. */
  readonly waitUntil: number | undefined;
  readonly returnsValues: boolean;
  readonly checksExistence: boolean;
  readonly locksOnlyIfExists: boolean;
  readonly isShared: boolean;
  /** The transaction has no lock yet, so it cannot be part of a deadlock. */
  readonly isFirstLock: boolean;
  /** Locks the key even if it was written meanwhile, and says so (fair locking). */
  readonly allowsConflict: boolean;
  /** Takes what was locked. */
  readonly take: (locked: LockedKey) => void;
  /** Takes over what nobody waits for any more: the request may get its locks all the same. */
  readonly leave: (targets: readonly LockTarget[], answer: Promise<PessimisticLockReply>) => void;
}

/** Keys of one region. */
export interface LockPart {
  readonly region: Region;
  readonly targets: readonly LockTarget[];
  isRetry: boolean;
}

/**
 * Asks for locks until they are as current as they have to be: without a timestamp of the caller's, a
 * version that came in between is not his business.
 */
export async function untilCurrent<T>(
  { session }: Pick<TxnIdentity, "session">,
  wishes: LockWishes,
  { operation, send }: { readonly operation: Operation; readonly send: (wishes: TimedWishes) => Promise<T> },
): Promise<T> {
  const { clock } = session.settings.environment;
  const waitUntil = wishes.waitMs === 0 ? undefined : clock.now() + wishes.waitMs;
  for (let { recentTs } = wishes;; recentTs = undefined) {
    const forUpdateTs = wishes.forUpdateTs ?? recentTs ?? await session.oracle.timestamp(operation);
    try {
      return await send({ ...wishes, forUpdateTs, waitUntil });
    } catch (error) {
      if (!(error instanceof WriteConflictError)) throw error;
      // Whoever waited by races is woken with a conflict also when nothing was written.
      if (wishes.forUpdateTs !== undefined && error.conflictCommitTs > wishes.forUpdateTs) throw error;
      await operation.backoffs.wait("txnLockFast", error);
    }
  }
}

/** Sends the requests of a lock call, the one with the primary first. */
export async function sendLocks(
  call: LockCall,
  targets: readonly LockTarget[],
  operation: Operation,
): Promise<void> {
  const { concurrency } = call.txn.session.routing;
  const parts = await lockPartsOf(call, targets, { operation, isRetry: false });
  const at = parts.findIndex((part) => part.targets.some(({ key }) => equalBytes(key, call.primary)));
  // A lock whose primary does not exist would be taken for one that is over.
  const [first] = at < 0 ? [] : parts.splice(at, 1);
  let isBlocked = false;
  const onBlocked = call.onBlocked && ((key: Uint8Array): void => {
    isBlocked = true;
    call.onBlocked?.(key);
  });
  const watched = onBlocked === undefined ? call : { ...call, onBlocked };
  for (const some of first === undefined ? [parts] : [[first], parts]) {
    await runParts(some, (part, ofPart) => lockPart(watched, part, ofPart), { operation, concurrency });
    if (isBlocked) return;
  }
}

/** Cuts keys by region and size. */
async function lockPartsOf(
  call: LockCall,
  targets: readonly LockTarget[],
  { operation, isRetry }: { readonly operation: Operation; readonly isRetry: boolean },
): Promise<LockPart[]> {
  const { routing: { regions }, settings } = call.txn.session;
  const batchBytes = settings.commitBatchBytes;
  const weigh = lockWeigher(call.primary, { batchBytes, settings });
  const parts = await shardItems(targets, {
    regions,
    operation,
    keyOf: ({ key }) => key,
    cut: (items) => cutByBytes(items, weigh, batchBytes),
  });
  return parts.map(({ region, items }) => ({ region, targets: items, isRetry }));
}

/** What was in the way of a part. */
interface MetLocks {
  /** Transactions whose locks were. */
  readonly startTs: Set<bigint>;
  /** The lock that was last. */
  blocker: LockInfo | undefined;
  readonly watch: LockWatch;
}

/** Locks the keys of a part. Returns the parts that take its place when its region has changed. */
async function lockPart(
  call: LockCall,
  part: LockPart,
  operation: Operation,
): Promise<LockPart[] | undefined> {
  const met: MetLocks = {
    startTs: call.owners?.startTs ?? new Set(),
    blocker: undefined,
    watch: call.txn.locks.waits.watch(call.txn.startTs),
  };
  try {
    return await lockUntilDone(call, { part, met }, operation);
  } catch (error) {
    const { blocker } = met;
    const { deadline } = operation;
    if (blocker === undefined || !deadline.isExpired() || deadline.isAborted) throw error;
    // Not what the last request was told is what it waited for.
    const shown = shortKey(blocker.key, call.txn.session.settings.revealKeys);
    const late = deadline.timeoutError(
      `lock key ${shown}, held by ${ownerText(blocker.lockVersion)}`,
      error,
    );
    throw withContext(late, { waits: operation.backoffs.causes() });
  } finally {
    met.watch.done();
  }
}

async function lockUntilDone(
  call: LockCall,
  { part, met }: { readonly part: LockPart; readonly met: MetLocks },
  operation: Operation,
): Promise<LockPart[] | undefined> {
  const { session, context } = call.txn;
  const late: LateAnswers = {
    // Then the lock is over, and others take it away themselves.
    withinMs: MANAGED_LOCK_TTL_MS,
    take: (answer) => call.leave(part.targets, answer as Promise<PessimisticLockReply>),
  };
  // Whether a lost one was executed decides nothing: the next one finds the lock as its own.
  const sender = repeating(session.routing.sender);
  for (;;) {
    operation.deadline.throwIfExpired("lock keys");
    const body = lockBody(call, part, waitMsOf(call, operation));
    const options = { context, isRetry: part.isRetry, late };
    const request = sender.request(COMMANDS.KvPessimisticLock, body, options);
    const attempts = operation.attempts;
    let reply: PessimisticLockReply | typeof STALE;
    try {
      reply = await sender.send(part.region, request, operation);
    } catch (error) {
      const halves = halvesOf({ region: part.region, items: part.targets }, error);
      // The values are too many for one answer. The locks are there: who asks again is told of them.
      operation.settleDoubt();
      return halves.map(({ region, items }) => ({ region, targets: items, isRetry: true }));
    }
    if (reply === STALE) return await lockPartsOf(call, part.targets, { operation, isRetry: true });
    if (operation.attempts > attempts + 1) part.isRetry = true;
    if (reply.errors.length === 0 && !hasFailed(reply)) {
      takeReply(call, part, reply);
      return undefined;
    }
    const blocker = reply.errors[0]?.locked ?? reply.errors[0]?.conflict;
    if (call.onBlocked !== undefined && blocker !== undefined) {
      if ("lockVersion" in blocker) met.startTs.add(blocker.lockVersion);
      return void call.onBlocked(blocker.key);
    }
    await getPast(call, { part, met, errors: reply.errors }, operation);
  }
}

/** The for-update timestamp of the locks that a request has got; undefined if it got none. */
export function lockedAt(reply: PessimisticLockReply, forUpdateTs: bigint): bigint | undefined {
  if (reply.errors.length > 0 || hasFailed(reply)) return undefined;
  const conflictTs = reply.results[0]?.lockedWithConflictTs ?? 0n;
  return conflictTs > forUpdateTs ? conflictTs : forUpdateTs;
}

function hasFailed({ results }: PessimisticLockReply): boolean {
  return results.some(({ type }) => type === PessimisticLockKeyResultType.LockResultFailed);
}

function takeReply(call: LockCall, { targets }: LockPart, reply: PessimisticLockReply): void {
  const { returnsValues, checksExistence, forUpdateTs } = call;
  // A store that does not know of fair locking answers as if it had not been asked for.
  const isFair = call.allowsConflict && reply.results.length > 0;
  const { observe } = call.txn.session.settings;
  if (isFair && observe !== noObserver) {
    const conflict = PessimisticLockKeyResultType.LockResultLockedWithConflict;
    const conflicts = reply.results.filter(({ type }) => type === conflict).length;
    observe({ type: "fair-lock", keys: targets.length, conflicts });
  }
  targets.forEach((target, index) => {
    if (isFair) {
      const result = reply.results[index];
      if (result === undefined) throw shortReply(targets.length, reply.results.length);
      const { type, existence, value, lockedWithConflictTs } = result;
      const isConflict = type === PessimisticLockKeyResultType.LockResultLockedWithConflict;
      // A conflict always tells of the newer version, whatever was asked for.
      const isKnown = isConflict || returnsValues || checksExistence;
      call.take({
        target,
        exists: isKnown ? existence : undefined,
        value: existence && (isConflict || returnsValues) ? value : undefined,
        conflictTs: isConflict ? lockedWithConflictTs : 0n,
        forUpdateTs: isConflict ? lockedWithConflictTs : forUpdateTs,
      });
      return;
    }
    const isKnown = returnsValues || checksExistence;
    const isMissing = isKnown ? reply.notFounds[index] : undefined;
    if (isKnown && isMissing === undefined) throw shortReply(targets.length, reply.notFounds.length);
    const value = returnsValues && isMissing === false ? reply.values[index] : undefined;
    const exists = isMissing === undefined ? undefined : !isMissing;
    call.take({ target, exists, value, conflictTs: 0n, forUpdateTs });
  });
}

function shortReply(asked: number, answered: number): TikvError<"protocol"> {
  return new TikvError(
    "protocol",
    `Invalid lock response: ${asked} keys requested, ${answered} results returned`,
  );
}

/** Does what lets the next attempt go on, or throws. */
async function getPast(
  call: LockCall,
  { part, met, errors }: {
    readonly part: LockPart;
    readonly met: MetLocks;
    readonly errors: readonly KeyError[];
  },
  operation: Operation,
): Promise<void> {
  const { txn, waitUntil } = call;
  const { clock } = txn.session.settings.environment;
  const locks: LockInfo[] = [];
  for (const error of errors) {
    if (error.locked === undefined) throw writeErrorOf(error, { txn, method: "KvPessimisticLock" });
    locks.push(...singleLocksOf(error.locked));
  }
  // Who has just changed a lock is at work: neither the primary has to be asked nor anybody waited
  // for longer than the store has done already.
  const idle = locks.filter(({ durationToLastUpdateMs: ms }) => ms === 0n || ms >= ACTIVE_MS);
  // A store tells of one lock at a time, after a second of waiting for it: whoever left one has
  // perhaps left them all.
  const resolvesRegion = idle.some(({ lockVersion }) => met.startTs.has(lockVersion));
  for (const { lockVersion } of idle) met.startTs.add(lockVersion);
  met.blocker = locks[0];
  met.watch.update(locks);
  const aliveMs = idle.length === 0 ? undefined : await txn.locks.breakLocks(
    idle,
    { startTs: 0n, context: txn.context, releasesRegion: true, resolvesRegion },
    operation,
  );
  if (aliveMs === 0 && call.owners !== undefined) call.owners.hasResolved = true;
  if (aliveMs === 0) return;
  const [blocker] = locks;
  if (blocker === undefined) {
    throw new TikvError("protocol", "Cannot lock keys: the store returned no reason");
  }
  if (waitUntil === undefined) throw lockWaitError(txn, blocker, "lock waiting is disabled");
  if (clock.now() >= waitUntil) throw lockWaitError(txn, blocker, "lock wait timed out");
  if (aliveMs === undefined) {
    await operation.backoffs.wait("txnLockFast", lockWaitError(txn, blocker, "the holder is still active"), {
      regionId: part.region.id,
      maxMs: ACTIVE_WAIT_MS,
    });
  }
}

/** What goes on the wire: how long the store lets the request wait; negative for not at all. */
function waitMsOf({ txn, waitUntil }: LockCall, { deadline }: Operation): bigint {
  const { clock } = txn.session.settings.environment;
  if (waitUntil === undefined) return -1n;
  const mostMs = Math.min(waitUntil - clock.now(), STORE_WAIT_MS);
  const leftMs = Math.min(deadline.remainingMs(), txn.session.settings.attemptTimeoutMs);
  // Back in time to say whose the lock is, and to be asked once more.
  const restMs = Math.ceil(fittingWaitMs(mostMs, leftMs) ?? leftMs);
  // 0 would be "as long as the store likes".
  return restMs <= 0 ? -1n : BigInt(restMs);
}

/** A request for pessimistic locks. `waitMs` below 0 is not to wait. */
export function lockBody(call: LockCall, { targets }: LockPart, waitMs: bigint): PessimisticLockBody {
  const { txn, forUpdateTs, isShared } = call;
  return {
    mutations: targets.map(({ key, shouldNotExist }) => ({
      op: isShared ? Op.SharedPessimisticLock : Op.PessimisticLock,
      key,
      assertion: shouldNotExist ? Assertion.NotExist : Assertion.None,
    })),
    primaryLock: call.primary,
    startVersion: txn.startTs,
    // Measured from the start of the transaction, as all lives of locks are.
    lockTtl: BigInt(elapsedMsOf(txn) + MANAGED_LOCK_TTL_MS),
    forUpdateTs,
    isFirstLock: call.isFirstLock,
    waitTimeout: waitMs,
    returnValues: call.returnsValues,
    checkExistence: call.checksExistence,
    lockOnlyIfExists: call.locksOnlyIfExists,
    // A prewrite inherits it, and readers can push any value but 0.
    minCommitTs: txn.isSerializable === true
      ? 0n
      : (forUpdateTs > txn.startTs ? forUpdateTs : txn.startTs) + 1n,
    wakeUpMode: call.allowsConflict
      ? PessimisticLockWakeUpMode.WakeUpModeForceLock
      : PessimisticLockWakeUpMode.WakeUpModeNormal,
  };
}

/** client-go's `skipResolveThresholdMs`. */
const ACTIVE_MS = 300n;
const ACTIVE_WAIT_MS = 50;

/** A store waits 1 s at most, whatever it is told (`wait-for-lock-timeout`); then it is asked again. */
const STORE_WAIT_MS = 1_000;
