// SPDX-License-Identifier: Apache-2.0
// Contention handling for `client.transaction()`. A failed attempt predicts the keys of its retry, which
// reserves them before it takes its snapshot. `decisions.ts` has the rules. Each attempt is in one state:
//
// - `unreserved`: it holds nothing, as a first attempt does.
// - `permitted`: it holds a permit from the client's `KeyQueue`, which costs no RPC.
// - `locked`: it also holds pre-locks in TiKV (`pre_locks.ts`), because other clients contend for its keys
//   or because two attempts have failed. In the latter case it locks the keys that both accessed.
// - `released`: it has given both up, and continues without them.
// - `ended`: its keys pass to the next waiter, at the latest when its background cleanup finishes.
//
// Invariants:
// - A reservation never changes a transaction's mode or the conflicts that its commit detects. A wrong
//   prediction or an early release costs only a retry.
// - Every wait that holds a reservation is bounded. If a pre-lock is not granted in time, the attempt returns
//   to `unreserved` and marks the key as stalled. One attempt then waits for that key alone and locks it
//   first, and the others that need it wait for that attempt. A commit fails on a lock instead of waiting.
// - A lease bounds the callback. A pessimistic transaction keeps its locks beyond it, since one is its
//   primary. Instead, its locking calls fail with a write conflict if they wait for as long as a base lease.
// - A transaction that a reserved callback starts, on any client, goes to the front of its queue. It releases
//   the enclosing reservation if it needs one of its keys, and its duration does not extend the next lease.
// - Pre-locks have a short TTL, so that a crash blocks their keys no longer than a prewrite would.

import { contextVariable } from "../../async/context.ts";
import type { Deadline } from "../../async/time/deadline.ts";
import type { Operation } from "../../async/operation/operation.ts";
import { compareBytes } from "../../bytes/compare.ts";
import { KeySet } from "../../bytes/key_map.ts";
import { redactKey } from "../../bytes/redact.ts";
import { DeadlockError, LockWaitTimeoutError, TikvError } from "../../errors.ts";
import type { Timestamp } from "../../types.ts";
import type { BackgroundTask } from "../context.ts";
import type { LockedKey } from "../pessimistic/pessimistic_request.ts";
import type { TransactionCore } from "../transaction/core.ts";
import type { AttemptHooks, TransactionData } from "../transaction/data.ts";
import type { ClientContention } from "./client_contention.ts";
import { chooseLocks, commitActionOf, type ReservationState } from "./decisions.ts";
import { type KeyClaim, type Permit, QUEUE_WAIT_ACTION } from "./key_queue.ts";
import { advanceSnapshot, canServeReads, MAX_BATCH_MS, preLock } from "./pre_locks.ts";
import { predict, type Prediction, QueuedConflictError } from "./prediction.ts";
import { type ReadWriteSet, readWriteSetOf } from "./read_write_set.ts";

export interface ReservationOptions {
  readonly contention: ClientContention;
  readonly prediction: Prediction | undefined;
  readonly canRetry: boolean;
  /** False for a pipelined transaction. */
  readonly canLock: boolean;
}

type State =
  | { readonly name: Exclude<ReservationState, "permitted" | "locked"> }
  | { readonly name: "permitted"; readonly permit: Permit; readonly stalledKey: Uint8Array | undefined }
  | { readonly name: "locked"; readonly permit: Permit };

/** The permit and the pre-locks of one attempt. */
export class Reservation implements AttemptHooks {
  /** The prediction for the next attempt. */
  next: Prediction | undefined;
  readonly #options: ReservationOptions;
  #enclosing = RUNNING?.getStore();
  /** Background commits and rollbacks that still hold locks on the keys. */
  readonly #tasks: Promise<void>[] = [];
  #state: State = { name: "unreserved" };
  /** The transaction of a retry that has not ended. */
  #core: TransactionCore | undefined;
  /** The keys to pre-lock, in key order. */
  #lockKeys: readonly Uint8Array[] = [];
  /** Taken before the commit adds the pre-locks to the write buffer. */
  #accessed: ReadWriteSet | undefined;
  readonly #createdAt: number;
  /** When the callback was called, plus the time spent in the transactions that it started. */
  #calledAt = Infinity;

  constructor(options: ReservationOptions) {
    this.#options = options;
    this.next = options.prediction;
    this.#createdAt = options.contention.clock.now();
  }

  get hasPreLocks(): boolean {
    return this.#lockKeys.length > 0;
  }

  get #permit(): Permit | undefined {
    return "permit" in this.#state ? this.#state.permit : undefined;
  }

  /** Acquires the permit, and chooses the keys to pre-lock, which include `forcedKeys`. */
  async reserve(forcedKeys: readonly Uint8Array[], maxKeys: number, deadline: Deadline): Promise<void> {
    const { contention: { remoteKeys }, prediction, canRetry, canLock } = this.#options;
    if (prediction === undefined) return;
    for (const key of forcedKeys) prediction.keys.add(key, "update");
    await this.#acquire(prediction, deadline);
    const facts = Array.from(prediction.keys, ([key, access]) => (
      { key, access, isStable: prediction.stableKeys?.has(key), isRemote: remoteKeys.has(key) }
    ));
    const isForced = forcedKeys.length > 0 || !canRetry;
    const chosen = canLock ? chooseLocks(facts, { isForced, maxKeys }) : [];
    const stalledKey = this.#state.name === "permitted" && this.#state.stalledKey || [];
    const keys = new KeySet([...forcedKeys, ...chosen.map(({ key }) => key)].concat(stalledKey));
    this.#lockKeys = [...keys].sort(compareBytes);
  }

  /** Returns the previous permit holders that have committed by `readTs`, but whose locks may still exist. */
  committedLocks(readTs: bigint): bigint[] | undefined {
    // TiKV reads the value of a lock in `committed_locks` without checking its commitTs, so check it here. An
    // async commit can have commitTs > readTs if another client has read at a future timestamp.
    return this.#permit?.predecessors.flatMap(({ startTs, commitTs }) => commitTs <= readTs ? startTs : []);
  }

  /** Acquires the pre-locks, and prefetches the previous attempt's point reads. */
  async prepare(core: TransactionCore, operation: Operation): Promise<void> {
    const { prediction } = this.#options;
    if (prediction === undefined) return;
    const { pointReads, leaseMs } = prediction;
    this.#core = core;
    const locked = this.hasPreLocks &&
      await core.runLocking(operation, () => this.#lock(core, prediction, operation));
    if (locked) {
      await advanceSnapshot(core, { locked, prediction }, operation);
      this.#state = { name: "locked", permit: this.#permit as Permit };
      this.#state.permit.renew(leaseMs, () => this.#release());
    }
    if (pointReads.length > 1 && (this.hasPreLocks || this.#permit?.isHot === true)) {
      await core.reads.snapshot.batchGet(pointReads, operation);
    }
  }

  /** Runs the callback, so that the transactions it starts can find this reservation. */
  enclose<T>(callback: () => T): T {
    this.#calledAt = this.#options.contention.clock.now();
    return this.#permit === undefined || RUNNING === undefined ? callback() : RUNNING.run(this, callback);
  }

  /** Releases the permit once the attempt's locks are gone, so that the next waiter's reads do not back off. */
  end(): void {
    const [permit, core, outer] = [this.#permit, this.#core, this.#enclosing];
    if (outer !== undefined) outer.#calledAt += this.#options.contention.clock.now() - this.#createdAt;
    // A timer that the callback has started can retain this object.
    this.#core = this.#enclosing = undefined;
    this.#state = { name: "ended" };
    // Without pre-locks, the next waiter starts at the commit point. With them, it would block on the locks.
    const handsOver = core?.state.name === "committed" && this.#tasks.length > 0 && !this.hasPreLocks;
    const commit = handsOver && core.state.commitTs
      ? { startTs: core.txn.startTs, commitTs: core.state.commitTs }
      : undefined;
    permit?.end(Promise.all(this.#tasks), commit);
  }

  onBackground({ done }: BackgroundTask): void {
    if (this.#permit !== undefined) this.#tasks.push(done);
  }

  async beforeCommit(data: TransactionData, operation: Operation): Promise<boolean> {
    const { txn: { startTs, session }, settings, locks } = data;
    const { contention, canRetry, canLock, prediction } = this.#options;
    const { queue, remoteKeys } = contention;
    contention.addLocalTxn(startTs);
    const isAlone = queue.isIdle && this.#enclosing === undefined;
    if (prediction === undefined && (isAlone || data.buffer.keyCount > MAX_CLAIMS)) return false;
    await this.#awaitPredecessors(operation);
    const { keys, sentinelKey } = this.#accessed = this.#readWriteSetOf(data);
    const claims = claimsOf(keys);
    this.#releaseEnclosing(keys);
    if (this.#state.name === "locked") this.#prepareLockedCommit(data, this.#accessed);
    const canYield = locks.size === 0 && settings.filter === undefined && !settings.noWait &&
      claims.some(({ isWrite }) => isWrite);
    const isQueued = (claim: KeyClaim): boolean => prediction === undefined && queue.isQueued(claim);
    // Other clients cannot see a write in a range, so it would keep invalidating the sentinel's holder.
    const joinsRange = sentinelKey !== undefined && prediction?.keys.has(sentinelKey) !== true &&
      contention.isContended(sentinelKey);
    const key = joinsRange ? sentinelKey : claims.find(isQueued)?.key;
    const isRemote = !data.locksWrites && claims.some(({ key }) => remoteKeys.has(key));
    const mustQueue = canYield && key !== undefined;
    const action = commitActionOf({ state: this.#state.name, canRetry, canLock, mustQueue, isRemote });
    if (action !== "requeue" || key === undefined) return action === "fail-on-lock";
    const text = redactKey(key, session.settings.revealKeys);
    throw new QueuedConflictError(
      `Write conflict on key ${text}: other transactions are queued for it`,
      { key, startTs, conflictTs: 0n as Timestamp, conflictCommitTs: 0n as Timestamp, reason: "optimistic" },
    );
  }

  onRollback(data: TransactionData, error: unknown): void {
    const { contention, prediction: previous } = this.#options;
    this.next = predict(contention, {
      error,
      previous,
      accessed: () => this.#accessed ?? this.#readWriteSetOf(data),
      wasAlone: this.#permit?.isHot === true,
      durationMs: Math.max(0, contention.clock.now() - this.#calledAt),
    });
  }

  /** Waits for a permit on the predicted keys or, if one of them is stalled, for the turn to lock that key. */
  async #acquire({ keys, hasScan, stableKeys, leaseMs }: Prediction, deadline: Deadline): Promise<void> {
    const { contention: { queue, remoteKeys, stallQueue, stalledKeys }, canLock } = this.#options;
    // Locks are acquired in key order, so overlapping scans wait longest at the lowest rows. If they shared
    // contended rows, those at higher rows would overtake them until all callers were queued there.
    const claims = claimsOf(keys, (key) => hasScan && remoteKeys.has(key));
    const neededKeys = [...claims.flatMap(({ key, isWrite }) => isWrite ? key : []), ...this.#lockKeys];
    const findStalled = (): Uint8Array | undefined =>
      neededKeys.find((key) => canLock && stalledKeys.has(key));
    // A call waits for the whole queue only once.
    const isInner = this.#enclosing !== undefined && this.#enclosing.#permit !== undefined;
    const hasPriority = stableKeys !== undefined || isInner;
    for (;;) {
      const stalledKey = findStalled();
      const permit = stalledKey === undefined
        ? await queue.acquire(claims.slice(0, MAX_CLAIMS), deadline, hasPriority)
        : await stallQueue.acquire([{ key: stalledKey, isWrite: true }], deadline);
      if (stalledKey === undefined ? findStalled() === undefined : stalledKeys.has(stalledKey)) {
        this.#state = { name: "permitted", permit, stalledKey };
        return permit.renew(leaseMs);
      }
      permit.release();
    }
  }

  /** Returns the pre-locks, or undefined if a store is too slow to grant them. */
  async #lock(
    core: TransactionCore,
    prediction: Prediction,
    operation: Operation,
  ): Promise<LockedKey[] | undefined> {
    const { stalledKeys } = this.#options.contention;
    const returnsValues = canServeReads(this.#lockKeys, prediction);
    for (let waitMs = LOCK_WAIT_MS;; waitMs = Math.min(2 * waitMs, MAX_LOCK_WAIT_MS)) {
      const { permit, stalledKey } = this.#state as Extract<State, { name: "permitted" }>;
      await this.#awaitPredecessors(operation);
      permit.renew(MAX_BATCH_MS);
      core.locks.startFair();
      try {
        let first: LockedKey[] = [];
        if (stalledKey !== undefined) {
          first = await preLock(core, { keys: [stalledKey], waitMs: Infinity, returnsValues }, operation);
          stalledKeys.delete(stalledKey);
          permit.release();
        }
        return first.concat(await preLock(core, { keys: this.#lockKeys, waitMs, returnsValues }, operation));
      } catch (error) {
        // Renew the mark, so that the next waiter takes over without reserving its other keys.
        if (stalledKey !== undefined && core.locks.size === 0) stalledKeys.add(stalledKey);
        const isStalled = error instanceof LockWaitTimeoutError || error instanceof DeadlockError;
        // The batch's timeout has the kind of its longest backoff, such as `region-unavailable` in a failover.
        const isSlow = TikvError.is(error) && error.retry === "call" && !operation.deadline.isExpired();
        if (!isStalled && !isSlow) throw error;
        if (isStalled) stalledKeys.add(error.key);
        core.locks.cancelFair();
        permit.release();
        this.#state = { name: isStalled ? "unreserved" : "released" };
        if (!isStalled) return undefined;
        await this.#acquire(prediction, operation.deadline.withSignal(core.txn.session.closing));
      }
    }
  }

  /** Gives up the permit and, in optimistic mode, the pre-locks, unless the commit has begun. */
  #release(): void {
    if (this.#permit === undefined || this.#core?.state.name !== "active") return;
    if (!this.#core.settings.isPessimistic) this.#core.locks.cancelFair();
    this.#permit.release();
    this.#state = { name: "released" };
  }

  #releaseEnclosing(keys: ReadWriteSet["keys"]): void {
    for (let outer = this.#enclosing; outer !== undefined; outer = outer.#enclosing) {
      // The same key on another client can belong to another cluster or keyspace.
      if (outer.#options.contention !== this.#options.contention) continue;
      const outerKeys = outer.#options.prediction?.keys;
      if ([...keys].some(([key, access]) => access !== "read" && outerKeys?.has(key))) outer.#release();
    }
  }

  #readWriteSetOf(data: TransactionData): ReadWriteSet {
    const { contention, prediction } = this.#options;
    const isNew = (key: Uint8Array): boolean => prediction?.keys.has(key) === false;
    return readWriteSetOf(
      data,
      (sentinelKey, keys) => contention.isContended(sentinelKey) || keys.some(isNew),
    );
  }

  /** Records which pre-locks were needed, and chooses how the commit checks the other keys. */
  #prepareLockedCommit({ settings, locks, buffer }: TransactionData, { keys, hasScan }: ReadWriteSet): void {
    const { remoteKeys } = this.#options.contention;
    for (const key of this.#lockKeys) {
      const access = keys.get(key);
      if (access === undefined) remoteKeys.delete(key);
      else if (!locks.isContended) remoteKeys.recordUncontendedLock(key);
      else if (access !== "read" || hasScan) remoteKeys.add(key);
    }
    if (settings.isPessimistic || this.#options.prediction?.stableKeys !== undefined) return;
    // A blind put rarely conflicts. Prewrite it with DO_CONSTRAINT_CHECK instead of locking it, which saves
    // an RPC while the hot keys are locked. This check is stricter than a lock; see `replaceConstraintCheck()`.
    for (const [key, access] of keys) {
      if (access === "write" && !locks.heldLock(key) && buffer.get(key)?.kind === "value") {
        buffer.updateFlags(key, ["need-constraint-check"]);
      }
    }
  }

  /** Waits until the previous permit holders have no locks, which would be mistaken for another client's. */
  async #awaitPredecessors({ deadline }: Operation): Promise<void> {
    for (const { done } of this.#permit?.predecessors ?? []) await deadline.race(done, QUEUE_WAIT_ACTION);
  }
}

function claimsOf(keys: ReadWriteSet["keys"], isExclusive?: (key: Uint8Array) => boolean): KeyClaim[] {
  return Array.from(
    keys,
    ([key, access]) => ({ key, isWrite: access !== "read" || isExclusive?.(key) === true }),
  );
}

/** The reservation whose callback is running in the current async context. */
const RUNNING = contextVariable<Reservation>();

/** The longest wait for one pre-lock. It doubles after each stall, so that slow holders cannot starve a call. */
const LOCK_WAIT_MS = 300;
const MAX_LOCK_WAIT_MS = 2_400;
/** A permit covers at most this many keys, and larger first attempts do not queue. */
const MAX_CLAIMS = 256;
