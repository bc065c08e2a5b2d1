// SPDX-License-Identifier: Apache-2.0

import { Deadline } from "../async/time/deadline.ts";
import { Operation } from "../async/operation/operation.ts";
import type { RegionCache } from "../region/cache/regions.ts";
import type { StoreCache } from "../region/cache/stores.ts";
import type { TxnSession } from "../txn/session.ts";
import type { FeedStreams } from "./feed_streams.ts";
import type { probeKey, RegionLockDependencies, resolveRegionLocks } from "./region_locks.ts";

export interface FeedDependencies extends RegionLockDependencies {
  readonly streams: FeedStreams;
  readonly regions: Pick<RegionCache, "peek" | "loadPage" | "locate" | "invalidate" | "updateLeader">;
  readonly stores: Pick<StoreCache, "monitor">;
  // The following are not imported, because a bundler wraps every module that lazily loaded code imports.
  readonly createOperation: (signal: AbortSignal) => Operation;
  readonly probeKey: typeof probeKey;
  readonly resolveRegionLocks: typeof resolveRegionLocks;
}

export function feedOperation(session: TxnSession, signal: AbortSignal): Operation {
  const { environment, observe: observer } = session.settings;
  const deadline = Deadline.after(environment.clock, OPERATION_TIMEOUT_MS, signal);
  return new Operation("changes", { deadline, environment, observer });
}

const OPERATION_TIMEOUT_MS = 20_000;
