// SPDX-License-Identifier: Apache-2.0

import * as compact from "../../gen/compact.ts";
import type { Timestamp } from "../types.ts";
import { SHARED_SCOPE } from "./gc_calls.ts";
import { isUnimplemented } from "./pd_error.ts";
import type { PdCall, PdLink } from "./pd_link.ts";

/** What must not be read any more. */
export interface SnapshotBound {
  /** Snapshots before it must not be read. */
  readonly ts: Timestamp;
  /**
   * It is the one of garbage collection itself, which removes what is before it from this moment on;
   * else it is the one that stands a while before that.
   */
  readonly isCollecting: boolean;
}

/** Reads the safe point that limits snapshots. */
export class SnapshotBounds {
  readonly #link: PdLink;
  #hasGcStates = true;

  constructor(link: PdLink) {
    this.#link = link;
  }

  /**
   * The timestamp before which snapshots of a keyspace must not be read any more. A PD that does not
   * know it knows the one that garbage is collected up to: what is before that may be gone already,
   * and what is between the two need not be all there for long.
   */
  async txnSafePoint(keyspaceId: number, call: PdCall): Promise<SnapshotBound> {
    const { header } = this.#link;
    if (this.#hasGcStates) {
      try {
        const keyspaceScope = { keyspace: { case: "keyspaceId", value: keyspaceId } } as const;
        const request = { header, keyspaceScope, excludeGcBarriers: true };
        const { gcState } = await this.#link.call(compact.PD_GetGCState, request, call);
        const own = { ts: (gcState?.txnSafePoint ?? 0n) as Timestamp, isCollecting: false };
        if (!gcState?.isKeyspaceLevelGc || keyspaceId === SHARED_SCOPE.keyspaceId) return own;
        // TiKV applies the shared safe point to every keyspace.
        const shared = await this.txnSafePoint(SHARED_SCOPE.keyspaceId, call);
        return shared.ts > own.ts ? shared : own;
      } catch (error) {
        if (!isUnimplemented(error)) throw error;
        this.#hasGcStates = false;
      }
    }
    const { safePoint } = await this.#link.call(compact.PD_GetGCSafePoint, { header }, call);
    return { ts: safePoint as Timestamp, isCollecting: true };
  }
}
