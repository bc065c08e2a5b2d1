// SPDX-License-Identifier: Apache-2.0

import type { Deadline } from "../async/time/deadline.ts";
import type { ScopedGcClient } from "../pd/api/gc.ts";
import type { PdMeta } from "../pd/metadata/meta.ts";
import type { Routing } from "../plan/dispatch.ts";
import type { StoreTargets } from "../plan/plan.ts";
import type { RegionCache } from "../region/cache/regions.ts";
import type { LockClock } from "../txn/locks/lock_clock.ts";
import type { LockResolver } from "../txn/locks/lock_resolver.ts";
import type { TransactionsDependencies } from "../txn/transactions.ts";
import type { CallOptions } from "../types.ts";
import type { BackupAccess } from "./backup_guard.ts";
import type { GcBarriers } from "./gc/barriers.ts";
import type { SafePointQuery } from "./gc/safe_point_query.ts";

/** The components that a client's transactions and snapshots share. */
export interface TxnCoreLayers extends TransactionsDependencies {
  /** PD's region metadata, with transactional key encoding. */
  readonly meta: PdMeta;
  readonly regions: RegionCache;
  readonly clock: LockClock;
  /** Creates a lock resolver for another key encoding. */
  readonly locksOf: (routing: Routing) => LockResolver;
  /** Waits for background tasks until the deadline; other clients resolve any remaining locks. */
  finish(deadline: Deadline): Promise<void>;
}

/** The core components, plus those for GC. */
export interface TxnLayers extends TxnCoreLayers {
  readonly gc: ScopedGcClient;
  readonly barriers: GcBarriers;
  readonly gcSafePoint: SafePointQuery;
}

/** The dependencies of an administrative call: the client's components and default call options. */
export interface AdminContext extends TxnLayers {
  readonly defaults: CallOptions;
}

export interface RangeContext extends AdminContext {
  /** The keyspace prefix of stored keys. */
  readonly keyPrefix: Uint8Array;
  /** Identifies the cluster and keyspace, so that a cursor from another one is rejected. */
  readonly scopeId: string;
  readonly stores: StoreTargets;
  readonly backups: BackupAccess;
}
