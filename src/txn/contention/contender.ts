// SPDX-License-Identifier: Apache-2.0
// Contention handling for `client.transaction()`. A failed attempt's read and write set predicts the next
// attempt's, which reserves those keys before it takes its snapshot:
//
// 1. It acquires a permit from the client's `KeyQueue`. That needs no RPC and orders the calls of this
//    client.
// 2. If other clients contend too, it also acquires pessimistic locks on the keys, in key order.
//
// Both are hints. The transaction keeps its mode and the commit detects the same conflicts, so a wrong
// prediction or an expired lease costs only a retry.

import type { Timer } from "../../async/time/clock.ts";
import type { Deadline } from "../../async/time/deadline.ts";
import type { Operation } from "../../async/operation/operation.ts";
import { KeyMap, KeySet } from "../../bytes/key_map.ts";
import { shortKey } from "../../bytes/redact.ts";
import { type AnyTikvError, WriteConflictError } from "../../errors.ts";
import type { Timestamp } from "../../types.ts";
import type { BackgroundTask } from "../identity.ts";
import { type AttemptPlan, conflictKeysOf, retryReasonOf } from "../retry.ts";
import { hasYielded } from "../serializable/range_queue.ts";
import type { TransactionCore } from "../transaction/core.ts";
import type { AttemptHooks, TransactionData } from "../transaction/data.ts";
import { type Access, type Footprint, footprintOf, isWrite } from "./footprint.ts";
import { type KeyQueue, LEASE_MS, type Permit, WAIT_FOR_QUEUE } from "./key_queue.ts";

/** The permit and pessimistic locks of one attempt. */
interface Reservation {
  readonly keys: KeyMap<Access>;
  readonly permit: Permit;
  readonly locks: readonly Uint8Array[];
  /** Background commits and rollbacks that still hold locks on the keys. */
  readonly tasks: Promise<void>[];
  core?: TransactionCore;
  lease?: Timer;
  /** The time at which the locks were acquired. */
  lockedAt?: number;
}

/** The contention state of one `transaction()` call across its attempts. */
export class Contender implements AttemptHooks {
  readonly #queue: KeyQueue;
  readonly #maxAttempts: number;
  readonly #maxKeys: number;
  #attempt = 1;
  #hasEnded = false;
  /** The footprint of the last attempt that conflicted. */
  #footprint: Footprint | undefined;
  #conflictKeys: readonly Uint8Array[] = [];
  #reservation: Reservation | undefined;
  /** Set when an attempt conflicts despite its locks. Later attempts lock their whole footprint. */
  #locksAll = false;
  /**
   * Whether the callback accesses different keys in each attempt, which makes locking the predicted ones
   * useless.
   */
  #isUnpredictable = false;
  /** Grows with the duration of the last attempt, so that a slow callback can finish within its lease. */
  #leaseMs = LEASE_MS;
  #skipped: WriteConflictError | undefined;

  constructor(
    queue: KeyQueue,
    { maxAttempts, maxKeys }: { readonly maxAttempts: number; readonly maxKeys: number },
  ) {
    this.#queue = queue;
    this.#maxAttempts = maxAttempts;
    this.#maxKeys = maxKeys;
  }

  /** Whether the current attempt locks keys before its callback. */
  get locksAhead(): boolean {
    return (this.#reservation?.locks.length ?? 0) > 0;
  }

  /**
   * Whether `error` is the conflict thrown by `beforeCommit()`. Nothing was sent, so the retry needs no
   * backoff.
   */
  hasSkipped(error: unknown): boolean {
    return error === this.#skipped;
  }

  /** Acquires the permit of a retry and chooses the keys to lock. */
  async reserve({ number, conflictKeys }: AttemptPlan, deadline: Deadline): Promise<void> {
    this.#attempt = number;
    this.#hasEnded = false;
    const keys = new KeyMap(this.#footprint?.keys);
    for (const key of [...this.#conflictKeys, ...conflictKeys]) keys.add(key, "update");
    if (keys.size === 0) return;
    const claims = Array.from(keys, ([key, access]) => ({ key, isWrite: isWrite(access) }));
    const isActive = (): boolean => this.#attempt === number && !this.#hasEnded;
    const permit = await this.#queue.acquire(claims, { deadline, isActive, leaseMs: this.#leaseMs });
    const locks = new KeySet([
      ...conflictKeys,
      ...this.#isUnpredictable ? [] : this.#locksOf(keys, conflictKeys.length > 0),
    ]);
    this.#reservation = { keys, permit, locks: [...locks], tasks: [] };
  }

  /** Returns the `committed_locks` of the attempt's reads, so that they do not block on its predecessors. */
  committedLocks(readTs: bigint): bigint[] | undefined {
    // An async commitTs can be ahead of PD if another client has read at a future timestamp.
    return this.#reservation?.permit.predecessors.flatMap(({ startTs, commitTs }) =>
      commitTs <= readTs ? startTs : []
    );
  }

  /** Acquires the locks, and prefetches the previous attempt's point reads with one BatchGet. */
  async prepare(core: TransactionCore, operation: Operation): Promise<void> {
    const reservation = this.#reservation;
    if (reservation === undefined) return;
    const { keys, permit, locks } = reservation;
    reservation.core = core;
    if (locks.length > 0) {
      await this.#awaitPredecessors(operation);
      await core.lockAhead(locks, operation);
      const { clock } = operation.environment;
      reservation.lockedAt = clock.now();
      if (!core.settings.isPessimistic) {
        const expire = (): void => core.state.name === "active" ? core.locks.cancelFair() : undefined;
        reservation.lease = clock.timer(this.#leaseMs, expire, { background: true });
      }
      for (const key of locks) {
        if (!core.locks.isContended) this.#queue.markFree(key);
        else if (canBeRemote(keys.get(key) ?? "read")) this.#queue.markRemote(key);
      }
    }
    const { pointReads = [] } = this.#footprint ?? {};
    if (pointReads.length > 1 && (permit.isHot || locks.length > 0)) {
      await core.reads.snapshot.batchGet(pointReads, operation);
    }
  }

  /**
   * Releases the permit once the attempt's locks are gone, because readers would back off on them. A commit
   * that took no locks up front hands the permit over earlier.
   */
  end(): void {
    this.#hasEnded = true;
    if (this.#reservation === undefined) return;
    const { permit, tasks, lease, locks, core } = this.#reservation;
    lease?.cancel();
    this.#reservation = undefined;
    // A successor that needs pessimistic locks gains nothing from starting before these are released.
    if (core?.state.name === "committed" && tasks.length > 0 && locks.length === 0) {
      const { commitTs } = core.state;
      if (commitTs !== undefined) permit.handOver(core.txn.startTs, commitTs);
    }
    void Promise.all(tasks).then(permit.release);
  }

  onBackground({ done }: BackgroundTask): void {
    this.#reservation?.tasks.push(done);
  }

  async beforeCommit(data: TransactionData, operation: Operation): Promise<boolean> {
    const { txn: { startTs, session }, settings, locks, buffer } = data;
    const reserved = this.#reservation;
    if (reserved !== undefined) await this.#awaitPredecessors(operation);
    if (this.#attempt >= this.#maxAttempts) return false;
    // A lock wait at commit would violate key order, and TiKV can take a second to detect such a deadlock.
    if (this.locksAhead) {
      if (settings.isPessimistic || this.#locksAll) return true;
      // An unpredicted put is usually derived from a locked value. The prewrite checks it for conflicts since
      // startTs, which is stricter than a lock at readTs and saves a round trip while the hot keys are locked.
      for (const [key, access] of footprintOf(data).keys) {
        if (access.endsWith("write") && !reserved?.keys.has(key) && buffer.get(key)?.kind === "value") {
          buffer.updateFlags(key, ["need-constraint-check"]);
        }
      }
      return true;
    }
    // A prewrite polls a lock with backoff, which would stall the whole queue, so fail and let the retry wait in
    // TiKV. A serializable attempt keeps polling, because its retry may have to lock its whole read set.
    if (reserved !== undefined && !data.commitsLocked && !settings.isSerializable) return true;
    if (this.#queue.isIdle) return false;
    const keys = [...footprintOf(data).keys];
    if (!keys.some(([, access]) => isWrite(access))) return false;
    const canSkip = this.#reservation === undefined && locks.size === 0 && settings.filter === undefined &&
      !settings.failsOnLock;
    const [key] =
      keys.find(([key, access]) => canSkip && this.#queue.isQueued({ key, isWrite: isWrite(access) })) ?? [];
    if (key === undefined) return !data.commitsLocked && keys.some(([key]) => this.#queue.isRemote(key));
    const shown = shortKey(key, session.settings.revealKeys);
    throw this.#skipped = new WriteConflictError(
      `Write conflict on key ${shown}: other transactions of this client are queued for it`,
      { key, startTs, conflictTs: 0n as Timestamp, conflictCommitTs: 0n as Timestamp, reason: "optimistic" },
    );
  }

  onRollback(data: TransactionData, cause: unknown): void {
    const reason = retryReasonOf(cause);
    const conflictKeys = reason && conflictKeysOf(reason);
    if (reason === undefined || conflictKeys === undefined) return;
    const reserved = this.#reservation;
    const { beganAt, session: { settings: { environment: { clock } } } } = data.txn;
    this.#leaseMs = LEASE_MS + 2 * (clock.now() - (reserved?.lockedAt ?? beganAt));
    this.#conflictKeys = this.hasSkipped(reason) ? [] : conflictKeys;
    // Keep the previous footprint if this attempt failed before it accessed a key.
    const footprint = footprintOf(data);
    if (footprint.keys.size > 0 || this.#footprint === undefined) this.#footprint = footprint;
    const keys = [...footprint.keys];
    const unreserved = keys.filter(([key, access]) =>
      !access.startsWith("range") && reserved?.keys.has(key) === false
    );
    this.#isUnpredictable = 2 * unreserved.length > keys.length;
    if (this.#isUnpredictable) return;
    if (this.locksAhead) this.#locksAll = true;
    if (!isRemoteConflict(reason, reserved?.permit)) return;
    for (const key of this.#conflictKeys) this.#queue.markRemote(key);
    for (const [key, access] of keys) {
      if (access === "update" || (this.#locksAll && canBeRemote(access))) this.#queue.markRemote(key);
    }
  }

  /** A lock or prewrite request would mistake a predecessor's lock for that of another client. */
  async #awaitPredecessors({ deadline }: Operation): Promise<void> {
    const pending = this.#reservation?.permit.predecessors ?? [];
    await deadline.race(Promise.all(pending.map(({ done }) => done)), WAIT_FOR_QUEUE);
  }

  /** Returns the reserved keys that need a pessimistic lock. */
  #locksOf(keys: KeyMap<Access>, isForced: boolean): Uint8Array[] {
    const remote = [...keys].filter(([key]) => this.#queue.isRemote(key));
    if (remote.length === 0 && !isForced) return [];
    // Locks count toward `maxKeys`, even if the attempt does not use them.
    if (2 * keys.size > this.#maxKeys) {
      return [...keys].filter(([, access]) => access === "update").map(([key]) => key);
    }
    // Locking a read-only key would serialize all its readers, so reads are locked only after conflicts on
    // them.
    if (this.#locksAll || remote.filter(([, access]) => !isDirectWrite(access)).length > 1) {
      return [...keys.keys()];
    }
    // Blind writes are predictable only without an update, whose value their keys could be derived from.
    const locksWrites = remote.length > 0 && ![...this.#footprint?.keys.values() ?? []].includes("update");
    return [
      ...[...keys].filter(([, access]) => access === "update" || (access === "write" && locksWrites)),
      ...remote.filter(([, access]) => !access.startsWith("range")),
    ].map(([key]) => key);
  }
}

/**
 * Whether a conflict indicates sustained contention with other clients. A call that only finds a newer
 * version and has no local waiters retries without locks.
 */
function isRemoteConflict(reason: AnyTikvError, permit: Permit | undefined): boolean {
  if (reason.kind !== "write-conflict" || hasYielded(reason)) return true;
  const hasMetLock = reason.conflictTs > 0n && reason.conflictCommitTs === 0n;
  return permit !== undefined && (permit.isHot || hasMetLock);
}

/**
 * Whether a key with this access is marked as contended by other clients. That includes all rows of a range
 * that is written to: overlapping ranges have different queue keys, so only row locks order them.
 */
function canBeRemote(access: Access): boolean {
  return access !== "read";
}

/** Whether the access is a write outside of a scanned range. */
function isDirectWrite(access: Access): boolean {
  return access === "update" || access === "write";
}
