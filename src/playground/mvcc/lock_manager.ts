// SPDX-License-Identifier: Apache-2.0
// Pessimistic lock waiting (`src/storage/lock_manager/`, `src/server/lock_manager/`). It is the only
// asynchronous part of the engine.

import type { Clock, Timer } from "../../async/time/clock.ts";
import { farmFingerprint64 } from "../../bytes/farm_hash.ts";
import { KeyMap } from "../../bytes/key_map.ts";
import { encodeBytes } from "../../bytes/memcomparable.ts";
import { DetectTable, toWaitForEntry, type WaitEdge } from "./deadlock.ts";
import { rawKey, writeConflict } from "./lock_info.ts";
import { type LockInfoInit, MvccError, type WaitForEntryInit } from "./mvcc_error.ts";
import type { ReleasedLock } from "./mvcc_txn.ts";
import type { LockKey, LockParameters, LockResult } from "./pessimistic_lock.ts";

/** `pessimistic-txn.wait-for-lock-timeout`: the maximum wait, and the TTL of wait-for edges. */
export const WAIT_FOR_LOCK_TIMEOUT_MS = 1_000;

/** `pessimistic-txn.wake-up-delay-duration`. */
const WAKE_UP_DELAY_MS = 20;

export interface LockManagerOptions {
  readonly clock: Clock;
  /**
   * Identifies the deadlock detector (the first region's leader) by store and term. Undefined disables
   * detection.
   */
  readonly detector: () => string | undefined;
}

/** The lock waiters of all stores. Releasing a lock wakes only the waiters on the same store. */
export class LockManager {
  readonly #clock: Clock;
  readonly #detector: () => string | undefined;
  readonly #stores = new Map<bigint, KeyMap<LockWaitQueue>>();
  readonly #graph = new DetectTable(WAIT_FOR_LOCK_TIMEOUT_MS);
  #detectorId: string | undefined;

  constructor({ clock, detector }: LockManagerOptions) {
    this.#clock = clock;
    this.#detector = detector;
  }

  /**
   * Resolves when the request acquires the lock (fair locking only). Otherwise rejects: with WriteConflict
   * when woken to retry, KeyIsLocked on timeout, or Deadlock.
   */
  wait(request: WaitRequest, lock: LockInfoInit): Promise<LockResult> {
    return new Promise((resolve, reject) => {
      const waiter: LockWaiter = {
        request,
        keyHash: farmFingerprint64(rawKey(request.target.key)),
        resolve,
        reject,
        lock,
        updatedAt: undefined,
        timer: undefined,
        legacyWakeUpIndex: undefined,
      };
      this.#getOrCreateQueue(request).push(waiter);
      waiter.timer = this.#clock.timer(Math.min(request.timeoutMs, WAIT_FOR_LOCK_TIMEOUT_MS), () => {
        const sinceUpdateMs = waiter.updatedAt === undefined
          ? 0
          : Math.max(1, this.#clock.now() - waiter.updatedAt);
        const info = { ...waiter.lock, durationToLastUpdateMs: BigInt(Math.floor(sinceUpdateMs)) };
        this.#finish(waiter, () => reject(new MvccError({ kind: "locked", lock: info })));
      }, { background: true });
      if (!request.params.isFirstLock) this.#detect(waiter);
    });
  }

  onReleased(storeId: bigint, releasedLocks: readonly ReleasedLock[]): void {
    const queues = this.#stores.get(storeId);
    if (queues === undefined || queues.size === 0) return;
    const resumableWaiters: LockWaiter[] = [];
    for (const { key, startTs, commitTs } of releasedLocks) {
      const queue = queues.get(key);
      if (queue === undefined) continue;
      queue.conflictStartTs = startTs;
      queue.conflictCommitTs = commitTs;
      const wokenWaiters = queue.pop();
      const legacyWaiters = wokenWaiters.filter(({ request }) => !request.params.allowsConflict);
      if (legacyWaiters.length > 0 && !queue.isEmpty) this.#scheduleDelayedWakeUp(queue, storeId, key);
      this.#dropIfEmpty(storeId, key, queue);
      for (const waiter of legacyWaiters) this.#wakeWithConflict(waiter, queue);
      resumableWaiters.push(...wokenWaiters.filter(({ request }) => request.params.allowsConflict));
    }
    for (const waiter of resumableWaiters) this.#resume(waiter);
  }

  /** Updates the waiters of keys that another transaction has just locked. */
  onAcquired(storeId: bigint, locks: readonly LockInfoInit[]): void {
    const queues = this.#stores.get(storeId);
    if (queues === undefined || queues.size === 0) return;
    for (const lock of locks) {
      const queue = queues.get(encodeBytes(lock.key ?? new Uint8Array(0)));
      for (const waiter of [...queue?.waiters ?? []]) this.#onBlockerChanged(waiter, lock);
    }
  }

  /** The wait-for entries of a store, for GetLockWaitInfo. */
  entries(storeId: bigint): WaitForEntryInit[] {
    const entries: WaitForEntryInit[] = [];
    for (const queue of this.#stores.get(storeId)?.values() ?? []) {
      for (const waiter of queue.waiters) entries.push(toWaitForEntry(toWaitEdge(waiter, waiter.lock)));
    }
    return entries;
  }

  get size(): number {
    let size = 0;
    for (const queues of this.#stores.values()) {
      for (const queue of queues.values()) size += queue.waiters.length;
    }
    return size;
  }

  /** Drops all waiters without settling them, on shutdown. */
  clear(): void {
    for (const queues of this.#stores.values()) {
      for (const queue of queues.values()) {
        queue.delayedWakeUp?.cancel();
        for (const { timer } of queue.waiters) timer?.cancel();
      }
    }
    this.#stores.clear();
    this.#graph.clear();
  }

  #getOrCreateQueue({ storeId, target }: WaitRequest): LockWaitQueue {
    let queues = this.#stores.get(storeId);
    if (queues === undefined) {
      queues = new KeyMap();
      this.#stores.set(storeId, queues);
    }
    let queue = queues.get(target.key);
    if (queue === undefined) {
      queue = new LockWaitQueue();
      queues.set(target.key, queue);
    }
    return queue;
  }

  #dropIfEmpty(storeId: bigint, key: Uint8Array, queue: LockWaitQueue): void {
    if (!queue.isEmpty) return;
    queue.delayedWakeUp?.cancel();
    this.#stores.get(storeId)?.delete(key);
  }

  /** Removes a waiter from its queue and from the wait-for graph, then settles it. */
  #finish(waiter: LockWaiter, settle: () => void): void {
    const { storeId, target } = waiter.request;
    waiter.timer?.cancel();
    const queue = this.#stores.get(storeId)?.get(target.key);
    if (queue?.remove(waiter) === true) this.#dropIfEmpty(storeId, target.key, queue);
    this.#removeEdges(waiter, waiter.lock);
    settle();
  }

  #wakeWithConflict(waiter: LockWaiter, queue: LockWaitQueue): void {
    const { params, target } = waiter.request;
    const error = writeConflict(params, target.key, {
      startTs: queue.conflictStartTs,
      commitTs: queue.conflictCommitTs,
    });
    this.#finish(waiter, () => waiter.reject(error));
  }

  #resume(waiter: LockWaiter): void {
    try {
      const outcome = waiter.request.resume();
      if (outcome.kind === "locked") return this.#finish(waiter, () => waiter.resolve(outcome.result));
      waiter.legacyWakeUpIndex = undefined;
      this.#getOrCreateQueue(waiter.request).push(waiter);
      this.#onBlockerChanged(waiter, outcome.lock);
    } catch (error) {
      this.#finish(waiter, () => waiter.reject(error));
    }
  }

  /**
   * Wakes the remaining waiters after `wake-up-delay-duration`, in case the woken legacy waiter never
   * retries. Each further wake-up on the key restarts the delay.
   */
  #scheduleDelayedWakeUp(queue: LockWaitQueue, storeId: bigint, key: Uint8Array): void {
    queue.delayedWakeUp?.cancel();
    queue.delayedWakeUp = this.#clock.timer(WAKE_UP_DELAY_MS, () => {
      queue.delayedWakeUp = undefined;
      const delayedWaiters = queue.popForDelayedWakeUp();
      this.#dropIfEmpty(storeId, key, queue);
      for (const waiter of delayedWaiters) {
        if (waiter.request.params.allowsConflict) this.#resume(waiter);
        else this.#wakeWithConflict(waiter, queue);
      }
    }, { background: true });
  }

  #onBlockerChanged(waiter: LockWaiter, lock: LockInfoInit): void {
    const previousLock = waiter.lock;
    waiter.updatedAt = this.#clock.now();
    const areBothShared = isSharedInfo(previousLock) && isSharedInfo(lock);
    if (!areBothShared && previousLock.lockVersion === lock.lockVersion) return;
    waiter.lock = lock;
    const { params } = waiter.request;
    if (params.isFirstLock || !params.allowsConflict) return;
    this.#removeEdges(waiter, previousLock);
    this.#detect(waiter);
  }

  #detect(waiter: LockWaiter): void {
    const name = this.#detector();
    if (name !== this.#detectorId) this.#graph.clear();
    this.#detectorId = name;
    if (name === undefined) return;
    for (const edge of waitEdgesOf(waiter, waiter.lock)) {
      const deadlock = this.#graph.detect(edge, this.#clock.now());
      if (deadlock === undefined) continue;
      const error = new MvccError({
        kind: "deadlock",
        startTs: edge.txn,
        lockTs: edge.waitFor,
        lockKey: edge.key,
        keyHash: deadlock.keyHash,
        waitChain: deadlock.waitChain,
      });
      return this.#finish(waiter, () => waiter.reject(error));
    }
  }

  #removeEdges(waiter: LockWaiter, lock: LockInfoInit): void {
    for (const { txn, waitFor, keyHash } of waitEdgesOf(waiter, lock)) {
      this.#graph.remove(txn, waitFor, keyHash);
    }
  }
}

function isSharedInfo({ sharedLockInfos }: LockInfoInit): boolean {
  return sharedLockInfos !== undefined && sharedLockInfos.length > 0;
}

/** The wait-for edges of a waiter: one per holder if the lock is shared. */
function waitEdgesOf(waiter: LockWaiter, lock: LockInfoInit): WaitEdge[] {
  return isSharedInfo(lock)
    ? (lock.sharedLockInfos ?? []).map((sharedLock) => toWaitEdge(waiter, sharedLock))
    : [toWaitEdge(waiter, lock)];
}

function toWaitEdge({ request, keyHash }: LockWaiter, lock: LockInfoInit): WaitEdge {
  return {
    txn: request.params.startTs,
    waitFor: lock.lockVersion ?? 0n,
    key: rawKey(request.target.key),
    keyHash,
    resourceGroupTag: request.resourceGroupTag,
  };
}

/** The result of retrying a waiting request after its key was released. */
export type ResumeOutcome =
  | { readonly kind: "locked"; readonly result: LockResult }
  | { readonly kind: "blocked"; readonly lock: LockInfoInit };

export interface WaitRequest {
  readonly storeId: bigint;
  readonly target: LockKey;
  readonly params: LockParameters;
  readonly resourceGroupTag: Uint8Array;
  readonly timeoutMs: number;
  /** Retries the request. Called only for fair locking requests. */
  readonly resume: () => ResumeOutcome;
}

export interface LockWaiter {
  readonly request: WaitRequest;
  readonly keyHash: bigint;
  readonly resolve: (result: LockResult) => void;
  readonly reject: (error: unknown) => void;
  lock: LockInfoInit;
  /** When another transaction last acquired the lock during the wait; undefined if none has. */
  updatedAt: number | undefined;
  timer: Timer | undefined;
  /** The queue's `legacy_wake_up_index` when this waiter was added. */
  legacyWakeUpIndex: number | undefined;
}

/**
 * The waiters of one key (`KeyLockWaitState`). Legacy waiters, which do not use fair locking, are woken with
 * a WriteConflict and must retry.
 */
export class LockWaitQueue {
  readonly #waiters: LockWaiter[] = [];
  /** `legacy_wake_up_index`: the number of legacy waiters woken so far. */
  #legacyWakeUpIndex = 0;
  conflictStartTs = 0n;
  conflictCommitTs = 0n;
  /** The delayed wake-up, in case a woken legacy waiter never locks the key. */
  delayedWakeUp: Timer | undefined;

  get isEmpty(): boolean {
    return this.#waiters.length === 0;
  }

  /** Oldest transaction first. */
  get waiters(): readonly LockWaiter[] {
    return this.#waiters;
  }

  push(waiter: LockWaiter): void {
    waiter.legacyWakeUpIndex ??= this.#legacyWakeUpIndex;
    const { startTs } = waiter.request.params;
    const index = this.#waiters.findIndex((other) => other.request.params.startTs > startTs);
    this.#waiters.splice(index < 0 ? this.#waiters.length : index, 0, waiter);
  }

  remove(waiter: LockWaiter): boolean {
    const index = this.#waiters.indexOf(waiter);
    if (index >= 0) this.#waiters.splice(index, 1);
    return index >= 0;
  }

  /**
   * Pops the first waiter. If it requests a shared lock, also pops the consecutive shared lock waiters after
   * it.
   */
  pop(): LockWaiter[] {
    const firstWaiter = this.#shift();
    if (firstWaiter === undefined) return [];
    const group = [firstWaiter];
    while (firstWaiter.request.target.isShared && this.#waiters[0]?.request.target.isShared === true) {
      const next = this.#shift();
      if (next !== undefined) group.push(next);
    }
    return group;
  }

  /**
   * Pops the legacy waiters that arrived before the last wake-up. Stops after the first fair locking waiter:
   * it will acquire the lock, and its release will wake the remaining waiters.
   */
  popForDelayedWakeUp(): LockWaiter[] {
    const delayedWaiters: LockWaiter[] = [];
    for (let front = this.#waiters[0]; front !== undefined; front = this.#waiters[0]) {
      if ((front.legacyWakeUpIndex ?? 0) >= this.#legacyWakeUpIndex) break;
      this.#waiters.shift();
      delayedWaiters.push(front);
      if (front.request.params.allowsConflict) break;
    }
    return delayedWaiters;
  }

  #shift(): LockWaiter | undefined {
    const waiter = this.#waiters.shift();
    if (waiter !== undefined && !waiter.request.params.allowsConflict) this.#legacyWakeUpIndex++;
    return waiter;
  }
}
