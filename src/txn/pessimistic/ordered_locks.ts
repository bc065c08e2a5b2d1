// SPDX-License-Identifier: Apache-2.0
// Locks several keys so that every wait is fair and in key order.
//
// TiKV grants a released lock to the oldest waiter only if its request has a single key. A multi-key request
// is woken with a write conflict instead, and the remaining waiters are woken 20 ms later
// (`src/storage/lock_manager/lock_waiting_queue.rs`). Batches are therefore sent in no-wait mode, and a
// blocked key is retried in a single-key request while no later key is held.

import { compareBytes, lowerBound } from "../../bytes/compare.ts";
import { KeySet } from "../../bytes/key_map.ts";
import type { LockedKey, LockTarget } from "./pessimistic_request.ts";

export interface LockSteps {
  /** Whether a recent call had to wait for the key. */
  readonly isContended: (target: LockTarget) => boolean;
  /** Locks one key, waiting if necessary. */
  readonly wait: (target: LockTarget) => Promise<LockedKey[]>;
  /** Locks batches without waiting, and reports one key of each blocked batch. */
  readonly probe: (
    targets: readonly LockTarget[],
    onBlocked: (key: Uint8Array) => void,
  ) => Promise<LockedKey[]>;
  readonly rollBack: (keys: readonly Uint8Array[]) => Promise<void>;
  /**
   * Whether the first key must be locked in a separate request: it becomes the primary, and the next key is
   * in another region.
   */
  readonly locksPrimaryFirst: boolean;
}

/**
 * Calls with more keys use unordered, waiting batches, because each contended key costs round trips for all
 * later keys.
 */
export const MAX_ORDERED_KEYS = 256;

/** Locks `targets`, which are in key order. Without contention it sends the same batches as an unordered call. */
export async function lockInOrder(targets: readonly LockTarget[], steps: LockSteps): Promise<LockedKey[]> {
  const locked: LockedKey[] = [];
  // A stack, with the lowest keys on top.
  const runs = steps.locksPrimaryFirst ? [targets.slice(1), targets.slice(0, 1)] : [targets];
  for (let run = runs.pop(); run !== undefined; run = runs.pop()) {
    const [first] = run;
    if (first === undefined) continue;
    // Skip a no-wait batch that would probably fail.
    if (run.length === 1 || (run.length <= MAX_SEQUENTIAL_KEYS && run.some(steps.isContended))) {
      locked.push(...await steps.wait(first));
      runs.push(run.slice(1));
      continue;
    }
    const blockers: Uint8Array[] = [];
    const acquired = await steps.probe(run, (key) => void blockers.push(key));
    const [blocker] = blockers.sort(compareBytes);
    if (blocker === undefined) {
      locked.push(...acquired);
      continue;
    }
    const keys = new KeySet(acquired.map(({ target }) => target.key));
    const firstUnlocked = run.findIndex(({ key }) => !keys.has(key));
    locked.push(...acquired.slice(0, firstUnlocked));
    await steps.rollBack(acquired.slice(firstUnlocked).map(({ target }) => target.key));
    const blockerIndex = Math.min(Math.max(firstUnlocked, lowerBound(run, blocker)), run.length - 1);
    if (run.length - firstUnlocked <= MAX_SEQUENTIAL_KEYS) {
      runs.push(...run.slice(firstUnlocked).reverse().map((target) => [target]));
    } else {
      const [before, after] = [run.slice(firstUnlocked, blockerIndex), run.slice(blockerIndex + 1)];
      runs.push(after, run.slice(blockerIndex, blockerIndex + 1), before);
    }
  }
  return locked;
}

/**
 * Up to this many remaining keys are locked one by one after a conflict: further no-wait batches would cost
 * more round trips than they save.
 */
const MAX_SEQUENTIAL_KEYS = 5;
