// SPDX-License-Identifier: Apache-2.0

import * as compact from "../../../gen/compact.ts";
import type { Timestamp } from "../../types.ts";
import { loadSafePoints } from "../announced_safe_point.ts";
import { NULL_KEYSPACE_ID } from "../../codec/keyspace.ts";
import { isUnimplemented } from "../errors.ts";
import type { PdCall, PdLink } from "../connection/link.ts";

/** The lower bound of readable snapshots. */
export interface SnapshotBound {
  /** The transaction safe point. */
  readonly ts: Timestamp;
  /**
   * True before PD 9, which does not enforce the transaction safe point: stores may collect without a
   * published one.
   */
  readonly isCollecting: boolean;
}

/** Reads the safe point that limits snapshots. */
export class SnapshotBounds {
  readonly #link: PdLink;
  /**
   * After UNIMPLEMENTED, `GetGCState` is skipped until this time. PD may be upgraded while the client runs.
   */
  #probeAt = -Infinity;

  constructor(link: PdLink) {
    this.#link = link;
  }

  /** Returns the oldest timestamp at which the keyspace may be read. */
  async txnSafePoint(keyspaceId: number, call: PdCall): Promise<SnapshotBound> {
    const { header, environment: { clock } } = this.#link;
    if (clock.now() >= this.#probeAt) {
      try {
        const keyspaceScope = { keyspace: { case: "keyspaceId", value: keyspaceId } } as const;
        const request = { header, keyspaceScope, excludeGcBarriers: true };
        const { gcState } = await this.#link.call(compact.PD_GetGCState, request, call);
        const own = { ts: (gcState?.txnSafePoint ?? 0n) as Timestamp, isCollecting: false };
        if (!gcState?.isKeyspaceLevelGc || keyspaceId === NULL_KEYSPACE_ID) return own;
        // TiKV applies the shared safe point to every keyspace.
        const shared = await this.txnSafePoint(NULL_KEYSPACE_ID, call);
        return shared.ts > own.ts ? shared : own;
      } catch (error) {
        if (!isUnimplemented(error)) throw error;
        this.#probeAt = clock.now() + PROBE_MS;
      }
    }
    return { ts: (await loadSafePoints(this.#link, call)).txnSafePoint, isCollecting: true };
  }
}

const PROBE_MS = 60_000;
