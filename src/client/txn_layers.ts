// SPDX-License-Identifier: Apache-2.0

import { Background } from "../async/operation/background.ts";
import type { InFlightCalls } from "../async/operation/in_flight_calls.ts";
import { SharedTimers } from "../async/time/shared_timers.ts";
import type { BurstLimiter } from "../async/time/burst_limiter.ts";
import type { PdService } from "../pd/service.ts";
import type { Routing } from "../plan/dispatch.ts";
import type { RegionCache } from "../region/cache/regions.ts";
import type { StoreTargets } from "../plan/plan.ts";
import type { Settings } from "../config/settings.ts";
import { MAX_BACKGROUND_TASKS } from "../txn/background.ts";
import { ClientContention } from "../txn/contention/client_contention.ts";
import { ContendedKeys } from "../txn/contention/contended_keys.ts";
import { Latches } from "../txn/commit/latches.ts";
import { LockClock } from "../txn/locks/lock_clock.ts";
import { LockResolver } from "../txn/locks/lock_resolver.ts";
import { SafePointCache, type SharedSafePoint } from "../txn/snapshot/safe_point.ts";
import { SafeTsCache, type SafeTsOptions, StaleTsProvider } from "../txn/snapshot/stale_read.ts";
import type { TransactionsDependencies } from "../txn/transactions.ts";
import type { TxnCoreLayers } from "../admin/context.ts";
import type { CallQueue } from "../rpc/admission/call_queue.ts";
import type { Admission } from "../rpc/admission/admission.ts";
import { createRegionSplitter } from "../admin/region_splitter.ts";

/** Queries the stores' safe timestamps. */
export type SafeTsStores = Pick<SafeTsOptions, "stores" | "load">;

/** Creates the shared components. `routing` must use transactional key encoding. */
export function createTxnLayers(
  {
    settings,
    pd,
    routing,
    stores,
    targets,
    closing,
    running,
    limiter,
    callQueue,
    onUse,
    shared,
    pipelining,
    admission,
  }: {
    readonly settings: Settings;
    readonly pd: PdService;
    readonly routing: Routing & { readonly regions: RegionCache };
    readonly stores: SafeTsStores;
    readonly targets: StoreTargets;
    readonly closing: AbortSignal;
    readonly running: InFlightCalls;
    readonly limiter: BurstLimiter;
    readonly callQueue: CallQueue;
    readonly admission: Pick<Admission, "starts" | "isCleanupUrgent"> | undefined;
    readonly onUse: () => void;
    readonly shared: SharedSafePoint;
    readonly pipelining: TransactionsDependencies["pipelining"];
  },
): TxnCoreLayers {
  const { environment, observe } = settings;
  const clock = new LockClock(
    (operation, listener) => pd.tso.timestamp(operation.deadline, operation, listener),
    observe,
  );
  const background = new Background((name, cause) => {
    observe({
      type: "warning",
      message: `Background task "${name}" failed; other clients will resolve its locks`,
      cause,
    });
  }, running.idleDetector);
  // The other half is for the transactions whose prewrites are in flight.
  if (admission !== undefined) admission.isCleanupUrgent = () => background.size >= MAX_BACKGROUND_TASKS / 2;
  const safePoint = new SafePointCache({
    load: (operation) => pd.txnSafePoint(operation),
    shared,
    predatesClient: (ts) => ts < (clock.first ?? Infinity),
    background,
    environment,
    observe,
  });
  const safeTs = new SafeTsCache({ ...stores, background, environment, observe });
  const locksOf = (lockRouting: Routing): LockResolver =>
    new LockResolver({ routing: lockRouting, settings, clock, background, safePoint });
  return {
    session: {
      routing,
      settings,
      closing,
      running,
      limiter,
      starts: admission?.starts,
      callQueue,
      onUse,
      oracle: clock,
      background,
      timers: new SharedTimers(environment.clock),
      stores: targets,
      contention: new ClientContention(environment.clock),
      contendedLocks: new ContendedKeys(environment.clock),
      latches: settings.localLatches === 0 ? undefined : new Latches(settings.localLatches),
      limits: {
        batchBytes: settings.commitBatchBytes,
        asyncMaxKeys: settings.asyncCommitMaxKeys,
        asyncMaxKeyBytes: settings.asyncCommitMaxKeyBytes,
        safeWindowMs: settings.asyncCommitWindowMs,
      },
      splitter: createRegionSplitter({ pd, regions: routing.regions }),
    },
    meta: pd.meta,
    regions: routing.regions,
    clock,
    staleTs: new StaleTsProvider({ clock, safeTs, background, environment, observe }),
    locks: locksOf(routing),
    locksOf,
    safePoint,
    pipelining,
    finish: (deadline) => background.close(deadline),
  };
}
