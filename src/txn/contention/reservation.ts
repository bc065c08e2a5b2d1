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
//   to `unreserved` and marks the key as stalled. One attempt then waits for that key and locks it first, and
//   the others that need it wait for that attempt. Meanwhile it holds no keys, except stalled ones that it
//   would otherwise never get together (`stall_history.ts`).
// - A prediction alone does not justify waiting for a slow holder. The attempt skips that key, and the next
//   one waits for it only if the callback has needed it again, and for half of the remaining time.
// - A lease bounds the callback, and a long wait for any other lock releases the reservation. A commit fails
//   on a lock instead of waiting, unless it is the last attempt.
// - A transaction that a reserved callback starts, on any client, goes to the front of its queue. It releases
//   the enclosing reservation if it needs one of its keys, and its duration does not extend the next lease.

import { contextVariable } from "../../async/context.ts";
import type { Deadline } from "../../async/time/deadline.ts";
import type { Operation } from "../../async/operation/operation.ts";
import { KeySet } from "../../bytes/key_map.ts";
import { DeadlockError, LockWaitTimeoutError, TikvError } from "../../errors.ts";
import type { BackgroundTask } from "../context.ts";
import { lockConflictError } from "../locks/write_error.ts";
import type { LockedKey } from "../pessimistic/pessimistic_request.ts";
import { conflictKeysOf, retryReasonOf } from "../retry.ts";
import type { TransactionCore } from "../transaction/core.ts";
import type { AttemptHooks, TransactionData } from "../transaction/data.ts";
import { commitActionOf, isMarked, type ReservationState } from "./decisions.ts";
import { LEASE_MS, type Permit, QUEUE_WAIT_ACTION } from "./key_queue.ts";
import { MAX_BATCH_MS, preLock, skipPreLocks } from "./pre_locks.ts";
import { type Prediction, type ReadWriteSet, readWriteSetOf } from "./prediction.ts";
import { type ReservationOptions, ReservationPlan } from "./reservation_plan.ts";
import { StallHistory } from "./stall_history.ts";
import { STALL_WAIT_MS, takeTurn } from "./stalled_keys.ts";

type State =
  | { readonly name: Exclude<ReservationState, "permitted" | "locked">; readonly permit?: undefined }
  | { readonly name: "permitted" | "locked"; readonly permit: Permit };

/** The permit and the pre-locks of one attempt. */
export class Reservation implements AttemptHooks {
  /** The prediction for the next attempt. */
  next: Prediction | undefined;
  timedKeys: KeySet | undefined;
  readonly #options: ReservationOptions;
  #enclosing = RUNNING?.getStore();
  /** Background commits and rollbacks that still hold locks on the keys. */
  readonly #tasks: Promise<void>[] = [];
  #state: State = { name: "unreserved" };
  /** The transaction of a retry that has not ended. */
  #core: TransactionCore | undefined;
  /** Undefined in a first attempt. */
  #plan: ReservationPlan | undefined;
  /** The stalled key to lock next. */
  #turn: { readonly key: Uint8Array; readonly end: (() => void) | undefined } | undefined;
  /** Taken before the commit adds the pre-locks to the write buffer. */
  #accessed: ReadWriteSet | undefined;
  #isRequeued = false;
  readonly #createdAt: number;
  #calledAt = Infinity;
  /** The time spent in the transactions that the callback started. */
  #nestedMs = 0;

  constructor(options: ReservationOptions) {
    this.#options = options;
    this.next = options.prediction;
    this.#createdAt = options.contention.clock.now();
  }

  get hasPreLocks(): boolean {
    return this.#plan !== undefined && this.#plan.lockGroups.length > 0;
  }

  /** Acquires the permit, and chooses the keys to pre-lock. After `pessimisticAfter`, conflicts come first. */
  async reserve(
    prediction: Prediction,
    deadline: Deadline,
    { isEscalated = false }: { readonly isEscalated?: boolean },
  ): Promise<void> {
    if (isEscalated) {
      for (const key of prediction.conflictKeys) prediction.keys.set(key, "update");
    }
    const plan = this.#plan = new ReservationPlan(prediction, this.#options);
    await this.#acquire(plan, deadline);
    if (this.#options.canLock) plan.chooseLocks({ isEscalated, stalledKey: this.#turn?.key });
  }

  /** Returns the previous permit holders that have committed by `readTs`, but whose locks may still exist. */
  committedLocks(readTs: bigint): bigint[] | undefined {
    // TiKV reads the value of a lock in `committed_locks` without checking its commitTs, so check it here. An
    // async commit can have commitTs > readTs if another client has read at a future timestamp.
    return this.#state.permit?.predecessors.flatMap((txn) => txn.commitTs <= readTs ? txn.startTs : []);
  }

  /** Acquires the pre-locks, and prefetches the previous attempt's point reads unless its keys vary. */
  async prepare(core: TransactionCore, operation: Operation): Promise<void> {
    const plan = this.#plan;
    if (plan === undefined) return;
    this.#core = core;
    if (this.hasPreLocks) await core.runLocking(operation, () => this.#lock(core, plan, operation));
    const { pointReads, keys, stableKeys = keys } = plan.prediction;
    if (pointReads.length < 2 || stableKeys.size < keys.size) return;
    await core.reads.snapshot.batchGet(pointReads, operation);
  }

  /** Runs the callback, so that the transactions it starts can find this reservation. */
  enclose<T>(callback: () => T): T {
    this.#calledAt = this.#options.contention.clock.now();
    return this.#state.permit && RUNNING ? RUNNING.run(this, callback) : callback();
  }

  /** Gives up the permit and the pre-locks, unless the commit has begun and depends on them. */
  release({ isWaiting = false }: { readonly isWaiting?: boolean } = {}): void {
    if (this.#state.permit === undefined || (this.#core?.state.name !== "active" && !isWaiting)) return;
    this.#core?.locks.releasePreLocks({ keepsPrimary: this.#options.hasPrivatePrimary });
    this.#state.permit.release();
    this.#state = { name: "released" };
  }

  /** Releases the permit once the attempt's locks are gone, so that the next waiter's reads do not back off. */
  end(): void {
    const [{ permit }, core, outer] = [this.#state, this.#core, this.#enclosing];
    if (outer !== undefined) outer.#nestedMs += this.#options.contention.clock.now() - this.#createdAt;
    // A timer that the callback has started can retain this object.
    this.#core = this.#enclosing = undefined;
    this.#state = { name: "ended" };
    this.#turn?.end?.();
    // Without pre-locks, the next waiter starts at the commit point. With them, it would block on the locks.
    const commitTs = core?.state.name === "committed" && core.state.commitTs;
    const handsOver = commitTs && this.#tasks.length > 0 && !this.hasPreLocks;
    permit?.end(Promise.all(this.#tasks), handsOver ? { startTs: core.txn.startTs, commitTs } : undefined);
  }

  onBackground({ done }: BackgroundTask): void {
    if (this.#state.permit !== undefined) this.#tasks.push(done);
  }

  beforeCommit(data: TransactionData, operation: Operation): boolean | Promise<boolean> {
    const { contention, prediction } = this.#options;
    contention.addLocalTxn(data.txn.startTs);
    const isAlone = contention.queue.isIdle && !this.#enclosing;
    if (!prediction && (isAlone || data.buffer.keyCount > MAX_CLAIMS)) return false;
    return this.#checkContention(data, operation);
  }

  async #checkContention(data: TransactionData, operation: Operation): Promise<boolean> {
    const { txn, settings, locks } = data;
    const { contention, contention: { queue, remoteKeys }, canRetry, canLock, prediction } = this.#options;
    await this.#awaitPredecessors(operation);
    const { keys, sentinelKey } = this.#accessed = readWriteSetOf(data, this.#options);
    const claims = Array.from(keys, ([key, access]) => ({ key, isWrite: access !== "read" }));
    const writes = claims.filter(({ isWrite }) => isWrite);
    for (let outer = this.#enclosing; outer !== undefined; outer = outer.#enclosing) {
      // The same key on another client can belong to another cluster or keyspace.
      if (outer.#options.contention !== contention) continue;
      if (writes.some(({ key }) => outer.#options.prediction?.keys.has(key))) outer.release();
    }
    if (this.#state.name === "locked") this.#prepareLockedCommit(data, keys);
    const canYield = locks.size === 0 && settings.filter === undefined && !settings.noWait;
    // Other clients cannot see a write in a range, so it would keep invalidating the sentinel's holder.
    const joinsRange = sentinelKey !== undefined && prediction?.keys.has(sentinelKey) !== true &&
      contention.isContended(sentinelKey);
    const key = joinsRange ? sentinelKey : claims.find((claim) => !prediction && queue.isQueued(claim))?.key;
    const marked = data.locksWrites ? [] : claims.filter(({ key }) => remoteKeys.has(key));
    const busyKey = marked.find(({ key, isWrite }) => canYield && isWrite && remoteKeys.isBusy(key))?.key;
    const remote = busyKey ? "likely" : marked.length > 0 ? "possibly" : "no";
    const mustQueue = canYield && writes.length > 0 && key !== undefined;
    const action = commitActionOf({ state: this.#state.name, canRetry, canLock, mustQueue, remote });
    if (action !== "requeue") return action === "fail-on-lock";
    this.#isRequeued = true;
    const lock = { key: key ?? busyKey as Uint8Array, lockVersion: 0n };
    throw lockConflictError(txn, lock, "other transactions are queued for it");
  }

  /** After a conflict, predicts the keys of the retry, and marks those that other clients contend for. */
  onRollback(data: TransactionData, error: unknown): void {
    const { contention, prediction: previous } = this.#options;
    const reason = retryReasonOf(error);
    const conflictKeys = new KeySet(reason && conflictKeysOf(reason));
    if (conflictKeys.size === 0) return;
    const { keys, sentinelKey, ...rest } = this.#accessed ?? readWriteSetOf(data, this.#options);
    const sets = reason?.kind === "deadlock" && !previous?.stableKeys ? [keys, conflictKeys] : [keys];
    for (const key of this.timedKeys ?? []) for (const set of sets) set.delete(key);
    for (const key of conflictKeys) keys.add(key, "update");
    const stableKeys = previous && new KeySet([...keys.keys()].filter((key) => previous.keys.has(key)));
    if (sentinelKey) stableKeys?.add(sentinelKey);
    const wasAdmitted = this.#state.permit !== undefined && !this.#isRequeued;
    const isRemote = reason?.kind !== "write-conflict" ||
      (reason.conflictTs === 0n ? wasAdmitted : !contention.localTxns.includes(reason.conflictTs));
    const marked = [...isRemote ? keys : []]
      .filter(([key, access]) => isMarked({ access, isStable: stableKeys?.has(key) }, conflictKeys.has(key)));
    for (const [key] of marked) contention.remoteKeys.add(key);
    // Stable keys and those of later conflicts accumulate, so that a callback that picks new keys converges too.
    for (const key of conflictKeys) stableKeys?.add(key);
    for (const [key, access] of previous?.keys ?? []) {
      const isKept = previous?.stableKeys?.has(key) && !this.#plan?.skippedKeys.has(key);
      if (isKept && stableKeys?.tryAdd(key)) keys.add(key, access);
    }
    const durationMs = contention.clock.now() - this.#calledAt - this.#nestedMs;
    const leaseMs = Math.max(previous?.leaseMs ?? LEASE_MS, LEASE_MS + 2 * durationMs);
    const queuedError = (this.#isRequeued || (marked.length > 0 && !previous)) && reason;
    const [calledAt, stalls] = [this.#calledAt, previous?.stalls ?? new StallHistory(contention.clock)];
    this.next = {
      ...rest,
      keys,
      sentinelKey,
      stableKeys,
      conflictKeys,
      leaseMs,
      calledAt,
      stalls,
      queuedError,
    };
  }

  /** Waits for a permit on the predicted keys or, if one is stalled, for the turn to lock it. */
  async #acquire(plan: ReservationPlan, deadline: Deadline, keptKeys?: KeySet): Promise<void> {
    const [{ queue }, { prediction }] = [this.#options.contention, plan];
    // A call waits for the whole queue only once.
    const isInner = this.#enclosing !== undefined && this.#enclosing.#state.permit !== undefined;
    for (;;) {
      const stall = plan.nextStall(deadline, keptKeys);
      if (stall !== undefined) prediction.stalls.onWait(stall);
      // An attempt that holds locks waits only in TiKV, which detects deadlocks.
      if (stall?.turn !== undefined && keptKeys === undefined) {
        await deadline.race(stall.turn, QUEUE_WAIT_ACTION);
        continue;
      }
      this.#turn = stall && { key: stall.key, end: stall.turn ? undefined : takeTurn(stall) };
      const claims = stall === undefined && keptKeys === undefined ? plan.claims().slice(0, MAX_CLAIMS) : [];
      const permit = await queue.acquire(claims, deadline, isInner || !!prediction.stableKeys);
      if (claims.length === 0 || plan.nextStall(deadline, undefined) === undefined) {
        this.#state = { name: "permitted", permit };
        permit.renew(prediction.leaseMs);
        return;
      }
      permit.release();
    }
  }

  /** Moves to `locked`, or to `released` if a store is too slow to grant the locks. */
  async #lock(core: TransactionCore, plan: ReservationPlan, operation: Operation): Promise<void> {
    const [{ txn, locks }, { prediction }] = [core, plan];
    const { contention: { stalledKeys }, hasPrivatePrimary } = this.#options;
    let kept: LockedKey[] = [];
    while (this.#state.name === "permitted") {
      const [{ permit }, turn, groups] = [this.#state, this.#turn, plan.lockGroups];
      const stall = turn && {
        key: turn.key,
        waitMs: Math.max(Math.min(STALL_WAIT_MS, kept.length > 0 ? prediction.stalls.keepMs : Infinity), 1),
        onLocked: (locked: LockedKey[]) => {
          if (prediction.stalls.stalledKeys.has(turn.key)) kept = [...kept, ...locked];
          prediction.stalls.onLocked();
          stalledKeys.delete(turn.key);
          turn.end?.();
        },
      };
      await this.#awaitPredecessors(operation);
      permit.renew(MAX_BATCH_MS);
      try {
        await preLock(core, { groups, prediction, hasPrivatePrimary, kept, stall, operation });
        this.#state = { name: "locked", permit };
        permit.renew(prediction.leaseMs, () => this.release());
      } catch (error) {
        const isStalled = error instanceof LockWaitTimeoutError || error instanceof DeadlockError;
        // The batch's timeout has the kind of its longest backoff, such as `region-unavailable` in a failover.
        const isSlow = TikvError.is(error) && error.retry === "call" && !operation.deadline.isExpired();
        if (!isStalled && !isSlow) throw error;
        if (isStalled) plan.onStall(error.key, error.lockTs);
        if (!(error instanceof LockWaitTimeoutError && prediction.stalls.keepMs > 0)) kept = [];
        const keptKeys = kept.length > 0 ? new KeySet(kept.map(({ target }) => target.key)) : undefined;
        // Without a private primary, the first kept key is the primary.
        locks.releasePreLocks({
          keepsPrimary: keptKeys !== undefined || (isStalled && hasPrivatePrimary),
          keptKeys,
        });
        turn?.end?.();
        permit.release();
        this.#state = { name: isStalled ? "unreserved" : "released" };
        if (isStalled) {
          await this.#acquire(plan, operation.deadline.withSignal(txn.session.closing), keptKeys);
        } else await skipPreLocks(core, operation);
      }
    }
  }

  /** Records whether the pre-locks were needed, and chooses how the commit checks the other keys. */
  #prepareLockedCommit({ txn, locks, buffer }: TransactionData, keys: ReadWriteSet["keys"]): void {
    const { contention: { remoteKeys }, prediction, hasPrivatePrimary } = this.#options;
    for (const key of this.#plan?.lockGroups.flat() ?? []) {
      if (locks.isContended && keys.has(key)) remoteKeys.add(key, this.#calledAt - txn.beganAt);
      else remoteKeys.recordUncontendedLock(key);
    }
    if (hasPrivatePrimary || prediction?.stableKeys) return;
    // A blind put rarely conflicts. Prewrite it with DO_CONSTRAINT_CHECK instead of locking it, which saves
    // an RPC while the hot keys are locked. This check is stricter than a lock; see `replaceConstraintCheck()`.
    for (const [key, access] of keys) {
      const isBlindPut = access === "write" && !locks.isPreLocked(key) && buffer.get(key)?.kind === "value";
      if (isBlindPut) buffer.updateFlags(key, ["need-constraint-check"]);
    }
  }

  /** Waits until the previous permit holders have no locks, which would be mistaken for another client's. */
  async #awaitPredecessors({ deadline }: Operation): Promise<void> {
    const predecessors = this.#state.permit?.predecessors ?? [];
    for (const { done } of predecessors) await deadline.race(done, QUEUE_WAIT_ACTION);
  }
}

/** The reservation whose callback is running in the current async context. */
const RUNNING = contextVariable<Reservation>();

/** A permit covers at most this many keys, and larger first attempts do not queue. */
const MAX_CLAIMS = 256;
