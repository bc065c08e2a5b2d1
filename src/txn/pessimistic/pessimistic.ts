// SPDX-License-Identifier: Apache-2.0

import { Deadline } from "../../async/time/deadline.ts";
import type { Operation } from "../../async/operation/operation.ts";
import { Semaphore } from "../../async/sync/semaphore.ts";
import { equalBytes } from "../../bytes/compare.ts";
import { shortKey } from "../../bytes/redact.ts";
import { KeyMap, KeySet, type ReadonlyKeyMap } from "../../bytes/key_map.ts";
import { YOUNG } from "../../bytes/young_array.ts";
import { contains } from "../../bytes/key_range.ts";
import { TikvError } from "../../errors.ts";
import type { TxnIdentity } from "../identity.ts";
import { FairStage } from "./fair_locking.ts";
import type { Heartbeat } from "../heartbeat.ts";
import { type HeldLock, HeldLocks, needsLock } from "./held_locks.ts";
import { LateLocks, type LocksEnd } from "./late_locks.ts";
import { lockInOrder, MAX_ORDERED_KEYS } from "./ordered_locks.ts";
import {
  type LockCall,
  type LockedKey,
  type LockTarget,
  type LockWishes,
  sendLocks,
  type TimedWishes,
  untilCurrent,
} from "./pessimistic_request.ts";

export interface PessimisticLocksParts {
  readonly txn: TxnIdentity;
  readonly heartbeat: Heartbeat;
  /** Called for each lock that is now held until the transaction ends. */
  readonly onHeld: (key: Uint8Array, lock: HeldLock) => void;
}

/** The pessimistic locks and the primary key of one transaction. */
export class PessimisticLocks {
  readonly #txn: TxnIdentity;
  readonly #heartbeat: Heartbeat;
  readonly #onHeld: (key: Uint8Array, lock: HeldLock) => void;
  readonly #held = new HeldLocks();
  /** Keys that may be locked: a request was sent, and no response has confirmed or ruled out the lock. */
  readonly #doubtful = new KeySet();
  readonly #late: LateLocks;
  /** The keys of the running lock call. */
  #asked: KeySet = new KeySet();
  readonly #turns: Semaphore = new Semaphore(1);
  #fair: FairStage | undefined;
  #primary: Uint8Array | undefined;
  #forUpdateTs = 0n;
  #isContended = false;

  constructor({ txn, heartbeat, onHeld }: PessimisticLocksParts) {
    this.#txn = txn;
    this.#late = new LateLocks({
      ...YOUNG,
      txn,
      isHeld: (key) => this.#held.has(key) || this.#fair?.has(key) === true,
      isAsked: (key) => this.#asked.has(key),
      settled: () => this.settled(),
    });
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

  get size(): number {
    return this.#held.size + (this.#fair?.size ?? 0);
  }

  /** Whether any lock may need to be released. */
  get mayHold(): boolean {
    return this.size > 0 || this.#doubtful.size > 0 || this.#late.hasLost;
  }

  /** Excludes the running statement's provisional locks. */
  get held(): ReadonlyKeyMap<HeldLock> {
    return this.#held.all;
  }

  /** Returns the lock on a key, including a provisional lock of the current statement run. */
  heldLock(key: Uint8Array): HeldLock | undefined {
    const held = this.#held.get(key);
    if (held !== undefined || this.#fair === undefined) return held;
    const fair = this.#fair.current.get(key);
    if (fair === undefined) return undefined;
    const { exists, forUpdateTs } = fair.locked;
    return { exists, isShared: false, forUpdateTs };
  }

  /** Throws if the primary lock is known to be lost, in which case the transaction cannot commit. */
  assertKept(): void {
    if (this.#heartbeat.lost !== undefined) throw this.#heartbeat.lost;
  }

  /** Rejects a write to a key that is locked in share mode. */
  assertExclusive(key: Uint8Array): void {
    if (!this.#held.isShared(key)) return;
    throw new TikvError(
      "misuse",
      `Cannot write key ${this.#shown(key)}: the transaction has locked it in share mode`,
    );
  }

  /**
   * Locks `targets`, which are sorted and distinct. Keys that are already locked are omitted from the result.
   * On failure, the locks that this call acquired are released.
   */
  async lock(
    targets: readonly LockTarget[],
    wishes: LockWishes,
    operation: Operation,
  ): Promise<LockedKey[]> {
    // Serialize lock calls: the first one chooses the primary.
    const turn = await this.#turns.acquire(operation.deadline, WAIT_FOR_CALLS);
    try {
      const missing = targets.filter(({ key }) => needsLock(this.heldLock(key), wishes.isShared));
      return await this.#lock(missing, wishes, operation);
    } finally {
      this.#asked = new KeySet();
      turn.release();
    }
  }

  /** Resolves when no lock call is running. */
  async settled(): Promise<void> {
    const { clock } = this.#txn.session.settings.environment;
    (await this.#turns.acquire(Deadline.never(clock), WAIT_FOR_CALLS)).release();
  }

  /** Starts a statement: locks are provisional until `doneFair()`. */
  startFair(): void {
    if (this.#fair !== undefined) {
      throw new TikvError("misuse", "Cannot begin fair locking: it is already active");
    }
    this.#fair = new FairStage(this.#now(), (key) => this.#shown(key));
  }

  /** Starts the statement's next run, and releases the locks that the finished run did not reuse. */
  retryFair(): void {
    const fair = this.#fair;
    if (fair === undefined) return;
    // The next run may choose another primary. Heartbeats for the old one continue until then.
    if (fair.hasChosenPrimary) this.#primary = undefined;
    else if (this.#primary === undefined) this.#heartbeat.stop();
    this.#giveBack(fair.next(this.#now()));
  }

  /** Releases the locks of a failed statement. No-op outside fair locking. */
  cancelFair(): void {
    const fair = this.#fair;
    if (fair === undefined) return;
    this.#fair = undefined;
    if (fair.hasChosenPrimary) this.#primary = undefined;
    if (this.#primary === undefined) this.#heartbeat.stop();
    this.#giveBack([...fair.keys()]);
  }

  /** Keeps the locks of the statement's last run. No-op outside fair locking. */
  doneFair(): void {
    const fair = this.#fair;
    if (fair === undefined) return;
    // Leave fair locking first, in case a later step throws.
    this.#fair = undefined;
    if (this.#primary === undefined) this.#heartbeat.stop();
    this.#giveBack(fair.unused());
    this.#hold(Array.from(fair.current.values(), ({ locked }) => locked), false);
  }

  /** Releases all locks, including undetermined ones, and stops the heartbeat permanently. */
  async release(operation: Operation): Promise<void> {
    this.#heartbeat.close();
    (await this.#turns.acquire(operation.deadline, WAIT_FOR_CALLS)).release();
    const keys = this.#takeAll();
    try {
      await this.#late.end("undone", keys, operation);
    } catch (error) {
      // Keep the keys, so that the caller can retry.
      for (const key of keys) this.#doubtful.add(key);
      throw error;
    }
  }

  /** Like {@linkcode release}, in the background. Prewritten locks are not affected. */
  releaseInBackground(how: LocksEnd): void {
    this.#heartbeat.close();
    this.#late.endInBackground(how, this.#takeAll());
  }

  /** After a commit, releases the undetermined locks, which its mutations did not cover. */
  releaseDoubtful(how: LocksEnd): void {
    const keys = [...this.#doubtful].filter((key) => !this.#held.has(key));
    this.#doubtful.clear();
    this.#late.endInBackground(how, keys);
  }

  async #lock(
    targets: readonly LockTarget[],
    wishes: LockWishes,
    operation: Operation,
  ): Promise<LockedKey[]> {
    const [first, ...rest] = targets;
    if (first === undefined) return [];
    this.assertKept();
    if (this.#fair !== undefined && wishes.isShared) {
      throw new TikvError("misuse", "Cannot lock in share mode: a statement with fair locking is running");
    }
    if (this.#primary === undefined && wishes.isShared) {
      throw new TikvError(
        "misuse",
        "Cannot lock in share mode: the transaction needs an exclusive lock first, which becomes its primary",
      );
    }
    const keys = targets.map(({ key }) => key);
    await this.#late.wait(keys, operation);
    this.#asked = new KeySet(keys);
    const hadPrimary = this.#primary !== undefined;
    let locked: readonly LockedKey[] = [];
    try {
      let left = targets;
      if (wishes.locksOnlyIfExists && rest.length > 0) {
        // With lock_only_if_exists, lock one key at a time until one exists and becomes the primary.
        while (this.#primary === undefined && left.length > 0) {
          locked = [...locked, ...await this.#lockSome(left.slice(0, 1), wishes, operation)];
          left = left.slice(1);
        }
      }
      if (left.length > 0) locked = [...locked, ...await this.#lockAll(left, wishes, operation)];
    } catch (error) {
      await this.#undo(targets, error, operation);
      if (!hadPrimary) this.#forgetPrimary();
      throw error;
    }
    for (const { key } of targets) this.#doubtful.delete(key);
    this.#note(locked, wishes);
    return [...locked];
  }

  async #lockAll(
    targets: readonly LockTarget[],
    wishes: LockWishes,
    operation: Operation,
  ): Promise<LockedKey[]> {
    const [first, second] = targets as [LockTarget, ...LockTarget[]];
    // A fixed timestamp fails after any wait for a writer, and a rerun reuses the locks of its previous run.
    const isOrdered = wishes.isFair && !wishes.isShared && wishes.waitMs > 0 &&
      wishes.forUpdateTs === undefined &&
      (this.#fair?.size ?? 0) === 0 && targets.length <= MAX_ORDERED_KEYS;
    if (second === undefined || !isOrdered) return await this.#lockSome(targets, wishes, operation);
    const waitUntil = this.#now() + wishes.waitMs;
    const { routing: { regions }, oracle } = this.#txn.session;
    // Each orphaned lock costs a full server-side wait, and only a waiting batch resolves many together.
    const owners = { startTs: new Set<bigint>(), hasResolved: false };
    let recentTs: bigint | undefined = await oracle.timestamp(operation);
    const step = async (
      some: readonly LockTarget[],
      onBlocked?: LockWishes["onBlocked"],
    ): Promise<LockedKey[]> => {
      const waitMs = onBlocked === undefined ? Math.max(1, waitUntil - this.#now()) : 0;
      const locked = await this.#lockSome(
        some,
        { ...wishes, waitMs, onBlocked, owners, recentTs },
        operation,
      );
      if (locked.length < some.length || locked.some(({ conflictTs }) => conflictTs > 0n)) {
        recentTs = undefined;
      }
      return locked;
    };
    return await lockInOrder(targets, {
      isFirstAlone: this.#primary === undefined &&
        !contains(await regions.locate(first.key, operation), second.key),
      wait: (target) => step([target]),
      probe: (some, onBlocked) => step(some, owners.hasResolved ? undefined : onBlocked),
      release: (keys) => operation.deadline.race(this.#giveBack(keys), "release locks"),
    });
  }

  async #lockSome(
    targets: readonly LockTarget[],
    wishes: LockWishes,
    operation: Operation,
  ): Promise<LockedKey[]> {
    const [first] = targets as [LockTarget];
    const isFirst = this.#primary === undefined;
    if (isFirst) this.#setPrimary(this.#fair?.lastPrimaryIn(targets) ?? first.key);
    const reused = new KeyMap<LockedKey>();
    const rest = targets.filter((target) => {
      const last = this.#fair?.reuse(target, wishes, this.#now());
      if (last !== undefined) reused.set(target.key, last);
      return last === undefined;
    });
    if (reused.size > 0) {
      this.#txn.session.settings.observe({ type: "fair-lock", keys: 0, conflicts: 0, reused: reused.size });
    }
    if (rest.length === 0) return [...reused.values()];
    const send = (timed: TimedWishes): Promise<LockedKey[]> => this.#send(rest, timed, operation);
    const locked = await untilCurrent(this.#txn, wishes, { operation, send });
    // An absent key was not locked, so it cannot be the primary.
    if (isFirst && wishes.locksOnlyIfExists && locked[0]?.exists !== true) this.#forgetPrimary();
    return [...reused.values(), ...locked];
  }

  async #send(
    targets: readonly LockTarget[],
    wishes: TimedWishes,
    operation: Operation,
  ): Promise<LockedKey[]> {
    this.#raise(wishes.forUpdateTs);
    const primary = this.#primary as Uint8Array;
    const locked = new KeyMap<LockedKey>();
    const isFirstLock = targets.length === 1 && this.size === 0 && this.#doubtful.size === 0 &&
      wishes.isInCommit !== true;
    const [first] = targets as [LockTarget];
    // An error response proves that a key is not locked only for a single-key request or a probe.
    const settled = targets.length === 1 || wishes.onBlocked !== undefined
      ? targets.filter(({ key }) => !this.#doubtful.has(key))
      : [];
    let isSettled = settled.length > 0;
    // From here a request may be in flight, even after the call ends.
    for (const { key } of targets) this.#doubtful.add(key);
    const call: LockCall = {
      txn: this.#txn,
      primary,
      ...wishes,
      isFirstLock,
      allowsConflict: wishes.isFair && targets.length === 1 && !wishes.isShared,
      take: (key) => {
        locked.set(key.target.key, key);
        this.#raise(key.forUpdateTs);
        if (key.conflictTs > 0n) this.#isContended = true;
        const isMissing = wishes.locksOnlyIfExists && key.exists !== true;
        // Start heartbeats now: locking the other keys may take longer than the TTL.
        if (!isMissing && equalBytes(key.target.key, primary)) this.#heartbeat.start(primary);
      },
      leave: (left, answer) => {
        isSettled = false;
        const { forUpdateTs } = wishes;
        this.#late.hearOut({ keys: left.map(({ key }) => key), forUpdateTs }, answer);
      },
    };
    const whole = operation.fork({ isolatesUndetermined: true });
    try {
      await sendLocks(call, targets, whole);
    } catch (error) {
      if (isSettled && this.#asked.size === 1) this.#doubtful.delete(first.key);
      throw error;
    } finally {
      operation.join(whole);
    }
    if (locked.size < targets.length) {
      this.#isContended = true;
      for (const { key } of isSettled ? settled : []) if (!locked.has(key)) this.#doubtful.delete(key);
    }
    return targets.flatMap(({ key }) => locked.get(key) ?? []);
  }

  #note(locked: readonly LockedKey[], wishes: LockWishes): void {
    const there = locked.filter(({ exists }) => !wishes.locksOnlyIfExists || exists === true);
    if (this.#fair === undefined) return this.#hold(there, wishes.isShared);
    for (const lock of there) {
      if (this.#fair.current.has(lock.target.key)) continue;
      this.#fair.add({ locked: lock, hasValue: wishes.returnsValues });
    }
  }

  #hold(locks: readonly LockedKey[], isShared: boolean): void {
    this.#held.add(locks, isShared);
    for (const { target, exists, forUpdateTs } of locks) {
      this.#onHeld(target.key, { exists, isShared, forUpdateTs });
    }
  }

  /** Releases the locks of a failed call. */
  async #undo(targets: readonly LockTarget[], error: unknown, operation: Operation): Promise<void> {
    const keys = targets.map(({ key }) => key)
      .filter((key) => this.#doubtful.has(key) || this.#fair?.current.has(key) === true);
    const released = this.#giveBack(keys);
    // The other transactions in the deadlock are waiting for these locks.
    const isDeadlock = TikvError.is(error) && error.kind === "deadlock";
    if (isDeadlock) await operation.deadline.race(released, "release locks").catch(() => {});
  }

  /**
   * Starts a pessimistic rollback. An in-flight request may lock a key afterwards, so undetermined keys are
   * released again when the transaction ends.
   */
  #giveBack(keys: readonly Uint8Array[]): Promise<void> {
    for (const key of keys) this.#fair?.drop(key);
    return this.#late.releases.start({ keys, forUpdateTs: this.#forUpdateTs });
  }

  #takeAll(): Uint8Array[] {
    const keys = [...new KeySet([...this.#held.keys(), ...this.#doubtful, ...this.#fair?.keys() ?? []])];
    this.#held.clear();
    this.#doubtful.clear();
    this.#fair = undefined;
    return keys;
  }

  #setPrimary(key: Uint8Array): void {
    this.#primary = key;
    this.#fair?.choosePrimary(key);
  }

  #forgetPrimary(): void {
    this.#primary = undefined;
    this.#fair?.choosePrimary(undefined);
    this.#heartbeat.stop();
  }

  #raise(forUpdateTs: bigint): void {
    if (forUpdateTs > this.#forUpdateTs) this.#forUpdateTs = forUpdateTs;
  }

  #now(): number {
    return this.#txn.session.settings.environment.clock.now();
  }

  #shown(key: Uint8Array): string {
    return shortKey(key, this.#txn.session.settings.revealKeys);
  }
}

const WAIT_FOR_CALLS = "wait for other lock calls";
