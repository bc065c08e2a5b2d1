// SPDX-License-Identifier: Apache-2.0
// An in-process reader-writer lock table that schedules the retries of conflicting transactions. It is only
// an optimization: TiKV still detects every conflict.

import type { Clock } from "../../async/time/clock.ts";
import type { Deadline } from "../../async/time/deadline.ts";
import { KeyMap } from "../../bytes/key_map.ts";
import type { ContendedKeys } from "./contended_keys.ts";

/** A key that an attempt expects to access. */
export interface KeyClaim {
  readonly key: Uint8Array;
  /** Claims are exclusive for writes and shared for reads. */
  readonly isWrite: boolean;
}

/** An attempt's hold on all its keys. It expires after `LEASE_MS`, unless it is renewed. */
export interface Permit {
  /** The previous holders of these keys that passed a commit to `end()`; at most one per key. */
  readonly predecessors: readonly PendingCommit[];
  /** Restarts the lease, which does not regain released keys. `onExpired` is called unless `release()` is. */
  renew(leaseMs: number, onExpired?: () => void): void;
  /** Releases the keys once `cleanup` has removed the attempt's locks in TiKV, or at once with a `commit`. */
  end(cleanup: Promise<unknown>, commit?: Omit<PendingCommit, "done">): void;
  /** Idempotent. */
  release(): void;
}

/** A committed transaction that may still have prewrite locks. */
export interface PendingCommit {
  readonly startTs: bigint;
  readonly commitTs: bigint;
  /** Resolves when the transaction's locks are committed, or when its permit expires. */
  readonly done: Promise<void>;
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

  /** Whether a commit with this claim would conflict with a holder or waiter. */
  isQueued({ key, isWrite }: KeyClaim): boolean {
    const state = this.#keys.get(key);
    if (state === undefined) return false;
    if (isWrite && state.waiting.size > 0) return true;
    return conflictsWithHolder({ state, isWrite }) && [...state.holders].some(({ entry }) => !entry.hasEnded);
  }

  /** Waits for a permit for distinct keys. With `hasPriority`, it enters at the front of their queues. */
  acquire(keys: readonly KeyClaim[], deadline: Deadline, hasPriority = false): Promise<Permit> {
    const { promise, resolve, reject } = Promise.withResolvers<Permit>();
    let stopWaiting = (): void => {};
    const onGranted = (): void => {
      stopWaiting();
      resolve(this.#permitOf(entry));
    };
    const sequence = hasPriority ? -++this.#sequence : this.#sequence++;
    const entry: QueuedAttempt = { sequence, claims: [], deadline, onGranted };
    entry.claims = keys.map((claim) => this.#enqueue(entry, claim));
    if (tryGrant(entry)) return promise;
    stopWaiting = deadline.onExpired(QUEUE_WAIT_ACTION, (reason) => {
      this.#remove(entry);
      reject(reason);
    });
    return promise;
  }

  #permitOf(entry: QueuedAttempt): Permit {
    const grantedAt = this.#clock.now();
    const { promise: done, resolve } = Promise.withResolvers<void>();
    const release = (heldMs = this.#clock.now() - grantedAt): void => {
      lease.cancel();
      resolve();
      this.#remove(entry, heldMs);
    };
    let lease = this.#clock.timer(LEASE_MS, () => release(0), { background: true });
    return {
      predecessors: entry.claims.flatMap(({ state }) => state.lastCommit ?? []),
      renew: (leaseMs, onExpired) => {
        lease.cancel();
        lease = this.#clock.timer(leaseMs, () => {
          release(0);
          onExpired?.();
        }, { background: true });
      },
      end: (cleanup, commit) => {
        entry.hasEnded = true;
        void cleanup.then(() => release());
        if (commit === undefined) return;
        for (const { state, isWrite } of entry.claims) if (isWrite) state.lastCommit = { ...commit, done };
        this.#remove(entry, this.#clock.now() - grantedAt);
      },
      release: () => release(),
    };
  }

  #enqueue(entry: QueuedAttempt, { key, isWrite }: KeyClaim): QueuedClaim {
    const state = this.#keys.get(key) ?? new KeyState();
    this.#keys.add(key, state);
    state.window = this.#remoteKeys.has(key) ? 0 : MAX_OVERTAKES;
    const claim = { key, isWrite, entry, state, ticket: state.tickets++ };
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
      if (state.waiting.size + state.holders.size === 0) this.#keys.delete(claim.key);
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
   * yields their claims. Each waiter is moved at most once. Without this, under overload every permit would
   * go to a call that is about to time out, and none would commit.
   */
  *#requeueExpiring({ waiting }: KeyState, neededMs: number): Iterable<QueuedClaim> {
    for (const { entry } of waiting) {
      if (entry.isRequeued || entry.deadline.remainingMs() >= neededMs) break;
      entry.isRequeued = true;
      entry.sequence = this.#sequence++;
      for (const claim of entry.claims) {
        claim.ticket = claim.state.tickets++;
        for (const set of [claim.state.waiting, claim.state.writers]) if (set.delete(claim)) set.add(claim);
        yield claim;
      }
    }
  }
}

/** A waiting or running attempt. */
interface QueuedAttempt {
  /** The position in all queues; negative for an attempt with priority. */
  sequence: number;
  claims: QueuedClaim[];
  readonly deadline: Deadline;
  readonly onGranted: () => void;
  isRequeued?: true;
  /** It can no longer commit, but keeps its permit during background cleanup. */
  hasEnded?: true;
}

/** An attempt's claim in the queue of one key. */
interface QueuedClaim extends KeyClaim {
  readonly entry: QueuedAttempt;
  readonly state: KeyState;
  ticket: number;
}

/** The holders and waiters of one key. */
class KeyState {
  tickets = 0;
  /** The number of waiters that a claim may overtake. */
  window = 0;
  /** The waiting claims, in FIFO order. */
  waiting = new Set<QueuedClaim>();
  /** The exclusive claims in `waiting`. */
  writers = new Set<QueuedClaim>();
  /** One writer, or any number of readers. */
  readonly holders = new Set<QueuedClaim>();
  lastCommit: PendingCommit | undefined;
}

function tryGrant(entry: QueuedAttempt): boolean {
  if (entry.claims.some((claim) => conflictsWithHolder(claim) || !canOvertake(claim))) return false;
  for (const claim of entry.claims) {
    claim.state.waiting.delete(claim);
    claim.state.writers.delete(claim);
    claim.state.holders.add(claim);
  }
  entry.onGranted();
  return true;
}

function conflictsWithHolder({ state, isWrite }: Pick<QueuedClaim, "state" | "isWrite">): boolean {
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
