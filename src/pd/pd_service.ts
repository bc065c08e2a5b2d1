// SPDX-License-Identifier: Apache-2.0

import type { Operation } from "../async/operation/operation.ts";
import type { ApiKeyCodec } from "../codec/keyspace.ts";
import { PdMeta } from "./metadata/meta.ts";
import type { PdCore } from "./service.ts";
import type { SnapshotBound } from "./api/safe_points.ts";
import type { Tso } from "./tso/tso.ts";

/**
 * The internal PD client, for one key encoding. Its calls run within the caller's operation, without the
 * option checks, spans and shutdown tracking of the public `Pd`.
 */
export class PdService {
  readonly core: PdCore;
  readonly keys: ApiKeyCodec;
  readonly meta: PdMeta;
  readonly tso: Tso;

  constructor(core: PdCore, keys: ApiKeyCodec) {
    this.core = core;
    this.keys = keys;
    this.meta = new PdMeta(core.link, keys, core.support);
    this.tso = core.timestampsOf(keys.keyspaceId);
  }

  get clusterId(): bigint {
    return this.core.link.members.current.clusterId;
  }

  /** The oldest timestamp at which snapshots of the keyspace may read. */
  txnSafePoint(operation: Operation): Promise<SnapshotBound> {
    return this.core.bounds.txnSafePoint(this.keys.keyspaceId, { deadline: operation.deadline, operation });
  }
}
