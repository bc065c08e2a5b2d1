// SPDX-License-Identifier: Apache-2.0
// An in-process reader-writer lock table that schedules the retries of conflicting transactions. It is only
// an optimization: TiKV still detects every conflict.

import type { Clock, Timer } from "../../async/time/clock.ts";
import type { Deadline } from "../../async/time/deadline.ts";
import { KeyMap } from "../../bytes/key_map.ts";
import type { ContendedKeys } from "./contended_keys.ts";

/** A key that an attempt expects to access. */
export interface KeyClaim {
  readonly key: Uint8Array;
  /** Claims are exclusive for writes and shared for reads. */
  readonly isWrite: boolean;
}

/** The local latches on all keys of one attempt. */
export interface Permit {
  /** Whether one of the keys had local contention when the permit was granted. */
  readonly isHot: boolean;
  /** The previous holders of these keys that committed and called `handOver()`; at most one per key. */
  readonly predecessors: readonly PendingCommit[];
  /**
   * Releases the keys at the commit point, while the transaction's locks are still being committed in the
   * background.
   */
  handOver(startTs: bigint, commitTs: bigint): void;
  /** Restarts the lease, which does not regain released keys. `onExpired` is called unless `release()` is. */
  renew(leaseMs: number, onExpired?: () => void): void;
  /** Releases the keys, once the attempt has no locks left in TiKV. Idempotent. */
  release(): void;
}

/** A committed transaction that may still have prewrite locks. */
export interface PendingCommit {
  readonly startTs: bigint;
  readonly commitTs: bigint;
  /** Resolves when the transaction's locks are committed, or when its permit expires. */
  readonly done: Promise<void>;
}

export interface AcquireOptions {
  readonly deadline: Deadline;
  /**
   * Whether the attempt can still commit. A finished attempt may keep its permit during background cleanup.
   */
  readonly isActive: () => boolean;
  /** The permit expires this long after it is granted. */
  readonly leaseMs?: number | undefined;
  /** Enters at the front of each key's queue. */
  readonly hasPriority?: boolean | undefined;
}

/** The base duration of a lease, which breaks the deadlocks that neither TiKV nor this client can detect. */
export const LEASE_MS = 1_000;

export const QUEUE_WAIT_ACTION = "wait for conflicting transactions of this client";

/**
 * Grants an attempt all its keys atomically, so that it holds none while it waits. An attempt whose keys are
 * free may overtake up to `MAX_OVERTAKES` blocked attempts per key. Keys contended by other clients are
 * strictly FIFO: a permit for such a key is held during a lock wait in TiKV, so each overtaking attempt would
 * add a long delay.
 */
export class KeyQueue {
  readonly #clock: Clock;
  readonly #remoteKeys: ContendedKeys;
  readonly #keys = new KeyMap<KeyState>();
  #sequence = 0;

  constructor(clock: Clock, remoteKeys: ContendedKeys) {
    this.#clock = clock;
    this.#remoteKeys = remoteKeys;
  }

  /** Whether no key is claimed or marked as contended by other clients. */
  get isIdle(): boolean {
    return this.#keys.size === 0 && this.#remoteKeys.isEmpty;
  }

  /**
   * Whether committing with this claim would conflict with an attempt that holds or waits for the key. Always
   * false for a key without contention.
   */
  isQueued({ key, isWrite }: KeyClaim): boolean {
    const state = this.#keys.get(key);
    if (state === undefined || (!state.isHot && !this.#remoteKeys.has(key))) return false;
    if (isWrite && state.waiting.size > 0) return true;
    for (const holder of state.holders) {
      if (!isWrite && !holder.isWrite) break;
      if (holder.entry.isActive()) return true;
    }
    return false;
  }

  /** Waits for a permit for the claimed keys, which must be distinct. */
  acquire(
    keys: readonly KeyClaim[],
    { deadline, isActive, leaseMs = LEASE_MS, hasPriority = false }: AcquireOptions,
  ): Promise<Permit> {
    return new Promise((resolve, reject) => {
      let stopWaiting = (): void => {};
      const entry: QueuedAttempt = {
        sequence: hasPriority ? -++this.#sequence : this.#sequence++,
        claims: [],
        deadline,
        isRequeued: false,
        isActive,
        start: () => {
          stopWaiting();
          const startedAt = this.#clock.now();
          const released = Promise.withResolvers<void>();
          const end = (heldMs?: number): void => {
            lease.cancel();
            released.resolve();
            this.#remove(entry, heldMs);
          };
          const startLease = (ms: number, onExpired?: () => void): Timer =>
            this.#clock.timer(ms, () => (end(), onExpired?.()), { background: true });
          let lease = startLease(leaseMs);
          const release = (): void => end(this.#clock.now() - startedAt);
          resolve({
            isHot: entry.claims.some(({ state }) => state.isHot),
            predecessors: entry.claims.flatMap(({ state }) => state.lastCommit ?? []),
            handOver: (startTs, commitTs) => {
              for (const { state, isWrite } of entry.claims) {
                if (isWrite) state.lastCommit = { startTs, commitTs, done: released.promise };
              }
              this.#remove(entry, this.#clock.now() - startedAt);
            },
            renew: (ms, onExpired) => {
              lease.cancel();
              lease = startLease(ms, onExpired);
            },
            release,
          });
        },
      };
      entry.claims = keys.map((claim) => this.#enqueue(entry, claim));
      if (tryGrant(entry)) return;
      stopWaiting = deadline.onExpired(QUEUE_WAIT_ACTION, (reason) => {
        this.#remove(entry);
        reject(reason);
      });
    });
  }

  #enqueue(entry: QueuedAttempt, { key, isWrite }: KeyClaim): QueuedClaim {
    let state = this.#keys.get(key);
    if (state === undefined) {
      state = {
        key,
        tickets: 0,
        window: 0,
        waiting: new Set(),
        writers: new Set(),
        holders: new Set(),
        isHot: false,
      };
      this.#keys.set(key, state);
    }
    state.window = this.#remoteKeys.has(key) ? 0 : MAX_OVERTAKES;
    const claim = { entry, state, isWrite, ticket: state.tickets++ };
    state.isHot ||= conflictsWithHolder(claim) || conflictingWaiters(claim).size > 0;
    const [oldest] = state.waiting;
    if (entry.sequence < 0 && oldest !== undefined) {
      claim.ticket = oldest.ticket - 1;
      state.waiting = new Set([claim, ...state.waiting]);
      if (isWrite) state.writers = new Set([claim, ...state.writers]);
    }
    state.waiting.add(claim);
    if (isWrite) state.writers.add(claim);
    return claim;
  }

  #remove(entry: QueuedAttempt, heldMs = 0): void {
    const removedClaims = entry.claims.splice(0).flatMap((claim) => {
      const { state } = claim;
      for (const set of [state.waiting, state.writers, state.holders]) set.delete(claim);
      if (state.waiting.size + state.holders.size === 0) this.#keys.delete(state.key);
      return [claim, ...this.#requeueExpiring(state, 2 * heldMs)];
    });
    const candidates = new Set<QueuedAttempt>();
    for (const claim of removedClaims) {
      for (const next of conflictingWaiters(claim)) {
        if (canOvertake(next)) candidates.add(next.entry);
        else break;
      }
    }
    for (const next of [...candidates].sort((a, b) => a.sequence - b.sequence)) tryGrant(next);
  }

  /**
   * Moves waiters whose deadline is less than `neededMs` away from the front of the queue to the back, and
   * returns their claims. Each waiter is moved at most once. Without this, under overload every permit would
   * go to a call that is about to time out, and none would commit.
   */
  #requeueExpiring({ waiting }: KeyState, neededMs: number): QueuedClaim[] {
    const movedClaims: QueuedClaim[] = [];
    for (const { entry } of waiting) {
      if (entry.isRequeued || entry.deadline.remainingMs() >= neededMs) break;
      entry.isRequeued = true;
      entry.sequence = this.#sequence++;
      for (const claim of entry.claims) {
        claim.ticket = claim.state.tickets++;
        for (const set of [claim.state.waiting, claim.state.writers]) if (set.delete(claim)) set.add(claim);
        movedClaims.push(claim);
      }
    }
    return movedClaims;
  }
}

/** A waiting or running attempt. */
interface QueuedAttempt {
  /** The position in all queues; negative for an attempt with priority. */
  sequence: number;
  claims: QueuedClaim[];
  readonly deadline: Deadline;
  isRequeued: boolean;
  readonly isActive: () => boolean;
  readonly start: () => void;
}

/** An attempt's claim in the queue of one key. */
interface QueuedClaim {
  readonly entry: QueuedAttempt;
  readonly state: KeyState;
  readonly isWrite: boolean;
  ticket: number;
}

/** The holders and waiters of one key. */
interface KeyState {
  readonly key: Uint8Array;
  tickets: number;
  /** The number of waiters that a claim may overtake. */
  window: number;
  /** The waiting claims, in FIFO order. */
  waiting: Set<QueuedClaim>;
  /** The exclusive claims in `waiting`. */
  writers: Set<QueuedClaim>;
  /** One writer, or any number of readers. */
  readonly holders: Set<QueuedClaim>;
  /** Whether two claims on the key have conflicted since its queue was last empty. */
  isHot: boolean;
  lastCommit?: PendingCommit;
}

function tryGrant(entry: QueuedAttempt): boolean {
  if (entry.claims.some((claim) => conflictsWithHolder(claim) || !canOvertake(claim))) return false;
  for (const claim of entry.claims) {
    claim.state.waiting.delete(claim);
    claim.state.writers.delete(claim);
    claim.state.holders.add(claim);
  }
  entry.start();
  return true;
}

function conflictsWithHolder({ state, isWrite }: QueuedClaim): boolean {
  const [holder] = state.holders;
  return holder !== undefined && (isWrite || holder.isWrite);
}

/** Returns the waiting claims that are incompatible with a claim. */
function conflictingWaiters({ state, isWrite }: QueuedClaim): ReadonlySet<QueuedClaim> {
  return isWrite ? state.waiting : state.writers;
}

function canOvertake(claim: QueuedClaim): boolean {
  const [oldest = claim] = conflictingWaiters(claim);
  return claim.ticket - oldest.ticket <= claim.state.window;
}

/** Bounds starvation, and the number of waiters that are scanned when a permit is released. */
const MAX_OVERTAKES = 16;
