// SPDX-License-Identifier: Apache-2.0
// A lock request waits in TiKV for up to a second, and only its response names the lock that has blocked it. If every
// transaction gives up sooner, the lock of a crashed client would block its key forever.

import type { PessimisticLockResponse } from "../../rpc/commands/bodies.ts";
import { startInBackground } from "../background.ts";
import type { TxnContext } from "../context.ts";
import { expandSharedLock } from "../locks/lock.ts";
import { MAX_STORE_WAIT_MS, mayBeStale } from "./pessimistic_request.ts";

/** Resolves the locks that blocked an abandoned request, in the background. Those of a live owner remain. */
export function resolveBlockers(txn: TxnContext, { errors }: PessimisticLockResponse): void {
  const { environment: { clock }, attemptTimeoutMs, observe } = txn.session.settings;
  const checks = recentChecksOf(txn, clock.now());
  const locks = errors.flatMap(({ locked }) => locked === undefined ? [] : expandSharedLock(locked))
    .filter((lock) => mayBeStale(lock) && !checks.has(lock.lockVersion));
  if (locks.length === 0) return;
  for (const { lockVersion } of locks) checks.set(lockVersion, clock.now());
  // Each further lock of the same owner would fail another transaction.
  const caller = { startTs: 0n, context: txn.context, releasesRegion: true, resolvesRegion: true };
  void startInBackground(txn, { kind: "release", budgetMs: attemptTimeoutMs }, async (operation) => {
    try {
      if (await txn.locks.resolveForWrite(locks, caller, operation) > 0) return;
      // A finished owner may have locks in other regions.
      for (const { lockVersion } of locks) checks.delete(lockVersion);
    } catch (cause) {
      if (operation.deadline.isAborted) return;
      observe({ type: "warning", message: "Failed to resolve a lock that has blocked a transaction", cause });
    }
  });
}

/** All waiters of a client together check an owner only as often as a single waiter would. */
function recentChecksOf({ session: { background } }: TxnContext, now: number): Map<bigint, number> {
  const checks = checksByClient.get(background) ?? new Map<bigint, number>();
  checksByClient.set(background, checks);
  for (const [startTs, checkedAt] of checks) {
    if (now - checkedAt < MAX_STORE_WAIT_MS) break;
    checks.delete(startTs);
  }
  return checks;
}

/** When each owner was last checked, by its startTs, oldest first. */
const checksByClient = new WeakMap<TxnContext["session"]["background"], Map<bigint, number>>();
