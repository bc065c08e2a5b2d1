// SPDX-License-Identifier: Apache-2.0
// Pessimistic locking: acquiring locks before the commit, so that the prewrite cannot conflict on those keys.
//
// PessimisticLock locks a key at a forUpdateTs, and fails with a write conflict if there is a newer version.
// With fair locking, TiKV instead grants a single-key request in queue order and reports the newer version. A
// pessimistic lock blocks writers but not readers. The prewrite replaces it with an ordinary lock.
//
// A key is in one of these states:
//
// - Undetermined: a request was sent, and the key may or may not be locked. If the caller stops waiting,
//   `AbandonedLockRequests` awaits the response and rolls the lock back (`pessimistic_rollback.ts`).
// - Provisional: locked by a statement that may run again (`fair_locking.ts`). A retry reuses the lock.
//   `doneFair()` makes it held; `cancelFair()`, or a run that does not request it, releases it.
// - Pre-locked: locked for a retry, and invisible to its callback (`contention/pre_locks.ts`). A lock call
//   requests the key as usual. `adoptPreLocks()` makes it held, and `releasePreLocks()` releases it.
// - Held: locked until the transaction ends.
// - Releasing: a PessimisticRollback is in flight. A new request for the key waits for it.
//
// Invariants:
// - Lock calls run one at a time. A failed call releases the locks that it acquired.
// - The first exclusive lock becomes the primary. Its batch is locked before the others, and its heartbeat
//   starts immediately, because resolvers treat the locks of a missing or expired primary as orphans.
// - The primary changes only while no lock is held: after a failed call, or between runs of a statement.
//   Older locks may then name a stale primary, which resolvers detect with `verify_is_primary`.
// - A lock can be lost, for example an in-memory lock in a leader failover, or replaced by a late request. The
//   prewrite therefore verifies each held lock and its for_update_ts.
// - A pessimistic lock carries no data, so a lost response never makes the transaction's outcome undetermined.
//   When the transaction ends, every key that may still be locked is released.

import { Deadline } from "../../async/time/deadline.ts";
import type { Operation } from "../../async/operation/operation.ts";
import { Semaphore } from "../../async/sync/semaphore.ts";
import { equalBytes } from "../../bytes/compare.ts";
import { NO_PRETENURE } from "../../bytes/pretenure.ts";
import { redactKey } from "../../bytes/redact.ts";
import { KeyMap, KeySet, type ReadonlyKeyMap } from "../../bytes/key_map.ts";
import { contains } from "../../bytes/key_range.ts";
import { TikvError, WriteConflictError } from "../../errors.ts";
import type { PessimisticLockResponse } from "../../rpc/commands/bodies.ts";
import type { Timestamp } from "../../types.ts";
import type { TxnContext } from "../context.ts";
import { StatementLocks } from "./fair_locking.ts";
import type { Heartbeat } from "../heartbeat.ts";
import { AbandonedLockRequests, type TxnEndState } from "./pessimistic_rollback.ts";
import { lockInOrder, MAX_ORDERED_KEYS } from "./ordered_locks.ts";
import {
  type AbandonedRequest,
  LockCall,
  type LockCallOptions,
  type LockedKey,
  type LockListener,
  type LockTarget,
  sendLocks,
} from "./pessimistic_request.ts";

export interface PessimisticLocksDependencies {
  readonly txn: TxnContext;
  readonly heartbeat: Heartbeat;
  /** Called for each lock that is now held until the transaction ends. */
  readonly onHeld: (key: Uint8Array, lock: HeldLock) => void;
}

/** The pessimistic locks and the primary key of one transaction. */
export class PessimisticLocks implements LockListener {
  readonly #txn: TxnContext;
  readonly #heartbeat: Heartbeat;
  readonly #onHeld: (key: Uint8Array, lock: HeldLock) => void;
  readonly #held = new KeyMap<HeldLock>();
  #hasSharedLock = false;
  /** Keys that may be locked: a request was sent, and no response has confirmed or ruled out the lock. */
  readonly #undetermined = new KeySet();
  /** Created when a request is abandoned or a lock is rolled back. */
  #cleanup: AbandonedLockRequests | undefined;
  /** The keys of the running lock call, and their index, which is built on first use. */
  #requested: readonly Uint8Array[] = NO_KEYS;
  #requestedSet: KeySet | undefined;
  #lazyMutex: Semaphore | undefined;
  #statementLocks: StatementLocks | undefined;
  #preLocks: KeyMap<LockedKey> | undefined;
  #primary: Uint8Array | undefined;
  #forUpdateTs = 0n;
  #isContended = false;

  constructor({ txn, heartbeat, onHeld }: PessimisticLocksDependencies) {
    this.#txn = txn;
    this.#heartbeat = heartbeat;
    this.#onHeld = onHeld;
  }

  /** Undefined before the first lock. */
  get primary(): Uint8Array | undefined {
    return this.#primary;
  }

  /** Adopts the committer's primary if there is none yet, for locks acquired during the commit. */
  usePrimary(key: Uint8Array): void {
    this.#primary ??= key;
  }

  /** The largest for-update timestamp of all locks. */
  get forUpdateTs(): bigint {
    return this.#forUpdateTs;
  }

  /** Whether a fair lock call has encountered another transaction. */
  get isContended(): boolean {
    return this.#isContended;
  }

  /** The number of locks, without pre-locks. */
  get size(): number {
    return this.#held.size + (this.#statementLocks?.size ?? 0);
  }

  /** Whether any key may need a pessimistic rollback. */
  get mayHold(): boolean {
    return this.size > 0 || this.hasPreLocks || this.#undetermined.size > 0 ||
      this.#cleanup?.hasLost === true;
  }

  get hasPreLocks(): boolean {
    return (this.#preLocks?.size ?? 0) > 0;
  }

  isPreLocked(key: Uint8Array): boolean {
    return this.#preLocks?.has(key) === true;
  }

  /** The locks held until the transaction ends, without the running statement's provisional locks. */
  get held(): ReadonlyKeyMap<HeldLock> {
    return this.#held;
  }

  /** Returns the lock on a key, including a provisional lock of the current statement run. */
  heldLock(key: Uint8Array): HeldLock | undefined {
    const held = this.#held.get(key);
    if (held !== undefined || this.#statementLocks === undefined) return held;
    const fair = this.#statementLocks.current.get(key);
    if (fair === undefined) return undefined;
    const { exists, forUpdateTs } = fair.locked;
    return { exists, isShared: false, forUpdateTs };
  }

  /** Throws if the primary lock is known to be lost, in which case the transaction cannot commit. */
  assertAlive(): void {
    if (this.#heartbeat.abortError !== undefined) throw this.#heartbeat.abortError;
  }

  /** Rejects a write to a key that is locked in share mode. */
  assertExclusive(key: Uint8Array): void {
    if (!this.#hasSharedLock || this.#held.get(key)?.isShared !== true) return;
    throw new TikvError(
      "misuse",
      `Cannot write key ${this.#formatKey(key)}: the transaction has locked it in share mode`,
    );
  }

  /**
   * Locks `targets`, which are sorted and distinct. Keys that are already locked are omitted from the result.
   * On failure, the locks that this call acquired are rolled back.
   */
  async lock(
    requested: readonly LockTarget[],
    options: LockCallOptions,
    operation: Operation,
  ): Promise<LockedKey[]> {
    // Serialize lock calls: the first one chooses the primary.
    const permit = (operation.deadline.isAborted ? undefined : this.#mutex().tryAcquire()) ??
      await this.#mutex().acquire(operation.deadline, MUTEX_WAIT_ACTION);
    try {
      const targets = this.#unlockedTargets(requested, options);
      if (targets.length === 0) return [];
      const keys = targets.map(({ key }) => key);
      // TiKV would make a shared lock wait for the transaction's own exclusive one.
      if (options.isShared) this.#startRollback(keys.filter((key) => this.isPreLocked(key)));
      if (this.#cleanup !== undefined) await this.#cleanup.wait(keys, operation);
      this.#requested = keys;
      const hadPrimary = this.#primary !== undefined;
      let locked: LockedKey[];
      try {
        locked = await this.#lockAll(targets, options, operation);
      } catch (error) {
        await this.#rollBackFailedCall(targets, error, operation);
        if (!hadPrimary) this.#forgetPrimary();
        throw error;
      }
      this.#record(locked, options);
      return locked;
    } finally {
      this.#requested = NO_KEYS;
      this.#requestedSet = undefined;
      permit.release();
    }
  }

  /** Resolves when no lock call is running. */
  async settled(): Promise<void> {
    const { clock } = this.#txn.session.settings.environment;
    (await this.#mutex().acquire(Deadline.never(clock), MUTEX_WAIT_ACTION)).release();
  }

  /** Holds the pre-locks until the transaction ends. */
  adoptPreLocks(): void {
    this.#hold([...this.#preLocks?.values() ?? []], false);
    this.#preLocks = undefined;
  }

  /**
   * Rolls back the pre-locks, except `keptKeys` and those that the running lock call has requested. The
   * primary must be kept if the transaction may have other locks.
   */
  releasePreLocks(
    { keepsPrimary, keptKeys }: { readonly keepsPrimary: boolean; readonly keptKeys?: KeySet | undefined },
  ): void {
    const primary = this.#primary;
    if (primary === undefined || !this.isPreLocked(primary)) return;
    const isKept = (key: Uint8Array): boolean =>
      keptKeys?.has(key) || this.#isRequested(key) || (keepsPrimary && equalBytes(key, primary));
    this.#startRollback([...this.#preLocks?.keys() ?? []].filter((key) => !isKept(key)));
    if (!keepsPrimary) this.#forgetPrimary();
  }

  /** Starts a statement: locks are provisional until `doneFair()`. */
  startFair(): void {
    if (this.#statementLocks !== undefined) {
      throw new TikvError("misuse", "Cannot begin fair locking: it is already active");
    }
    this.#statementLocks = new StatementLocks(this.#now(), (key) => this.#formatKey(key));
  }

  /** Starts the statement's next run, and rolls back the locks that the finished run did not reuse. */
  retryFair(): void {
    const fair = this.#statementLocks;
    if (fair === undefined) return;
    // The next run may choose another primary. Heartbeats for the old one continue until then.
    if (fair.hasChosenPrimary) this.#primary = undefined;
    else if (this.#primary === undefined) this.#heartbeat.stop();
    this.#startRollback(fair.next(this.#now()));
  }

  /** Rolls back the locks of a failed statement. No-op outside fair locking. */
  cancelFair(): void {
    const fair = this.#statementLocks;
    if (fair === undefined) return;
    this.#statementLocks = undefined;
    if (fair.hasChosenPrimary) this.#primary = undefined;
    if (this.#primary === undefined) this.#heartbeat.stop();
    this.#startRollback([...fair.keys()]);
  }

  /** Keeps the locks of the statement's last run. No-op outside fair locking. */
  doneFair(): void {
    const fair = this.#statementLocks;
    if (fair === undefined) return;
    // Leave fair locking first, in case a later step throws.
    this.#statementLocks = undefined;
    if (this.#primary === undefined) this.#heartbeat.stop();
    this.#startRollback(fair.unused());
    this.#hold(Array.from(fair.current.values(), ({ locked }) => locked), false);
  }

  /**
   * Sends PessimisticRollback for all locks, including undetermined ones, and stops the heartbeat
   * permanently. Unless a caller awaits it, keys with a pending lock request may be released later.
   */
  async rollBack(
    operation: Operation,
    { isAwaited = true }: { readonly isAwaited?: boolean } = {},
  ): Promise<void> {
    this.#heartbeat.close();
    (await this.#mutex().acquire(operation.deadline, MUTEX_WAIT_ACTION)).release();
    const cleanup = this.#abandonedRequests();
    const keys = isAwaited ? this.#takeAll() : cleanup.postponed.postpone(this.#takeAll());
    try {
      await cleanup.end("undone", keys, operation);
    } catch (error) {
      // Keep the keys, so that the caller can retry.
      for (const key of keys) this.#undetermined.add(key);
      throw error;
    }
  }

  /** Like {@linkcode rollBack}, in the background. Prewritten locks are not affected. */
  rollBackInBackground(outcome: TxnEndState): void {
    this.#heartbeat.close();
    this.#abandonedRequests().endInBackground(outcome, this.#takeAll());
  }

  /**
   * After a commit attempt, rolls back the keys that may be locked but were not among the commit's mutations.
   */
  rollBackUndetermined(outcome: TxnEndState): void {
    if (this.#undetermined.size === 0 && this.#cleanup === undefined) return;
    const keys = [...this.#undetermined].filter((key) => !this.#held.has(key));
    this.#undetermined.clear();
    this.#abandonedRequests().endInBackground(outcome, keys);
  }

  onLocked({ options, primary }: LockCall, { target, exists, forUpdateTs, conflictTs }: LockedKey): void {
    this.#cleanup?.postponed.onLocked(target.key);
    if (conflictTs > 0n) {
      this.#raiseForUpdateTs(forUpdateTs);
      this.#isContended = true;
    }
    const isMissing = options.locksOnlyIfExists && exists !== true;
    // Start heartbeats now: locking the other keys may take longer than the TTL.
    if (isMissing || !equalBytes(target.key, primary)) return;
    this.#heartbeat.start(primary, { ttlMs: this.#txn.lockTtlMs });
  }

  onAbandon(request: AbandonedRequest, response: Promise<PessimisticLockResponse>): void {
    this.#abandonedRequests().track(request, response);
  }

  #mutex(): Semaphore {
    return this.#lazyMutex ??= new Semaphore(1);
  }

  #abandonedRequests(): AbandonedLockRequests {
    return this.#cleanup ??= new AbandonedLockRequests({
      txn: this.#txn,
      isHeld: (key) =>
        this.#held.has(key) || this.#statementLocks?.has(key) === true || this.isPreLocked(key),
      isRequested: (key) => this.#isRequested(key),
      settled: () => this.settled(),
    });
  }

  /** Returns the targets that need a request. Throws if there are some and they cannot be locked. */
  #unlockedTargets(requested: readonly LockTarget[], options: LockCallOptions): readonly LockTarget[] {
    const isUnlocked = ({ key }: LockTarget): boolean =>
      options.isPreLock === true ? !this.isPreLocked(key) : needsLock(this.heldLock(key), options.isShared);
    const targets = requested.every(isUnlocked) ? requested : requested.filter(isUnlocked);
    if (targets.length === 0) return targets;
    this.assertAlive();
    if (this.#statementLocks !== undefined && options.isShared) {
      throw new TikvError("misuse", "Cannot lock in share mode: a statement with fair locking is running");
    }
    if (this.#primary === undefined && options.isShared) {
      throw new TikvError(
        "misuse",
        "Cannot lock in share mode: the transaction needs an exclusive lock first, which becomes its primary",
      );
    }
    return targets;
  }

  #lockAll(
    targets: readonly LockTarget[],
    options: LockCallOptions,
    operation: Operation,
  ): Promise<LockedKey[]> {
    if (options.locksOnlyIfExists && targets.length > 1 && this.#primary === undefined) {
      return this.#lockUntilPrimary(targets, options, operation);
    }
    return this.#needsOrder(targets, options)
      ? this.#lockInOrder(targets, options, operation)
      : this.#lockBatch(targets, options, operation);
  }

  /** With lock_only_if_exists, locks one key at a time until one exists and becomes the primary, then the rest. */
  async #lockUntilPrimary(
    targets: readonly LockTarget[],
    options: LockCallOptions,
    operation: Operation,
  ): Promise<LockedKey[]> {
    const locked: LockedKey[] = [];
    let count = 0;
    while (this.#primary === undefined && count < targets.length) {
      locked.push(...await this.#lockBatch(targets.slice(count, ++count), options, operation));
    }
    if (count === targets.length) return locked;
    return locked.concat(await this.#lockAll(targets.slice(count), options, operation));
  }

  /**
   * Ordered locking does not help in two cases. With a fixed forUpdateTs, waiting for a writer ends in a write
   * conflict anyway. A statement retry already holds the locks of its previous run.
   */
  #needsOrder({ length }: readonly LockTarget[], options: LockCallOptions): boolean {
    return length > 1 && length <= MAX_ORDERED_KEYS && options.isFair && !options.isShared &&
      options.waitMs > 0 &&
      options.forUpdateTs === undefined && (this.#statementLocks?.size ?? 0) === 0;
  }

  async #lockInOrder(
    targets: readonly LockTarget[],
    options: LockCallOptions,
    operation: Operation,
  ): Promise<LockedKey[]> {
    const [first, second] = targets as [LockTarget, LockTarget];
    const waitUntil = this.#now() + options.waitMs;
    const { routing: { regions }, oracle, contendedLocks } = this.#txn.session;
    // After an orphaned lock is found, stop using no-wait batches. Single-key requests would pay a full
    // server-side wait per orphan, whereas a waiting batch can resolve a whole region's orphans together.
    const owners = { startTs: new Set<bigint>(), hasResolved: false };
    let recentTs: bigint | undefined = options.recentTs ?? await oracle.timestamp(operation);
    // A newer version fails a batch, but not a fair lock on one key, which therefore needs no new timestamp.
    let isOutdated = false;
    const step = async (
      batch: readonly LockTarget[],
      onBlocked?: LockCallOptions["onBlocked"],
    ): Promise<LockedKey[]> => {
      const remainingMs = options.isPreLock === true ? options.waitMs : Math.max(1, waitUntil - this.#now());
      const waitMs = onBlocked === undefined ? remainingMs : 0;
      if (isOutdated && batch.length > 1) recentTs = undefined;
      const locked = await this.#lockBatch(
        batch,
        { ...options, waitMs, onBlocked, owners, recentTs },
        operation,
      );
      if (locked.length < batch.length) recentTs = undefined;
      isOutdated ||= locked.some(({ conflictTs }) => conflictTs > 0n);
      for (const { target: { key }, conflictTs } of locked) {
        if (conflictTs > 0n) contendedLocks?.add(key);
        else contendedLocks?.recordUncontendedLock(key);
      }
      return locked;
    };
    return await lockInOrder(targets, {
      locksPrimaryFirst: this.#primary === undefined &&
        !contains(await regions.locate(first.key, operation), second.key),
      isContended: ({ key }) => contendedLocks?.has(key) === true,
      wait: (target) => step([target]),
      probe: (batch, onBlocked) => step(batch, owners.hasResolved ? undefined : onBlocked),
      rollBack: (keys) => operation.deadline.race(this.#startRollback(keys), "release locks"),
    });
  }

  async #lockBatch(
    targets: readonly LockTarget[],
    options: LockCallOptions,
    operation: Operation,
  ): Promise<LockedKey[]> {
    const choosesPrimary = this.#primary === undefined;
    if (choosesPrimary) {
      this.#setPrimary(this.#statementLocks?.lastPrimaryIn(targets) ?? (targets[0] as LockTarget).key);
    }
    const reuse = this.#statementLocks && this.#reuseLocks(targets, options);
    if (reuse?.otherTargets.length === 0) return reuse.reused;
    targets = reuse?.otherTargets ?? targets;
    const { oracle } = this.#txn.session;
    const waitUntil = options.waitMs === 0 ? undefined : this.#now() + options.waitMs;
    // Retry write conflicts with a new forUpdateTs. If the caller fixed it, a newer version is an error.
    for (let { recentTs } = options;; recentTs = undefined) {
      const ts = options.forUpdateTs ?? recentTs ?? await oracle.timestamp(operation);
      const forUpdateTs = this.hasPreLocks ? this.#notBehindPreLocks(targets, ts) : ts;
      const issued = oracle.waitUntilIssued?.(forUpdateTs as Timestamp, operation);
      if (issued !== undefined) await issued;
      const call = this.#startCall(targets, { options, forUpdateTs, waitUntil });
      const child = operation.fork({ isolatesUndetermined: true });
      try {
        await sendLocks(call, targets, child);
      } catch (error) {
        operation.join(child);
        if (child.pastUndeterminedReason !== undefined) {
          // A region error can follow a Raft proposal that still takes effect.
          call.conclusive = undefined;
          this.#abandonedRequests().mayHaveNewerLocks = true;
        }
        await this.#backOffOrThrow(call, error, operation);
        continue;
      }
      operation.join(child);
      const locked = this.#endCall(call, targets);
      // An absent key was not locked, so it cannot be the primary.
      if (choosesPrimary && options.locksOnlyIfExists && locked[0]?.exists !== true) this.#forgetPrimary();
      return reuse?.reused.concat(locked) ?? locked;
    }
  }

  /** Separates the targets that an earlier run of the statement has locked. */
  #reuseLocks(
    targets: readonly LockTarget[],
    options: LockCallOptions,
  ): { readonly reused: LockedKey[]; readonly otherTargets: readonly LockTarget[] } {
    const reused: LockedKey[] = [];
    const otherTargets = targets.filter((target) => {
      const reusedLock = this.#statementLocks?.reuse(target, options, this.#now());
      if (reusedLock === undefined) return true;
      reused.push(reusedLock);
      // A failed call may have stopped the heartbeat.
      if (equalBytes(target.key, this.#primary as Uint8Array)) {
        this.#heartbeat.start(target.key, { ttlMs: this.#txn.lockTtlMs });
      }
      return false;
    });
    if (reused.length > 0) {
      this.#txn.session.settings.observe({ type: "fair-lock", keys: 0, conflicts: 0, reused: reused.length });
    }
    return { reused, otherTargets };
  }

  /** TiKV never lowers the for_update_ts of a lock, and that of a fair pre-lock can be ahead of the TSO. */
  #notBehindPreLocks(targets: readonly LockTarget[], ts: bigint): bigint {
    return ts < this.#forUpdateTs && targets.some(({ key }) => this.isPreLocked(key))
      ? this.#forUpdateTs
      : ts;
  }

  #startCall(
    targets: readonly LockTarget[],
    { options, forUpdateTs, waitUntil }: Pick<LockCall, "options" | "forUpdateTs" | "waitUntil">,
  ): LockCall {
    this.#raiseForUpdateTs(forUpdateTs);
    const undetermined = this.#undetermined;
    const isSingle = targets.length === 1;
    const call = new LockCall(this, {
      options,
      txn: this.#txn,
      primary: this.#primary as Uint8Array,
      forUpdateTs,
      waitUntil,
      isFirstLock: isSingle && this.size === 0 && undetermined.size === 0 && !this.hasPreLocks &&
        options.isInCommit !== true,
      allowsConflict: options.isFair && isSingle && !options.isShared,
      untried: undetermined.size === 0 ? targets : targets.filter(({ key }) => !undetermined.has(key)),
    });
    // An error response proves that a key is not locked only for a single-key request or a no-wait batch.
    if (isSingle || options.onBlocked !== undefined) call.conclusive = call.untried;
    // From here a request may be in flight, even after the call ends.
    for (const { key } of targets) undetermined.add(key);
    return call;
  }

  /** Handles a failed call: backs off if a new forUpdateTs may succeed, and otherwise throws the error. */
  #backOffOrThrow(
    { options, untried, sent, conclusive = [] }: LockCall,
    error: unknown,
    operation: Operation,
  ): Promise<unknown> {
    if (this.#requested.length === 1) conclusive.forEach(({ key }) => this.#undetermined.delete(key));
    // An overloaded store would otherwise get a rollback for every request that admission control has kept from it.
    const sentTargets = new Set(sent.flat());
    for (const target of untried) if (!sentTargets.has(target)) this.#undetermined.delete(target.key);
    if (!(error instanceof WriteConflictError)) throw error;
    // In WakeUpModeNormal, TiKV wakes a waiter with a write conflict even if nothing was committed.
    if (options.forUpdateTs !== undefined && error.conflictCommitTs > options.forUpdateTs) throw error;
    return operation.backoffs.wait("txnLockFast", error);
  }

  /** Returns the locks that a call has acquired, in the order of its targets. */
  #endCall({ locked, conclusive }: LockCall, targets: readonly LockTarget[]): LockedKey[] {
    if (targets.every((target, index) => locked[index]?.target === target)) return locked;
    const byTarget = new Map(locked.map((lock) => [lock.target, lock]));
    if (byTarget.size < targets.length) this.#isContended = true;
    for (const target of conclusive ?? []) if (!byTarget.has(target)) this.#undetermined.delete(target.key);
    return targets.map((target) => byTarget.get(target)).filter((lock) => lock !== undefined);
  }

  #record(locked: readonly LockedKey[], options: LockCallOptions): void {
    for (const key of this.#requested) this.#undetermined.delete(key);
    const acquired = options.locksOnlyIfExists ? locked.filter(({ exists }) => exists === true) : locked;
    if (options.isPreLock === true) {
      for (const lock of acquired) (this.#preLocks ??= new KeyMap()).set(lock.target.key, lock);
      return;
    }
    const preLocks = this.#preLocks;
    if (preLocks !== undefined) {
      // With lock_only_if_exists, TiKV does not lock a missing key, but raises the for_update_ts of its pre-lock.
      for (const lock of locked) {
        if (preLocks.get(lock.target.key)?.exists === false) preLocks.set(lock.target.key, lock);
      }
      for (const { target } of acquired) preLocks.delete(target.key);
    }
    if (this.#statementLocks === undefined) return this.#hold(acquired, options.isShared);
    for (const lock of acquired) {
      if (this.#statementLocks.current.has(lock.target.key)) continue;
      this.#statementLocks.add({ locked: lock, hasValue: options.returnsValues });
    }
  }

  #hold(locks: readonly LockedKey[], isShared: boolean): void {
    this.#hasSharedLock ||= isShared;
    // Record all locks first, because `onHeld` can throw.
    for (const { target, exists, forUpdateTs } of locks) {
      this.#held.set(target.key, { ...NO_PRETENURE, exists, isShared, forUpdateTs });
    }
    for (const { target: { key } } of locks) this.#onHeld(key, this.#held.get(key) as HeldLock);
  }

  /** Rolls back the locks of a failed call. */
  async #rollBackFailedCall(
    targets: readonly LockTarget[],
    error: unknown,
    operation: Operation,
  ): Promise<void> {
    const keys = targets.map(({ key }) => key).filter((key) =>
      this.#undetermined.has(key) || this.#statementLocks?.current.has(key) === true || this.isPreLocked(key)
    );
    const rollback = this.#startRollback(keys);
    // After a deadlock, wait for the rollback: the other transactions in the cycle are blocked on these
    // locks.
    const isDeadlock = TikvError.is(error) && error.kind === "deadlock";
    if (isDeadlock) await operation.deadline.race(rollback, "release locks").catch(() => {});
  }

  /**
   * Starts a pessimistic rollback. An in-flight request may lock a key afterwards, so undetermined keys are
   * rolled back again when the transaction ends, unless this rollback is known to be enough.
   */
  #startRollback(keys: readonly Uint8Array[]): Promise<void> {
    for (const key of keys) {
      this.#statementLocks?.drop(key);
      this.#preLocks?.delete(key);
    }
    const { rollbacks, postponed } = this.#abandonedRequests();
    const forUpdateTs = this.#forUpdateTs;
    return rollbacks.start({ keys: postponed.postpone(keys, forUpdateTs), forUpdateTs });
  }

  #takeAll(): Uint8Array[] {
    const sets = [
      this.#held.keys(),
      this.#undetermined,
      this.#statementLocks?.keys(),
      this.#preLocks?.keys(),
    ];
    const keys = [...new KeySet(sets.flatMap((keys) => [...keys ?? []]))];
    this.#held.clear();
    this.#undetermined.clear();
    this.#statementLocks = this.#preLocks = undefined;
    return keys;
  }

  #isRequested(key: Uint8Array): boolean {
    return this.#requested.length > 0 && (this.#requestedSet ??= new KeySet(this.#requested)).has(key);
  }

  #setPrimary(key: Uint8Array): void {
    this.#primary = key;
    this.#statementLocks?.choosePrimary(key);
  }

  #forgetPrimary(): void {
    this.#primary = undefined;
    this.#statementLocks?.choosePrimary(undefined);
    this.#heartbeat.stop();
  }

  #raiseForUpdateTs(forUpdateTs: bigint): void {
    if (forUpdateTs > this.#forUpdateTs) this.#forUpdateTs = forUpdateTs;
  }

  #now(): number {
    return this.#txn.session.settings.environment.clock.now();
  }

  #formatKey(key: Uint8Array): string {
    return redactKey(key, this.#txn.session.settings.revealKeys);
  }
}

export interface HeldLock {
  /** Undefined if existence was not requested. */
  readonly exists: boolean | undefined;
  readonly isShared: boolean;
  /**
   * The key has no version after this timestamp. If the lock in TiKV has a different for_update_ts, an
   * abandoned request acquired it.
   */
  readonly forUpdateTs: bigint;
}

/** Whether a lock request is needed. Throws on an upgrade from share mode, which TiKV does not support. */
export function needsLock(held: HeldLock | undefined, isShared: boolean): boolean {
  if (held === undefined) return true;
  if (isShared || !held.isShared) return false;
  throw new TikvError(
    "misuse",
    "Cannot lock the key: the transaction holds it in share mode, which cannot be upgraded",
  );
}

const NO_KEYS: readonly Uint8Array[] = [];
const MUTEX_WAIT_ACTION = "wait for other lock calls";
