// SPDX-License-Identifier: Apache-2.0

import type { StoreTargets } from "../plan/plan.ts";
import type { CallOptions } from "../types.ts";
import type { BackupAccess } from "./backup_guard.ts";
import type { TxnLayers } from "./txn_layers.ts";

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
