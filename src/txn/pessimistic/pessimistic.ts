// SPDX-License-Identifier: Apache-2.0

import { Deadline } from "../../async/deadline.ts";
import type { Operation } from "../../async/operation.ts";
import { Semaphore } from "../../async/semaphore.ts";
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

/** What {@linkcode PessimisticLocks} are made with. */
export interface PessimisticLocksParts {
  readonly txn: TxnIdentity;
  readonly heartbeat: Heartbeat;
  /** Is told of each lock that is held for good. */
  readonly onHeld: (key: Uint8Array, lock: HeldLock) => void;
}

/**
 * The pessimistic locks of one transaction: which it holds, and which of them is the primary.
 *
 * A statement that may be run again has locks of its own, from {@linkcode PessimisticLocks.startFair}
 * on: they are the transaction's for good with {@linkcode PessimisticLocks.doneFair}.
 */
export class PessimisticLocks {
  readonly #txn: TxnIdentity;
  readonly #heartbeat: Heartbeat;
  readonly #onHeld: (key: Uint8Array, lock: HeldLock) => void;
  readonly #held = new HeldLocks();
  /** Keys that may be locked although nobody said so: they were asked for, and no answer settled it. */
  readonly #doubtful = new KeySet();
  readonly #late: LateLocks;
  /** Keys that the call that runs wants to lock. */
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

  /** The key that decides over the transaction; none before the first lock. */
  get primary(): Uint8Array | undefined {
    return this.#primary;
  }

  /** Takes the primary that a commit has chosen, where no lock has: keys that it still has to lock name it. */
  usePrimary(key: Uint8Array): void {
    this.#primary ??= key;
  }

  /** The largest for-update timestamp of all locks. */
  get forUpdateTs(): bigint {
    return this.#forUpdateTs;
  }

  /** Whether a fair lock call has met another transaction. */
  get isContended(): boolean {
    return this.#isContended;
  }

  /** How many keys are locked. */
  get size(): number {
    return this.#held.size + (this.#fair?.size ?? 0);
  }

  /** Whether there is, or may be, a lock to give back. */
  get mayHold(): boolean {
    return this.size > 0 || this.#doubtful.size > 0 || this.#late.hasLost;
  }

  /** The locks that it has for good. */
  get held(): ReadonlyKeyMap<HeldLock> {
    return this.#held.all;
  }

  /** The lock on a key, if the transaction has it. */
  heldLock(key: Uint8Array): HeldLock | undefined {
    const held = this.#held.get(key);
    if (held !== undefined || this.#fair === undefined) return held;
    const fair = this.#fair.current.get(key);
    if (fair === undefined) return undefined;
    const { exists, forUpdateTs } = fair.locked;
    return { exists, isShared: false, forUpdateTs };
  }

  /** Throws when it is known that the primary was lost: the transaction cannot be committed then. */
  assertKept(): void {
    if (this.#heartbeat.lost !== undefined) throw this.#heartbeat.lost;
  }

  /** Refuses to write a key that is only shared. */
  assertExclusive(key: Uint8Array): void {
    if (!this.#held.isShared(key)) return;
    throw new TikvError(
      "misuse",
      `Cannot write key ${this.#shown(key)}: the transaction has locked it in share mode`,
    );
  }

  /**
   * Locks keys, each of them once and in order; those that are locked by then, as by a call that ran at
   * the same time, are left out of the result. All or nothing: when it fails, the locks that it took
   * are given back.
   */
  async lock(
    targets: readonly LockTarget[],
    wishes: LockWishes,
    operation: Operation,
  ): Promise<LockedKey[]> {
    // One call at a time: the first one chooses the primary.
    const turn = await this.#turns.acquire(operation.deadline, WAIT_FOR_CALLS);
    try {
      const missing = targets.filter(({ key }) => needsLock(this.heldLock(key), wishes.isShared));
      return await this.#lock(missing, wishes, operation);
    } finally {
      this.#asked = new KeySet();
      turn.release();
    }
  }

  /** Resolves when no lock call runs any more. */
  async settled(): Promise<void> {
    const { clock } = this.#txn.session.settings.environment;
    (await this.#turns.acquire(Deadline.never(clock), WAIT_FOR_CALLS)).release();
  }

  /** From here on locks are those of a statement that may be run again. */
  startFair(): void {
    if (this.#fair !== undefined) {
      throw new TikvError("misuse", "Cannot begin fair locking: it is already active");
    }
    this.#fair = new FairStage(this.#now(), (key) => this.#shown(key));
  }

  /** The statement is run again. Gives back what its last two runs did not ask for. */
  retryFair(): void {
    const fair = this.#fair;
    if (fair === undefined) return;
    // The next run may lock other keys first. The old primary lives on meanwhile.
    if (fair.hasChosenPrimary) this.#primary = undefined;
    else if (this.#primary === undefined) this.#heartbeat.stop();
    this.#giveBack(fair.next(this.#now()));
  }

  /** The statement has failed: its locks are given back. Does nothing when fair locking is off. */
  cancelFair(): void {
    const fair = this.#fair;
    if (fair === undefined) return;
    this.#fair = undefined;
    if (fair.hasChosenPrimary) this.#primary = undefined;
    if (this.#primary === undefined) this.#heartbeat.stop();
    this.#giveBack([...fair.keys()]);
  }

  /** The statement is done: its locks are the transaction's. Does nothing when fair locking is off. */
  doneFair(): void {
    const fair = this.#fair;
    if (fair === undefined) return;
    // Whatever fails from here on, no later call takes the statement to be running.
    this.#fair = undefined;
    if (this.#primary === undefined) this.#heartbeat.stop();
    this.#giveBack(fair.unused());
    this.#hold(Array.from(fair.current.values(), ({ locked }) => locked), false);
  }

  /** Gives back every lock, those included that may only be there. No more are taken. */
  async release(operation: Operation): Promise<void> {
    this.#heartbeat.close();
    (await this.#turns.acquire(operation.deadline, WAIT_FOR_CALLS)).release();
    const keys = this.#takeAll();
    try {
      await this.#late.end("undone", keys, operation);
    } catch (error) {
      // Whoever calls may try once more.
      for (const key of keys) this.#doubtful.add(key);
      throw error;
    }
  }

  /** As {@linkcode release}, without making anybody wait. What is written by then is left alone. */
  releaseInBackground(how: LocksEnd): void {
    this.#heartbeat.close();
    this.#late.endInBackground(how, this.#takeAll());
  }

  /** Gives back what a commit did not know of, when it is over. */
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
        // Only what is there can be the primary, which the others need.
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
    // Locks that nobody releases cost a store's whole wait each, and only a waiting batch resolves many at once.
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
    // What is not there was not locked, so it cannot be the primary either.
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
    // A store that has answered each request for the only key has said that it is not locked. So has one that
    // has refused a probe.
    const settled = targets.length === 1 || wishes.onBlocked !== undefined
      ? targets.filter(({ key }) => !this.#doubtful.has(key))
      : [];
    let isSettled = settled.length > 0;
    // From here on a request may be on its way, also when the call has ended.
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
        // From here on others wait for it: it has to be kept alive also while the rest is locked.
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

  /** After a failure of a lock call. */
  async #undo(targets: readonly LockTarget[], error: unknown, operation: Operation): Promise<void> {
    const keys = targets.map(({ key }) => key)
      .filter((key) => this.#doubtful.has(key) || this.#fair?.current.has(key) === true);
    const released = this.#giveBack(keys);
    // The others of the circle wait for just these locks.
    const isDeadlock = TikvError.is(error) && error.kind === "deadlock";
    if (isDeadlock) await operation.deadline.race(released, "release locks").catch(() => {});
  }

  /**
   * Begins to give locks back. A request that is still on its way may lock a key after this: the end of
   * the transaction looks after it once more.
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
