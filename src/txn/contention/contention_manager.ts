// SPDX-License-Identifier: Apache-2.0
// Contention handling for `client.transaction()`. The read/write set of a failed attempt predicts the keys of
// the retry. The retry reserves those keys before it takes its snapshot:
//
// 1. It acquires a permit (a local latch on all the keys) from the client's `KeyQueue`. This needs no RPC,
//    and orders the transactions of this client.
// 2. If other clients also contend for the keys, it pre-locks them: it acquires pessimistic locks, in key
//    order, before the callback runs (`lock_ahead.ts`).
//
// The permit has a lease: it is released after a timeout, even if the callback is still running. The same
// applies to the pre-locks of an optimistic transaction. Neither is needed for correctness: the commit
// detects the same conflicts without them, so a wrong prediction or an expired lease costs only a retry.

import type { Timer } from "../../async/time/clock.ts";
import type { Deadline } from "../../async/time/deadline.ts";
import type { Operation } from "../../async/operation/operation.ts";
import { KeyMap, KeySet } from "../../bytes/key_map.ts";
import { redactKey } from "../../bytes/redact.ts";
import { type AnyTikvError, WriteConflictError } from "../../errors.ts";
import type { Timestamp } from "../../types.ts";
import type { BackgroundTask } from "../context.ts";
import { type AttemptPlan, conflictKeysOf, retryReasonOf } from "../retry.ts";
import { isSentinelConflict } from "../serializable/range_queue.ts";
import type { TransactionCore } from "../transaction/core.ts";
import type { AttemptHooks, TransactionData } from "../transaction/data.ts";
import { type Access, isWrite, type ReadWriteSet, readWriteSetOf } from "./read_write_set.ts";
import { type KeyQueue, LEASE_MS, type Permit, QUEUE_WAIT_ACTION } from "./key_queue.ts";

/** The permit and the pre-locks of one attempt. */
interface Reservation {
  readonly keys: KeyMap<Access>;
  readonly latch: Permit;
  readonly locks: readonly Uint8Array[];
  /** Background commits and rollbacks that still hold locks on the keys. */
  readonly tasks: Promise<void>[];
  core?: TransactionCore;
  lease?: Timer;
  lockedAt?: number;
}

/** The contention state of one `transaction()` call across its attempts. */
export class ContentionManager implements AttemptHooks {
  readonly #queue: KeyQueue;
  readonly #maxAttempts: number;
  readonly #maxKeys: number;
  #attempt = 1;
  #hasEnded = false;
  /** Whether an earlier attempt had a permit. A call waits for the whole queue only once. */
  #hasQueued = false;
  /** The read/write set of the last attempt that conflicted. */
  #readWriteSet: ReadWriteSet | undefined;
  #conflictKeys: readonly Uint8Array[] = [];
  #reservation: Reservation | undefined;
  /** Set when an attempt conflicts despite its pre-locks. Later attempts lock their whole read/write set. */
  #locksAllKeys = false;
  /** Whether the callback accesses different keys in each attempt, so that pre-locking would be useless. */
  #isUnpredictable = false;
  /**
   * The lease duration. It is extended by twice the last attempt's duration, so that a slow callback can
   * finish.
   */
  #leaseMs = LEASE_MS;
  #localConflictError: WriteConflictError | undefined;

  constructor(
    queue: KeyQueue,
    { maxAttempts, maxKeys }: { readonly maxAttempts: number; readonly maxKeys: number },
  ) {
    this.#queue = queue;
    this.#maxAttempts = maxAttempts;
    this.#maxKeys = maxKeys;
  }

  /** Whether the current attempt acquires pessimistic locks before its callback runs. */
  get hasPreLocks(): boolean {
    return (this.#reservation?.locks.length ?? 0) > 0;
  }

  /**
   * Whether `error` is the conflict thrown by `beforeCommit()`. Nothing was sent, so the retry needs no
   * backoff.
   */
  isLocalConflict(error: unknown): boolean {
    return error === this.#localConflictError;
  }

  /** Acquires the permit for a retry, and chooses the keys to pre-lock. */
  async reserve({ number, conflictKeys }: AttemptPlan, deadline: Deadline): Promise<void> {
    this.#attempt = number;
    this.#hasEnded = false;
    const keys = new KeyMap(this.#readWriteSet?.keys);
    for (const key of [...this.#conflictKeys, ...conflictKeys]) keys.add(key, "update");
    if (keys.size === 0) return;
    const claims = new KeyMap(keys);
    // Locks are acquired in key order, so overlapping scans wait longest at the lowest keys. If scans of higher
    // keys could overtake them, all of this client's callers would end up queued there. Claiming one key for
    // the whole group of overlapping scans makes them FIFO.
    const scannedKeys = [...keys].flatMap(([key, access]) => access === "range-read" ? [key] : []);
    const groupKey = this.#queue.remote.mergeGroups(scannedKeys);
    if (groupKey !== undefined) claims.set(groupKey, "update");
    const latch = await this.#queue.acquire(
      Array.from(claims, ([key, access]) => ({ key, isWrite: isWrite(access) })),
      {
        deadline,
        isActive: () => this.#attempt === number && !this.#hasEnded,
        leaseMs: this.#leaseMs,
        hasPriority: this.#hasQueued,
      },
    );
    this.#hasQueued = true;
    const locks = new KeySet([
      ...conflictKeys,
      ...this.#isUnpredictable ? [] : this.#keysToLock(keys, conflictKeys.length > 0),
    ]);
    this.#reservation = { keys, latch, locks: [...locks], tasks: [] };
  }

  /**
   * Returns `committed_locks` for the attempt's reads: the previous permit holders that have committed, but
   * whose locks may still exist.
   */
  committedLocks(readTs: bigint): bigint[] | undefined {
    // TiKV reads the value of a lock in `committed_locks` without checking its commitTs, so check it here. An
    // async commit can have commitTs > readTs if another client has read at a future timestamp.
    return this.#reservation?.latch.predecessors.flatMap(({ startTs, commitTs }) =>
      commitTs <= readTs ? startTs : []
    );
  }

  /** Acquires the pre-locks, and prefetches the previous attempt's point reads with one BatchGet. */
  async prepare(core: TransactionCore, operation: Operation): Promise<void> {
    const reservation = this.#reservation;
    if (reservation === undefined) return;
    const { latch, locks } = reservation;
    reservation.core = core;
    if (locks.length > 0) {
      await this.#awaitPredecessors(operation);
      latch.renew(this.#leaseMs + LOCK_WAIT_LEASE_MS);
      await core.lockAhead(locks, operation);
      latch.renew(this.#leaseMs);
      const { clock } = operation.environment;
      reservation.lockedAt = clock.now();
      if (!core.settings.isPessimistic) {
        const expire = (): void => core.state.name === "active" ? core.locks.cancelFair() : undefined;
        reservation.lease = clock.timer(this.#leaseMs, expire, { background: true });
      }
    }
    const { pointReads = [] } = this.#readWriteSet ?? {};
    if (pointReads.length > 1 && (latch.isHot || locks.length > 0)) {
      await core.reads.snapshot.batchGet(pointReads, operation);
    }
  }

  /**
   * Releases the permit after the attempt's locks are committed or rolled back, so that the next waiter's
   * reads do not back off. If the attempt committed without pre-locks, the next waiter starts immediately.
   */
  end(): void {
    this.#hasEnded = true;
    if (this.#reservation === undefined) return;
    const { latch, tasks, lease, locks, core } = this.#reservation;
    lease?.cancel();
    this.#reservation = undefined;
    // Hand over early only without pre-locks. Otherwise the next waiter probably pre-locks too, and its lock
    // request would block until this attempt's background commit finishes.
    if (core?.state.name === "committed" && tasks.length > 0 && locks.length === 0) {
      const { commitTs } = core.state;
      if (commitTs !== undefined) latch.handOver(core.txn.startTs, commitTs);
    }
    void Promise.all(tasks).then(latch.release);
  }

  onBackground({ done }: BackgroundTask): void {
    this.#reservation?.tasks.push(done);
  }

  async beforeCommit(data: TransactionData, operation: Operation): Promise<boolean> {
    const { txn: { startTs, session }, settings, locks, buffer } = data;
    const reservation = this.#reservation;
    const { remote } = this.#queue;
    remote.addLocalTxn(startTs);
    if (reservation !== undefined) await this.#awaitPredecessors(operation);
    if (this.#attempt >= this.#maxAttempts) return false;
    if (this.hasPreLocks) {
      this.#prepareLockedCommit(data);
      // Returning true makes the commit fail on another transaction's lock instead of waiting. Waiting while
      // holding pre-locks could acquire locks out of key order, and TiKV can take a second to detect the
      // resulting deadlock.
      return true;
    }
    // This attempt holds a permit, so a prewrite that backs off on a lock would stall every local waiter.
    // Fail instead, so that the retry waits in TiKV's lock wait queue. A serializable attempt still backs
    // off, because its retry may have to lock its whole read set.
    if (reservation !== undefined && !data.locksWrites && !settings.isSerializable) return true;
    if (this.#queue.isIdle) return false;
    const keys = [...readWriteSetOf(data).keys];
    if (!keys.some(([, access]) => isWrite(access))) return false;
    const canFailFast = this.#reservation === undefined && locks.size === 0 &&
      settings.filter === undefined &&
      !settings.noWait;
    // Queue if another local attempt is waiting for one of these keys, or if this attempt inserts into a
    // range whose sentinel key (the key that range readers lock in place of the range) is remotely contended.
    // Otherwise these inserts would keep invalidating the holder of the sentinel lock and starve it. Under
    // snapshot isolation, every key here except sentinel keys is in the write buffer.
    const mustQueue = ([key, access]: [Uint8Array, Access]): boolean =>
      this.#queue.isQueued({ key, isWrite: isWrite(access) }) ||
      (!settings.isSerializable && buffer.flags(key) === undefined && remote.has(key));
    const [key] = (canFailFast ? keys.find(mustQueue) : undefined) ?? [];
    if (key === undefined) {
      return !data.locksWrites && keys.some(([key]) => remote.has(key));
    }
    const redactedKey = redactKey(key, session.settings.revealKeys);
    throw this.#localConflictError = new WriteConflictError(
      `Write conflict on key ${redactedKey}: other transactions are queued for it`,
      { key, startTs, conflictTs: 0n as Timestamp, conflictCommitTs: 0n as Timestamp, reason: "optimistic" },
    );
  }

  onRollback(data: TransactionData, cause: unknown): void {
    const reason = retryReasonOf(cause);
    const conflictKeys = reason && conflictKeysOf(reason);
    if (reason === undefined || conflictKeys === undefined) return;
    const reservation = this.#reservation;
    const { beganAt, session: { settings: { environment: { clock } } } } = data.txn;
    this.#leaseMs = LEASE_MS + 2 * (clock.now() - (reservation?.lockedAt ?? beganAt));
    this.#conflictKeys = this.isLocalConflict(reason) ? [] : conflictKeys;
    // Keep the previous read/write set if this attempt failed before it accessed a key.
    const readWriteSet = readWriteSetOf(data);
    if (readWriteSet.keys.size > 0 || this.#readWriteSet === undefined) this.#readWriteSet = readWriteSet;
    const keys = [...readWriteSet.keys];
    const unpredictedKeys = keys.filter(([key, access]) =>
      !access.startsWith("range") && reservation?.keys.has(key) === false
    );
    this.#isUnpredictable = 2 * unpredictedKeys.length > keys.length;
    if (this.#isUnpredictable) return;
    if (this.hasPreLocks) this.#locksAllKeys = true;
    if (!this.#isRemoteConflict(reason, readWriteSet)) return;
    // Never pre-lock a key that may be derived, unless it was overwritten while its source was locked: every
    // holder of the source key would need it, and fail until this attempt had acquired that key too. The
    // commitTs of a rollback record equals its startTs.
    const wasOverwritten = this.hasPreLocks && reason.kind === "write-conflict" &&
      reason.conflictCommitTs > reason.conflictTs;
    for (const key of this.#conflictKeys) {
      if (wasOverwritten || readWriteSet.keys.get(key) !== "derived-write") this.#queue.remote.add(key);
    }
    for (const [key, access] of keys) {
      if (access === "update" || (this.#locksAllKeys && access !== "read" && access !== "derived-write")) {
        this.#queue.remote.add(key);
      }
    }
  }

  /** Whether a conflict indicates contention with other clients. */
  #isRemoteConflict(reason: AnyTikvError, { keys }: ReadWriteSet): boolean {
    if (reason.kind !== "write-conflict" || isSentinelConflict(reason)) return true;
    const { conflictTs, conflictCommitTs } = reason;
    const latch = this.#reservation?.latch;
    // A permit excludes this client's other calls. Without one, check whose transaction it was.
    if (latch !== undefined && (latch.isHot || (conflictTs > 0n && conflictCommitTs === 0n))) return true;
    return conflictTs > 0n && [...keys.values()].includes("update") &&
      !this.#queue.remote.isLocalTxn(conflictTs);
  }

  /** Records which pre-locks were needed, and chooses how the commit checks the other keys. */
  #prepareLockedCommit(data: TransactionData): void {
    const { settings, locks, buffer } = data;
    const { remote } = this.#queue;
    const { keys } = readWriteSetOf(data);
    for (const key of this.#reservation?.locks ?? []) {
      const access = keys.get(key);
      if (access === undefined) remote.delete(key);
      else if (!locks.isContended) remote.recordUncontendedLock(key);
      // Rows read by a scan count, because overlapping ranges have different sentinel keys.
      else if (access !== "read") remote.add(key);
    }
    if (settings.isPessimistic || this.#locksAllKeys) return;
    // A blind put to a key that was not pre-locked rarely conflicts. Prewrite it with DO_CONSTRAINT_CHECK
    // instead of locking it, which saves an RPC while the hot keys are locked. This check is stricter than a
    // lock; see `replaceConstraintCheck()`.
    for (const [key, access] of keys) {
      if (access.endsWith("write") && !locks.heldLock(key) && buffer.get(key)?.kind === "value") {
        buffer.updateFlags(key, ["need-constraint-check"]);
      }
    }
  }

  /**
   * Waits until the previous permit holders have committed all their keys. Otherwise a PessimisticLock or
   * Prewrite request could encounter their locks, which would be mistaken for contention with another client.
   */
  async #awaitPredecessors({ deadline }: Operation): Promise<void> {
    const predecessors = this.#reservation?.latch.predecessors ?? [];
    await deadline.race(Promise.all(predecessors.map(({ done }) => done)), QUEUE_WAIT_ACTION);
  }

  /** Returns the reserved keys to pre-lock. */
  #keysToLock(keys: KeyMap<Access>, isForced: boolean): Uint8Array[] {
    const contendedKeys = [...keys].filter(([key]) => this.#queue.remote.has(key));
    if (contendedKeys.length === 0 && !isForced) return [];
    // Pre-locks count toward `maxKeys` even if the attempt does not use them, so near that limit lock only
    // the read-modify-write keys.
    if (2 * keys.size > this.#maxKeys) {
      return [...keys].filter(([, access]) => access === "update").map(([key]) => key);
    }
    // Locking a read-only key serializes all its readers. Lock such keys only if earlier pre-locks did not
    // prevent a conflict, or if so many are contended that validation would almost always fail.
    const locksReads = this.#locksAllKeys ||
      contendedKeys.filter(([, access]) => !isWrite(access)).length > MAX_UNLOCKED_READS;
    return [...keys].filter(([key, access]) => {
      if (access === "derived-write") return this.#queue.remote.has(key);
      return access === "update" || locksReads || (access === "write" && contendedKeys.length > 0);
    }).map(([key]) => key);
  }
}

/**
 * Added to a permit's lease while the attempt waits for its pre-locks. If the permit expired, the client's next
 * calls would prewrite the contended keys, only to fail.
 */
const LOCK_WAIT_LEASE_MS = 4_000;
const MAX_UNLOCKED_READS = 8;
