// SPDX-License-Identifier: Apache-2.0
// TiKV reports the lock that blocks a request only after it has waited for a second. If every caller gives up sooner,
// the lock of a crashed client would block its key forever, so the response to an abandoned request resolves it.

import type { PessimisticLockResponse } from "../../rpc/commands/bodies.ts";
import { startInBackground } from "../background.ts";
import type { TxnContext } from "../context.ts";
import { expandSharedLock } from "../locks/lock.ts";
import { mayBeStale } from "./pessimistic_request.ts";

/** The startTs of the owners that each client is checking. The waiters of a hot key need only one check. */
const ownersInCheck = new WeakMap<object, Set<bigint>>();

/** Resolves the locks that a late response reports, in the background. Those of a live owner remain. */
export function resolveBlockers(txn: TxnContext, { errors }: PessimisticLockResponse): void {
  const owners = ownersInCheck.get(txn.session.background) ?? new Set();
  const locks = errors.flatMap(({ locked }) => locked === undefined ? [] : expandSharedLock(locked))
    .filter((lock) => mayBeStale(lock) && !owners.has(lock.lockVersion));
  if (locks.length === 0) return;
  ownersInCheck.set(txn.session.background, owners);
  for (const { lockVersion } of locks) owners.add(lockVersion);
  const task = { kind: "release", budgetMs: txn.session.settings.attemptTimeoutMs } as const;
  // Each further lock of the same owner would fail another caller.
  const caller = { startTs: 0n, context: txn.context, releasesRegion: true, resolvesRegion: true };
  void startInBackground(txn, task, async (operation) => {
    await txn.locks.resolveForWrite(locks, caller, operation);
  }).then(() => {
    for (const { lockVersion } of locks) owners.delete(lockVersion);
  });
}
