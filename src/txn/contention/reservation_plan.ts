// SPDX-License-Identifier: Apache-2.0

import type { Deadline } from "../../async/time/deadline.ts";
import { KeySet } from "../../bytes/key_map.ts";
import type { ClientContention } from "./client_contention.ts";
import { chooseLocks, skipsStalledKey } from "./decisions.ts";
import { type KeyClaim, LEASE_MS } from "./key_queue.ts";
import type { Prediction } from "./prediction.ts";
import { LOCK_WAIT_MS, type Stall } from "./stalled_keys.ts";

export interface ReservationOptions {
  readonly contention: ClientContention;
  readonly prediction: Prediction | undefined;
  readonly canRetry: boolean;
  /** False for a pipelined transaction. */
  readonly canLock: boolean;
  /** Whether the attempt may wait for other locks, and must then be able to release all its pre-locks. */
  readonly hasPrivatePrimary: boolean;
}

/** The keys that a retry queues for and pre-locks: the predicted ones, less those that it skips after a stall. */
export class ReservationPlan {
  readonly prediction: Prediction;
  readonly skippedKeys: KeySet = new KeySet();
  /** The keys to pre-lock, one group after the other. */
  lockGroups: readonly Uint8Array[][] = [];
  readonly #options: ReservationOptions;
  #lastStalledKey: Uint8Array | undefined;

  constructor(prediction: Prediction, options: ReservationOptions) {
    this.prediction = prediction;
    this.#options = options;
  }

  /** Returns the claims for the client's queue. */
  claims(): KeyClaim[] {
    const { keys, hasScan } = this.prediction;
    const { contention: { remoteKeys }, hasPrivatePrimary } = this.#options;
    // Locks are acquired in key order, so overlapping scans wait longest at the lowest rows. If they shared
    // contended rows, those at higher rows would overtake them until all callers were queued there.
    const claims = Array.from(keys, ([key, access]) => (
      { key, isWrite: access !== "read" || (hasScan && remoteKeys.has(key)) }
    ));
    return hasPrivatePrimary ? claims.filter(({ key }) => !this.skippedKeys.has(key)) : claims;
  }

  /** Chooses the keys to pre-lock, which include the stalled key that the attempt is about to wait for. */
  chooseLocks(
    { isEscalated, stalledKey }: { isEscalated: boolean; stalledKey: Uint8Array | undefined },
  ): void {
    const { keys, stableKeys } = this.prediction;
    const { contention: { remoteKeys }, canRetry } = this.#options;
    const facts = Array.from(keys, ([key, access]) => (
      { key, access, isStable: stableKeys?.has(key), isRemote: remoteKeys.has(key) }
    ));
    const groups = chooseLocks(facts, { isForced: isEscalated || !canRetry });
    this.#setLockGroups([
      ...groups.map((group) => group.map(({ key }) => key)),
      stalledKey ? [stalledKey] : [],
    ]);
  }

  /** Records that a pre-lock of this attempt was not granted in time. The attempt waits for that key next. */
  onStall(key: Uint8Array, holderTs: bigint): void {
    this.#options.contention.stalledKeys.add(key, holderTs);
    this.prediction.stalls.stalledKeys.add(key);
    this.#lastStalledKey = key;
  }

  /** Returns the first stalled key that the attempt must wait for, and skips those that it need not. */
  nextStall(deadline: Deadline, keptKeys: KeySet | undefined): Stall | undefined {
    const { keys, conflictKeys, calledAt, leaseMs, stalls } = this.prediction;
    const { contention: { stalledKeys }, canRetry, canLock } = this.#options;
    if (!canLock || stalledKeys.isEmpty) return undefined;
    const writtenKeys = this.claims().flatMap(({ key, isWrite }) => isWrite ? key : []);
    for (
      const key of (this.#lastStalledKey ? [this.#lastStalledKey] : []).concat(
        writtenKeys,
        ...this.lockGroups,
      )
    ) {
      const stall = stalledKeys.get(key);
      if (stall === undefined || this.skippedKeys.has(key) || keptKeys?.has(key)) continue;
      const skips = skipsStalledKey({
        access: keys.get(key),
        heldMs: stall.lastSeenAt - stall.firstSeenAt,
        // Another retry holds a key while it waits for further ones and runs its callback. The lease exceeds its
        // base by twice the duration of this callback.
        slowMs: 3 * LOCK_WAIT_MS + leaseMs - LEASE_MS,
        waitedMs: stall.lastSeenAt - calledAt,
        isConflictKey: conflictKeys.has(key),
        hasInvested: keptKeys !== undefined || stalls.skippedKeys.has(key),
        canRetry,
        remainingMs: deadline.remainingMs(),
      });
      if (!skips) return stall;
      this.#skip(key);
    }
    return undefined;
  }

  #skip(stalledKey: Uint8Array): void {
    const { keys, stalls } = this.prediction;
    const { contention: { remoteKeys }, hasPrivatePrimary } = this.#options;
    stalls.onSkipped(stalledKey);
    this.skippedKeys.add(stalledKey);
    const isRead = keys.get(stalledKey) === "read";
    for (const [key, access] of keys) {
      // Other rows that are read may be locked too, and each would cost a wait: keep only those that conflict.
      // An attempt that can wait for the skipped key itself must not block any other key meanwhile.
      if (isRead ? access === "read" && !remoteKeys.has(key) : hasPrivatePrimary) this.skippedKeys.add(key);
    }
    this.#setLockGroups(this.lockGroups);
  }

  #setLockGroups(groups: readonly Uint8Array[][]): void {
    this.lockGroups = groups.map((group) => group.filter((key) => !this.skippedKeys.has(key)))
      .filter(({ length }) => length > 0);
  }
}
