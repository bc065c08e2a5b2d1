// SPDX-License-Identifier: Apache-2.0

import type { Timer } from "../../async/time/clock.ts";
import type { LockInfoInit } from "./mvcc_error.ts";
import type { LockKey, LockParameters, LockResult } from "./pessimistic_lock.ts";

/** The result of retrying a waiting request after its key was released. */
export type ResumeOutcome =
  | { readonly kind: "locked"; readonly result: LockResult }
  | { readonly kind: "blocked"; readonly lock: LockInfoInit };

/** A pessimistic lock request that waits for a key. */
export interface WaitRequest {
  readonly storeId: bigint;
  readonly target: LockKey;
  readonly params: LockParameters;
  readonly resourceGroupTag: Uint8Array;
  readonly timeoutMs: number;
  /** Retries the request. Called only for fair locking requests. */
  readonly resume: () => ResumeOutcome;
}

export interface Waiter {
  readonly request: WaitRequest;
  readonly keyHash: bigint;
  readonly resolve: (result: LockResult) => void;
  readonly reject: (error: unknown) => void;
  /** The blocking lock. */
  lock: LockInfoInit;
  /** When another transaction last acquired the lock during the wait; undefined if none has. */
  updatedAt: number | undefined;
  timer: Timer | undefined;
  /** The queue's `legacy_wake_up_index` when this waiter was added. */
  legacyWakeUpIndex: number | undefined;
}

/**
 * The waiters of one key (`KeyLockWaitState`). Legacy waiters, which do not use fair locking, are woken with
 * a WriteConflict and must retry.
 */
export class WaitQueue {
  readonly #waiters: Waiter[] = [];
  /** `legacy_wake_up_index`: the number of legacy waiters woken so far. */
  #legacyWakeUpIndex = 0;
  conflictStartTs = 0n;
  conflictCommitTs = 0n;
  /** The delayed wake-up, in case a woken legacy waiter never locks the key. */
  delayed: Timer | undefined;

  get isEmpty(): boolean {
    return this.#waiters.length === 0;
  }

  /** Oldest transaction first. */
  get waiters(): readonly Waiter[] {
    return this.#waiters;
  }

  push(waiter: Waiter): void {
    waiter.legacyWakeUpIndex ??= this.#legacyWakeUpIndex;
    const { startTs } = waiter.request.params;
    const index = this.#waiters.findIndex((other) => other.request.params.startTs > startTs);
    this.#waiters.splice(index < 0 ? this.#waiters.length : index, 0, waiter);
  }

  remove(waiter: Waiter): boolean {
    const index = this.#waiters.indexOf(waiter);
    if (index >= 0) this.#waiters.splice(index, 1);
    return index >= 0;
  }

  /** Pops the first waiter; if it requests a shared lock, also the shared waiters that directly follow it. */
  pop(): Waiter[] {
    const first = this.#shift();
    if (first === undefined) return [];
    const group = [first];
    while (first.request.target.isShared && this.#waiters[0]?.request.target.isShared === true) {
      const next = this.#shift();
      if (next !== undefined) group.push(next);
    }
    return group;
  }

  /**
   * Pops the legacy waiters that arrived before the last wake-up. Stops after a fair locking waiter, which
   * will acquire the key and wake the rest on release.
   */
  popOverdue(): Waiter[] {
    const overdue: Waiter[] = [];
    for (let front = this.#waiters[0]; front !== undefined; front = this.#waiters[0]) {
      if ((front.legacyWakeUpIndex ?? 0) >= this.#legacyWakeUpIndex) break;
      this.#waiters.shift();
      overdue.push(front);
      if (front.request.params.allowsConflict) break;
    }
    return overdue;
  }

  #shift(): Waiter | undefined {
    const waiter = this.#waiters.shift();
    if (waiter !== undefined && !waiter.request.params.allowsConflict) this.#legacyWakeUpIndex++;
    return waiter;
  }
}
