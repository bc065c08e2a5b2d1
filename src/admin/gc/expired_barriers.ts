// SPDX-License-Identifier: Apache-2.0

import type { GcSteps, PdGcBarrier } from "../../pd/api/gc.ts";
import type { PdOperationCall } from "../../pd/connection/link.ts";

export interface ExpiredBarriers {
  readonly own: readonly PdGcBarrier[];
  readonly global: readonly PdGcBarrier[];
}

/**
 * Deletes expired barriers, oldest first, until PD can delete the rest. PD deletes them in the etcd
 * transaction that advances the safe point (`advanceTxnSafePointImpl` in `pkg/gc/gc_state_manager.go`), and
 * etcd allows 128 operations, so too many would block GC permanently.
 */
export async function clearExpiredBarriers(
  { calls, scope: ownScope }: GcSteps,
  { own, global }: ExpiredBarriers,
  callPd: <T>(work: (call: PdOperationCall) => Promise<T>) => Promise<T>,
): Promise<void> {
  const excess = [
    ...own.map((barrier) => ({ ...barrier, scope: ownScope })),
    ...global.map((barrier) => ({ ...barrier, scope: { ...ownScope, isGlobal: true } })),
  ].sort((a, b) => Number(a.ts - b.ts)).slice(0, -LEFT_TO_PD);
  for (let at = 0; at < excess.length; at += DELETE_CONCURRENCY) {
    const results = await Promise.allSettled(
      excess.slice(at, at + DELETE_CONCURRENCY).map(async ({ name, scope }) => {
        const deleted = await callPd((call) => calls.deleteBarrier(name, scope, call));
        // PD has no conditional delete, and the owner may have renewed it since it was listed.
        if (deleted !== undefined && deleted.ttlMs > 0) {
          await callPd((call) => calls.setBarrier(deleted, scope, call));
        }
      }),
    );
    for (const result of results) if (result.status === "rejected") throw result.reason;
  }
}

/**
 * PD's deletion is atomic and therefore preferred. This limit leaves room for barriers that expire during the
 * run.
 */
const LEFT_TO_PD = 32;
const DELETE_CONCURRENCY = 16;
