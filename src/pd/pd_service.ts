// SPDX-License-Identifier: Apache-2.0

import type { Operation } from "../async/operation.ts";
import type { ApiKeyCodec } from "../codec/keyspace.ts";
import type { SnapshotBound } from "./cluster_state.ts";
import type { GcSteps } from "./gc_calls.ts";
import { PdMeta } from "./meta.ts";
import type { PdCore } from "./pd_core.ts";
import { ResourceBudgets } from "./resource_control/resource_budgets.ts";
import type { Tso } from "./tso.ts";

/**
 * PD as the layers of a client use it, for one key encoding. Its calls are steps of the caller's operation,
 * without the option checks, spans and shutdown tracking of the public `Pd`.
 */
export class PdService {
  readonly core: PdCore;
  readonly keys: ApiKeyCodec;
  /** Regions and stores. */
  readonly meta: PdMeta;
  /** The timestamps of the keyspace. */
  readonly tso: Tso;
  /** Garbage collection of the keyspace. */
  readonly gc: GcSteps;

  constructor(core: PdCore, keys: ApiKeyCodec) {
    this.core = core;
    this.keys = keys;
    this.meta = new PdMeta(core.link, keys, core.support);
    this.tso = core.timestampsOf(keys.keyspaceId);
    this.gc = { calls: core.gc, scope: { keyspaceId: keys.keyspaceId } };
  }

  get clusterId(): bigint {
    return this.core.link.members.current.clusterId;
  }

  /** The oldest timestamp at which snapshots of the keyspace may read. */
  txnSafePoint(operation: Operation): Promise<SnapshotBound> {
    return this.core.state.txnSafePoint(this.keys.keyspaceId, { deadline: operation.deadline, operation });
  }

  /** Creates the token buckets of resource groups; close them before the core. */
  createBudgets(): ResourceBudgets {
    const { link, resourceGroups: calls, resourceManagers: managers } = this.core;
    return new ResourceBudgets({ link, calls, managers, keyspaceId: this.keys.keyspaceId });
  }
}
