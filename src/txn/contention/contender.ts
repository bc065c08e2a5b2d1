// SPDX-License-Identifier: Apache-2.0
// How one call of `client.transaction()` gets past its competitors. After a conflict it knows its keys, and its next
// attempt reserves them before it takes its snapshot:
//
// 1. It takes a turn in the client's queue, which costs no request and settles contention within the client.
// 2. If other clients compete too, it also locks the keys in the stores, in key order.
//
// Neither changes the transaction's mode or what the commit checks.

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
import { type KeyQueue, LEASE_MS, type Turn, WAIT_FOR_QUEUE } from "./key_queue.ts";

/** What an attempt has reserved. */
interface Reservation {
  readonly keys: KeyMap<Access>;
  readonly turn: Turn;
  readonly locks: readonly Uint8Array[];
  /** Background tasks that still hold locks on the keys. */
  readonly tasks: Promise<void>[];
  core?: TransactionCore;
  lease?: Timer;
  /** When the attempt had its locks. */
  lockedAt?: number;
}

/** The state of one call across its attempts. */
export class Contender implements AttemptHooks {
  readonly #queue: KeyQueue;
  readonly #maxAttempts: number;
  readonly #maxKeys: number;
  #attempt = 1;
  #hasEnded = false;
  /** Of the last attempt that conflicted. */
  #footprint: Footprint | undefined;
  #conflictKeys: readonly Uint8Array[] = [];
  #reservation: Reservation | undefined;
  /** Whether the locks that usually suffice have failed to protect an attempt. */
  #locksAll = false;
  /** Whether the callback accesses other keys in each attempt, so that locking the previous ones is of no use. */
  #isErratic = false;
  /** Follows the duration of the last attempt, so that a slow callback can finish within its turn. */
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

  /** Whether an error ended an attempt before it sent its commit, so that no backoff is needed. */
  hasSkipped(error: unknown): boolean {
    return error === this.#skipped;
  }

  /** Waits for the turn of a repeated attempt, and decides what it locks. */
  async reserve({ number, contested }: AttemptPlan, deadline: Deadline): Promise<void> {
    this.#attempt = number;
    this.#hasEnded = false;
    const keys = new KeyMap(this.#footprint?.keys);
    for (const key of [...this.#conflictKeys, ...contested]) keys.add(key, "update");
    if (keys.size === 0) return;
    const claims = Array.from(keys, ([key, access]) => ({ key, isWrite: isWrite(access) }));
    const isActive = (): boolean => this.#attempt === number && !this.#hasEnded;
    const turn = await this.#queue.enter(claims, { deadline, isActive, leaseMs: this.#leaseMs });
    const locks = new KeySet([
      ...contested,
      ...this.#isErratic ? [] : this.#locksOf(keys, contested.length > 0),
    ]);
    this.#reservation = { keys, turn, locks: [...locks], tasks: [] };
  }

  /** Returns the `committed_locks` of the attempt's reads, so that they do not block on its predecessors. */
  committedLocks(readTs: bigint): bigint[] | undefined {
    // An async commitTs can be ahead of PD if another client has read at a future timestamp.
    return this.#reservation?.turn.predecessors.flatMap(({ startTs, commitTs }) =>
      commitTs <= readTs ? startTs : []
    );
  }

  /** Takes the locks, and fetches in one round trip what the callback would read one by one. */
  async prepare(core: TransactionCore, operation: Operation): Promise<void> {
    const reservation = this.#reservation;
    if (reservation === undefined) return;
    const { keys, turn, locks } = reservation;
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
        else if (isRemembered(keys.get(key) ?? "read")) this.#queue.markRemote(key);
      }
    }
    const { fetched = [] } = this.#footprint ?? {};
    if (fetched.length > 1 && (turn.isHot || locks.length > 0)) {
      await core.reads.snapshot.batchGet(fetched, operation);
    }
  }

  /** Ends an attempt. The next turn begins when its locks are gone, since readers of a lock back off. */
  end(): void {
    this.#hasEnded = true;
    if (this.#reservation === undefined) return;
    const { turn, tasks, lease, locks, core } = this.#reservation;
    lease?.cancel();
    this.#reservation = undefined;
    // A waiter for pessimistic locks gains nothing from starting before they are released.
    if (
      core?.state.name === "committed" && core.state.commitTs !== undefined && tasks.length > 0 &&
      locks.length === 0
    ) {
      turn.handOver(core.txn.startTs, core.state.commitTs);
    }
    void Promise.all(tasks).then(turn.release);
  }

  onBackground({ done }: BackgroundTask): void {
    this.#reservation?.tasks.push(done);
  }

  async beforeCommit(data: TransactionData, operation: Operation): Promise<boolean> {
    const { txn: { startTs, session }, settings, locks, buffer } = data;
    const reserved = this.#reservation;
    if (reserved !== undefined) await this.#awaitPredecessors(operation);
    if (this.#attempt >= this.#maxAttempts) return false;
    // A wait would be out of key order, and TiKV can take a second to find a deadlock among such waits.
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
    // A prewrite polls a lock with backoff, which would stall the whole queue. The retry waits in TiKV instead.
    // A serializable attempt keeps polling, because its retry may have to lock everything that it reads.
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
    // A callback that did not run or was cut short has told less than the attempt before it.
    const footprint = footprintOf(data);
    if (footprint.keys.size > 0 || this.#footprint === undefined) this.#footprint = footprint;
    const keys = [...footprint.keys];
    const unreserved = keys.filter(([key, access]) =>
      !access.startsWith("range") && reserved?.keys.has(key) === false
    );
    this.#isErratic = 2 * unreserved.length > keys.length;
    if (this.#isErratic) return;
    if (this.locksAhead) this.#locksAll = true;
    if (!isRemoteConflict(reason, reserved?.turn)) return;
    for (const key of this.#conflictKeys) this.#queue.markRemote(key);
    for (const [key, access] of keys) {
      if (access === "update" || (this.#locksAll && isRemembered(access))) this.#queue.markRemote(key);
    }
  }

  /** A lock or prewrite request would mistake a predecessor's lock for that of another client. */
  async #awaitPredecessors({ deadline }: Operation): Promise<void> {
    const pending = this.#reservation?.turn.predecessors ?? [];
    await deadline.race(Promise.all(pending.map(({ done }) => done)), WAIT_FOR_QUEUE);
  }

  /** Returns the reserved keys that need a lock in the store. */
  #locksOf(keys: KeyMap<Access>, isForced: boolean): Uint8Array[] {
    const remote = [...keys].filter(([key]) => this.#queue.isRemote(key));
    if (remote.length === 0 && !isForced) return [];
    // Locks count toward `maxKeys`, also those that the attempt turns out not to need.
    if (2 * keys.size > this.#maxKeys) {
      return [...keys].filter(([, access]) => access === "update").map(([key]) => key);
    }
    // A key that all read and none writes would serialize everyone, so reads are locked on evidence only.
    if (this.#locksAll || remote.filter(([, access]) => !isDirectWrite(access)).length > 1) {
      return [...keys.keys()];
    }
    // Without an update there is no value that a written key could be derived from.
    const locksWrites = remote.length > 0 && ![...this.#footprint?.keys.values() ?? []].includes("update");
    return [
      ...[...keys].filter(([, access]) => access === "update" || (access === "write" && locksWrites)),
      ...remote.filter(([, access]) => !access.startsWith("range")),
    ].map(([key]) => key);
  }
}

/**
 * Whether a conflict shows sustained competition that the queue does not control. A call that merely finds a newer
 * version, and is alone in the queue, retries without locks.
 */
function isRemoteConflict(reason: AnyTikvError, turn: Turn | undefined): boolean {
  if (reason.kind !== "write-conflict" || hasYielded(reason)) return true;
  const hasMetLock = reason.conflictTs > 0n && reason.conflictCommitTs === 0n;
  return turn !== undefined && (turn.isHot || hasMetLock);
}

/**
 * Whether competition for an attempt's keys is remembered for a key with this access. That includes all rows of a range
 * that it writes to: overlapping ranges have different queue keys, so only locks on their rows order them.
 */
function isRemembered(access: Access): boolean {
  return access !== "read";
}

function isDirectWrite(access: Access): boolean {
  return access === "update" || access === "write";
}
